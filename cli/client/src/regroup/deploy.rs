//! Plans a deploy: a group's apps are released one after another, each once the one before runs.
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
    internal::group_operation::Kind,
    internal::is_setting,
    network::Network,
};
use bocage_workload::App;

use super::{
    arrange,
    order::Tiers,
    plan::{Act, MAIN, NewRelease, Plan},
};
use crate::{
    authority::Owned,
    ceiling,
    control::Control,
    deployment,
    failure::{Exit, Failure},
    group::{
        Group, Member, Record, has_never_started,
        record::{Tier, new_deploy},
    },
    project::{
        Package,
        existing::Existing,
        split::{Part, Piece, Split},
        used_secrets,
    },
    say,
    secrets::{self, Values},
    status,
    tenant::Tenant,
};

pub struct Deployment<'a> {
    pub control: &'a Control,
    pub tenant: &'a Tenant,
    pub existing: Option<&'a Existing>,
    pub group: Option<&'a Group>,
    pub file_secrets: Vec<String>,
    pub commit: Option<String>,
    /// Otherwise it returns once the nodes have taken over.
    pub waits: bool,
}

impl Deployment<'_> {
    /// `whole` is the project as one app. Returns the main app's release.
    pub async fn run(mut self, mut whole: Package) -> Result<Deployed, Failure> {
        let Self { control, tenant, existing, group, .. } = self;
        let earlier = group.iter().flat_map(|it| it.members()).flat_map(|it| it.record().withheld.clone());
        self.file_secrets = Vec::from_iter(earlier.chain(self.file_secrets).collect::<BTreeSet<_>>());
        let (app, mut plan) = (whole.manifest.app.clone(), self.empty_plan(&whole.manifest.app).await?);
        let all = self.secrets(&whole).await?;
        let mut main_secrets = all.clone().filter(|_| whole.has_secrets());
        let (mut record, mut packages) = (Record::default(), Vec::new());
        if let Some(mut split) = whole.split.take() {
            // A bucket has added to both.
            split.whole.manifest.env.clone_from(&whole.manifest.env);
            split.whole.manifest.policy.needs = whole.manifest.policy.needs;
            for member in arrange::arrange(control, tenant, &mut split, existing, group).await? {
                plan.include(&member).await?;
            }
            record = describe(&split, plan.way_back);
            packages = self.prepare(&whole, &split, &record, &plan).await?;
        } else {
            packages.push(whole);
        }
        if let Some(group) = group {
            plan.retire_others(group, &record)?;
        }
        for package in packages {
            let part = plan.part(&package.manifest.app, control, tenant);
            let held = plan.parts[part].full().map_or(&[][..], |full| &full.status.secrets);
            let share = |all| Record::of(&package.release()).share(all, held);
            let secrets = if part == MAIN { main_secrets.take() } else { all.as_ref().map(share) };
            Box::pin(self.add_release(&mut plan, part, package, secrets)).await?;
        }
        let changed = plan.run(self.waits).await?;
        status::tell_of_a_move(control, changed.main.cell).await;
        let host = deployment::heard_of(control, tenant, &app).await?.and_then(|found| found.hosts.into_iter().next());
        let (cell, release) = (changed.main.cell.to_string(), changed.revision.release);
        Ok(Deployed { app, cell, release, host: host.unwrap_or_default() })
    }

    /// With the parts that exist, or else the main app that is to be created.
    async fn empty_plan(&self, app: &str) -> Result<Plan, Failure> {
        if let Some(group) = self.group {
            return Plan::of(Kind::Deploy, group).await;
        }
        if let Some(existing) = self.existing
            && let Some(main) = Member::read(Owned::new(self.control, self.tenant, existing.cell)).await?
        {
            return Plan::of(Kind::Deploy, &Group::alone(main)).await;
        }
        let mut plan = Plan::new(Kind::Deploy);
        plan.part(app, self.control, self.tenant);
        Ok(plan)
    }

    /// The group's secrets after this deploy. `None` for a token.
    async fn secrets(&self, whole: &Package) -> Result<Option<Values>, Failure> {
        if self.tenant.delegation.is_some() {
            return Ok(None);
        }
        let present = match self.existing {
            Some(main) => secrets::current(self.control, self.tenant, main.cell, &whole.manifest.app).await?,
            None => Values::new(),
        };
        Ok(Some(whole.secrets_over(present)))
    }

    /// The releases in their order.
    async fn prepare(
        &self,
        whole: &Package,
        split: &Split,
        record: &Record,
        plan: &Plan,
    ) -> Result<Vec<Package>, Failure> {
        let new: Vec<_> = split.tiers().iter().filter(|tier| plan.is_new(&tier.app)).collect();
        for part in new.iter().filter(|tier| plan.index_of(&tier.app).is_none()) {
            self.control.plan(&split.piece(part).manifest.policy).await.map_err(|failure| Failure {
                what: format!("service {}: {}; nothing was changed", part.services[0], failure.what),
                ..failure
            })?;
        }
        let pack = |piece, is_bridge| self.pack(split, piece, Record { is_bridge, ..record.clone() });
        let (is_needed, Tiers { early, late }) =
            (new.iter().any(|it| self.is_needed_meanwhile(split, it)), split.tier_order());
        let (bridge, order) = if is_needed || (self.started().is_some() && !new.is_empty()) {
            let reduce = |merged: &Split| merged.main_before_command(self.running());
            (Some(split.bridge(if is_needed { &new } else { &[] }, reduce)), [early, late, vec![MAIN]])
        } else if split.has_independent_command() || (!early.is_empty() && self.may_skip_main(whole, split).await?) {
            (None, [early, vec![MAIN], late])
        } else if let Some(bridge) = split.main_before_command(self.running()) {
            (Some(bridge), [early, vec![MAIN], late])
        } else {
            (None, [vec![MAIN], early, late])
        };
        let parts = order.concat().into_iter().map(|index| pack(split.piece(&split.parts[index]), false));
        bridge.map(|bridge| pack(bridge, true)).into_iter().chain(parts).collect()
    }

    /// The main app, unless an interrupted deploy has only created it.
    fn started(&self) -> Option<&Existing> {
        self.existing.filter(|main| !has_never_started(&main.full))
    }

    /// The services of all parts.
    fn running(&self) -> Option<&App> {
        self.started()?.contents.as_ref()?.containers.as_ref()
    }

    /// Whether the release command can run against the main app as it is.
    async fn may_skip_main(&self, whole: &Package, split: &Split) -> Result<bool, Failure> {
        let (Some(Existing { cell, release: Some(old), contents: Some(running), .. }), Some(group)) =
            (self.started(), self.group)
        else {
            return Ok(false);
        };
        let settings = |env: &[(String, String)]| {
            let variables: Vec<_> = env.iter().filter(|(name, _)| !is_setting(name)).cloned().collect();
            (variables, Network::of(env).allow_from)
        };
        let has_its_settings = settings(&old.env) == settings(&split.piece(split.main()).manifest.env);
        if !has_its_settings || (group.gap().is_some() && !group.is_tier_ahead()) {
            return Ok(false);
        }
        let mut changed = Vec::new();
        if whole.has_secrets() {
            let before = secrets::current(self.control, self.tenant, *cell, &whole.manifest.app).await?;
            let after = whole.secrets_over(before.clone()).into_iter();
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
        Ok(package)
    }

    async fn add_release(
        &self,
        plan: &mut Plan,
        part: usize,
        package: Package,
        secrets: Option<Values>,
    ) -> Result<(), Failure> {
        let (control, tenant) = (&plan.parts[part].control, &plan.parts[part].tenant);
        let (release, mut intent) = (package.release(), Intent::default());
        intent.file_secrets.clone_from(&self.file_secrets);
        intent.commit.clone_from(&self.commit);
        if tenant.delegation.is_none() || tenant.role() == Some(TokenRole::Operator) {
            let existing = Existing::without_contents(control, tenant, &release.app).await?;
            intent.ceiling = ceiling::for_deploy(control, &release.policy, existing.as_ref()).await?;
        }
        let services = package.contents.containers.iter().flat_map(|app| &app.services).map(|service| &*service.name);
        let title = say::bold(&format!("deploying {}: {}", release.app, services.collect::<Vec<_>>().join(", ")));
        let new = NewRelease { release, content: Some(package.content), secrets, intent };
        plan.push(part, Some(title), Act::Release(Box::new(new)));
        Ok(())
    }
}

impl Group {
    /// Gives every part other settings, as one deploy. Returns the main app's release.
    ///
    /// `prepare` checks a part's old and new release. Unless it `waits`, it returns once the nodes have taken over.
    pub async fn amend(
        &self,
        change: impl Fn(&Release) -> Result<Release, Failure>,
        prepare: impl AsyncFn(&Owned, Release, &Release) -> Result<Intent, Failure>,
        waits: bool,
    ) -> Result<u64, Failure> {
        if let Some(gap) = self.gap() {
            return Err(
                Failure::new(Exit::Conflict, "incomplete", format!("{gap}; nothing was changed")).next(self.way_out())
            );
        }
        let (mut plan, deploy) = (Plan::of(Kind::Configure, self).await?, new_deploy());
        for member in [&self.main].into_iter().chain(self.listed()) {
            let (part, app) = (plan.include(member).await?, &member.app);
            let old = app.control.current_release(app.cell).await?;
            let mut release = change(&old)?;
            Record { deploy: deploy.clone(), previous: plan.way_back, ..Record::of(&old) }.store(&mut release.env);
            let intent = Box::pin(prepare(app, old, &release)).await?;
            let new = NewRelease { release, content: None, secrets: None, intent };
            plan.push(part, Some(format!("configuring {}", member.name)), Act::Release(Box::new(new)));
        }
        let changed = plan.run(waits).await?;
        status::tell_of_a_move(&changed.main.control, changed.main.cell).await;
        Ok(changed.revision.release)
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
