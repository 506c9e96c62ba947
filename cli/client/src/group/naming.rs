//! The names of tiers, and what changes in a group's releases when a copy gets other names.

use std::collections::BTreeMap;

use bocage_protocol::{cell::Release, network::Network};
use bocage_workload::app_name;

use super::{Member, Record, find};
use crate::{
    control::Control,
    failure::{Exit, Failure},
    tenant::Tenant,
};

/// What a tier's name keeps of a long one, to leave room for a hash in a DNS label.
const STEM_BYTES_MAX: usize = 54;

/// Whether the name could be one of this app's tiers.
pub fn may_be_tier(name: &str, main: &str) -> bool {
    name != main && name.starts_with(&format!("{:.STEM_BYTES_MAX$}", format!("{main}-")))
}

/// The second is for when another app has the first.
pub(crate) fn candidates(main: &str, service: &str) -> [String; 2] {
    let (plain, hash) = (app_name(&format!("{main}-{service}")), blake3::hash(format!("{main} {service}").as_bytes()));
    [plain.clone(), format!("{plain:.STEM_BYTES_MAX$}-{:.6}", hash.to_hex().as_str())]
}

/// A name for a service's tier that is not among `used`. An app may have it already, if that is a tier of `main`.
pub(crate) async fn choose(
    control: &Control,
    tenant: &Tenant,
    main: &str,
    service: &str,
    used: &[String],
) -> Result<(String, Option<Member>), Failure> {
    let names = candidates(main, service);
    for name in names.iter().filter(|name| !used.contains(name)) {
        let Some(app) = find(control, tenant, name).await? else { return Ok((name.clone(), None)) };
        // Its main app was deleted or restored without it.
        if let Some(orphan) = Member::read(app).await?.filter(|it| it.is_tier_of(main)) {
            return Ok((name.clone(), Some(orphan)));
        }
    }
    let what = format!("service {service} needs an app of its own, but {} are other apps", names.join(" and "));
    Err(Failure::new(Exit::Conflict, "exists", what).next("rename the service"))
}

/// Gives the copy of a main app tiers of its own, so that it never calls its original's.
pub(crate) async fn rename_copy(control: &Control, tenant: &Tenant, copy: &mut Release) -> Result<(), Failure> {
    let mut record = Record::of(copy);
    if !record.has_tiers() || record.main == copy.app {
        return Ok(());
    }
    let (before, mut names) = (record.apps(), vec![copy.app.clone()]);
    for tier in &mut record.tiers {
        let service = tier.services.first().unwrap_or(&tier.app);
        (tier.app, _) = choose(control, tenant, &copy.app, service, &names).await?;
        names.push(tier.app.clone());
    }
    (record.app, record.main, record.previous) = (copy.app.clone(), copy.app.clone(), None);
    let mut network = Network::of(&copy.env);
    Renaming::new(before, names).apply(&mut network);
    network.store(&mut copy.env);
    record.store(&mut copy.env);
    Ok(())
}

/// From old to new names of apps.
pub(crate) struct Renaming(BTreeMap<String, String>);

impl Renaming {
    pub(crate) fn new(old: Vec<String>, new: Vec<String>) -> Self {
        Self(old.into_iter().zip(new).collect())
    }

    pub(crate) fn apply(&self, network: &mut Network) {
        let callers = network.allow_from.iter_mut().map(|caller| &mut caller.app);
        let links = network.links.values_mut().map(|link| &mut link.app);
        for name in callers.chain(links).chain(&mut network.near) {
            if let Some(new) = self.0.get(name) {
                name.clone_from(new);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tiers_name_is_a_label_that_starts_like_its_main_apps() {
        assert_eq!(candidates("shop", "Web_1")[0], "shop-web-1");
        for main in ["shop".into(), "a".repeat(54), "a".repeat(63)] {
            let [[_, one], [_, other]] = ["a_b", "a.b"].map(|it| candidates(&main, it));
            assert!(one != other && app_name(&one) == one && may_be_tier(&one, &main), "{one}");
        }
    }
}
