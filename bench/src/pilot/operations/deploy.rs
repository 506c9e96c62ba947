//! Tenants deploy new databases until the mesh refuses them.

use async_trait::async_trait;

use super::Operation;
use crate::{
    pilot::{booking, model::Model, session::Session},
    random::Random,
};

pub(super) struct Deploy;

#[async_trait(?Send)]
impl Operation for Deploy {
    fn name(&self) -> &'static str {
        "deploy"
    }

    fn applies(&self, _: &Model) -> bool {
        true
    }

    fn suits_mixed_versions(&self) -> bool {
        true
    }

    async fn run(&self, session: &mut Session<'_>, _: &mut Random) -> anyhow::Result<()> {
        booking::fill(session).await
    }
}
