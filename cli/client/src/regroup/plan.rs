//! The steps of one change to a group, in their order.
//!
//! `handover` gives them to the group's nodes. While a voter of any part is too old for that, `by_hand` takes them.

use bocage_api::rollout::FullStatus;
use bocage_protocol::{
    cell::{
        Release,
        rollout::{Intent, Revision},
    },
    id::{CellId, ContentHash},
    internal::{
        group_operation::{Kind, Staging},
        operation::RULES_OF_OPERATIONS,
    },
};
use tempfile::TempDir;

use crate::{
    authority::Owned,
    control::Control,
    failure::{Exit, Failure},
    group::{Group, Member, has_never_started},
    old_nodes::has_rules,
    rollout::Change,
    secrets::Values,
    tenant::Tenant,
    upload::Content,
};

/// The main app's index among the parts.
pub(crate) const MAIN: usize = 0;

pub(crate) struct Plan {
    pub(super) kind: Kind,
    pub(super) staging: Staging,
    pub(crate) parts: Vec<Part>,
    pub(super) steps: Vec<Step>,
    /// The main app's release to which a failure leads back. `None` if the group has never worked.
    pub(super) way_back: Option<u64>,
    /// The log index of the last command to the main app.
    pub(super) index: u64,
    /// The files that the steps upload.
    scratch: Vec<TempDir>,
}

pub(crate) struct Part {
    pub(crate) name: String,
    pub(super) control: Control,
    pub(crate) tenant: Tenant,
    /// `None` until it is created.
    pub(super) seen: Option<Seen>,
    /// `None` unless it existed before this change.
    pub(super) member: Option<Member>,
    /// After the steps that have been submitted.
    pub(super) revision: Revision,
    pub(super) is_surplus: bool,
}

/// A part before its first step.
pub(super) struct Seen {
    pub(super) cell: CellId,
    pub(super) full: FullStatus,
}

pub(super) struct Step {
    pub(super) part: usize,
    /// The progress line. `None` for one that needs none.
    pub(super) title: Option<String>,
    pub(super) act: Act,
    /// The part's revision after it, and what to wait for. `None` until it is submitted.
    pub(super) effect: Option<(Revision, Change)>,
}

pub(crate) enum Act {
    /// It creates the part if that does not exist.
    Release(Box<NewRelease>),
    /// Starts a part that has just been created.
    Start(Values),
    Rollback(u64),
    Scale(u32, u32),
    Secrets(Values),
    /// Without values, which a token cannot read, the ciphertext is committed again.
    Restart(Option<Values>),
}

pub(crate) struct NewRelease {
    pub(crate) release: Release,
    /// `None` if the part has it already.
    pub(crate) content: Option<Content>,
    /// All that it has afterwards. `None` keeps them.
    pub(crate) secrets: Option<Values>,
    pub(crate) intent: Intent,
}

/// The main app after a change.
pub(crate) struct Changed {
    pub(crate) main: Owned,
    pub(crate) revision: Revision,
    /// The log index of the last command to it.
    pub(crate) index: u64,
}

impl Plan {
    /// Without parts. The first to be added is the main app.
    pub(crate) fn new(kind: Kind) -> Self {
        let mut id = [0; 32];
        getrandom::fill(&mut id).expect("the operating system gives randomness");
        let staging = Staging { operation: ContentHash(id), replaces: None };
        Self { kind, staging, parts: Vec::new(), steps: Vec::new(), way_back: None, index: 0, scratch: Vec::new() }
    }

    /// Read whatever the steps depend on afterwards, so that a change in between is noticed.
    pub(crate) async fn of(kind: Kind, group: &Group) -> Result<Self, Failure> {
        let mut plan = Self::new(kind);
        for member in group.members() {
            plan.include(member).await?;
        }
        let earlier = plan.parts[MAIN].full().and_then(|full| full.group_operation.as_ref());
        plan.staging.replaces = earlier.filter(|it| it.has_ended() || it.is_stalled).and_then(|it| it.id.parse().ok());
        let is_first = |part: &Part| part.full().and_then(|full| full.rollout.as_ref()).is_some_and(|it| it.is_first);
        let listed = |part: &&Part| part.name == group.main.name || group.main.record().lists(&part.name);
        let has_run = !plan.parts.iter().filter(listed).any(is_first);
        plan.way_back = if has_run && (group.lag().is_none() || group.is_tier_ahead()) {
            Some(group.main.current().number)
        } else {
            group.main.record().previous
        };
        Ok(plan)
    }

    /// Returns its index.
    pub(crate) async fn include(&mut self, member: &Member) -> Result<usize, Failure> {
        if let Some(index) = self.index_of(&member.name) {
            return Ok(index);
        }
        let Owned { control, tenant, cell } = &member.app;
        let (index, full) = (self.part(&member.name, control, tenant), control.full_status(*cell).await?);
        let part = &mut self.parts[index];
        part.see(*cell, full);
        part.member = Some(member.clone());
        if part.revision.release != member.current().number && !self.kind.deletes() {
            return Err(changed_meanwhile(&member.name));
        }
        Ok(index)
    }

    /// The index of the part with this name. If there is none, a step must create it.
    pub(crate) fn part(&mut self, name: &str, control: &Control, tenant: &Tenant) -> usize {
        self.index_of(name).unwrap_or_else(|| {
            self.parts.push(Part {
                name: name.into(),
                control: control.clone(),
                tenant: tenant.clone(),
                seen: None,
                member: None,
                revision: Revision::default(),
                is_surplus: false,
            });
            self.parts.len() - 1
        })
    }

    pub(super) fn index_of(&self, name: &str) -> Option<usize> {
        self.parts.iter().position(|part| part.name == name)
    }

    /// Whether the app does not exist, or has never been started.
    pub(crate) fn is_new(&self, name: &str) -> bool {
        self.index_of(name).is_none_or(|index| self.parts[index].is_new())
    }

    pub(crate) fn push(&mut self, part: usize, title: Option<String>, act: Act) {
        self.steps.push(Step { part, title, act, effect: None });
    }

    pub(crate) fn keep(&mut self, scratch: TempDir) {
        self.scratch.push(scratch);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Unless it `waits`, it returns once the nodes have taken over.
    pub(crate) async fn run(mut self, waits: bool) -> Result<Changed, Failure> {
        if !Box::pin(self.hand_over()).await? {
            let say = self.parts[MAIN].control.say;
            say.news(
                !waits,
                "some of its nodes are older than 0.4.0, so this command takes each step: keep it running",
            );
            Box::pin(self.run_by_hand()).await?;
        } else if waits {
            Box::pin(self.follow()).await?;
        }
        Ok(Changed { main: self.main(), revision: self.parts[MAIN].revision, index: self.index })
    }

    pub(super) fn main(&self) -> Owned {
        self.parts[MAIN].app().expect("the main app exists once a step has been submitted")
    }

    pub(super) fn can_undo(&self) -> bool {
        match self.kind {
            Kind::Deploy | Kind::Rollback | Kind::Configure => self.way_back.is_some(),
            Kind::Secrets => true,
            Kind::Restart | Kind::Restore | Kind::Delete | Kind::Purge => false,
        }
    }

    /// Whether every part that exists can take part in an operation.
    pub(super) fn has_operations(&self) -> bool {
        self.parts.iter().filter_map(Part::full).all(|full| has_rules(&full.status, RULES_OF_OPERATIONS))
    }

    /// Adds to a failure that everything has been undone.
    pub(super) fn undone(&self, failure: Failure) -> Failure {
        let main = &self.parts[MAIN];
        let Some(member) = main.member.as_ref().filter(|_| self.kind != Kind::Secrets) else { return failure };
        let (what, number) = (failure.what.trim_end(), member.current().number);
        let failure = Failure {
            what: format!(
                "{what}
All of {} is back on release {number}.",
                main.name
            ),
            ..failure
        };
        if failure.code() == bocage_api::words::Code::NotRunning {
            failure.next("fix it and deploy again")
        } else {
            failure
        }
    }

    pub(super) fn partly_undone(&self, failure: &Failure, problem: &str) -> Failure {
        let what = format!(
            "{}
The change is not fully undone: {problem}",
            failure.what.trim_end()
        );
        let next = match self.way_back.filter(|_| self.kind != Kind::Secrets) {
            Some(number) => {
                format!("deploy again, or go back: bocage rollback {} --to {number}", self.parts[MAIN].name)
            }
            None => "repeat the command with the value that you want".into(),
        };
        Failure::new(Exit::Partial, &failure.code, what).next(next)
    }
}

impl Part {
    pub(super) fn see(&mut self, cell: CellId, full: FullStatus) {
        self.revision = revision(&full);
        self.seen = Some(Seen { cell, full });
    }

    pub(super) fn app(&self) -> Option<Owned> {
        Some(Owned::new(&self.control, &self.tenant, self.seen.as_ref()?.cell))
    }

    pub(crate) fn full(&self) -> Option<&FullStatus> {
        Some(&self.seen.as_ref()?.full)
    }

    pub(super) fn is_new(&self) -> bool {
        self.full().is_none_or(has_never_started)
    }
}

pub(super) fn revision(full: &FullStatus) -> Revision {
    let release = full.status.releases.iter().find(|release| release.current).map_or(0, |release| release.number);
    Revision::new(release, full.rollout.as_ref().map_or(0, |rollout| rollout.target.secrets))
}

pub(super) fn changed_meanwhile(app: &str) -> Failure {
    Failure::new(Exit::Conflict, "conflict", format!("another command has changed {app} meanwhile"))
        .next("run this command again")
}
