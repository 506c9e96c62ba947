//! Every node's disk for buckets is full. The bucket must refuse uploads with 507, say so, and still delete objects.
use anyhow::{Context as _, bail, ensure};
use async_trait::async_trait;
use bytes::Bytes;
use http::{Method, StatusCode};

use super::{Operation, failure};
use crate::{
    pilot::{
        checks::{Property, availability::RESTART_MAX, truth},
        harness::{disks::Disk, retry},
        model::{App, Model},
        session::Session,
        workload::{Endpoint, Kind, bucket::content},
    },
    random::Random,
};

/// A little more than a node keeps free, so that a few uploads use up the rest.
const BYTES_LEFT: u64 = 68 << 20;
const OBJECT: &str = "large";
const OBJECT_BYTES: usize = 2 << 20;

pub(super) struct FillBucket;

#[async_trait(?Send)]
impl Operation for FillBucket {
    fn name(&self) -> &'static str {
        "fill-bucket"
    }

    fn applies(&self, model: &Model) -> bool {
        model.dead.is_none() && model.of_kind(Kind::Bucket).next().is_some()
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let name = random.choose(session.model.of_kind(Kind::Bucket)).context("there is no bucket")?.name().to_owned();
        failure::excuse(session, &name)?;
        session.step.has_fault = true;
        for node in session.mesh.nodes() {
            Disk::Buckets.fill(session.cli(), node, BYTES_LEFT).await?;
        }
        overfill(session, session.model.app(&name)?, random).await?;
        for node in session.mesh.nodes() {
            Disk::Buckets.free(session.cli(), node).await?;
        }
        failure::end(session);
        Ok(())
    }
}

async fn overfill(session: &Session<'_>, app: &App, random: &mut Random) -> anyhow::Result<()> {
    let Endpoint::Bucket(bucket) = &app.endpoint else { bail!("{} is no bucket", app.name()) };
    let edge = session.cli().entrance(0).edge;
    let patience = RESTART_MAX * session.setup.slack;
    let expect = async |method: Method, body: Bytes, expected: StatusCode| {
        let status = bucket.request(&edge, method.clone(), OBJECT, body).await?.status();
        ensure!(status == expected, "a full bucket answers {method} with {status} instead of {expected}");
        Ok(())
    };
    let violation = |error: anyhow::Error| Property::Availability.violation(format!("{error:#}"));

    session.cli().journal.comment(format!("PUT {OBJECT} until it is refused, then DELETE it"));
    let upload = async || {
        expect(Method::PUT, content(random.below(u64::MAX), OBJECT_BYTES), StatusCode::INSUFFICIENT_STORAGE).await
    };
    retry(patience, upload).await.map_err(violation)?;
    let operators: Vec<_> = session.mesh.nodes().iter().map(|node| node.operator.clone()).collect();
    truth::await_full_disks(session, app, &operators).await?;
    let delete = async || expect(Method::DELETE, Bytes::new(), StatusCode::NO_CONTENT).await;
    Ok(retry(patience, delete).await.map_err(violation)?)
}
