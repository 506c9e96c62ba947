//! A tenant switches backups on, gives them their credentials again, or asks for one. The first command is killed.
use anyhow::Context as _;
use async_trait::async_trait;

use super::{Operation, interruption};
use crate::{
    pilot::{
        backups,
        model::{App, Model},
        session::Session,
    },
    random::Random,
};

pub(super) struct BackUp;

#[async_trait(?Send)]
impl Operation for BackUp {
    fn name(&self) -> &'static str {
        "back-up"
    }

    fn applies(&self, model: &Model) -> bool {
        candidates(model).next().is_some()
    }

    fn needs_backups(&self) -> bool {
        true
    }

    fn suits_mixed_versions(&self) -> bool {
        true
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let app = random.choose(candidates(&session.model)).context("no app has data")?;
        let name = app.name().to_owned();
        if app.backups.is_some() && random.below(2) == 0 {
            return interruption::kill_and_repeat(session.cli(), app.tenant, &["backups", "now", &name], random).await;
        }
        interruption::kill(session.cli(), app.tenant, &["backups", "set", &name, &backups::url(&name)], random).await?;
        backups::set(session, &name).await
    }
}

fn candidates(model: &Model) -> impl Iterator<Item = &App> {
    model.serving().filter(|app| app.project.kind.has_data())
}
