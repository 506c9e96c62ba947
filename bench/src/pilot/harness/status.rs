//! The parts of `bocage status` that the checks read.
use serde::Deserialize;

const COPIES: usize = 3;

#[derive(Debug, Deserialize)]
pub(crate) struct Status {
    pub(crate) health: Health,
    cells: Vec<Cell>,
    instances: Vec<Instance>,
    /// Of the volumes or the bucket's objects.
    #[serde(default)]
    copies: Vec<DataCopy>,
    /// Absent before version 0.4.0, and for apps that need no successor.
    failover: Option<Failover>,
    /// The tiers of a group.
    #[serde(default)]
    parts: Vec<Self>,
    /// The copy of a restore or undelete.
    operation: Option<Operation>,
    group_operation: Option<Operation>,
}

#[derive(Debug, Deserialize)]
struct Operation {
    state: String,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Health {
    pub(crate) state: String,
    pub(crate) summary: String,
}

#[derive(Debug, Deserialize)]
struct Cell {
    #[serde(rename = "cell")]
    id: String,
    grade: String,
    replicas: Vec<Replica>,
}

#[derive(Debug, Deserialize)]
struct Replica {
    node_id: String,
    operator: String,
    role: String,
}

#[derive(Debug, Deserialize)]
struct Instance {
    operator: String,
    state: String,
}

#[derive(Debug, Deserialize)]
struct DataCopy {
    node_id: String,
    state: String,
}

#[derive(Debug, Deserialize)]
struct Failover {
    reserved: bool,
    reason: Option<String>,
}

impl Status {
    pub(crate) fn is_healthy(&self) -> bool {
        self.health.state == "healthy"
    }

    /// It tells the app from deleted ones of the same name.
    pub(crate) fn cell(&self) -> Option<&str> {
        self.cells.first().map(|cell| &*cell.id)
    }

    /// The operators that run an instance.
    pub(crate) fn hosts(&self) -> impl Iterator<Item = &str> {
        self.instances.iter().filter(|instance| instance.state == "running").map(|instance| &*instance.operator)
    }

    pub(crate) fn runs_at(&self, operator: &str) -> bool {
        self.hosts().any(|host| host == operator) || self.parts.iter().any(|tier| tier.runs_at(operator))
    }

    pub(crate) fn is_changing_group(&self) -> bool {
        self.group_operation.as_ref().is_some_and(|operation| !matches!(&*operation.state, "done" | "failed"))
    }

    /// Whether its data still needs an order from the CLI.
    pub(crate) fn is_staged(&self) -> bool {
        self.operation.as_ref().is_some_and(|operation| operation.state == "staged")
    }

    pub(crate) fn voters(&self) -> impl Iterator<Item = &str> {
        self.voting_replicas().map(|replica| &*replica.operator)
    }

    /// Whether three voters other than `dead` exist, each with a current copy if the app has data.
    pub(crate) fn has_three_copies(&self, has_data: bool, dead: Option<&str>) -> bool {
        let is_current = |replica: &Replica| {
            self.copies.iter().any(|copy| copy.node_id == replica.node_id && copy.state == "current")
        };
        let living = self.voting_replicas().filter(|replica| Some(&*replica.operator) != dead);
        living.filter(|replica| !has_data || is_current(replica)).count() >= COPIES
    }

    /// What promises that the app survives the loss of a node, or else why nothing does.
    pub(crate) fn promise(&self) -> Result<&'static str, &str> {
        match &self.failover {
            Some(failover) if failover.reserved => Ok("status promised a reserved failover"),
            Some(failover) => Err(failover.reason.as_deref().unwrap_or("no failover is reserved")),
            None if self.cells.iter().any(|cell| cell.grade == "nothing") => Err("it tolerates no fault"),
            None => Ok("status promised that it survives the loss of any one operator"),
        }
    }

    fn voting_replicas(&self) -> impl Iterator<Item = &Replica> {
        self.cells.iter().take(1).flat_map(|cell| &cell.replicas).filter(|replica| replica.role == "voter")
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn status(grade: &str, failover: &Value, copies: [&str; 3]) -> Status {
        let nodes = ["alder", "birch", "cornel"];
        let replicas = nodes.map(|node| json!({ "node_id": node, "operator": node, "role": "voter" }));
        let copies: Vec<_> =
            nodes.iter().zip(copies).map(|(node, state)| json!({ "node_id": node, "state": state })).collect();
        let document = json!({
            "health": { "state": "healthy", "summary": "" },
            "cells": [{ "cell": "a", "grade": grade, "replicas": replicas }],
            "instances": [],
            "copies": copies,
            "failover": failover,
        });
        serde_json::from_value(document).unwrap()
    }

    #[test]
    fn the_reserve_is_the_promise_and_the_grade_stands_in_for_it() {
        for (grade, failover, is_promised) in [
            ("site", json!({ "reserved": true }), true),
            ("site", json!({ "reserved": false, "reason": "no room" }), false),
            ("operator", Value::Null, true),
            ("nothing", Value::Null, false),
        ] {
            assert_eq!(status(grade, &failover, ["current"; 3]).promise().is_ok(), is_promised, "{grade} {failover}");
        }
    }

    #[test]
    fn a_copy_counts_if_it_is_current_and_its_node_lives() {
        for (copies, has_data, dead, expected) in [
            (["current"; 3], true, None, true),
            (["current"; 3], true, Some("elder"), true),
            (["current"; 3], true, Some("birch"), false),
            (["current", "copying", "current"], true, None, false),
            (["unavailable"; 3], false, None, true),
        ] {
            let status = status("site", &Value::Null, copies);
            assert_eq!(status.has_three_copies(has_data, dead), expected, "{copies:?} without {dead:?}");
        }
    }
}
