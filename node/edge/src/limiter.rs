//! Limits the requests of each client: an IPv4 address or an IPv6 /64.

use std::{collections::BTreeMap, net::IpAddr, num::NonZeroU32, sync::Mutex, time::Instant};

use bocage_protocol::{
    outbound,
    refusal::{Code, Refusal},
};
use bocage_task::{lock, pace::Bucket};
use http::Response;

use crate::{Body, problem};

/// Requests per second of one client with a public address, unless the operator sets a limit.
const CLIENT_RATE_MAX: u32 = 1_000;
const BURST_SECONDS: u32 = 10;
/// Clients in each of the limiter's two generations. A client that is silent for a whole one is forgotten.
const CLIENTS_MAX: usize = 32_768;

/// The default limits nothing.
#[derive(Default)]
pub struct Limiter {
    per_second: u32,
    burst: u32,
    /// A private address is often a proxy for many clients, or a load test.
    only_public: bool,
    /// The current generation, then the previous one.
    clients: Mutex<[BTreeMap<IpAddr, Bucket>; 2]>,
}

impl Limiter {
    /// A rate of 0 is unlimited. Without one, a generous default applies to public addresses only.
    #[must_use]
    pub fn new(per_second: Option<u32>, burst: Option<NonZeroU32>) -> Self {
        let (only_public, per_second) = (per_second.is_none(), per_second.unwrap_or(CLIENT_RATE_MAX));
        let burst = burst.map_or(per_second.saturating_mul(BURST_SECONDS), NonZeroU32::get);
        Self { per_second, burst, only_public, clients: Mutex::default() }
    }

    pub(super) fn refuse(&self, client: IpAddr, now: Instant) -> Option<Response<Body>> {
        // The response's `Retry-After: 1` is enough at any rate.
        (!self.admits(client, now)).then(|| {
            let detail = format!("too many requests from your address: the limit is {} per second", self.per_second);
            problem(&Refusal::definite(Code::Full, detail))
        })
    }

    fn admits(&self, client: IpAddr, now: Instant) -> bool {
        // Apps call themselves and their buckets from the unspecified address.
        if self.per_second == 0
            || client.is_unspecified()
            || (self.only_public && outbound::forbidden(client).is_some())
        {
            return true;
        }
        let key = match client.to_canonical() {
            IpAddr::V6(address) => IpAddr::V6((address.to_bits() >> 64 << 64).into()),
            address @ IpAddr::V4(_) => address,
        };
        let [current, previous] = &mut *lock(&self.clients);
        if current.len() >= CLIENTS_MAX {
            *previous = std::mem::take(current);
        }
        let full = Bucket::full(self.per_second.into(), self.burst.into(), now);
        current.entry(key).or_insert_with(|| previous.remove(&key).unwrap_or(full)).take(now)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn admitted(limiter: &Limiter, client: &str, now: Instant) -> usize {
        let client = client.parse().unwrap();
        (0..11_000).filter(|_| limiter.admits(client, now)).count()
    }

    #[test]
    fn each_address_or_ipv6_network_gets_a_burst_and_then_the_rate() {
        let (limiter, now) = (Limiter::new(Some(2), NonZeroU32::new(5)), Instant::now());
        let clients =
            ["10.0.0.1", "::ffff:10.0.0.1", "10.0.0.2", "2001:db8::1", "2001:db8::f:2", "2001:db8:0:1::1", "0.0.0.0"];
        assert_eq!(clients.map(|it| admitted(&limiter, it, now)), [5, 0, 5, 5, 0, 5, 11_000]);
        assert_eq!(admitted(&limiter, clients[0], now + Duration::from_secs(1)), 2);
    }

    #[test]
    fn the_default_applies_to_public_addresses_and_can_be_switched_off() {
        let count = |rate, client| admitted(&Limiter::new(rate, None), client, Instant::now());
        assert_eq!(["11.0.0.1", "127.0.0.1", "10.0.0.1"].map(|it| count(None, it)), [10_000, 11_000, 11_000]);
        assert_eq!(count(Some(0), "11.0.0.1"), 11_000);
    }

    #[test]
    fn many_addresses_neither_grow_it_nor_free_a_busy_client() {
        let (limiter, now) = (Limiter::new(Some(1), NonZeroU32::new(1)), Instant::now());
        for number in 1..100_000 {
            assert!(limiter.admits(IpAddr::V4(number.into()), now));
            assert!(!limiter.admits(IpAddr::V4(1.into()), now));
        }
        assert!(lock(&limiter.clients).iter().all(|it| it.len() <= CLIENTS_MAX));
    }
}
