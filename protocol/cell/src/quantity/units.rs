//! Sizes, bandwidth, CPU and durations: a number followed by a unit.
use std::time::Duration;

use super::{
    QuantityError, excerpt,
    number::{Decimal, TOO_LARGE},
    parse,
};

/// Parses a size, rounding down to whole bytes. `MB` is decimal. `MiB`, `Mi` and `M` are binary.
pub fn size(text: &str) -> Result<u64, QuantityError> {
    parse("size", r#""512 MiB" or "1.5 GB""#, text, |text| {
        let (number, unit) = Decimal::split(text)?;
        number.times(unit_bytes(unit).ok_or_else(|| bad_unit(unit))?)
    })
}

/// Parses a size into whole MiB. It rounds down, and fails if that would lose more than a tenth.
pub fn mebibytes(text: &str) -> Result<u64, QuantityError> {
    whole_units(text, 1 << 20, "MiB")
}

/// Parses a size into whole GiB, rounding like [`mebibytes`].
pub fn gibibytes(text: &str) -> Result<u64, QuantityError> {
    whole_units(text, 1 << 30, "GiB")
}

fn whole_units(text: &str, unit: u64, name: &str) -> Result<u64, QuantityError> {
    let bytes = size(text)?;
    let whole = bytes / unit;
    if bytes % unit > bytes / 10 {
        let fix = format!(r#"use "{whole} {name}" or "{} {name}""#, whole + 1);
        return Err(QuantityError::new("size", text, &format!("expected a whole number of {name}"), &fix));
    }
    Ok(whole)
}

/// Parses a bandwidth into bytes per second. The `/s` is optional.
pub fn bandwidth(text: &str) -> Result<u64, QuantityError> {
    parse("bandwidth", r#""8 MiB/s" or "100 Mbit/s""#, text, |text| {
        let (number, typed) = Decimal::split(text)?;
        let unit = typed.replace(char::is_whitespace, "").replace("bps", "bit").replace("Bps", "B");
        let unit = ["/s", "/S", "/sec"].iter().find_map(|suffix| unit.strip_suffix(suffix)).unwrap_or(&unit);
        if let Some(prefix) = unit.to_ascii_lowercase().strip_suffix("bit") {
            return Ok(number.times(unit_bytes(&format!("{prefix}b")).ok_or_else(|| bad_unit(typed))?)? / 8);
        }
        let bytes = unit_bytes(unit).ok_or_else(|| bad_unit(typed))?;
        if !unit.contains(['B', 'i', 'I', 'y']) {
            return Err(format!("{unit:?} could mean bits or bytes"));
        }
        number.times(bytes)
    })
}

fn unit_bytes(unit: &str) -> Option<u64> {
    Some(match unit.to_ascii_lowercase().as_str() {
        "b" | "byte" | "bytes" => 1,
        "kb" => 1_000,
        "mb" => 1_000_000,
        "gb" => 1_000_000_000,
        "tb" => 1_000_000_000_000,
        "k" | "ki" | "kib" => 1 << 10,
        "m" | "mi" | "mib" => 1 << 20,
        "g" | "gi" | "gib" => 1 << 30,
        "t" | "ti" | "tib" => 1 << 40,
        _ => return None,
    })
}

/// Parses an amount of CPU into thousandths of a core. A number without a unit means cores.
pub fn cpu(text: &str) -> Result<u64, QuantityError> {
    parse("CPU amount", r#""0.5 cores" or "500m""#, text, |text| {
        let (number, unit) = Decimal::split(text)?;
        let millis = match unit.to_ascii_lowercase().as_str() {
            "" | "core" | "cores" | "cpu" | "cpus" | "vcpu" | "vcpus" => 1_000,
            "m" | "millicore" | "millicores" => 1,
            "%" => return Err("a percentage could refer to one core or to the whole machine".into()),
            _ => return Err(bad_unit(unit)),
        };
        number.times_exactly(millis, "0.001 cores")
    })
}

/// Parses a sum of terms, such as `1h 30m`, in steps of a millisecond.
pub fn duration(text: &str) -> Result<Duration, QuantityError> {
    parse("duration", r#""90s", "10m", "1h 30m" or "7d""#, text, |mut rest| {
        let mut sum = 0_u64;
        loop {
            let (number, tail) = Decimal::split(rest)?;
            let (unit, tail) = tail.split_at(tail.find(|c: char| !c.is_alphabetic()).unwrap_or(tail.len()));
            sum = sum.checked_add(number.times_exactly(unit_millis(unit)?, "1 ms")?).ok_or(TOO_LARGE)?;
            // A comma between terms must not become the next term's decimal point.
            rest = tail.trim_start_matches(|c: char| c == ',' || c.is_whitespace());
            if rest.is_empty() {
                return Ok(Duration::from_millis(sum));
            }
        }
    })
}

fn unit_millis(unit: &str) -> Result<u64, String> {
    if unit == "M" {
        return Err(r#""M" could mean minutes or months"#.into());
    }
    Ok(match unit.to_ascii_lowercase().as_str() {
        "ms" | "millisecond" | "milliseconds" => 1,
        "s" | "sec" | "secs" | "second" | "seconds" => 1_000,
        "m" | "min" | "mins" | "minute" | "minutes" => 60_000,
        "h" | "hr" | "hrs" | "hour" | "hours" => 3_600_000,
        "d" | "day" | "days" => 86_400_000,
        "w" | "week" | "weeks" => 604_800_000,
        "mo" | "month" | "months" | "y" | "year" | "years" => return Err("months and years vary in length".into()),
        _ => return Err(bad_unit(unit)),
    })
}

fn bad_unit(unit: &str) -> String {
    if unit.is_empty() { "the unit is missing".into() } else { format!("unknown unit {:?}", excerpt(unit)) }
}
