//! Reads request rates from CSV: a list of rates, or an Azure Functions trace of 2019 or 2021.

use std::collections::BTreeMap;

use csv::{ReaderBuilder, StringRecord, Trim};

/// The header is among so many rows.
const PREAMBLE_ROWS_MAX: usize = 20;
const NO_HEADER: &str = "it needs a header with time_s and requests_per_s, with minute_1, minute_2 and so on, or with end_timestamp and duration";

/// The numbers of the columns that matter.
enum Layout {
    Rates {
        time: usize,
        rate: usize,
    },
    /// A row per function, and a column of counts per minute.
    Minutes(BTreeMap<u32, usize>),
    Invocations {
        end: usize,
        duration: usize,
    },
}

struct Header {
    names: Vec<String>,
    layout: Layout,
    function: Option<usize>,
}

/// Returns pairs of seconds since the start and requests per second. `function` selects rows by a prefix of their id.
pub fn parse(bytes: &[u8], function: Option<&str>) -> Result<Vec<[f64; 2]>, String> {
    let text = bocage_protocol::text::decode(bytes).unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned());
    let open = |delimiter| {
        let mut reader = ReaderBuilder::new();
        reader.delimiter(delimiter).has_headers(false).flexible(true).trim(Trim::All).comment(Some(b'#'));
        let mut rows = reader.from_reader(text.as_bytes()).into_records();
        let header = rows.by_ref().take(PREAMBLE_ROWS_MAX).find_map(|row| Header::of(&row.ok()?))?;
        Some((header, rows))
    };
    let (header, rows) = b",;\t|".iter().copied().find_map(open).ok_or(NO_HEADER)?;
    // By the bits of the time, which sort like the numbers because none is negative.
    let mut rates = BTreeMap::new();
    for row in rows {
        let row = row.map_err(|error| error.to_string())?;
        let id = header.function.and_then(|column| row.get(column)).unwrap_or_default();
        let is_data = row.iter().any(|cell| !cell.is_empty()) && !id.eq_ignore_ascii_case("total");
        if is_data && function.is_none_or(|prefix| id.starts_with(prefix)) {
            header
                .add(&row, &mut rates)
                .map_err(|what| format!("line {}: {what}", row.position().map_or(0, csv::Position::line)))?;
        }
    }
    let empty = || function.map_or_else(|| "it has no rows".to_owned(), |it| format!("it has no function {it:?}"));
    let start = f64::from_bits(*rates.keys().next().ok_or_else(empty)?);
    Ok(rates.into_iter().map(|(time, rate)| [f64::from_bits(time) - start, rate]).collect())
}

impl Header {
    fn of(row: &StringRecord) -> Option<Self> {
        let plain = |name: &str| name.to_lowercase().replace(|letter: char| !letter.is_alphanumeric(), "");
        let names: Vec<String> = row.iter().map(plain).collect();
        let find = |name: &str| names.iter().position(|it| it == name);
        let function = find("hashfunction").or(find("func")).or(find("function"));
        // The published files number their minutes without a prefix.
        let minute = |name: &str| name.strip_prefix("minute").or(function.map(|_| name))?.parse().ok();
        let layout = if let Some((time, rate)) = find("times").zip(find("requestspers")) {
            Layout::Rates { time, rate }
        } else if let Some((end, duration)) = find("endtimestamp").zip(find("duration")) {
            Layout::Invocations { end, duration }
        } else {
            let minutes: BTreeMap<_, _> =
                (0..).zip(&names).filter_map(|(at, name)| Some((minute(name)?, at))).collect();
            (!minutes.is_empty()).then_some(Layout::Minutes(minutes))?
        };
        Some(Self { names: row.iter().map(str::to_owned).collect(), layout, function })
    }

    fn add(&self, row: &StringRecord, rates: &mut BTreeMap<u64, f64>) -> Result<(), String> {
        if row.iter().skip(self.names.len()).any(|cell| !cell.is_empty()) {
            return Err("it has more values than the header has columns".into());
        }
        let cell = |column: usize| {
            let text = row.get(column).unwrap_or_default();
            number(text, matches!(self.layout, Layout::Minutes(_))).ok_or_else(|| {
                format!("{} is {text:?}: write a number from 0 up, without thousands separators", self.names[column])
            })
        };
        let mut spread = |from: f64, seconds: f64, requests: f64| {
            *rates.entry(from.to_bits()).or_default() += requests / seconds;
            rates.entry((from + seconds).to_bits()).or_default();
        };
        match &self.layout {
            Layout::Minutes(minutes) => {
                for (minute, column) in minutes {
                    spread(f64::from(*minute) * 60.0, 60.0, cell(*column)?);
                }
            }
            Layout::Invocations { end, duration } => {
                spread((cell(*end)? - cell(*duration)?).max(0.0).floor(), 1.0, 1.0);
            }
            Layout::Rates { time, rate } => {
                if rates.insert(cell(*time)?.to_bits(), cell(*rate)?).is_some() {
                    return Err("an earlier line has the same time".into());
                }
            }
        }
        Ok(())
    }
}

/// Accepts a decimal comma, except where it could separate thousands.
fn number(text: &str, is_count: bool) -> Option<f64> {
    let text = text.replace([' ', '\u{a0}', '\u{202f}', '\''], "");
    let groups = |mark| {
        text.split_once(mark)
            .is_some_and(|(whole, rest)| (1..=3).contains(&whole.len()) && whole != "0" && rest.len() == 3)
    };
    let value: f64 = text.replace(',', ".").parse().ok()?;
    let is_ambiguous = groups(',') || (is_count && groups('.'));
    ((0.0..1e15).contains(&value) && !is_ambiguous).then_some(value.abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_layout_gives_rates() {
        let rates = |text: &str, function| parse(text.as_bytes(), function).unwrap();
        assert_eq!(
            rates("\u{feff}Load\r\nRequests per s;Time (s)\r\n0,5;110\r\n;\r\n2;100", None),
            [[0.0, 2.0], [10.0, 0.5]]
        );
        let azure = "HashFunction,Trigger,1,2\nab,http,60,30\ncd,http,60,0";
        assert_eq!(rates(azure, None), [[0.0, 2.0], [60.0, 0.5], [120.0, 0.0]]);
        assert_eq!(rates(azure, Some("c")), [[0.0, 1.0], [60.0, 0.0], [120.0, 0.0]]);
        assert_eq!(rates("func,end_timestamp,duration\na,0.5,0.1\nb,9.2,9", None), [[0.0, 2.0], [1.0, 0.0]]);
    }

    #[test]
    fn a_doubtful_row_is_rejected_with_its_line() {
        for row in ["1,\"1,200\"", "1,2,5", "1,-2", "1,NaN", "1", "0,3"] {
            let error = parse(format!("time_s,requests_per_s\n0,1\n{row}").as_bytes(), None).unwrap_err();
            assert!(error.starts_with("line 3: "), "{row}: {error}");
        }
    }
}
