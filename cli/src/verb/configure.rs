//! `bocage configure APP`: shows an app's countries, price limit and variables, or changes them in a new release.

use std::collections::BTreeMap;

use bocage_api::{rollout::FullStatus, words::Code};
use bocage_client::{
    authority::Owned,
    ceiling, deployment, difference,
    failure::{Exit, Failure},
    group::Group,
    invocation::Invocation,
    project::existing::Existing,
    status,
};
use bocage_protocol::{
    app::Kind,
    capacity::Capabilities,
    cell::{Release, TenantAction, rollout::Intent},
    internal::{cache::CACHE_VARIABLE, is_setting},
    manifest::Manifest,
    network::Network,
    placement::Policy,
};
use clap::Args;
use serde::Serialize;

use super::rollback;
use crate::say::{self, Results as _};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage configure shop
  bocage configure shop --home FR,DE --move
  bocage configure shop --max-price '20 EUR' --env LOG=debug

The next deploy of a manifest or compose file replaces these settings.")]
pub(crate) struct Configure {
    /// App name
    app: String,
    /// Countries for the app and its data, such as FR,DE or EU, or `any`
    #[arg(long, value_name = "CODES")]
    home: Option<String>,
    /// Countries for read replicas and remote instances, or `none`
    #[arg(long, value_name = "CODES")]
    away: Option<String>,
    /// Most that the app may cost per month, such as '20 EUR', or `none` for the default ceiling
    #[arg(long, value_name = "PRICE")]
    max_price: Option<String>,
    /// Set a variable in every service; for a password, use `bocage secrets set`
    #[arg(long, value_name = "NAME=VALUE")]
    env: Vec<String>,
    /// Remove a variable
    #[arg(long, value_name = "NAME")]
    unset: Vec<String>,
    /// Your apps that may connect to APP.internal, such as shop,worker, or `none`
    #[arg(long, value_name = "APPS", value_delimiter = ',')]
    allow_from: Vec<String>,
    /// Allow the app and its data to move to other countries
    #[arg(long = "move")]
    may_move: bool,
    /// Apply the change even if today's offers could not host a new app with these settings
    #[arg(long)]
    force: bool,
    /// Return as soon as the release is committed, before an instance runs
    #[arg(long)]
    no_wait: bool,
}

#[derive(Serialize)]
struct Settings {
    home: Vec<String>,
    away: Vec<String>,
    /// Per month.
    max_price: Option<String>,
    env: BTreeMap<String, String>,
    allow_from: Vec<String>,
}

impl Configure {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let owned = Owned::find(at, &self.app).await?;
        let old = owned.control.current_release(owned.cell).await?;
        let change = |old: &Release| {
            let mut new = Release { policy: self.policy(&old.policy)?, env: self.variables(old)?, ..old.clone() };
            self.set_callers(&mut new).map(|()| new)
        };
        let new = change(&old)?;
        let (settings, changes) = (Settings::of(&new), difference::of_releases(&old, &new));
        if !changes.is_empty() {
            if changes.iter().any(|it| matches!(&*it.setting, "place.home" | "place.away")) && !self.may_move {
                return Err(would_move(&old.policy, &new.policy));
            }
            Group::reject_tier(&owned, "configure").await?;
            bocage_client::away::warning(&self.app, &new.policy).inspect(|it| say::warning(it));
            let number = match Group::settled(&owned).await?.filter(Group::is_split) {
                Some(group) => {
                    let prepare = async |app: &Owned, old, new: &Release| Ok(self.prepare(app, old, new).await?.0);
                    Box::pin(group.amend(change, prepare, !self.no_wait)).await?
                }
                None => Box::pin(self.release(&owned, old, new)).await?,
            };
            for change in changes {
                at.say.step(change);
            }
            at.say.step(format!(
                "This is release {number}. The next deploy of a manifest or compose file replaces these settings."
            ));
        }
        at.say.result(&settings, Settings::text);
        Ok(())
    }

    fn policy(&self, old: &Policy) -> Result<Policy, Failure> {
        let mut new = old.clone();
        if self.home.is_some() || self.away.is_some() {
            let home = self.home.as_deref().map_or_else(|| Ok(texts(&old.home)), |it| codes(it, "any"))?;
            let away = self.away.as_deref().map_or_else(|| Ok(texts(&old.away)), |it| codes(it, "none"))?;
            let lists = [("home", home), ("away", away)].into_iter().filter(|(_, codes)| !codes.is_empty());
            let place = section("place", lists.collect())?.policy;
            (new.home, new.away) = (place.home, place.away);
            if !new.away.is_empty() && (!new.volumes.is_empty() || new.is_bucket()) {
                return Err(invalid("volumes and buckets have no read replicas").next("leave out --away"));
            }
            if let Some(side) = new.cut.home_cut.filter(|side| !new.home.contains(side)) {
                return Err(invalid(format!("the app's cut.home_cut is {side}"))
                    .next("keep it in --home, or change both in the manifest"));
            }
        }
        match self.max_price.as_deref().map(str::trim) {
            None => {}
            Some(price) if price.eq_ignore_ascii_case("none") => new.max_price = None,
            Some(price) => {
                let parse = |price: &str| section("place", [("max_price", price)].into());
                new.max_price = parse(&format!("{price}/month")).or_else(|_| parse(price))?.policy.max_price;
            }
        }
        Ok(new)
    }

    fn set_callers(&self, release: &mut Release) -> Result<(), Failure> {
        let names = match &self.allow_from[..] {
            [] => return Ok(()),
            [word] if word.eq_ignore_ascii_case("none") => Vec::new(),
            names => names.to_vec(),
        };
        let mut network = Network::read(&release.env).map_err(|why| invalid(why).next("upgrade this CLI"))?;
        if release.policy.is_bucket() {
            return Err(invalid("a bucket is not on the private network").next("attach it with [bucket]"));
        }
        if network.group.is_some() {
            return Err(invalid("the app's own parts depend on its allow_from").next("change it in the compose file"));
        }
        let needs = release.policy.needs.unwrap_or(Capabilities::COMPONENT).without(network.needs());
        network.allow_from = Network::of(&setting("allow_from", &names.into())?.env).allow_from;
        network.store(&mut release.env);
        release.policy.needs = Some(needs | network.needs());
        Ok(())
    }

    fn variables(&self, old: &Release) -> Result<Vec<(String, String)>, Failure> {
        if self.env.is_empty() && self.unset.is_empty() {
            return Ok(old.env.clone());
        }
        let kind = Kind::of(&old.workload, &old.policy);
        if !matches!(kind, Kind::Component | Kind::Container) {
            return Err(invalid(format!("a {} has no variables", kind.name())).next("leave out --env and --unset"));
        }
        let mut env: BTreeMap<_, _> = old.env.iter().map(|(name, value)| (&name[..], &value[..])).collect();
        let cache = env.remove_entry(CACHE_VARIABLE).map(|(name, value)| (name.to_owned(), value.to_owned()));
        for name in &self.unset {
            env.remove(&name[..]).ok_or_else(|| {
                Failure::new(Exit::NotFound, "not-found", format!("{} has no variable {name:?}", self.app))
                    .next("if its image or compose file sets it, override it with --env NAME=")
            })?;
        }
        for pair in &self.env {
            let missing = || invalid(format!("{pair:?} has no value")).next("write --env NAME=VALUE");
            let (name, value) = pair.split_once('=').ok_or_else(missing)?;
            env.insert(name.trim(), value);
        }
        let mut variables = section("env", env)?.env;
        variables.extend(cache);
        variables.sort();
        Ok(variables)
    }

    /// Whatever can fail without a change fails here.
    async fn prepare(&self, owned: &Owned, old: Release, new: &Release) -> Result<(Intent, FullStatus), Failure> {
        let &Owned { ref tenant, ref control, cell } = owned;
        if new.policy != old.policy && !self.force {
            control.plan(&new.policy).await.map_err(|failure| match failure.code() {
                Code::Unplaceable => {
                    failure.next("nothing was changed; allow more countries or a higher price, or add --force")
                }
                _ => failure,
            })?;
        }
        let existing = Existing { cell, full: control.full_status(cell).await?, release: Some(old), contents: None };
        for (name, _) in new.env.iter().filter(|(name, _)| existing.full.status.secrets.contains(name)) {
            say::warning(format!("{name} is also a secret. To change that: bocage secrets set {} {name}", self.app));
        }
        let mut intent = Intent::default();
        if tenant.delegation.is_none() || tenant.role() == Some(bocage_protocol::cell::TokenRole::Operator) {
            intent.ceiling = ceiling::for_deploy(control, &new.policy, Some(&existing)).await?;
        }
        Ok((intent, existing.full))
    }

    async fn release(&self, owned: &Owned, old: Release, new: Release) -> Result<u64, Failure> {
        let &Owned { ref tenant, ref control, cell } = owned;
        let (intent, FullStatus { status: before, rollout, .. }) = self.prepare(owned, old, &new).await?;
        let action = TenantAction::Release(Box::new(new));
        let command = if rollout.is_some() {
            tenant.change(Some(cell), action, intent)
        } else {
            tenant.command(Some(cell), action)
        };
        let number = control.submit(cell, &command).await?.number;
        status::tell_of_a_move(control, cell).await;
        if !self.no_wait
            && let Err(failure) = deployment::until_running(control, cell, number).await
        {
            return Err(rollback::undo(control, tenant, cell, number, status::newest_served(&before), failure).await);
        }
        Ok(number)
    }
}

impl Settings {
    fn of(Release { policy, env, .. }: &Release) -> Self {
        Self {
            home: texts(&policy.home),
            away: texts(&policy.away),
            max_price: policy.max_price.map(|it| it.to_string()),
            allow_from: texts(&Network::of(env).allow_from),
            env: env.iter().filter(|(name, _)| !is_setting(name)).cloned().collect(),
        }
    }

    fn text(&self) -> String {
        let list = |codes: &[String], empty: &str| if codes.is_empty() { empty.into() } else { codes.join(", ") };
        let place = [
            ["place.home".into(), list(&self.home, "any")],
            ["place.away".into(), list(&self.away, "none")],
            ["place.max_price".into(), self.max_price.as_ref().map_or("none".into(), |it| format!("{it}/month"))],
            ["allow_from".into(), list(&self.allow_from, "none")],
        ];
        let env = self.env.iter().map(|(name, value)| [say::printable(&format!("env.{name}")), say::printable(value)]);
        say::table(["SETTING", "VALUE"], place.into_iter().chain(env))
    }
}

/// Reads flags as a manifest's section, so that both accept the same values.
fn section(name: &str, keys: BTreeMap<&str, impl Into<toml::Value>>) -> Result<Manifest, Failure> {
    setting(name, &keys.into())
}

fn setting(name: &str, value: &toml::Value) -> Result<Manifest, Failure> {
    let text = format!("app = 'a'\ncomponent.path = 'a'\n{name} = {value}");
    let parsed =
        Manifest::parse_in_full(&text).map_err(|error| Failure { next: error.help, ..invalid(error.message) })?;
    parsed.warnings.iter().map(|it| &it.message).for_each(say::warning);
    Ok(parsed.manifest)
}

/// An empty list needs its keyword, because an unset shell variable must not allow every country.
fn codes(text: &str, empty: &str) -> Result<Vec<String>, Failure> {
    match &text.split([',', ';', ' ']).filter(|it| !it.is_empty()).collect::<Vec<_>>()[..] {
        [] => Err(invalid("the list of countries is empty").next(format!("write codes such as FR,DE, or `{empty}`"))),
        [word] if word.eq_ignore_ascii_case(empty) => Ok(Vec::new()),
        codes => Ok(texts(codes)),
    }
}

fn texts(items: &[impl ToString]) -> Vec<String> {
    items.iter().map(ToString::to_string).collect()
}

fn would_move(old: &Policy, new: &Policy) -> Failure {
    let effect = difference::widenings(old, new).pop().unwrap_or_else(|| "can move the app and its data".into());
    Failure::new(Exit::Conflict, "would-move", format!("this change {effect}; nothing was changed"))
        .next("allow it with --move")
}

fn invalid(what: impl Into<String>) -> Failure {
    Failure::new(Exit::Usage, "setting", what.into())
}
