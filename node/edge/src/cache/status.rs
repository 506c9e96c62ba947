//! What the cache did with a request, for its counters and for `Cache-Status` (RFC 9211).

use std::sync::atomic::Ordering::Relaxed;

use http::{HeaderName, HeaderValue, Response};

use super::{
    Shared,
    rules::{Bypass, Unstored},
};
use crate::Body;

const CACHE_STATUS: HeaderName = HeaderName::from_static("cache-status");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Hit,
    /// It waited for another request's fill.
    Collapsed,
    /// `stale-while-revalidate`.
    Revalidating,
    /// The app failed, or is unreachable or too slow.
    Rescued,
    Forwarded {
        /// There was a stale page.
        was_stale: bool,
        result: Forwarded,
    },
    Bypassed(Bypass),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Forwarded {
    Stored,
    /// The app answered 304.
    Confirmed,
    Unstored(Unstored),
    /// The app failed, or the response began before it was known whether it will be stored.
    Passed,
}

impl Outcome {
    /// Whether no instance has counted this request.
    pub(super) const fn is_from_cache(self) -> bool {
        matches!(self, Self::Hit | Self::Collapsed | Self::Revalidating | Self::Rescued)
    }

    pub(super) fn note(self, shared: &Shared, response: &mut Response<Body>) {
        let counter = match self {
            Self::Hit | Self::Collapsed => &shared.hits,
            Self::Revalidating | Self::Rescued => &shared.stale,
            Self::Forwarded { .. } => &shared.misses,
            Self::Bypassed(_) => &shared.bypassed,
        };
        counter.fetch_add(1, Relaxed);
        response.headers_mut().append(CACHE_STATUS, self.value());
    }

    fn value(self) -> HeaderValue {
        let text = match self {
            Self::Hit => return const { HeaderValue::from_static("bocage; hit") },
            Self::Collapsed => "bocage; fwd=miss; collapsed",
            Self::Revalidating => "bocage; hit; detail=stale-while-revalidate",
            Self::Rescued => "bocage; hit; detail=stale-if-error",
            Self::Bypassed(Bypass::Method) => "bocage; fwd=method",
            Self::Bypassed(Bypass::Credentials) => "bocage; fwd=bypass; detail=credentials",
            Self::Bypassed(Bypass::Excluded) => "bocage; fwd=bypass; detail=excluded",
            Self::Bypassed(Bypass::Unusual) => "bocage; fwd=bypass; detail=unusual-request",
            Self::Forwarded { was_stale, result } => {
                let reason = if was_stale { "stale" } else { "miss" };
                return format!("bocage; fwd={reason}{}", result.parameters()).try_into().expect("it is ASCII");
            }
        };
        HeaderValue::from_static(text)
    }
}

impl Forwarded {
    const fn parameters(self) -> &'static str {
        match self {
            Self::Stored => "; stored",
            Self::Confirmed => "; fwd-status=304; stored",
            Self::Passed => "",
            Self::Unstored(Unstored::SetsCookie) => "; detail=set-cookie",
            Self::Unstored(Unstored::Private) => "; detail=private",
            Self::Unstored(Unstored::NoLifetime) => "; detail=no-lifetime",
            Self::Unstored(Unstored::Varies) => "; detail=vary",
            Self::Unstored(Unstored::Partial) => "; detail=partial",
            Self::Unstored(Unstored::Stream) => "; detail=stream",
            Self::Unstored(Unstored::TooLarge) => "; detail=too-large",
            Self::Unstored(Unstored::Busy) => "; detail=busy",
        }
    }
}
