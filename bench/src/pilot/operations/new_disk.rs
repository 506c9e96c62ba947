//! A billing hoster's disk dies. It restores its backup onto a new one, and can still act on its contracts.
use std::fs;

use anyhow::{Context as _, ensure};
use async_trait::async_trait;

use super::{Operation, failure, kill_node, return_node};
use crate::{
    pilot::{
        booking,
        checks::{Property, availability::RESTART_MAX, payment},
        harness::{cli::Cli, retry},
        model::{App, Model},
        session::Session,
        settling::await_service,
    },
    random::Random,
};

const BACKUP: &str = "node.backup";
const PASSPHRASE: &str = "node.passphrase";
const REASON: &str = "a test of the new disk";

pub(super) struct NewDisk;

#[async_trait(?Send)]
impl Operation for NewDisk {
    fn name(&self) -> &'static str {
        "new-disk"
    }

    fn applies(&self, model: &Model) -> bool {
        model.dead.is_none()
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let node = failure::choose_host(session, random).await?;
        let app = random.choose(session.model.databases()).context("no database runs")?;
        let (name, home) = (app.name().to_owned(), session.cli().home().to_owned());
        let tenant = payment::become_customer(session, app.tenant, &node).await?;
        fs::write(home.join(PASSPHRASE), "a passphrase for the pilot")?;
        let command = |verb| ["node", verb, BACKUP, "--passphrase-file", PASSPHRASE];
        session.cli().operator(&node, &command("backup")).run().await?;

        kill_node::expect(session, &node).await?;
        kill_node::kill(session, node.clone())?;
        await_service(session).await;
        let restore = async |cli: &Cli| cli.operator(&node, &command("restore")).run().await.map(drop);
        session.mesh.replace_disk(&node, restore).await?;
        fs::remove_file(home.join(BACKUP))?;
        return_node::revive(session).await?;
        booking::set_offers(&session.mesh, session.setup.offer).await?;

        let app = session.model.app(&name)?;
        let suspend = ["tenant", "suspend", &tenant, "--reason", REASON];
        session.cli().operator(&node, &suspend).run().await?;
        await_notice(session, app, true).await?;
        session.cli().operator(&node, &["tenant", "resume", &tenant]).run().await?;
        await_notice(session, app, false).await?;
        payment::check(session).await
    }
}

async fn await_notice(session: &Session<'_>, app: &App, is_expected: bool) -> anyhow::Result<()> {
    let is_right = async || {
        let contract = session.cli().tenant(app.tenant, &["contract", "show", app.name()]).text().await?;
        ensure!(contract.contains(REASON) == is_expected, "its contract is {contract}");
        Ok(())
    };
    let result = retry(RESTART_MAX, is_right).await;
    let message = |error| format!("{} ignores its billing hoster's new disk: {error:#}", app.name());
    result.map_err(|error| Property::Payment.violation(message(error)).into())
}
