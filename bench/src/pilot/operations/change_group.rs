//! A change to a group is killed at a random moment, and not repeated. Its nodes must finish it or undo it.
use std::time::Duration;

use anyhow::{Context as _, ensure};
use async_trait::async_trait;
use tokio::time::sleep;

use super::{Operation, interruption};
use crate::{
    pilot::{
        booking,
        checks::availability::{Allowance, RESTART_MAX},
        harness::retry,
        model::Model,
        session::Session,
        workload::Kind,
    },
    random::Random,
};

const SECRETS_FILE: &str = "group.env";
/// An order that the killed command has sent arrives within this time.
const IN_FLIGHT_MAX: Duration = Duration::from_secs(1);
const OPERATION_MAX: Duration = Duration::from_mins(3);
/// The operation waits for one instance of the tier, and the other follows within this time.
const LAST_INSTANCE_MAX: Duration = Duration::from_secs(20);

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ChangeGroup {
    Deploy,
    Rollback,
    Secret,
    /// The database starts with it, and the web tier does not.
    BrokenSecret,
    Configure,
    Restart,
}

/// What every service of a group must agree on.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Settings {
    release: u64,
    secret: String,
    setting: String,
}

#[async_trait(?Send)]
impl Operation for ChangeGroup {
    fn name(&self) -> &'static str {
        match self {
            Self::Deploy => "group-deploy",
            Self::Rollback => "group-rollback",
            Self::Secret => "group-secret",
            Self::BrokenSecret => "group-broken-secret",
            Self::Configure => "group-configure",
            Self::Restart => "group-restart",
        }
    }

    fn applies(&self, model: &Model) -> bool {
        model.of_kind(Kind::Group).next().is_some()
    }

    fn needs_group(&self) -> bool {
        true
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let app = random.choose(session.model.of_kind(Kind::Group)).context("no group runs")?;
        let (name, tenant, mut next) = (app.name().to_owned(), app.tenant, app.project.clone());
        next.release += 1;
        // The database restarts for the change, and again if that is undone.
        session.allow(&name, Allowance::of(RESTART_MAX));
        let (cli, value) = (session.cli(), random.below(u64::MAX).to_string());
        let mut old = settled(session, &name).await?;
        let deployed = Settings { release: next.release, setting: String::new(), ..old.clone() };
        let (command, new) = match self {
            Self::Deploy => (format!("deploy {} --yes", next.write(cli.home(), session.images)?), deployed),
            Self::Rollback => {
                booking::deploy(session, &next, tenant).await?;
                (format!("rollback {name}"), std::mem::replace(&mut old, deployed))
            }
            Self::Secret | Self::BrokenSecret => {
                let secret = if *self == Self::Secret { value.clone() } else { "broken".to_owned() };
                cli.tool("sh", &["-c", &format!("echo SECRET={secret} > {SECRETS_FILE}")]).await?;
                let new = if *self == Self::Secret { Settings { secret, ..old.clone() } } else { old.clone() };
                (format!("secrets import {name} {SECRETS_FILE}"), new)
            }
            Self::Configure => {
                (format!("configure {name} --env SETTING={value}"), Settings { setting: value, ..old.clone() })
            }
            Self::Restart => (format!("restart {name}"), old.clone()),
        };
        interruption::kill(cli, tenant, &command.split(' ').collect::<Vec<_>>(), random).await?;
        sleep(IN_FLIGHT_MAX).await;
        let now = settled(session, &name).await?;
        ensure!(now == old || now == new, "{name} has {now:?}, and should have {old:?} or {new:?}");
        cli.journal.comment(if now == old { "the group is as before" } else { "the group has the change" });
        session.model.app_mut(&name)?.project.release = now.release;
        Ok(())
    }
}

/// Waits until the group's operation has ended. All its services must then agree.
async fn settled(session: &Session<'_>, name: &str) -> anyhow::Result<Settings> {
    let app = session.model.app(name)?;
    let has_ended = async || {
        let status = session.status(app).await?;
        ensure!(!status.is_changing_group(), "the change of {name} has not ended: {}", status.health.summary);
        Ok(())
    };
    retry(OPERATION_MAX, has_ended).await?;
    let agree = async || {
        let mut lines = Vec::new();
        // Several requests, because the tier has several instances.
        for client in 0..session.mesh.nodes().len() {
            lines.extend(app.endpoint.settings(&session.cli().entrance(client).edge).await?);
        }
        common(&lines).with_context(|| format!("the services of {name} differ: {lines:?}"))
    };
    retry(LAST_INSTANCE_MAX, agree).await
}

fn common(lines: &[String]) -> Option<Settings> {
    let first = lines.first().filter(|first| lines.iter().all(|line| line == *first))?;
    let mut words = first.split(' ').map(str::to_owned);
    Some(Settings {
        release: words.next()?.parse().ok()?,
        secret: words.next()?,
        setting: words.next().unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn services_agree_only_in_everything() {
        for (lines, agrees) in
            [(["2 s", "2 s"], true), (["2 s a", "2 s"], false), (["2 s", "2 t"], false), (["2", "2"], false)]
        {
            assert_eq!(common(&lines.map(str::to_owned)).is_some(), agrees, "{lines:?}");
        }
    }
}
