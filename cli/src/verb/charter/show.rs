//! `bocage charter show`
use std::time::Duration;

use bocage_api::{
    roll::{Charter, Motion, Roll},
    time::wall,
};
use bocage_client::{failure::Failure, invocation::Invocation};
use clap::Args;

use crate::{
    roll::{Elector, is_void, names, stands},
    say::{self, Results as _},
};

#[derive(Debug, Args)]
pub(crate) struct Show {
    #[command(flatten)]
    elector: Elector,
}

impl Show {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let roll: Roll = self.elector.control(at)?.get("/v1/roll").await?;
        at.say.result(&roll, shown);
        Ok(())
    }
}

fn shown(roll: &Roll) -> String {
    let Some(name) = &roll.mesh_name else {
        return "This node has not received the mesh's charter, so it treats every operator as a member.\n".to_owned();
    };
    let mut text = format!("Mesh {name}\n");
    for charter in roll.charter.iter().chain(&roll.coming) {
        text += &version(charter, &format!("effective from {}", say::time(charter.from_ms)));
    }
    if !roll.attestors.is_empty() {
        text += "\n";
        text += &crate::roll::attestors(&roll.attestors);
    }
    // An elector reads what he is asked to say yes to.
    for motion in roll.motions.iter().filter(|motion| motion.effective_ms.is_none() && !motion.overtaken) {
        let moved = format!("proposal {}", say::short(&motion.id));
        text.extend(motion.charter.as_ref().map(|charter| version(charter, &moved)));
        text.extend(motion.objection.as_ref().map(|objection| format!("Do not approve this proposal: {objection}.\n")));
    }
    let motions: Vec<&Motion> = roll.motions.iter().filter(|motion| !is_void(motion)).collect();
    if !motions.is_empty() {
        let now = wall().0;
        let row = |motion: &Motion| {
            let about = motion.about.as_ref().map(|about| about.name.clone());
            let name = motion.alias.as_ref().map(|alias| alias.name.clone());
            let about = about.or(name).or_else(|| motion.reason.clone()).unwrap_or_default();
            [say::short(&motion.id), motion.matter.clone(), about, stands(motion, now), names(&motion.silent)]
        };
        text += "\n";
        text += &say::table(["PROPOSAL", "", "SUBJECT", "VOTES", "NOT VOTED"], motions.into_iter().map(row));
    }
    text
}

fn version(charter: &Charter, stands: &str) -> String {
    let mut rows = vec![
        [
            "electorate".to_owned(),
            format!("{} ({} needed to pass a proposal)", names(&charter.electorate), charter.needed),
        ],
        ["quorum".to_owned(), format!("{} of 1000", charter.quorum_permille)],
        ["admissions".to_owned(), format!("{} in 24 hours", charter.admissions_per_day)],
        [
            "dominance".to_owned(),
            format!("at most {} of 1000, with four or more operators", charter.dominance_permille),
        ],
        ["notice".to_owned(), say::duration(Duration::from_millis(charter.notice_ms))],
    ];
    if !charter.by_other_keys.is_empty() {
        rows.insert(1, ["key mismatch".to_owned(), names(&charter.by_other_keys)]);
    }
    let head = format!("version {}", charter.version);
    say::table([head.as_str(), stands], rows)
}
