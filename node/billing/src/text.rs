//! Keeps names that others chose from acting as anything but text.

use bocage_protocol::{cell::billing::Amount, quantity, resources::Currency, time::Timestamp};

use crate::Error;

/// Replaces characters that terminals obey, that reorder text or that XML forbids.
#[must_use]
pub fn plain(text: &str) -> String {
    let is_active = |c: char| {
        c.is_control() || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' | '\u{fffe}' | '\u{ffff}')
    };
    text.replace(is_active, " ").trim().to_owned()
}

/// The UTC date, as `2027-01-31`.
#[must_use]
pub fn date(time: Timestamp) -> String {
    let time = i64::try_from(time.0).ok().and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok());
    time.unwrap_or(jiff::Timestamp::MAX).strftime("%F").to_string()
}

/// Hundredths of a percent as a number of percent, such as `8.1`.
#[must_use]
pub fn percent(basis_points: u32) -> String {
    format!("{}.{:02}", basis_points / 100, basis_points % 100).trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// RFC 4180, with an apostrophe before anything that a spreadsheet would run as a formula.
pub(crate) fn csv<const N: usize>(header: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let inert = |text: &str| {
        let is_formula = text.trim_start_matches([' ', '"']).starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
        format!("{}{text}", if is_formula { "'" } else { "" })
    };
    let mut writer = csv::Writer::from_writer(Vec::new());
    for row in std::iter::once(header.map(String::from)).chain(rows) {
        // In many locales a semicolon starts a new cell.
        let fields = row.map(|field| plain(&field).split_inclusive(';').map(inert).collect::<String>());
        writer.write_record(fields).expect("a Vec takes every byte");
    }
    String::from_utf8(writer.into_inner().expect("a Vec takes every byte")).expect("all fields are text")
}

/// Parses a positive amount such as `12.50` or `12,50 EUR` into millionths.
pub(crate) fn amount(text: &str, currency: Currency) -> Result<u64, Error> {
    let parse = |unit: &str| quantity::monthly_price(&format!("{} {unit}/month", text.replace(',', "."))).ok();
    // Three digits after a separator could be thousands, also in a currency with three decimals.
    let is_clear = text.split(['.', ',']).skip(1).all(|it| it.bytes().take_while(u8::is_ascii_digit).count() <= 2);
    let money = parse("").or_else(|| parse(&currency.to_string())).filter(|it| is_clear && it.currency == currency);
    money.map(|it| Amount::from(it).micros).filter(|it| *it > 0).ok_or_else(|| {
        Error::Invalid(format!(
            "invalid amount {text:?}: use a positive one in {currency}, without thousands separators"
        ))
    })
}
