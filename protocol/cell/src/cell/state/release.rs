//! Releases: what a tenant may say in one, and the few that a cell retains.
use std::collections::BTreeSet;

use bocage_base::{
    outbound::{DESTINATIONS_MAX, Destination},
    refusal::Code,
    resources::Jurisdiction,
    time::Timestamp,
};
use bocage_scheduling::placement::{JOB_BYTES_MAX, JOBS_MAX, Policy, STORES_MAX};
use minicbor::{Decode, Encode};

use super::{Refusal, STORE_BYTES_MAX, no};
use crate::cell::{Release, ReleaseInfo, ReleaseProof, Workload, rollout::Provenance};

/// A cell retains so many releases: it can go back to each of them, and their bytes are kept.
pub const RELEASES_MAX: usize = 10;
/// Names and values of an environment have at most so many bytes in all.
pub const ENV_BYTES_MAX: usize = 64 << 10;
/// A release names at most so many domains.
pub const DOMAINS_MAX: usize = 32;
/// A component has at most so many bytes.
pub const COMPONENT_BYTES_MAX: u64 = 256 << 20;
/// The files of a site, or all images of an app.
pub const TREE_BYTES_MAX: u64 = 64 << 30;
/// An app has at most so many instances.
pub const INSTANCES_MAX: u32 = 1_000;
/// A policy lists at most so many jurisdictions at home, and as many away.
const JURISDICTIONS_MAX: usize = 64;
/// A policy lists at most so many operators that may recover it.
const RECOVERY_OPERATORS_MAX: usize = 16;

/// No release's number comes near: the next one is always higher.
const NUMBER_MAX: u64 = 1 << 62;

/// A release that can become current again.
#[derive(Clone, Debug, Encode, Decode)]
pub(super) struct Retained {
    #[n(0)]
    pub(super) info: ReleaseInfo,
    #[n(1)]
    pub(super) release: Release,
    #[n(2)]
    pub(super) proof: Option<Box<ReleaseProof>>,
    /// `None` before rules 24.
    #[n(3)]
    pub(super) provenance: Option<Provenance>,
}

impl Retained {
    /// A revert only repeats an earlier release.
    fn is_from_failure(&self) -> bool {
        self.provenance.as_ref().is_some_and(|provenance| provenance.was_reverted || provenance.signer.is_none())
    }
}

/// The retained releases by rising number; the last is the current one.
#[derive(Clone, Debug, Encode, Decode)]
#[cbor(transparent)]
pub(super) struct Releases(#[n(0)] Vec<Retained>);

impl Releases {
    /// The first one.
    pub(super) fn found(release: Release, founded: Timestamp) -> Self {
        let info =
            ReleaseInfo { number: 1, workload: release.workload.clone(), deployed: founded, rolled_back_to: None };
        Self(vec![Retained { info, release, proof: None, provenance: None }])
    }

    /// False only of a state that did not come from here.
    pub(super) fn is_sound(&self) -> bool {
        self.0.last().is_some_and(|newest| newest.info.number < NUMBER_MAX)
            && self.0.is_sorted_by(|a, b| a.info.number < b.info.number)
    }

    pub(super) fn current(&self) -> &Retained {
        self.0.last().expect("a cell is founded with a release, and the newest is never dropped")
    }

    pub(super) fn numbered(&self, number: u64) -> Option<&Retained> {
        self.0.iter().find(|retained| retained.info.number == number)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Retained> {
        self.0.iter()
    }

    /// Since when each release up to the current one has named a domain of it.
    pub(super) fn named_since(&self, domain: &String) -> Timestamp {
        let naming = self.0.iter().rev().take_while(|retained| retained.release.domains.contains(domain));
        naming.last().unwrap_or(self.current()).info.deployed
    }

    /// The numbers of those that differ from the current one in `home`, `away` or their requirements.
    pub(super) fn elsewhere(&self) -> impl Iterator<Item = u64> {
        let is_same = |ours: &[Jurisdiction], theirs: &[Jurisdiction]| {
            ours.len() == theirs.len() && ours.iter().all(|law| theirs.contains(law))
        };
        let now = &self.current().release.policy;
        let differs = move |then: &Policy| {
            !is_same(&now.home, &then.home) || !is_same(&now.away, &then.away) || now.requires != then.requires
        };
        self.0.iter().filter(move |retained| differs(&retained.release.policy)).map(|retained| retained.info.number)
    }

    /// Makes `release` current. Returns its number.
    pub(super) fn push(
        &mut self,
        release: Release,
        proof: Option<Box<ReleaseProof>>,
        rolled_back_to: Option<u64>,
        now: Timestamp,
    ) -> u64 {
        let number = self.current().info.number.saturating_add(1);
        let info = ReleaseInfo { number, workload: release.workload.clone(), deployed: now, rolled_back_to };
        self.0.push(Retained { info, release, proof, provenance: None });
        number
    }

    /// Drops the oldest beyond [`RELEASES_MAX`], other than `kept`.
    pub(super) fn trim(&mut self, kept: &[u64]) {
        while self.0.len() > RELEASES_MAX {
            self.0.remove(self.0.iter().take_while(|old| kept.contains(&old.info.number)).count());
        }
    }

    /// Makes room by dropping releases that did not start, and the cell's reverts of them, other than `kept`.
    ///
    /// The newest two stay, because they tell what has just been undone.
    pub(super) fn trim_failures(&mut self, kept: &[u64]) {
        while self.0.len() > RELEASES_MAX {
            let mut older = self.0[..self.0.len() - 2].iter();
            let Some(place) = older.position(|old| old.is_from_failure() && !kept.contains(&old.info.number)) else {
                return;
            };
            self.0.remove(place);
        }
    }

    /// Drops what may hold the tenant's data or credentials.
    pub(super) fn erase_settings(&mut self) {
        for Retained { release, proof, provenance, .. } in &mut self.0 {
            (release.env, release.policy.cron, release.policy.webhook) = (Vec::new(), Vec::new(), None);
            (*proof, *provenance) = (None, None);
        }
    }

    /// Of the current release.
    pub(super) fn set_provenance(&mut self, provenance: Provenance) {
        if let Some(current) = self.0.last_mut() {
            current.provenance = Some(provenance);
        }
    }

    pub(super) fn mark_reverted(&mut self, after: u64) {
        let later = self.0.iter_mut().filter(|it| it.info.number > after).filter_map(|it| it.provenance.as_mut());
        later.for_each(|it| it.was_reverted = it.signer.is_some());
    }
}

impl Release {
    /// Whether it is well formed, from itself alone.
    ///
    /// # Errors
    /// What a cell would answer to whoever deployed it.
    pub fn check(&self) -> Result<(), Refusal> {
        if !is_label(&self.app) {
            let detail = "an app's name is 1 to 63 of a-z, 0-9 and -, and neither begins nor ends with -";
            return Err(no(Code::Invalid, detail));
        }
        match &self.workload {
            Workload::Component { size_bytes, .. } if (1..=COMPONENT_BYTES_MAX).contains(size_bytes) => {}
            Workload::Component { .. } => {
                return Err(no(Code::Invalid, format!("a component has 1 to {COMPONENT_BYTES_MAX} bytes")));
            }
            _ if !self.policy.uses_blobs() => {
                return Err(no(Code::Unsupported, "sites and containers need all of the app's voters to be upgraded"));
            }
            tree if tree.stored().is_some_and(|(_, size)| (1..=TREE_BYTES_MAX).contains(&size)) => {}
            _ => return Err(no(Code::Invalid, format!("a site or set of images has 1 to {TREE_BYTES_MAX} bytes"))),
        }
        super::hosting::check_volumes(&self.workload, &self.policy)?;
        let env_bytes: usize = self.env.iter().map(|(name, value)| name.len() + value.len()).sum();
        if env_bytes > ENV_BYTES_MAX || !are_names(self.env.iter().map(|(name, _)| name)) {
            let detail =
                format!("an environment has distinct, non-empty names and at most {ENV_BYTES_MAX} bytes in all");
            return Err(no(Code::Invalid, detail));
        }
        if self.domains.len() > DOMAINS_MAX
            || !are_names(self.domains.iter())
            || !self.domains.iter().all(|domain| is_host(domain))
        {
            let detail = format!("domains are at most {DOMAINS_MAX} distinct host names in lower case");
            return Err(no(Code::Invalid, detail));
        }
        check_policy(&self.policy)
    }
}

fn check_policy(policy: &Policy) -> Result<(), Refusal> {
    let invalid = |what: &str| Err(no(Code::Invalid, format!("the policy {what}")));
    if !matches!(policy.voters, 1 | 3 | 5) {
        return invalid("must ask for 1, 3 or 5 voters");
    }
    check_scale(policy.scale.min, policy.scale.max)?;
    if policy.scale.target_concurrency == 0 {
        return invalid("must let an instance have at least 1 request in flight");
    }
    if policy.cron.len() > JOBS_MAX
        || !are_names(policy.cron.iter().map(|job| &job.name))
        || policy.cron.iter().any(|job| bocage_base::codec::encode(job).len() > JOB_BYTES_MAX)
    {
        return invalid(&format!("may have {JOBS_MAX} scheduled jobs of {JOB_BYTES_MAX} bytes, with distinct names"));
    }
    if policy.requires.as_ref().is_some_and(|it| !it.is_within_limits()) {
        return invalid("has too many requirements, or an invalid certification name");
    }
    if !are_few_and_distinct(&policy.home) || !are_few_and_distinct(&policy.away) {
        return invalid("names a jurisdiction twice, or more than 64");
    }
    if let Some(side) = policy.cut.home_cut
        && !policy.home.contains(&side)
    {
        return invalid("gives the quorum of a cut to a jurisdiction that is not at home");
    }
    if policy.webhook.as_ref().is_some_and(|url| url.len() > crate::manifest::WEBHOOK_BYTES_MAX) {
        return invalid("has too long a webhook URL");
    }
    let readable = |text: &String| text.parse::<Destination>().is_ok();
    if policy.outbound.len() > DESTINATIONS_MAX || !policy.outbound.iter().all(readable) {
        let detail = format!(
            "the policy names at most {DESTINATIONS_MAX} public hosts that requests may go to, each such as \
             \"https://api.example.org\""
        );
        return Err(no(Code::Invalid, detail));
    }
    let named = |store: &String| (1..=STORE_BYTES_MAX).contains(&store.len());
    if policy.converging.len() > STORES_MAX
        || !are_names(policy.converging.iter())
        || !policy.converging.iter().all(named)
    {
        let detail = format!(
            "the policy names at most {STORES_MAX} distinct stores that converge, each of 1 to {STORE_BYTES_MAX} bytes"
        );
        return Err(no(Code::Invalid, detail));
    }
    let recovery = &policy.recovery;
    let distinct: BTreeSet<_> = recovery.operators.iter().collect();
    if distinct.len() != recovery.operators.len()
        || distinct.len() > RECOVERY_OPERATORS_MAX
        || recovery.threshold as usize > distinct.len()
        || (recovery.threshold == 0 && !distinct.is_empty())
    {
        return invalid("must name at most 16 distinct operators for a recovery, and how many of them agree");
    }
    Ok(())
}

/// Whether an app may run between `min` and `max` instances.
pub(super) fn check_scale(min: u32, max: u32) -> Result<(), Refusal> {
    if min > max || max > INSTANCES_MAX {
        return Err(no(Code::Invalid, format!("instances: at least min, at most max, at most {INSTANCES_MAX}")));
    }
    Ok(())
}

/// Distinct, none empty, none with a zero byte.
pub(super) fn are_names<'a>(mut names: impl Iterator<Item = &'a String>) -> bool {
    let mut seen = BTreeSet::new();
    names.all(|name| !name.is_empty() && !name.contains('\0') && seen.insert(name))
}

fn are_few_and_distinct(laws: &[Jurisdiction]) -> bool {
    laws.len() <= JURISDICTIONS_MAX && laws.iter().collect::<BTreeSet<_>>().len() == laws.len()
}

fn is_label(text: &str) -> bool {
    let known = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=63).contains(&text.len()) && text.bytes().all(known) && !text.starts_with('-') && !text.ends_with('-')
}

pub(super) fn is_host(text: &str) -> bool {
    text.len() <= 253 && text.contains('.') && text.split('.').all(is_label)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cell::fixture;

    #[test]
    fn a_release_stands_elsewhere_by_other_laws_and_not_by_their_order() {
        let release = |home: &[&str], away: &[&str]| {
            let laws = |names: &[&str]| names.iter().map(|name| fixture::law(name)).collect();
            fixture::release("app", b"app", Policy { home: laws(home), away: laws(away), ..Policy::default() })
        };
        let mut releases = Releases::found(release(&["FR"], &[]), Timestamp(1));
        for next in [release(&["DE", "FR"], &[]), release(&["FR", "DE"], &["BR"]), release(&["FR", "DE"], &[])] {
            releases.push(next, None, None, Timestamp(2));
        }
        assert_eq!(releases.elsewhere().collect::<Vec<_>>(), [1, 3]);
    }

    #[test]
    fn a_domain_is_named_since_the_first_release_that_all_others_have_followed_in_naming_it() {
        let domain = "example.org".to_owned();
        let release = |names| {
            let domains = if names { vec![domain.clone()] } else { Vec::new() };
            Release { domains, ..fixture::release("app", b"app", Policy::default()) }
        };
        let mut releases = Releases::found(release(false), Timestamp(1));
        let mut since = |names, at| {
            releases.push(release(names), None, None, Timestamp(at));
            releases.named_since(&domain).0
        };
        assert_eq!([since(true, 2), since(true, 3)], [2, 2]);
        assert_eq!([since(false, 4), since(true, 5), since(true, 6)], [4, 5, 5]);
    }
}
