//! `bocage demo stop-site` and `start-site`: an outage of one site, and its end.

use std::{collections::BTreeSet, fs::File};

use bocage_client::{
    demos::{NodeRecord, Record},
    failure::{Exit, Failure},
    folders,
    invocation::Invocation,
};
use clap::Args;
use rustix::process::Signal;
use serde_json::json;

use super::{
    farm::{self, Farm},
    raise,
    stop::Stop,
};
use crate::say::Results as _;

#[derive(Debug, Args)]
pub(super) struct Site {
    /// Site name, such as paris, or the name of an operator there
    site: String,
    #[command(flatten)]
    demo: Stop,
}

impl Site {
    pub(super) async fn stop(self, at: &Invocation) -> Result<(), Failure> {
        let (_lock, record, site) = self.find()?;
        let (nodes, others): (Vec<_>, Vec<_>) = record.nodes.into_iter().partition(|node| node.site == site);
        if !others.iter().any(NodeRecord::is_alive) {
            return Err(Failure::new(Exit::Conflict, "last-site", format!("no site other than {site} is running"))
                .next("start another site first, or stop the whole demo: bocage demo stop"));
        }
        // After SIGTERM a node would hand over its work, which a power cut does not allow.
        nodes.iter().filter(|node| node.is_alive()).for_each(|node| farm::signal_to(node.pid, Signal::KILL));
        farm::stop_all(&nodes).await;
        report(at, &site, &nodes, &format!("is down. To bring it back: bocage demo start-site {site}"));
        Ok(())
    }

    pub(super) async fn start(self, at: &Invocation) -> Result<(), Failure> {
        let (_lock, mut record, site) = self.find()?;
        let is_down = |node: &NodeRecord| !node.is_alive() && !folders::is_running(&node.dir);
        for index in 0..record.nodes.len() {
            if record.nodes[index].site == site && is_down(&record.nodes[index]) {
                let mut farm = Farm::default();
                farm.start(&mut record.nodes[index..=index])?;
                record.save()?;
                raise::until_ready(&record.nodes[index..=index], &mut farm).await?;
            }
        }
        report(at, &site, &record.nodes, "is running.");
        Ok(())
    }

    /// Locks the demo, so that two commands do not overwrite each other's process ids.
    fn find(&self) -> Result<(File, Record, String), Failure> {
        let record = self.demo.find()?;
        let lock = File::open(&record.dir).and_then(|dir| dir.lock().map(|()| dir));
        let lock = lock.map_err(|error| Failure::io(record.dir.display(), &error))?;
        let (record, name) = (record.reloaded(), self.site.to_lowercase());
        let site = record.nodes.iter().find(|it| it.site == name || it.operator == name).map(|it| it.site.clone());
        let site = site.ok_or_else(|| {
            let sites: BTreeSet<_> = record.nodes.iter().map(|node| node.site.as_str()).collect();
            Failure::new(Exit::NotFound, "no-site", format!("the demo has no site {:?}", self.site))
                .next(format!("choose one of: {}", Vec::from_iter(sites).join(", ")))
        })?;
        Ok((lock, record, site))
    }
}

fn report(at: &Invocation, site: &str, nodes: &[NodeRecord], state: &str) {
    let operators: Vec<_> = nodes.iter().filter(|it| it.site == site).map(|it| it.operator.as_str()).collect();
    let message = format!("Site {site} ({}) {state}", operators.join(", "));
    at.say.done(&json!({ "site": site, "operators": operators }), message);
}
