//! The apps that one compose file became: a main app with the name and the volumes, and a tier for each scaled service.
//!
//! An app is a tier only if its own release names the main app, and a retained release of that names it. The records
//! in their releases show whether they run the same deploy.

pub(crate) mod record;
pub mod health;
pub mod naming;

use std::{collections::BTreeSet, time::Duration};

use bocage_api::{
    group_operations::GroupOperationStatus,
    operations::OperationState,
    rollout::FullStatus,
    words::{Code, Phase},
};
use bocage_protocol::{
    cell::{Release, rollout::Deployment},
    id::CellId,
    internal::operation::RULES_OF_OPERATIONS,
};
use futures::future::join_all;
use tokio::time::timeout;

use crate::{
    authority::Owned,
    control::{self, Control},
    failure::{Exit, Failure},
    old_nodes::has_rules,
    tenant::Tenant,
};

pub(crate) use self::naming::Renaming;
pub use self::record::Record;

/// How long a command that only reads waits for a part of a group. It outlasts an election.
pub(crate) const GLANCE_MAX: Duration = Duration::from_secs(8);

pub struct Group {
    pub main: Member,
    /// Those that the main app lists, in their order, and then any that are left over.
    pub tiers: Vec<Member>,
    /// The listed tiers that could not be read.
    pub silent: Vec<(String, Failure)>,
    /// The tiers that a command has created for a change that has not begun. They expire unless it does.
    pub(crate) staged: Vec<String>,
    /// The change that its nodes are carrying out.
    pub operation: Option<GroupOperationStatus>,
    /// The main app is a copy whose data has not arrived, so its tiers may not exist yet.
    awaits_data: bool,
}

#[derive(Clone)]
pub struct Member {
    pub name: String,
    pub app: Owned,
    /// Oldest first, and never empty.
    pub(crate) releases: Vec<Retained>,
}

#[derive(Clone)]
pub struct Retained {
    pub(crate) number: u64,
    pub(crate) release: Release,
    pub(crate) record: Record,
    pub(crate) was_reverted: bool,
}

impl Group {
    /// The group of this main app, to change it. It may have had tiers only in earlier releases.
    pub async fn of(app: &Owned) -> Result<Option<Self>, Failure> {
        Self::reachable(app).await?.map(Self::answering).transpose()
    }

    /// As [`Self::of`], even if some tiers do not answer.
    pub async fn reachable(app: &Owned) -> Result<Option<Self>, Failure> {
        Box::pin(Self::read(app, Duration::MAX)).await
    }

    /// As much of it as answers soon.
    pub async fn glance(app: &Owned) -> Option<Self> {
        Box::pin(Self::read(app, GLANCE_MAX)).await.ok().flatten()
    }

    /// The group in which this app is a tier that is in use.
    pub async fn above(app: &Owned) -> Result<Option<Self>, Failure> {
        let Some(tier) = Member::read(app.clone()).await? else { return Ok(None) };
        let Some(name) = tier.record().part_of() else { return Ok(None) };
        let Some(main) = find(&app.control, &app.tenant, name).await? else { return Ok(None) };
        let has_it = |it: &Self| it.listed().any(|it| it.app.cell == app.cell);
        Ok(Self::reachable(&main).await?.filter(has_it))
    }

    /// Fails for a tier. `command` takes the main app's name.
    pub async fn reject_tier(app: &Owned, command: &str) -> Result<(), Failure> {
        let Some(Self { main: Member { name, .. }, .. }) = Self::above(app).await? else { return Ok(()) };
        Err(Failure::new(Exit::Conflict, "part-of-group", format!("this app is a part of {name}; nothing was changed"))
            .next(format!("change its compose file and deploy that, or use: bocage {command} {name}")))
    }

    async fn read(app: &Owned, patience: Duration) -> Result<Option<Self>, Failure> {
        let Some(main) = within(patience, Member::read(app.clone())).await? else { return Ok(None) };
        let names = main.tier_names();
        if names.is_empty() {
            return Ok(None);
        }
        let asked = names.iter().map(|name| within(patience, Member::find(&app.control, &app.tenant, name)));
        let (found, full) = tokio::join!(join_all(asked), within(patience, app.control.full_status(app.cell)));
        let mut group = Self::alone(main);
        let copy = full.as_ref().ok().and_then(|full| full.operation.as_ref());
        group.awaits_data = copy.is_some_and(|copy| !copy.in_place && copy.state != OperationState::Done);
        group.operation = full.ok().and_then(|full| full.group_operation).filter(|operation| !operation.has_ended());
        for (name, found) in names.into_iter().zip(found) {
            match found {
                Ok(tier) => group.tiers.extend(tier.filter(|it| it.is_tier_of(&group.main.name))),
                Err(failure) if group.main.record().lists(&name) => group.silent.push((name, failure)),
                Err(_) => {}
            }
        }
        for tier in group.tiers.iter().filter(|tier| !group.main.record().lists(&tier.name)) {
            let full = within(patience, tier.app.control.full_status(tier.app.cell)).await;
            if full.is_ok_and(|full| has_never_started(&full) && has_rules(&full.status, RULES_OF_OPERATIONS)) {
                group.staged.push(tier.name.clone());
            }
        }
        Ok(Some(group))
    }

    pub const fn alone(main: Member) -> Self {
        Self { main, tiers: Vec::new(), silent: Vec::new(), staged: Vec::new(), operation: None, awaits_data: false }
    }

    fn answering(mut self) -> Result<Self, Failure> {
        let Some((name, failure)) = self.silent.pop() else { return Ok(self) };
        let what = format!("{name}, a part of {}: {}; nothing was changed", self.main.name, failure.what);
        Err(Failure { what, ..failure })
    }

    pub fn is_split(&self) -> bool {
        !(self.tiers.is_empty() && self.main.record().tiers.is_empty())
    }

    /// The main app comes first.
    pub fn members(&self) -> impl DoubleEndedIterator<Item = &Member> {
        [&self.main].into_iter().chain(&self.tiers)
    }

    /// The tiers that are not left over.
    pub fn listed(&self) -> impl Iterator<Item = &Member> {
        self.tiers.iter().filter(|it| self.main.record().lists(&it.name))
    }

    pub fn tier(&self, name: &str) -> Option<&Member> {
        self.tiers.iter().find(|it| it.name == name)
    }

    /// The tier with this service. Without one, the public tier, unless `port` is another than its public one.
    pub fn tier_for(&self, service: Option<&String>, port: Option<u16>) -> Option<&Member> {
        let fits = |it: &&record::Tier| match service {
            Some(name) => it.services.contains(name),
            None => it.public_port.is_some_and(|public| port.is_none_or(|it| it == public)),
        };
        self.tier(&self.main.record().tiers.iter().find(fits)?.app)
    }
}

impl Member {
    async fn find(control: &Control, tenant: &Tenant, name: &str) -> Result<Option<Self>, Failure> {
        let Some(app) = find(control, tenant, name).await? else { return Ok(None) };
        Self::read(app).await
    }

    /// `None` if the node is too old to tell, or the app is erased.
    pub async fn read(app: Owned) -> Result<Option<Self>, Failure> {
        let releases = match Box::pin(retained(&app.control, app.cell)).await {
            Err(it) if it.code() == Code::NoControl || matches!(it.exit, Exit::Unauthorised | Exit::NotFound) => {
                Vec::new()
            }
            releases => releases?,
        };
        Ok(releases.last().map(|it| it.release.app.clone()).map(|name| Self { name, app, releases }))
    }

    pub fn current(&self) -> &Retained {
        self.releases.last().expect("a member has a release")
    }

    /// With the scale that it was deployed with.
    pub fn release(&self) -> &Release {
        &self.current().release
    }

    pub fn record(&self) -> &Record {
        &self.current().record
    }

    pub fn is_tier_of(&self, main: &str) -> bool {
        self.record().part_of() == Some(main)
    }

    /// From all retained releases, the current one first.
    pub fn tier_names(&self) -> Vec<String> {
        let mut seen = BTreeSet::new();
        let records = self.releases.iter().rev().map(|it| &it.record).filter(|it| it.part_of().is_none());
        records.flat_map(|it| &it.tiers).map(|it| &it.app).filter(|it| seen.insert(*it)).cloned().collect()
    }

    /// Whether a rollback to this release would start, and change something. One that is not listed may.
    pub fn is_way_back(&self, number: u64) -> bool {
        let retained = self.releases.iter().find(|retained| retained.number == number);
        retained.is_none_or(|retained| !retained.was_reverted && retained.release != *self.release())
    }

    /// Its newest release from this deploy, unless that did not start.
    pub fn release_of(&self, deploy: &str) -> Option<&Retained> {
        self.releases.iter().rfind(|it| it.record.deploy == deploy && !it.was_reverted)
    }
}

/// The part of an app that runs a service, as [`Group::tier_for`] chooses it.
pub async fn part_for(app: Owned, service: Option<&String>, port: Option<u16>) -> Owned {
    let group = Group::glance(&app).await;
    group.and_then(|it| Some(it.tier_for(service, port)?.app.clone())).unwrap_or(app)
}

pub(crate) async fn find(control: &Control, tenant: &Tenant, name: &str) -> Result<Option<Owned>, Failure> {
    let tenant = tenant.for_part(name)?;
    let control = Control { signer: Some(tenant.signer()), ..control.clone() };
    let cell = control.app(tenant.id(), name).await?.and_then(|it| it.cell.parse().ok());
    Ok(cell.map(|cell| Owned { tenant, control, cell }))
}

async fn retained(control: &Control, cell: CellId) -> Result<Vec<Retained>, Failure> {
    let new = |number, release, was_reverted| Retained { number, record: Record::of(&release), release, was_reverted };
    match control.octets(&format!("/v1/cells/{cell}/releases")).await {
        // A leader of 0.2.0 shows only the current release.
        Err(failure) if matches!(failure.code(), Code::Unsupported | Code::Invalid) => {
            let number = control.app_status(cell).await?.releases.iter().map(|it| it.number).max().unwrap_or(0);
            Ok(vec![new(number, control.current_release(cell).await?, false)])
        }
        answer => {
            let all = control::decode::<Vec<Deployment>>(&answer?)?.into_iter();
            Ok(all.map(|it| new(it.number, it.release, it.provenance.is_some_and(|it| it.was_reverted))).collect())
        }
    }
}

pub(crate) fn has_never_started(full: &FullStatus) -> bool {
    full.rollout.as_ref().is_some_and(|rollout| rollout.phase() == Phase::Staged)
}

async fn within<T>(patience: Duration, work: impl Future<Output = Result<T, Failure>>) -> Result<T, Failure> {
    timeout(patience, work).await.unwrap_or_else(|_| Err(Failure::new(Exit::Failed, "timeout", "no quorum answers")))
}

/// Another app may have taken a tier's name since it was found to be free.
pub async fn check_owner(control: &Control, cell: CellId, new: &Release) -> Result<(), Failure> {
    let record = Record::of(new);
    if record.part_of().is_none() || Record::of(&control.current_release(cell).await?).part_of() == record.part_of() {
        return Ok(());
    }
    Err(Failure::new(Exit::Conflict, "exists", "another app has this name").next("deploy again to choose another"))
}
