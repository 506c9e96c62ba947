//! A database's runner or volume service freezes or is killed, while the daemon of its node keeps answering.
use std::time::Duration;

use async_trait::async_trait;
use nix::sys::signal::Signal;
use tokio::time::sleep;

use super::{Operation, failure};
use crate::{
    pilot::{
        checks::availability::{Allowance, SERVICE_FAULT_MAX},
        harness::mesh::Process,
        model::Model,
        session::Session,
        settling::await_service,
    },
    random::Random,
};

/// A pod may go on for a while without its runner, so an early write proves no recovery.
const FAULT_MIN: Duration = Duration::from_secs(10);

pub(super) const FREEZE_RUNNER: ServiceFault =
    ServiceFault { name: "freeze-runner", process: Process::Runner, signal: Signal::SIGSTOP };
pub(super) const FREEZE_VOLUMES: ServiceFault =
    ServiceFault { name: "freeze-volumes", process: Process::VolumeService, signal: Signal::SIGSTOP };
pub(super) const KILL_VOLUMES: ServiceFault =
    ServiceFault { name: "kill-volumes", process: Process::VolumeService, signal: Signal::SIGKILL };

pub(super) struct ServiceFault {
    name: &'static str,
    process: Process,
    signal: Signal,
}

#[async_trait(?Send)]
impl Operation for ServiceFault {
    fn name(&self) -> &'static str {
        self.name
    }

    fn applies(&self, model: &Model) -> bool {
        model.dead.is_none()
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let node = failure::choose_host(session, random).await?;
        for (name, status) in session.statuses().await? {
            if status.runs_at(&node.operator) && session.model.app(&name)?.project.kind.is_database() {
                let allowance = Allowance { outage: SERVICE_FAULT_MAX, promise: status.promise().ok() };
                failure::expect(session, &name, allowance)?;
            }
        }
        session.step.has_fault = true;
        session.mesh.signal(&node, self.process, self.signal)?;
        sleep(FAULT_MIN).await;
        await_service(session).await;

        if session.mesh.pid(&node, self.process).is_some() {
            session.mesh.signal(&node, self.process, Signal::SIGCONT)?;
        }
        session.mesh.restart(&node).await?;
        failure::end(session);
        Ok(())
    }
}
