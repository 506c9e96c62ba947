//! What an app's nodes agree on about its edge cache. From rules 30 on. See `docs/design/cache.md`.
//!
//! The cell knows no page. It counts the changes that outdate all pages, and appoints and pays the remote caches. A
//! remote cache is neither a member nor a lease holder, so it can read nothing from the cell.

mod settings;

use std::time::Duration;

use bocage_base::{
    codec,
    id::{CellId, ContentHash, NodeId, OperatorId},
    resources::{Currency, Jurisdiction, Resources},
    time::Timestamp,
};
use bocage_membership::identity::{PublicKey, Signed};
use minicbor::{Decode, Encode};

pub use self::settings::{
    CACHE_BYTES_MAX, CACHE_BYTES_MIN, CACHE_RULES_MAX, CACHE_VARIABLE, IGNORED_COOKIES, IGNORED_PARAMETERS,
    REMOTE_CACHES_MAX, STALE_MAX, Settings,
};
use super::{
    Candidate, Description, Grant, HostAction, Member, TenantAction, Write,
    history::Location,
    operation,
    rollout::Revision,
    state::{RESPONSES_STORE, rules::RULES_OF_CACHES},
};

/// A remote cache that has heard from none of the app's voters for this long stops serving.
pub const ALONE_MAX: Duration = Duration::from_hours(24);
/// An unreachable remote cache keeps its place for this long, which covers a reboot.
pub const LOST_CACHE_WAIT: Duration = Duration::from_mins(5);
/// An operator whose node has declined an app's cache is not asked again for this long.
pub const DECLINED_FOR: Duration = Duration::from_hours(1);

/// Only apply changes it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Cache {
    /// The log index of the last change that outdated all pages.
    #[n(0)]
    pub purged: u64,
    #[n(1)]
    pub showing: Showing,
    /// At most one in each country.
    #[n(2)]
    pub remotes: Vec<Remote>,
    /// With the cell time of each refusal.
    #[n(3)]
    pub declined: Vec<(OperatorId, Timestamp)>,
    /// The most that a further remote cache may cost.
    #[n(4)]
    pub price_limit: Option<PriceLimit>,
}

/// All that decides which pages the app shows. Any change of it is a purge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Showing {
    #[n(0)]
    pub revision: Revision,
    /// An earlier release may still answer, here or in a tier.
    #[n(1)]
    pub is_changing: bool,
    /// The app is scaled to nothing, held or suspended.
    #[n(2)]
    pub is_stopped: bool,
    /// The last restore, by its id, once it has ended.
    #[n(3)]
    pub restore: Option<(u64, operation::Phase)>,
}

/// A node in another country that caches the app's public pages.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub struct Remote {
    #[n(0)]
    pub at: Location,
    #[n(1)]
    pub sealing: PublicKey,
    /// The node's own consent, which it checks before it serves.
    #[n(2)]
    pub grant: Signed<Grant>,
    #[n(3)]
    pub resources: Resources,
    /// In millionths of the minor unit.
    #[n(4)]
    pub per_hour: u64,
    #[n(5)]
    pub currency: Currency,
    /// It has taken the app on. Only then does it get the TLS keys, and pay.
    #[n(6)]
    pub has_accepted: bool,
    /// The cell time at which a voter found it silent.
    #[n(7)]
    pub lost: Option<Timestamp>,
}

/// In millionths of the minor unit an hour.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
pub struct PriceLimit {
    #[n(0)]
    pub per_hour: u64,
    #[n(1)]
    pub currency: Currency,
}

/// What a voter submits about a remote cache.
#[derive(Clone, Debug, PartialEq, Eq, Encode, Decode)]
pub enum Report {
    #[n(0)]
    Appoint(#[n(0)] Box<Candidate>, #[n(1)] Signed<Grant>),
    #[n(1)]
    Found(#[n(0)] NodeId, #[n(1)] Finding),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Finding {
    #[n(0)]
    Willing,
    #[n(1)]
    Silent,
    /// Its node drains, or offers no caches any more.
    #[n(2)]
    Leaving,
    /// Its hoster refuses the app or its tenant.
    #[n(3)]
    Declining,
    /// Its operator or site no longer meets the app's requirements.
    #[n(4)]
    Unqualified,
}

impl Cache {
    pub const KEY: &str = "cache/1";
    /// The item of a remote cache's lines in statements.
    pub const ITEM: &str = "cache";
    const PURGE_KEY: &str = "cache-purge/1";

    /// `None` if the app has no cache, before rules 30, and for nodes outside the app.
    #[must_use]
    pub fn of(app: &Description) -> Option<Self> {
        let annotation = app.annotation(Self::KEY).filter(|_| app.rules >= RULES_OF_CACHES)?;
        codec::decode(Self::KEY, &annotation.value).ok()
    }

    /// Names the pages that may be served now, and is only compared for equality. `None`: there are none.
    #[must_use]
    pub fn generation(&self, app: &Description) -> Option<u64> {
        // A recovery may have lost the last purge, and reuses log indexes.
        let hash = ContentHash::of(&codec::encode(&(app.line, app.recovered, self.purged)));
        hash.0.first_chunk().map(|bytes| u64::from_le_bytes(*bytes)).filter(|_| !self.showing.is_stopped)
    }

    /// What the tenant or a token signs to empty every cache of the app.
    #[must_use]
    pub fn purge() -> TenantAction {
        let (store, key) = (RESPONSES_STORE.into(), Self::PURGE_KEY.into());
        TenantAction::Write(vec![Write::Set { store, key, value: codec::Blob::default() }])
    }

    pub(super) fn is_purge(action: &TenantAction) -> bool {
        let TenantAction::Write(writes) = action else { return false };
        matches!(&writes[..], [Write::Set { store, key, .. }] if store == RESPONSES_STORE && key == Self::PURGE_KEY)
    }

    /// What a remote cache's grant is for. It differs from the cell's own purpose, so that it cannot become a vote.
    #[must_use]
    pub fn purpose(cell: CellId, country: Jurisdiction) -> ContentHash {
        ContentHash::of(&[Self::KEY.as_bytes(), &cell.0, country.as_str().as_bytes()].concat())
    }

    #[must_use]
    pub fn remote_in(&self, country: Jurisdiction) -> Option<&Remote> {
        self.remotes.iter().find(|remote| remote.at.jurisdiction == country)
    }

    /// Those that have the app's TLS keys.
    pub fn serving(&self) -> impl Iterator<Item = &Remote> {
        self.remotes.iter().filter(|remote| remote.has_accepted)
    }

    /// From when a country needs another remote cache. `None`: it has a good one.
    #[must_use]
    pub fn vacant_from(&self, settings: &Settings, country: Jurisdiction) -> Option<Timestamp> {
        match self.remote_in(country) {
            Some(remote) if remote.resources == settings.remote_resources() => Some(remote.lost? + LOST_CACHE_WAIT),
            Some(_) | None => Some(Timestamp(0)),
        }
    }

    /// The operators that are not to be asked at this time.
    pub fn barred(&self, now: Timestamp) -> impl Iterator<Item = OperatorId> {
        self.declined.iter().filter(move |(_, at)| now < *at + DECLINED_FOR).map(|(operator, _)| *operator)
    }
}

impl Settings {
    /// The countries of `at` that need a remote cache. Elsewhere one of the app's members caches.
    #[must_use]
    pub fn remote_countries<'a>(&self, members: impl Iterator<Item = &'a Member>) -> Vec<Jurisdiction> {
        let covered: Vec<_> = members.map(|member| member.jurisdiction).collect();
        self.at.iter().copied().filter(|country| !covered.contains(country)).collect()
    }
}

impl Report {
    /// Apply takes a report under this key, and stores none.
    pub const KEY: &str = "cache-report/1";

    /// What a voter signs and submits.
    #[must_use]
    pub fn action(&self) -> HostAction {
        HostAction::Annotate { key: Self::KEY.into(), expected: 0, value: codec::encode(self) }
    }
}

impl Location {
    /// In the ledger, which can gain no field, a remote cache is a replica whose site ends in this.
    #[doc(hidden)]
    pub const OF_CACHE: &str = " (cached pages and TLS keys)";
}
