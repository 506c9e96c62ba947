//! `bocage releases APP`: the releases that the cell retains, who deployed each, and what it changed.

use bocage_api::app::Release;
use bocage_client::{
    authority::Owned,
    control,
    difference::{self, Difference},
    failure::Failure,
    group::Group,
    invocation::Invocation,
};
use bocage_protocol::{
    cell::rollout::{Deployment, Provenance},
    id::NodeId,
};
use clap::Args;
use serde::Serialize;

use crate::say::{self, Results as _};

/// Changed settings that the table names for one release.
const NAMED_MAX: usize = 5;

#[derive(Debug, Args)]
pub(crate) struct Releases {
    /// App name
    app: String,
}

#[derive(Serialize)]
struct Row {
    #[serde(flatten)]
    release: Release,
    /// `tenant key ID`, `token NAME` or `automatic`. Null if the cell did not record it.
    by: Option<String>,
    /// Null if the release before it is not retained.
    changes: Option<Vec<Difference>>,
    /// The cell undid it, because it did not start.
    reverted: bool,
    /// It only prepared a group's main app for the rest of a deploy, so a rollback cannot choose it.
    step: bool,
    /// The git commit that it was deployed from, with `-dirty` if files differed from that.
    commit: Option<String>,
}

impl Releases {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let tenant = at.tenant()?;
        let control = at.control(&tenant)?;
        let cell = control.cell_of(tenant.id(), &self.app).await?;
        let releases = control.app_status(cell).await?.releases;
        // Older nodes lack the details.
        let details = control.octets(&format!("/v1/cells/{cell}/releases")).await;
        let details: Vec<Deployment> = details.and_then(|it| control::decode(&it)).unwrap_or_default();
        let mut rows: Vec<_> = releases.into_iter().map(|release| Row::of(release, &details)).collect();
        if let Some(group) = Group::glance(&Owned::new(&control, &tenant, cell)).await {
            for row in &mut rows {
                let (changes, has_failed) = group.tier_changes(row.release.number);
                row.changes = row.changes.take().map(|it| it.into_iter().chain(changes).collect());
                row.reverted |= has_failed;
                row.step = group.is_step(row.release.number);
            }
        }
        at.say.result(&rows, |rows| {
            say::table(
                ["RELEASE", "DEPLOYED", "CONTENT", "COMMIT", "BY", "CHANGED", ""],
                rows.iter().rev().map(Row::cells),
            )
        });
        Ok(())
    }
}

impl Row {
    fn of(release: Release, details: &[Deployment]) -> Self {
        let [before, this] = [1, 0].map(|back| details.iter().find(|it| it.number + back == release.number));
        let provenance = this.and_then(|it| it.provenance.as_ref());
        let secrets = provenance.filter(|it| it.changed_secrets).map(|_| Difference::hidden("secrets".into(), false));
        let changes = before.zip(this).map(|(old, new)| difference::of_releases(&old.release, &new.release));
        Self {
            release,
            by: provenance.map(author),
            changes: changes.map(|it| it.into_iter().chain(secrets).collect()),
            reverted: provenance.is_some_and(|it| it.was_reverted),
            step: false,
            commit: commit_of(this, details),
        }
    }

    fn cells(&self) -> [String; 7] {
        let release = &self.release;
        let notes = [
            release.current.then(|| "current".to_owned()),
            self.reverted.then(|| "did not start".to_owned()),
            self.step.then(|| "step of a deploy".to_owned()),
            release.rolled_back_to.map(|to| format!("rollback to {to}")),
            release.elsewhere.then(|| "different jurisdictions or requirements".to_owned()),
        ];
        let names: Vec<_> = self.changes.iter().flatten().map(|it| &it.setting[..]).collect();
        let changed = match names.len() {
            0 if self.changes.is_some() => "nothing".into(),
            0 => "-".into(),
            1..=NAMED_MAX => names.join(", "),
            count => format!("{} and {} more", names[..NAMED_MAX].join(", "), count - NAMED_MAX),
        };
        [
            release.number.to_string(),
            say::time(release.deployed_ms),
            say::short(&release.content),
            say::printable(self.commit.as_deref().unwrap_or("-")),
            say::printable(self.by.as_deref().unwrap_or("-")),
            say::printable(&changed),
            notes.into_iter().flatten().collect::<Vec<_>>().join(", "),
        ]
    }
}

/// A rollback or a change of settings has the commit of the last deploy with its content.
fn commit_of(release: Option<&Deployment>, all: &[Deployment]) -> Option<String> {
    let release = release?;
    let mut same =
        all.iter().rev().filter(|it| it.number <= release.number && it.release.workload == release.release.workload);
    same.find_map(|it| it.provenance.as_ref()?.commit.clone())
}

fn author(provenance: &Provenance) -> String {
    match (&provenance.token, provenance.signer) {
        (Some(name), _) => format!("token {name}"),
        (None, Some(key)) => format!("tenant key {}", NodeId(key.0).short()),
        (None, None) => "automatic".into(),
    }
}
