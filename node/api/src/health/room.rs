//! What an app's successor has promised, and what the app is waiting for on a booked mesh.

use bocage_protocol::{
    cell::{InstanceState, Member, data::DataState, history::Location},
    command::PlanShown,
    id::NodeId,
    internal::{Obstacle, Successor, Wait, Waits, Wanted},
    placement::Grade,
};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::{View, ceiling};
use crate::wording::plain;

/// Begins the sentence of a health summary that says why an instance is missing.
pub const INSTANCE_WAITS: &str = "An instance is waiting for room: ";

/// Whether an app with one container instance would run again after the loss of that instance's node.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct Failover {
    /// Another node has reserved room for the instance, and the data has a copy to spare.
    pub reserved: bool,
    /// The id of the node that has reserved the room.
    pub successor: Option<String>,
    /// That node's operator, site and jurisdiction, for people.
    pub place: Option<String>,
    /// Why `reserved` is false.
    pub reason: Option<String>,
    /// The fault tolerance level of the data alone.
    #[schema(value_type = String)]
    pub data_grade: Grade,
}

impl Failover {
    #[must_use]
    pub fn planned(plan: &PlanShown, successor: Option<NodeId>) -> Self {
        let row = plan.placed.iter().find(|row| Some(row.node) == successor);
        let none =
            "no other node has room for it within the app's price limit, runs containers and is newer than 0.3.0";
        Self {
            reserved: row.is_some(),
            successor: row.map(|row| row.node.to_string()),
            place: row.map(|row| format!("{} in {} ({})", row.operator_name, row.site, row.jurisdiction)),
            reason: row.is_none().then(|| none.to_owned()),
            data_grade: plan.grade,
        }
    }
}

impl View<'_> {
    /// The successor, while it can be reached.
    pub fn successor(&self) -> Option<(Successor, &Member)> {
        let successor = Successor::dependable(self.app).filter(|successor| self.reaches(successor.node))?;
        Some((successor, self.app.members.iter().rfind(|member| member.node == successor.node)?))
    }

    /// What the app as a whole survives: no more than its data does, and than its successor has room for.
    pub fn promised_grade(&self) -> Grade {
        if self.pause().is_some() {
            return Grade::Nothing;
        }
        if !Successor::is_needed_by(self.app) {
            return self.grade();
        }
        self.grade().min(self.successor().map_or(Grade::Nothing, |(successor, member)| {
            let is_abroad = member.jurisdiction != successor.promise.jurisdiction;
            if successor.promise.covers_jurisdiction && is_abroad { Grade::Jurisdiction } else { Grade::Site }
        }))
    }

    /// `None` for an app that needs no successor.
    pub fn failover(&self) -> Option<Failover> {
        let successor = self.successor().map(|(_, member)| Location::from(member));
        let reason = match &successor {
            None => Some(self.why_no_successor()),
            Some(_) if self.grade() == Grade::Nothing => Some("the data has no independent copy to spare".to_owned()),
            Some(_) => None,
        };
        Successor::is_needed_by(self.app).then(|| Failover {
            reserved: reason.is_none(),
            successor: successor.as_ref().map(|at| at.node.to_string()),
            place: successor.map(|at| plain(&at.named())),
            reason,
            data_grade: self.grade(),
        })
    }

    pub fn why_no_successor(&self) -> String {
        if self.app.leases.is_empty() {
            return "the app has no instance".into();
        }
        if let Some(pause) = self.pause_clause() {
            return plain(&pause);
        }
        if Successor::of(self.app).is_some_and(|successor| successor.promise.is_lent) {
            return "its successor is running the apps of a paused node, until that returns".into();
        }
        let unanswered = "no other voter has reserved room yet, and one that runs 0.3.0 or older never does";
        plain(&summary(&self.waits(Wanted::Successor)).unwrap_or_else(|| unanswered.into()))
    }

    /// Sentences about each thing that the app lacks because no node has room for it.
    pub(super) fn room_notes(&self) -> Vec<String> {
        let app = self.app;
        if app.removed.is_some() || app.policy.scale.max == 0 || !self.has_quorum() || self.pause().is_some() {
            return Vec::new();
        }
        let working = self.leases().filter(|lease| !matches!(lease.state, InstanceState::Failed(_)));
        let at_home = working.filter(|lease| !app.policy.is_away(lease.jurisdiction));
        let lacks_instance =
            at_home.filter(|lease| self.has_usable_copy(lease.node)).count() < app.policy.scale.min as usize;
        let has_learner = app.members.iter().any(|member| !member.votes && app.policy.is_home(member.jurisdiction));
        let lacks_copy = self.current_copies() < app.policy.voters as usize && !has_learner;
        let has_successor = Successor::of(app).is_some_and(|successor| self.reaches(successor.node));
        let lacks_successor = Successor::is_needed_by(app) && !has_successor && !lacks_instance;
        let notes = [
            (lacks_instance, Wanted::Instance, INSTANCE_WAITS),
            (lacks_copy, Wanted::Replica, "A new copy is waiting for room: "),
            (lacks_successor, Wanted::Successor, "No room is reserved for a failover: "),
        ];
        let note = |(_, wanted, lead): (bool, Wanted, &str)| {
            let waits = self.waits(wanted);
            let is_too_dear = waits.iter().any(|wait| wait.obstacle == Obstacle::Price);
            let hint = ceiling(app).filter(|_| is_too_dear).map(|most| {
                format!(" An instance may cost up to {most} a month: place.max_price replaces that ceiling.")
            });
            Some(format!(" {lead}{}.{}", summary(&waits)?, hint.unwrap_or_default()))
        };
        notes.into_iter().filter(|(is_lacking, ..)| *is_lacking).filter_map(note).collect()
    }

    fn has_usable_copy(&self, node: NodeId) -> bool {
        let member = self.app.members.iter().rfind(|member| member.node == node && self.app.policy.has_volumes());
        member.and_then(|member| self.data.of(member.replica)).is_none_or(|copy| copy.state == DataState::Current)
    }

    /// A voter's refusal to be the successor counts only while it is a standby.
    fn waits(&self, wanted: Wanted) -> Vec<Wait> {
        let app = self.app;
        let is_standby = |node| app.voters().any(|voter| voter == node) && app.leases.iter().all(|it| it.node != node);
        let is_current = |wait: &&Wait| wanted != Wanted::Successor || is_standby(wait.at.node);
        Waits::of(app).for_a(wanted).filter(is_current).cloned().collect()
    }
}

fn summary(waits: &[Wait]) -> Option<String> {
    Obstacle::summary(waits.iter().map(|wait| (wait.obstacle, wait.at.named())))
}

#[cfg(test)]
mod tests {
    use bocage_protocol::{
        capacity::Capabilities,
        cell::{Annotation, Description, HostAction, State, fixture},
        internal::Promise,
    };

    use super::*;

    /// A container on node 0 of three, in three countries.
    fn app() -> Description {
        let mut app = State::found(&fixture::genesis(&fixture::hosts(3))).unwrap().description();
        app.policy.needs = Some(Capabilities::BLOBS | Capabilities::AMD64);
        app.leases[0].state = InstanceState::Running;
        app
    }

    fn commit(app: &mut Description, by: usize, action: HostAction) {
        let HostAction::Annotate { key, value, .. } = action else { unreachable!() };
        let annotation = Annotation { version: 1, by: app.members[by].node, value };
        app.hosting.get_or_insert_default().annotations.insert(key, annotation);
    }

    fn lacks(app: &mut Description, wanted: Wanted, obstacle: Obstacle) {
        let waits = app.members[1..].iter().map(|member| Wait { wanted, at: member.into(), obstacle }).collect();
        commit(app, 1, Waits::update(app, wanted, None, waits).unwrap());
    }

    #[test]
    fn status_promises_only_what_a_reachable_successor_has_accepted() {
        let cases = [
            ("nobody", None, None, Grade::Nothing),
            ("a standby", Some((1, false)), None, Grade::Site),
            ("one with room for the whole country", Some((1, true)), None, Grade::Jurisdiction),
            ("one that is lost", Some((1, true)), Some(1), Grade::Nothing),
            ("the writer itself", Some((0, true)), None, Grade::Nothing),
        ];
        for (name, promise, lost, expected) in cases {
            let mut app = app();
            if let Some((by, covers_jurisdiction)) = promise {
                let promise = Promise { covers_jurisdiction, ..Promise::wanted_by(&app).unwrap() };
                let action = Promise::action(Some(promise), &app);
                commit(&mut app, by, action);
            }
            let view = View::of_voter(&app, |node| lost.is_none_or(|lost: usize| app.members[lost].node != node));
            assert_eq!(view.promised_grade(), expected, "{name}");
            assert_eq!(view.failover().unwrap().reserved, expected != Grade::Nothing, "{name}");
        }
    }

    #[test]
    fn an_app_that_waits_names_the_resource_and_not_the_price() {
        let mut app = app();
        lacks(&mut app, Wanted::Instance, Obstacle::Memory);
        lacks(&mut app, Wanted::Successor, Obstacle::Disk);
        let serving = View::of_voter(&app, |_| true).health();
        assert_eq!(serving.state, "healthy");
        assert!(serving.summary.contains("No room is reserved for a failover: disk space is short at"), "{serving:?}");
        assert!(!serving.summary.contains("memory"), "{serving:?}");

        app.leases.clear();
        let down = View::of_voter(&app, |_| true).health();
        let place = Location::from(&app.members[1]).named();
        assert_eq!(down.state, "down");
        assert!(down.summary.contains("waiting for room: memory is short at") && down.summary.contains(&place));
        assert!(!down.summary.contains("price") && !down.summary.contains("disk"), "{down:?}");
    }
}
