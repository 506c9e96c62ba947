//! The value of `--since` and `--at`.

use std::str::FromStr;

use bocage_protocol::quantity;
use jiff::{Timestamp, ToSpan as _, ZonedDateTime, civil};

/// Milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Since(pub(crate) u64);

impl FromStr for Since {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let time = parse(text.trim(), &ZonedDateTime::now())
            .ok_or("use a duration such as 10m or 2d, or a time such as 02:14, 2027-03-10 or 2027-03-10T02:14:00Z")?;
        Ok(Self(time.as_millisecond().try_into().unwrap_or(0)))
    }
}

/// A time without a zone is local, and one without a date is its last occurrence.
fn parse(text: &str, now: &ZonedDateTime) -> Option<Timestamp> {
    if let Ok(ago) = quantity::duration(text.trim_end_matches(" ago")) {
        return now.timestamp().saturating_sub(ago).ok();
    }
    if let Ok(time) = text.replace(" UTC", "Z").replace(" +", "+").replace(" -", "-").parse() {
        return Some(time);
    }
    if let Some(seconds) = text.strip_prefix('@') {
        return Timestamp::from_second(seconds.parse().ok()?).ok();
    }
    let clock = |text| ["%H:%M", "%H:%M:%S"].into_iter().find_map(|format| civil::Time::strptime(format, text).ok());
    let local = match text.split_once(' ').unwrap_or((text, "0:00")) {
        _ if text == "now" => return Some(now.timestamp()),
        ("today", time) => now.date().to_datetime(clock(time)?),
        ("yesterday", time) => now.date().yesterday().ok()?.to_datetime(clock(time)?),
        _ => text.parse::<civil::DateTime>().ok().or_else(|| {
            let time = clock(text)?;
            now.date().to_datetime(time).checked_sub(i64::from(time > now.time()).days()).ok()
        })?,
    };
    now.time_zone().to_timestamp(local).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_times_are_read_as_people_type_them() {
        let now: ZonedDateTime = "2027-03-10T12:00+01:00[+01:00]".parse().unwrap();
        for (text, utc) in [
            ("10m", "10T10:50"),
            ("2 hours ago", "10T09:00"),
            ("2:14", "10T01:14"),
            ("23:00", "09T22:00"),
            ("yesterday", "08T23:00"),
            ("yesterday 9:20", "09T08:20"),
            ("now", "10T11:00"),
            ("@1804636800", "10T00:00"),
            ("2027-03-09", "08T23:00"),
            ("2027-03-10 02:14:00", "10T01:14"),
            ("2027-03-10 02:14:00.0 UTC", "10T02:14"),
            ("2027-03-10 02:14 -0100", "10T03:14"),
            ("2027-03-10 02:14:00+02", "10T00:14"),
            ("2027-03-10T02:14:00.000Z", "10T02:14"),
        ] {
            assert_eq!(parse(text, &now), Some(format!("2027-03-{utc}Z").parse().unwrap()), "{text}");
        }
        assert!(["", "10", "25:00", "2027-02-30"].iter().all(|text| parse(text, &now).is_none()));
    }
}
