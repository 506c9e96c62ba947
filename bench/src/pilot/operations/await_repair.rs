//! A dead node stays away until every app has three copies without it.

use async_trait::async_trait;

use super::Operation;
use crate::{
    pilot::{model::Model, session::Session, settling::await_copies},
    random::Random,
};

pub(super) struct AwaitRepair;

#[async_trait(?Send)]
impl Operation for AwaitRepair {
    fn name(&self) -> &'static str {
        "await-repair"
    }

    fn applies(&self, model: &Model) -> bool {
        model.dead.is_some()
    }

    fn suits_mixed_versions(&self) -> bool {
        true
    }

    async fn run(&self, session: &mut Session<'_>, _: &mut Random) -> anyhow::Result<()> {
        await_copies(session).await
    }
}
