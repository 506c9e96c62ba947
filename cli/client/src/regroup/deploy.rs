//! Deploys a group's apps one after another, each once the one before runs, and undoes all if one fails.
//!
//! ```text
//!   the same tiers   main app → tiers
//!   a new tier       bridge (the main app still serves, and admits the tier) → tiers → main app
//!   a tier fewer     main app → tiers → delete the tier
//! ```

use std::collections::BTreeSet;

use bocage_api::app::Deployed;
use bocage_blob::Owner;
use bocage_protocol::{
    cell::{Release, TokenRole, rollout::Intent},
    id::CellId,
};

use super::{arrange, removal, undo::Snapshot};
use crate::{
    authority::Owned,
    ceiling,
    control::Control,
    deployment,
    failure::{Exit, Failure},
    group::{
        Group, Member, Record,
        record::{Tier, new_deploy},
    },
    project::{
        Package,
        existing::Existing,
        split::{Part, Piece, Split},
        used_secrets,
    },
    say, secrets, services,
    tenant::Tenant,
};

pub struct Deployment<'a> {
    pub control: &'a Control,
    pub tenant: &'a Tenant,
    pub existing: Option<&'a Existing>,
    pub group: Option<&'a Group>,
    /// The project as one app.
    pub whole: &'a Package,
    pub file_secrets: Vec<String>,
}

impl Deployment<'_> {
    /// Returns the main app's release.
    pub async fn run(mut self) -> Result<Deployed, Failure> {
        let Self { control, tenant, existing, group, whole, .. } = self;
        let earlier = group.iter().flat_map(|it| it.members()).flat_map(|it| it.record().withheld.clone());
        self.file_secrets = Vec::from_iter(earlier.chain(self.file_secrets).collect::<BTreeSet<_>>());
        let mut snapshot = Snapshot::default();
        if let Some(existing) = existing {
            snapshot = Snapshot::take(&Owned::new(control, tenant, existing.cell), group).await?;
        }
        let (mut record, mut members, mut steps) = (Record::default(), Vec::new(), Vec::new());
        if let Some(mut split) = whole.split.as_deref().cloned() {
            // A bucket has added to both.
            split.whole.manifest.env.clone_from(&whole.manifest.env);
            split.whole.manifest.policy.needs = whole.manifest.policy.needs;
            members = arrange::arrange(control, tenant, &mut split, existing, group).await?;
            record = describe(&split, snapshot.last_complete);
            steps = self.prepare(&split, &record, &members).await?;
        }
        let surplus = removal::surplus(group, &record)?;
        let mut main = None;
        let all = async {
            if steps.is_empty() {
                main = Some(self.release(control, tenant, whole).await?);
            }
            for mut package in steps {
                match main.as_ref().filter(|_| package.manifest.app != whole.manifest.app) {
                    Some(main) => self.release_tier(main, &mut package, &members).await?,
                    None => main = Some(self.release(control, tenant, &package).await?),
                }
            }
            Ok(())
        };
        if let Err(failure) = Box::pin(all).await {
            return Err(snapshot.restore(&record.deploy, failure).await);
        }
        removal::retire(&surplus).await?;
        Ok(main.expect("the first release is the main app's"))
    }

    /// The releases in their order. Whatever can fail without a change fails here.
    async fn prepare(&self, split: &Split, record: &Record, members: &[Member]) -> Result<Vec<Package>, Failure> {
        let new: Vec<_> = split.tiers().iter().filter(|it| members.iter().all(|old| old.name != it.app)).collect();
        for part in &new {
            self.control.plan(&split.piece(part).manifest.policy).await.map_err(|failure| Failure {
                what: format!("service {}: {}; nothing was changed", part.services[0], failure.what),
                ..failure
            })?;
        }
        let pack = |piece, is_bridge| self.pack(split, piece, Record { is_bridge, ..record.clone() });
        let mut steps = split.parts.iter().map(|it| pack(split.piece(it), false)).collect::<Result<Vec<_>, _>>()?;
        let is_needed = new.iter().any(|it| self.is_needed_meanwhile(split, it));
        if is_needed || (self.existing.is_some() && !new.is_empty()) {
            let bridge = pack(split.bridge(if is_needed { &new } else { &[] }), true)?;
            let main = std::mem::replace(&mut steps[0], bridge);
            steps.push(main);
        }
        Ok(steps)
    }

    /// Whether a new tier's service is serving now or takes over the visitors, or the main app needs it to start.
    fn is_needed_meanwhile(&self, split: &Split, tier: &Part) -> bool {
        let running = self.existing.and_then(|it| it.contents.as_ref()?.containers.as_ref());
        running.iter().flat_map(|it| &it.services).any(|it| tier.has(&it.name))
            || (running.is_some() && split.whole.app.ingress.iter().any(|it| tier.has(&it.service)))
            || split.services(split.main()).flat_map(|it| &it.depends_on).any(|it| tier.has(&it.service))
    }

    fn pack(&self, split: &Split, piece: Piece, mut record: Record) -> Result<Package, Failure> {
        let mut package = split.pack(piece, Owner(self.tenant.id().0))?;
        let used = used_secrets(&package.contents);
        record.app.clone_from(&package.manifest.app);
        record.withheld = self.file_secrets.iter().filter(|it| !used.contains(it)).cloned().collect();
        record.store(&mut package.manifest.env);
        crate::project::network::reserve(&mut package.manifest);
        if record.part_of().is_none() {
            (package.secrets, package.generated) = (self.whole.secrets.clone(), self.whole.generated.clone());
        }
        Ok(package)
    }

    async fn release_tier(&self, main: &Deployed, package: &mut Package, members: &[Member]) -> Result<(), Failure> {
        let member = members.iter().find(|it| it.name == package.manifest.app);
        let (control, tenant) = member.map_or((self.control, self.tenant), |it| (&it.app.control, &it.app.tenant));
        if tenant.delegation.is_none() {
            let all = secrets::current(control, tenant, cell_of(main), &main.app).await?;
            let held = match member {
                Some(it) => control.app_status(it.app.cell).await?.secrets,
                None => Vec::new(),
            };
            package.secrets = Record::of(&package.release()).share(&all, &held);
            package.replaces_secrets = !held.is_empty();
        }
        let cell = cell_of(&self.release(control, tenant, package).await?);
        if let Ok(status) = control.app_status(cell).await {
            services::warnings(&services::list(control, cell, &status).await).iter().for_each(say::warning);
        }
        Ok(())
    }

    async fn release(&self, control: &Control, tenant: &Tenant, package: &Package) -> Result<Deployed, Failure> {
        let (app, policy) = (&package.manifest.app, &package.manifest.policy);
        let services = package.contents.containers.iter().flat_map(|it| &it.services).map(|it| &*it.name);
        control.say.step(say::bold(&format!("deploying {app}: {}", services.collect::<Vec<_>>().join(", "))));
        let work = async {
            let mut intent = Intent::default();
            intent.file_secrets.clone_from(&self.file_secrets);
            if tenant.delegation.is_none() || tenant.role() == Some(TokenRole::Operator) {
                let existing = Existing::without_contents(control, tenant, app).await?;
                intent.ceiling = ceiling::for_deploy(control, policy, existing.as_ref()).await?;
            }
            let deployed = deployment::release(control, tenant, package, intent).await?.deployed;
            deployment::until_running(control, cell_of(&deployed), deployed.release).await.map(|_| deployed)
        };
        Box::pin(work).await.map_err(|it| Failure { what: format!("{app}: {}", it.what), ..it })
    }
}

impl Group {
    /// Gives every part other settings, as one deploy. `submit` returns the release's number once it runs.
    pub async fn amend(
        &self,
        change: impl Fn(&Release) -> Result<Release, Failure>,
        submit: impl AsyncFn(&Owned, Release, Release) -> Result<u64, Failure>,
    ) -> Result<u64, Failure> {
        if let Some(gap) = self.gap() {
            return Err(
                Failure::new(Exit::Conflict, "incomplete", format!("{gap}; nothing was changed")).next(self.way_out())
            );
        }
        let (snapshot, deploy) = (Snapshot::take(&self.main.app, Some(self)).await?, new_deploy());
        let mut numbers = Vec::new();
        for Member { app, .. } in self.members() {
            let work = async {
                let old = app.control.current_release(app.cell).await?;
                let mut new = change(&old)?;
                Record { deploy: deploy.clone(), previous: snapshot.last_complete, ..Record::of(&old) }
                    .store(&mut new.env);
                submit(app, old, new).await
            };
            match Box::pin(work).await {
                Ok(number) => numbers.push(number),
                Err(failure) => return Err(snapshot.restore(&deploy, failure).await),
            }
        }
        Ok(numbers[0])
    }
}

fn describe(split: &Split, previous: Option<u64>) -> Record {
    let ingress = split.whole.app.ingress.as_ref();
    let tier = |part: &Part| Tier {
        app: part.app.clone(),
        services: part.services.clone(),
        public_port: ingress.filter(|it| part.has(&it.service)).map(|it| it.port),
    };
    let tiers: Vec<_> = split.tiers().iter().map(tier).collect();
    let deploy = if tiers.is_empty() { String::new() } else { new_deploy() };
    Record { main: split.main().app.clone(), deploy, tiers, previous, ..Record::default() }
}

fn cell_of(deployed: &Deployed) -> CellId {
    deployed.cell.parse().expect("a node names cells by their ids")
}
