//! Deploys a group's apps one after another, each once the one before runs, and undoes all if one fails.
//!
//! ```text
//!   the same tiers   main app → tiers
//!   a new tier       bridge (the main app still serves, and admits the tier) → tiers → main app
//!   a tier fewer     main app → tiers → delete the tier
//! ```
//!
//! A tier with the release command comes before the main app. If the command needs a change there, a bridge without the
//! new code comes first.

use std::collections::BTreeSet;

use bocage_api::app::Deployed;
use bocage_blob::Owner;
use bocage_protocol::{
    cell::{Release, TokenRole, rollout::Intent},
    id::CellId,
    network::{NETWORK_VARIABLE, Network},
};
use bocage_workload::App;

use super::{arrange, order::Tiers, removal, undo::Snapshot};
use crate::{
    authority::Owned,
    billing::terms,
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

/// The main app's index among the parts.
const MAIN: usize = 0;

pub struct Deployment<'a> {
    pub control: &'a Control,
    pub tenant: &'a Tenant,
    pub existing: Option<&'a Existing>,
    pub group: Option<&'a Group>,
    /// The project as one app.
    pub whole: &'a Package,
    pub file_secrets: Vec<String>,
    pub commit: Option<String>,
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
                let main_cell = main.as_ref().map(cell_of).or(existing.map(|app| app.cell));
                match main_cell.filter(|_| package.manifest.app != whole.manifest.app) {
                    Some(cell) => self.release_tier(cell, &mut package, &members).await?,
                    None => main = Some(self.release(control, tenant, &package).await?),
                }
            }
            Ok(())
        };
        if let Err(failure) = Box::pin(all).await {
            return Err(snapshot.restore(&record.deploy, failure).await);
        }
        removal::retire(&surplus).await?;
        Ok(main.expect("one release is the main app's"))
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
        let (is_needed, Tiers { early, late }) =
            (new.iter().any(|it| self.is_needed_meanwhile(split, it)), split.tier_order());
        let (bridge, order) = if is_needed || (self.existing.is_some() && !new.is_empty()) {
            (Some(split.bridge(if is_needed { &new } else { &[] })), [early, late, vec![MAIN]])
        } else if !early.is_empty() && self.may_skip_main(split).await? {
            (None, [early, vec![MAIN], late])
        } else if let Some(bridge) = split.main_before_command(self.running()) {
            (Some(bridge), [early, vec![MAIN], late])
        } else {
            (None, [vec![MAIN], early, late])
        };
        let parts = order.concat().into_iter().map(|index| pack(split.piece(&split.parts[index]), false));
        bridge.map(|bridge| pack(bridge, true)).into_iter().chain(parts).collect()
    }

    /// The services of all parts.
    fn running(&self) -> Option<&App> {
        self.existing?.contents.as_ref()?.containers.as_ref()
    }

    /// Whether the release command can run against the main app as it is.
    async fn may_skip_main(&self, split: &Split) -> Result<bool, Failure> {
        let (Some(Existing { cell, release: Some(old), contents: Some(running), .. }), Some(group)) =
            (self.existing, self.group)
        else {
            return Ok(false);
        };
        let settings = |env: &[(String, String)]| {
            let variables: Vec<_> = env.iter().filter(|(name, _)| name != NETWORK_VARIABLE).cloned().collect();
            (variables, Network::of(env).allow_from)
        };
        let has_its_settings = settings(&old.env) == settings(&split.piece(split.main()).manifest.env);
        if !has_its_settings || (group.gap().is_some() && !group.is_tier_ahead()) {
            return Ok(false);
        }
        let mut changed = Vec::new();
        if self.whole.has_secrets() {
            let before = secrets::current(self.control, self.tenant, *cell, &self.whole.manifest.app).await?;
            let after = self.whole.secrets_over(before.clone()).into_iter();
            changed.extend(after.filter(|(name, value)| before.get(name) != Some(value)).map(|(name, _)| name));
        }
        // Any other is a variable of every service.
        Ok(changed.iter().all(|name| self.file_secrets.contains(name)) && split.is_ready_for_command(running, &changed))
    }

    /// Whether a new tier's service is serving now or takes over the visitors, or the main app needs it to start.
    fn is_needed_meanwhile(&self, split: &Split, tier: &Part) -> bool {
        let running = self.running();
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

    async fn release_tier(&self, main: CellId, package: &mut Package, members: &[Member]) -> Result<(), Failure> {
        let member = members.iter().find(|it| it.name == package.manifest.app);
        let (control, tenant) = member.map_or((self.control, self.tenant), |it| (&it.app.control, &it.app.tenant));
        if tenant.delegation.is_none() {
            let all = self.whole.secrets_over(secrets::current(control, tenant, main, &self.whole.manifest.app).await?);
            let held = match member {
                Some(it) => control.app_status(it.app.cell).await?.secrets,
                None => Vec::new(),
            };
            package.secrets = Record::of(&package.release()).share(&all, &held);
            package.replaces_secrets = !held.is_empty();
        }
        let cell = cell_of(&self.release(control, tenant, package).await?);
        if tenant.delegation.is_none()
            && let Err(failure) =
                terms::share_budget(&Owned::new(control, tenant, main), &Owned::new(control, tenant, cell)).await
        {
            say::warning(format!("the budget does not cover {} yet: {}", package.manifest.app, failure.what));
        }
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
            intent.commit.clone_from(&self.commit);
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
