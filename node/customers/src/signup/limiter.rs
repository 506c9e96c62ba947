//! Limits sign-ups over a sliding hour. Only admitted ones are recorded, so the total limit also bounds the memory.

use std::{net::IpAddr, time::Duration};

use bocage_node_core::sources::Source;
use bocage_protocol::time::Timestamp;

use crate::settings::CustomerSettings;

const WINDOW: Duration = Duration::from_hours(1);

#[derive(Default)]
pub(crate) struct Limiter(Vec<(Timestamp, Source)>);

impl Limiter {
    /// The error is the time to wait.
    pub(super) fn admit(&mut self, client: IpAddr, limits: &CustomerSettings, now: Timestamp) -> Result<(), Duration> {
        self.0.retain(|(at, _)| now.since(*at) < WINDOW);
        let (source, newest_first) = (Source::from(client), || self.0.iter().rev());
        let of_network = newest_first().filter(|it| it.1 == source).nth(limits.signups_per_network as usize - 1);
        if let Some((at, _)) = of_network.max(newest_first().nth(limits.signups_per_hour as usize - 1)) {
            return Err((*at + WINDOW).since(now));
        }
        self.0.push((now, source));
        Ok(())
    }
}
