//! Round trips between cities, as measurements are published: a square CSV whose first row and first column are names, with
//! milliseconds in between and nothing where nothing was measured.
use std::{collections::HashMap, fs::File, io::Read as _, path::Path};

use super::sheet::{Line, Sheet, is_missing, key};
use crate::scenario::suggestion;

/// Round trips by pair of names.
#[derive(Clone, Debug, Default)]
pub(crate) struct Matrix {
    /// In the order of the first row.
    pub(crate) names: Vec<String>,
    /// The index in `names`, by [`key`].
    indices: HashMap<String, usize>,
    /// Of each row, by that index: its line in the file, and microseconds to each of `names`.
    rows: HashMap<usize, (u64, Vec<Option<u64>>)>,
}

/// What is wrong with a matrix, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Spoilt {
    /// From 1 up.
    pub(crate) line: u64,
    /// Among the cells of a line, from 1 up.
    pub(crate) cell: usize,
    pub(crate) what: String,
}

/// No two places are further apart.
const ROUND_TRIP_MS_MAX: f64 = 60_000.0;
/// The size of a latency matrix file.
const MATRIX_BYTES_MAX: u64 = 64 << 20;
/// Its lines.
const MATRIX_LINES_MAX: usize = 20_000;

/// Reads a latency matrix in CSV, and returns each measured pair of places with its round trip in microseconds.
pub fn round_trips_us(bytes: &[u8]) -> Result<Vec<(String, String, u64)>, String> {
    let matrix = Matrix::parse(&decode(bytes)).map_err(|it| format!("line {}: the matrix {}", it.line, it.what))?;
    Ok(matrix.pairs().map(|(a, b, micros)| (a.to_owned(), b.to_owned(), micros)).collect())
}

/// Falls back to Latin-1, which covers the letters that Western spreadsheets save by default.
fn decode(bytes: &[u8]) -> String {
    let text = bocage_protocol::text::decode(bytes).unwrap_or_else(|_| bytes.iter().copied().map(char::from).collect());
    text.replace("\r\n", "\n").replace('\r', "\n")
}

impl Spoilt {
    fn file(what: String) -> Self {
        Self { line: 1, cell: 1, what }
    }

    fn at(line: &Line, column: usize, what: String) -> Self {
        Self { line: line.number, cell: column + 1, what }
    }
}

impl Matrix {
    pub(crate) fn read(path: &Path) -> Result<Self, Spoilt> {
        Self::parse(&Self::text(path)?)
    }

    pub(crate) fn text(path: &Path) -> Result<String, Spoilt> {
        let mut bytes = Vec::new();
        match File::open(path).and_then(|file| file.take(MATRIX_BYTES_MAX + 1).read_to_end(&mut bytes)) {
            Err(why) => Err(Spoilt::file(format!("cannot be read: {why}"))),
            Ok(size) if size as u64 > MATRIX_BYTES_MAX => {
                Err(Spoilt::file(format!("exceeds {} MiB", MATRIX_BYTES_MAX >> 20)))
            }
            Ok(_) if bytes.starts_with(b"PK\x03\x04") => Err(Spoilt::file("is a workbook: save it as CSV".into())),
            Ok(_) => Ok(decode(&bytes)),
        }
    }

    pub(crate) fn parse(text: &str) -> Result<Self, Spoilt> {
        if text.lines().count() > MATRIX_LINES_MAX {
            return Err(Spoilt::file(format!("has more than {MATRIX_LINES_MAX} lines")));
        }
        let sheet = Sheet::parse(text).ok_or_else(|| Spoilt::file("is empty".into()))?;
        let (mut this, mut columns) = (Self::default(), Vec::new());
        for (column, name) in (sheet.shift..).zip(sheet.header.cells()) {
            if name.is_empty() || sheet.labels == Some(column) {
                continue;
            }
            if this.indices.insert(key(name), columns.len()).is_some() {
                return Err(Spoilt::at(&sheet.header, column, format!("names the column {name:?} a second time")));
            }
            this.names.push(name.to_owned());
            columns.push(column);
        }
        let remarks: Vec<_> = columns.iter().map(|column| sheet.is_remarks(*column)).collect();
        let parsed: Vec<_> =
            sheet.rows.iter().map(|row| values(&sheet, row, &columns, &remarks)).collect::<Result<_, _>>()?;
        for (position, (row, mut values)) in sheet.rows.iter().zip(parsed).enumerate() {
            let index = sheet.labels.map_or(Ok(position), |column| this.name_row(row, column))?;
            // Some tools write 0 for a pair that they did not measure.
            for (other, value) in values.iter_mut().enumerate() {
                value.take_if(|micros| *micros == 0 && other != index);
            }
            if this.rows.insert(index, (row.number, values)).is_some() {
                return Err(Spoilt::at(row, 0, "names a row a second time".into()));
            }
        }
        Ok(this)
    }

    /// Returns the index of a row's place, and adopts its spelling: tools alter only the names of columns.
    fn name_row(&mut self, row: &Line, column: usize) -> Result<usize, Spoilt> {
        let name = row.get(column).unwrap_or_default();
        let Some(index) = self.index(name) else {
            let names: Vec<_> = self.names.iter().map(String::as_str).collect();
            let hint = suggestion(name, &names);
            let hint = hint.as_deref().unwrap_or("rows and columns must name the same places");
            return Err(Spoilt::at(row, column, format!("has a row {name:?} but no such column: {hint}")));
        };
        name.clone_into(&mut self.names[index]);
        Ok(index)
    }

    fn index(&self, name: &str) -> Option<usize> {
        self.indices.get(&key(name)).copied()
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.index(name).is_some()
    }

    /// Microseconds from one to the other and back: the mean of both ways, or that of one if only it was measured. If neither,
    /// where one would stand.
    pub(crate) fn round_trip_us(&self, a: &str, b: &str) -> Result<u64, Spoilt> {
        let cell = |from: &str, to: &str| {
            let column = self.index(to)?;
            let (line, values) = self.rows.get(&self.index(from)?)?;
            Some((*line, column, values[column]))
        };
        let (there, back) = (cell(a, b), cell(b, a));
        let value = |cell: Option<(u64, usize, Option<u64>)>| cell.and_then(|(_, _, value)| value);
        match (value(there), value(back)) {
            (Some(there), Some(back)) => Ok(u64::midpoint(there, back)),
            (Some(one), None) | (None, Some(one)) => Ok(one),
            (None, None) => {
                let what = format!("has no round trip between {a} and {b}");
                let (line, column, _) = there.or(back).unwrap_or((1, 0, None));
                Err(Spoilt { line, cell: column + 2, what })
            }
        }
    }

    /// Every pair of distinct names with both or one of its ways, in the order of the names.
    pub(crate) fn pairs(&self) -> impl Iterator<Item = (&str, &str, u64)> {
        let pairs = (0..self.names.len()).flat_map(move |a| (a + 1..self.names.len()).map(move |b| (a, b)));
        pairs.filter_map(move |(a, b)| {
            let (a, b) = (self.names[a].as_str(), self.names[b].as_str());
            Some((a, b, self.round_trip_us(a, b).ok()?))
        })
    }

    /// What was measured from one to the other.
    pub(crate) fn one_way(&self, from: &str, to: &str) -> Option<u64> {
        let column = self.index(to)?;
        self.rows.get(&self.index(from)?)?.1[column]
    }
}

/// The microseconds in the named `columns` of a row, except in those that hold `remarks`.
fn values(sheet: &Sheet, row: &Line, columns: &[usize], remarks: &[bool]) -> Result<Vec<Option<u64>>, Spoilt> {
    // Unnamed columns further left hold a data frame's row numbers.
    let first = sheet.labels.or(columns.first().copied()).unwrap_or(0);
    let is_value = |&(at, cell): &(usize, &str)| columns.binary_search(&at).is_ok() || (at > first && !cell.is_empty());
    let count = row.cells().enumerate().filter(is_value).count();
    if count != columns.len() {
        return Err(Spoilt::at(row, 0, format!("has {count} values where the header has {} names", columns.len())));
    }
    let value = |(index, column): (usize, &usize)| {
        let Some(cell) = row.get(*column).filter(|cell| !remarks[index] && !is_missing(cell)) else { return Ok(None) };
        sheet.number(cell).and_then(micros).map(Some).map_err(|what| Spoilt::at(row, *column, what))
    };
    columns.iter().enumerate().map(value).collect()
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the range is checked")]
fn micros(ms: f64) -> Result<u64, String> {
    if !(0.0..=ROUND_TRIP_MS_MAX).contains(&ms) {
        return Err(format!("has a round trip of {ms} ms: it must be 0 to {ROUND_TRIP_MS_MAX}"));
    }
    Ok((ms * 1e6).round() as u64 / 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_r_pandas_and_spreadsheets_give_the_same_matrix() {
        for text in [
            "\"\",\"Paris\",\"Sao Paulo\"\n\"Paris\",0,1201.25\n\"Sao Paulo\",NA,0\n",
            "\"\";\"Paris\";\"Sao.Paulo\"\n\"Paris\";0;1201,25\n\"Sao Paulo\";NA;0\n",
            "\"Paris\" \"Sao.Paulo\"\n\"Paris\" 0 1.20125e+03\n\"Sao Paulo\" NA 0\n",
            ",source,Paris,Sao Paulo\n0,Paris,0.0,1201.25\n1,Sao Paulo,,0.0\n",
            ",Paris,Sao Paulo,Note\nParis,0,1201.25,checked\nSao Paulo,,0,\n",
            "Paris,Sao Paulo\n0,1201.25\nNaN,0\n",
            "to,Paris,Sao Paulo\nfrom,,\nSao Paulo,1201.25,\nParis,,\n",
            "\u{feff}sep=;\r\nRound trips, in ms;;;\r\n;;;\r\n;Paris;Sao Paulo;\r\nParis;-;1.201,25;\r\nMeasured in May\r\n",
            "from\tParis\tSao Paulo\rParis\t0\t1,201.25 ms\rSao Paulo\t#N/A\t0\r",
        ] {
            let expected = vec![("Paris".to_owned(), "Sao Paulo".to_owned(), 1_201_250)];
            assert_eq!(round_trips_us(text.as_bytes()), Ok(expected), "{text}");
        }
        let latin = round_trips_us(b";Z\xfcrich;b\nZ\xfcrich;0;14,253").unwrap();
        assert_eq!(latin, [("Zürich".to_owned(), "b".to_owned(), 14_253)]);
    }

    #[test]
    fn a_doubtful_row_is_rejected_with_its_line() {
        for (row, expected) in [
            ("Pariss,0,14.25", "did you mean \"Paris\""),
            ("Paris,0,\"1,201\"", "ambiguous"),
            ("Paris,0,14,25", "3 values"),
            ("Paris,14", "1 values"),
            ("Paris,0,1e9", "must be 0 to"),
        ] {
            let error = round_trips_us(format!(",Paris,Zurich\r\n\r\n{row}\r\nZurich,14.75,0").as_bytes()).unwrap_err();
            assert!(error.starts_with("line 3: ") && error.contains(expected), "{row}: {error}");
        }
    }

    #[test]
    fn a_pair_has_the_mean_of_its_ways_and_a_missing_one_its_place() {
        let matrix = Matrix::parse("source,Lyon,Paris,Ghent\nLyon,0,8.5,\nParis,9.5,0,\nGhent,12.25,,0\n").unwrap();
        assert_eq!(matrix.round_trip_us("Lyon", "Paris"), Ok(9_000));
        assert_eq!(matrix.round_trip_us("Lyon", "Ghent"), Ok(12_250));
        let missing = matrix.round_trip_us("Paris", "Ghent").unwrap_err();
        assert_eq!((missing.line, missing.cell), (3, 4));
        assert_eq!(matrix.pairs().count(), 2);
    }

    #[test]
    fn no_time_between_two_places_is_no_measurement() {
        let matrix = Matrix::parse("source,Paris,Tokyo\nParis,0,0\nTokyo,240,0\n").expect("it is a matrix");
        assert_eq!((matrix.round_trip_us("Paris", "Tokyo"), matrix.one_way("Paris", "Paris")), (Ok(240_000), Some(0)));
    }

    #[test]
    fn what_is_no_matrix_is_shown_where_it_is_none() {
        let spoilt = |text: &str| Matrix::parse(text).unwrap_err();
        assert_eq!((spoilt("a,b\nb,far\n").line, spoilt("a,b\nb,far\n").cell), (2, 2));
        assert!(spoilt("a,b\nb,-1\n").what.contains("-1"));
        assert!(spoilt("a,b\nb,1,2\n").what.contains("2 values"));
        assert!(spoilt("a,b\nb,1\nb,1\n").what.contains("second time"));
        assert!(spoilt("").what.contains("empty"));
    }
}
