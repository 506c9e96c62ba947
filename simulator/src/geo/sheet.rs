//! Finds the delimiter, header, row names and number format of a matrix saved by R, pandas or a spreadsheet.
use std::collections::BTreeSet;

use csv::{ReaderBuilder, StringRecord};

/// The layout is inferred from this many lines.
const SAMPLE_LINES: usize = 40;
const MISSING: [&str; 12] = ["", "NA", "N/A", "#N/A", "<NA>", "NaN", "NULL", "None", "Inf", "-", "–", "—"];

pub(super) struct Line {
    /// From 1.
    pub(super) number: u64,
    cells: StringRecord,
}

impl Line {
    pub(super) fn get(&self, column: usize) -> Option<&str> {
        self.cells.get(column).map(trimmed)
    }

    pub(super) fn cells(&self) -> impl Iterator<Item = &str> {
        self.cells.iter().map(trimmed)
    }

    fn names(&self) -> impl Iterator<Item = String> {
        self.cells().filter(|cell| is_name(cell)).map(key)
    }
}

/// The CSV reader keeps quotes that follow a space.
fn trimmed(cell: &str) -> &str {
    cell.trim_matches(|letter: char| letter.is_whitespace() || letter == '"')
}

/// Ignores case and punctuation, because R turns the column `us-east-1` into `us.east.1`.
pub(super) fn key(name: &str) -> String {
    let words: Vec<_> = name.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty()).collect();
    words.join(" ").to_lowercase()
}

pub(super) fn is_missing(cell: &str) -> bool {
    MISSING.iter().any(|word| word.eq_ignore_ascii_case(cell))
}

fn is_name(cell: &str) -> bool {
    !is_missing(cell) && Number::parse(cell).is_none()
}

/// Skips comments and lines without content.
fn lines(text: &str, delimiter: u8) -> impl Iterator<Item = Line> {
    let mut reader = ReaderBuilder::new();
    reader.delimiter(delimiter).has_headers(false);
    (1..).zip(text.lines()).filter(|(_, line)| !line.is_empty()).filter_map(move |(number, line)| {
        let line = Line { number, cells: reader.from_reader(line.as_bytes()).into_records().next()?.ok()? };
        let is_used = line.cells().any(|cell| !cell.is_empty()) && !line.get(0)?.starts_with("# ");
        is_used.then_some(line)
    })
}

pub(super) struct Sheet {
    pub(super) header: Line,
    pub(super) rows: Vec<Line>,
    /// The column of row names. Without one, the rows are in the order of the columns.
    pub(super) labels: Option<usize>,
    /// 1 if the header has no cell above the row names, as from R's `write.table`.
    pub(super) shift: usize,
    delimiter: u8,
    /// The decimal marks of the unambiguous numbers.
    marks: BTreeSet<char>,
}

impl Sheet {
    /// `None` if the text is empty.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (delimiter, titles) = find_header(text)?;
        let mut lines = lines(text, delimiter).skip(titles);
        let header = lines.next()?;
        let names: BTreeSet<_> = header.names().collect();
        let is_note = |row: &Line| {
            row.cells().filter(|it| !it.is_empty()).count() == 1 && row.names().any(|it| !names.contains(&it))
        };
        let rows: Vec<_> = lines.filter(|row| !is_note(row) && row.cells != header.cells).collect();
        let named = rows.iter().find_map(|row| row.cells().position(|it| is_name(it) && names.contains(&key(it))));
        let is_bare = rows.len() == names.len() && rows.iter().all(|row| row.names().next().is_none());
        let labels = named.or((!is_bare).then_some(0));
        let corner = header.get(0).map(key);
        let lacks_corner = labels == Some(0)
            && rows.iter().any(|row| row.get(0).map(key) == corner && row.cells.len() > header.cells.len());
        let numbers = rows.iter().flat_map(Line::cells).filter_map(Number::parse);
        let marks = numbers.filter(|it| !it.is_ambiguous).filter_map(|it| it.mark).collect();
        Some(Self { header, rows, labels, shift: lacks_corner.into(), delimiter, marks })
    }

    /// Whether a column has neither a number nor a row of the same name.
    pub(super) fn is_remarks(&self, column: usize) -> bool {
        let name = self.header.get(column - self.shift).map(key);
        self.rows.iter().all(|row| {
            row.get(column).and_then(Number::parse).is_none()
                && self.labels.is_some_and(|at| row.get(at).map(key) != name)
        })
    }

    /// Rejects a number such as `1,200` unless the rest of the file shows that its mark is decimal.
    pub(super) fn number(&self, cell: &str) -> Result<f64, String> {
        let number =
            Number::parse(cell).ok_or_else(|| format!("has {cell:?}, which is not a number of milliseconds"))?;
        let is_decimal = |mark: char| {
            if self.marks.is_empty() { mark == '.' || self.delimiter == b';' } else { self.marks.iter().eq([&mark]) }
        };
        if number.is_ambiguous && !number.mark.is_some_and(is_decimal) {
            return Err(format!("has the ambiguous number {cell:?}: use decimal points and no thousands separators"));
        }
        Ok(number.value)
    }
}

/// The delimiter and the index of the header: the line that names most rows below it, or else has most names.
fn find_header(text: &str) -> Option<(u8, usize)> {
    let mut candidates = Vec::new();
    // Of equal candidates the last wins.
    for delimiter in *b" |\t;," {
        let sample: Vec<_> = lines(text, delimiter).take(SAMPLE_LINES).collect();
        let mut below = BTreeSet::new();
        for (index, line) in sample.iter().enumerate().rev() {
            let names: BTreeSet<_> = line.names().collect();
            // Spaces split any title into many names.
            let count = if delimiter == b' ' { 0 } else { names.len() };
            candidates.push(((names.intersection(&below).count(), count), (delimiter, index)));
            if line.cells().any(|cell| Number::parse(cell).is_some()) {
                below.extend(line.names().next());
            }
        }
    }
    candidates.into_iter().max_by_key(|(score, _)| *score).map(|(_, found)| found)
}

struct Number {
    /// With `mark` read as the decimal mark.
    value: f64,
    mark: Option<char>,
    /// `mark` could also separate thousands.
    is_ambiguous: bool,
}

impl Number {
    fn parse(cell: &str) -> Option<Self> {
        let text = cell.strip_suffix("ms").unwrap_or(cell).replace([' ', '\u{a0}', '\u{202f}', '\'', '’'], "");
        let mark = text.chars().rfind(|letter| matches!(letter, '.' | ','));
        let Some((whole, fraction)) = text.rsplit_once(['.', ',']) else {
            return Some(Self { value: text.parse().ok()?, mark, is_ambiguous: false });
        };
        let is_group = |digits: &str| digits.len() == 3 && digits.bytes().all(|it| it.is_ascii_digit());
        let thousands = if mark == Some('.') { ',' } else { '.' };
        let value = format!("{}.{fraction}", whole.replace(thousands, "")).parse().ok()?;
        let is_ambiguous = (1..=3).contains(&whole.len()) && whole != "0" && is_group(fraction);
        whole.split(thousands).skip(1).all(is_group).then_some(Self { value, mark, is_ambiguous })
    }
}
