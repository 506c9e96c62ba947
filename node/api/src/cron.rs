//! When a job is due.

use std::cmp::Ordering;

use bocage_protocol::{manifest, placement::Job, time::Timestamp};
use croner::{CivilDate, CivilDateTime, CivilTime, Cron, CronDateTime, CronError, Resolution, Weekday};
use jiff::{SignedDuration, ZonedDateTime, civil::DateTime, tz::TimeZone};

/// A job's cron expression in its time zone.
#[derive(Clone, Debug)]
pub struct Schedule {
    cron: Cron,
    zone: TimeZone,
}

impl Schedule {
    pub fn of(job: &Job) -> Result<Self, String> {
        let zone = |name: &str| TimeZone::get(name).map_err(|_| format!("unknown time zone {name:?}"));
        Ok(Self {
            cron: manifest::schedule(&job.schedule).map_err(|error| format!("invalid schedule: {error}"))?,
            zone: job.timezone.as_deref().map_or(Ok(TimeZone::UTC), zone)?,
        })
    }

    /// The first tick after `time`.
    #[must_use]
    pub fn after(&self, time: Timestamp) -> Option<Timestamp> {
        let second = jiff::Timestamp::from_second((time.0 / 1_000).try_into().ok()?).ok()?;
        let Local(tick) =
            self.cron.find_next_occurrence(&Local(second.to_zoned_datetime(self.zone.clone())), false).ok()?;
        Some(Timestamp(tick.timestamp().as_millisecond().try_into().ok()?)).filter(|tick| *tick > time)
    }
}

/// croner's own adapter is a feature, which would make the protocol's crates build jiff too.
#[derive(Clone)]
struct Local(ZonedDateTime);

impl CronDateTime for Local {
    fn to_civil(&self) -> CivilDateTime {
        let Self(it) = self;
        let [month, day, hour, minute, second] =
            [it.month(), it.day(), it.hour(), it.minute(), it.second()].map(|part| u32::from(part.unsigned_abs()));
        CivilDateTime::new(
            CivilDate::from_parts_unchecked(it.year().into(), month, day),
            CivilTime::from_parts_unchecked(hour, minute, second),
        )
    }

    fn civil_weekday(&self) -> Weekday {
        Weekday::from_days_from_sunday(self.0.weekday().to_sunday_zero_offset().unsigned_abs().into())
    }

    fn resolve_civil(&self, it: CivilDateTime) -> Result<Resolution<Self>, CronError> {
        let [month, day, hour, minute, second] = [it.month(), it.day(), it.hour(), it.minute(), it.second()]
            .map(|part| i8::try_from(part).unwrap_or(i8::MAX));
        let resolve = |wanted: DateTime| {
            let readings = self.0.time_zone().to_ambiguous_zoned_datetime(wanted);
            Ok(match (readings.clone().earlier()?, readings.later()?) {
                (first, _) if first.datetime() != wanted => Resolution::Gap,
                (first, last) if first == last => Resolution::Single(Self(first)),
                (first, last) => Resolution::Ambiguous(Self(first), Self(last)),
            })
        };
        DateTime::new(it.year().try_into().unwrap_or(i16::MAX), month, day, hour, minute, second, 0)
            .and_then(resolve)
            .map_err(|_| CronError::InvalidDate)
    }

    fn checked_add_seconds(&self, seconds: i64) -> Option<Self> {
        self.0.checked_add(SignedDuration::from_secs(seconds)).ok().map(Self)
    }

    fn cmp_instant(&self, other: &Self) -> Ordering {
        self.0.cmp(&other.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(text: &str) -> Timestamp {
        Timestamp(format!("2027-{text}Z").parse::<jiff::Timestamp>().unwrap().as_millisecond().unsigned_abs())
    }

    fn in_paris(text: &str) -> Schedule {
        Schedule {
            cron: manifest::schedule(text).unwrap(),
            zone: TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap(),
        }
    }

    #[test]
    fn a_daily_job_runs_once_on_the_days_when_clocks_change() {
        for (from, next) in [
            ("03-27T12:00", "03-28T01:00"),
            ("03-28T01:00", "03-29T00:30"),
            ("10-30T12:00", "10-31T00:30"),
            ("10-31T00:30", "11-01T01:30"),
            ("10-31T01:20", "11-01T01:30"),
        ] {
            assert_eq!(in_paris("30 2 * * *").after(time(from)), Some(time(next)), "{from}");
        }
    }

    #[test]
    fn the_next_tick_is_strictly_later() {
        for from in ["01-01T00:05", "01-01T00:05:30", "01-01T00:05:59.9"] {
            assert_eq!(in_paris("* * * * *").after(time(from)), Some(time("01-01T00:06")), "{from}");
        }
    }
}
