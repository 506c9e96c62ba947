//! A billing hoster goes for good. Its customer is told, can export, and moves to another hoster.
use std::fs;

use anyhow::{Context as _, ensure};
use async_trait::async_trait;

use super::{Operation, drain::DRAIN_MAX, failure, kill_node, pause};
use crate::{
    demo::Node,
    pilot::{
        booking,
        checks::payment,
        harness::{cli::Failure, mesh::Process},
        model::Model,
        session::Session,
        settling::{await_copies, await_service},
        workload::Kind,
    },
    random::Random,
};

const EXPORT: &str = "export.tar";

pub(super) enum Departure {
    Leave,
    /// It vanishes, and the others vote it out.
    Exclude,
}

#[async_trait(?Send)]
impl Operation for Departure {
    fn name(&self) -> &'static str {
        match self {
            Self::Leave => "leave",
            Self::Exclude => "exclude",
        }
    }

    fn applies(&self, model: &Model) -> bool {
        model.dead.is_none() && model.spare_operators > 0
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let node = failure::choose_host(session, random).await?;
        let app = random.choose(session.model.of_kind(Kind::Sqlite)).context("no database runs")?;
        let (name, tenant) = (app.name().to_owned(), app.tenant);
        payment::become_customer(session, tenant, &node).await?;
        booking::raise_offers(session).await?;
        match self {
            Self::Leave => leave(session, &node).await?,
            Self::Exclude => exclude(session, &node).await?,
        }
        session.mesh.forget(&node);
        session.model.spare_operators -= 1;

        payment::check(session).await?;
        session.cli().tenant(tenant, &["export", &name, EXPORT]).run().await?;
        fs::remove_file(session.cli().home().join(EXPORT))?;
        let stayed = session.cli().tenant(tenant, &["contract", "transfer", &name]).run().await;
        ensure!(stayed.is_err_and(|error| Failure::has_code(&error, "hoster-gone")), "{name} moved to nobody");
        let successor = random.choose(session.mesh.nodes()).context("no operator is left")?;
        payment::become_customer(session, tenant, successor).await?;
        payment::check(session).await
    }
}

async fn leave(session: &mut Session<'_>, node: &Node) -> anyhow::Result<()> {
    pause::allow_moves(session, node).await?;
    session.mesh.close_entrance(node);
    session.cli().operator(node, &["node", "leave", "--yes"]).run_within(DRAIN_MAX).await?;
    session.mesh.await_end(node, Process::Daemon).await?;
    session.mesh.shut_down(node).await
}

async fn exclude(session: &mut Session<'_>, node: &Node) -> anyhow::Result<()> {
    kill_node::expect(session, node).await?;
    kill_node::kill(session, node.clone())?;
    await_service(session).await;
    let electors = session.mesh.nodes().iter().filter(|other| other.operator != node.operator);
    for elector in electors.take(session.setup.nodes / 2 + 1) {
        session.cli().operator(elector, &["operator", "exclude", &node.operator]).run().await?;
    }
    failure::end(session);
    await_copies(session).await?;
    session.model.dead = None;
    Ok(())
}
