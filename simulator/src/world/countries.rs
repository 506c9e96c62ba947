//! Availability by app and client country.
//!
//! A client lives in one of `workload.countries`, or roams and is in the country of the edge that it last tried. Its
//! time counts for that country only, so a wait beyond a partition is not charged to the edge that finally answers.
use std::{collections::BTreeMap, ops::Range};

use bocage_protocol::resources::Jurisdiction;

use super::World;
use crate::{measure::ratio, report::Availability, waits::LATE_AFTER};

/// A client's time in its current country.
#[derive(Clone, Copy, Debug)]
pub(super) struct Stay {
    country: Jurisdiction,
    since: u64,
}

/// Client time within `duration_s`, in microseconds.
#[derive(Clone, Copy, Debug, Default)]
struct Spent {
    total: u64,
    unserved: u64,
}

impl Spent {
    fn percent(self) -> Option<f64> {
        ratio(self.total.saturating_sub(self.unserved), self.total).map(|share| (share * 1e5).round() / 1e3)
    }
}

/// Finished stays and waits, by app and country.
#[derive(Clone, Debug, Default)]
pub(super) struct Countries(BTreeMap<(u32, Jurisdiction), Spent>);

impl Countries {
    /// Ends a stay at the end of `measured`. The client was unserved from `unserved` on.
    fn leave(&mut self, app: u32, stay: Stay, unserved: Option<u64>, measured: &Range<u64>) {
        let spent = self.0.entry((app, stay.country)).or_default();
        spent.total += micros_from(stay.since, measured);
        spent.unserved += unserved.map_or(0, |from| micros_from(from.max(stay.since), measured));
    }
}

fn micros_from(from: u64, measured: &Range<u64>) -> u64 {
    measured.end.saturating_sub(from.max(measured.start)) / 1_000
}

impl World {
    /// If the client leaves a country unanswered, its whole wait there counts against that country.
    pub(super) fn enter_country(&mut self, client: u32, country: Jurisdiction) {
        let measured = self.time_of_faults();
        let this = &mut self.clients[client as usize];
        if let Some(left) = this.stay.take_if(|stay| stay.country != country) {
            self.countries.leave(this.app, left, this.wanted, &measured);
        }
        this.stay.get_or_insert(Stay { country, since: self.at });
    }

    /// The client's wait ends now.
    pub(super) fn count_wait(&mut self, client: u32) {
        let measured = self.time_of_faults();
        let this = &self.clients[client as usize];
        let Some((stay, wanted)) = this.stay.zip(this.wanted) else { return };
        let late = micros_from(wanted.max(stay.since) + LATE_AFTER, &measured);
        if late > 0 {
            self.countries.0.entry((this.app, stay.country)).or_default().unserved += late;
        }
    }

    /// Includes the stays and waits that have not ended.
    fn spent(&self) -> impl Iterator<Item = ((u32, Jurisdiction), Spent)> {
        let (mut all, measured) = (self.countries.clone(), self.time_of_faults());
        for client in &self.clients {
            if let Some(stay) = client.stay {
                all.leave(client.app, stay, client.wanted.map(|wanted| wanted + LATE_AFTER), &measured);
            }
        }
        all.0.into_iter()
    }

    pub(super) fn availability(&self) -> Vec<Availability> {
        let each = self.spent().filter_map(|((app, country), spent)| {
            let app = self.apps[app as usize].name.clone();
            Some(Availability { app, country: country.to_string(), percent: spent.percent()? })
        });
        each.collect()
    }

    /// The percentage for all clients in a home jurisdiction of their app.
    pub(super) fn home_availability(&self) -> Option<f64> {
        let mut sum = Spent::default();
        for ((app, country), spent) in self.spent() {
            if self.apps[app as usize].residence().is_home(country) {
                sum.total = sum.total.saturating_add(spent.total);
                sum.unserved = sum.unserved.saturating_add(spent.unserved);
            }
        }
        sum.percent()
    }
}
