//! Playing a capsule back, or any run: the run up to a moment, what a node was like then, and what led there.
use std::fmt::Write as _;

use bocage_protocol::node::Node;
use serde::Serialize;

use crate::{
    Bug, Options, Scenario, Violation,
    capsule::Capsule,
    spectator::Nobody,
    world::{Befell, Cause, Delivery, Entry, Excerpt, MILLI, NodeShown},
};

/// No more frames are shown, nor faults or causes.
const SHOWN_MAX: usize = 40;

/// A violation's time is told in whole milliseconds: it was seen less than this later.
const SLACK_NS: u64 = MILLI;

/// What is looked at. By default: the whole run, and the node that it is about.
#[derive(Clone, Copy, Debug, Default)]
pub struct View<'a> {
    /// The run is stopped so many seconds after the first node's start.
    pub until_s: Option<f64>,
    /// The node that is shown, by number.
    pub node: Option<u32>,
    /// Its steps are shown from then on, if it is named here or by the capsule.
    pub since_s: Option<f64>,
    /// Of these steps only what mentions this is shown, and that whole.
    pub about: Option<&'a str>,
}

/// What came of it.
#[derive(Clone, Debug, Serialize)]
pub struct Replayed {
    /// The run was stopped then, from the first node's start.
    pub stopped_at_s: f64,
    /// What was violated until then.
    pub violations: Vec<Violation>,
    /// Of the run until then.
    pub trace_hash: String,
    /// The capsule's violation was seen again, at the same time and after the same trace. Unknown where the run was stopped before, or was of no capsule.
    pub same: Option<bool>,
    #[serde(skip)]
    of_a_capsule: bool,
    /// The last faults that had begun until then, oldest first.
    pub faults: Vec<Befell>,
    /// The node that was asked for, or on which it was violated, or that votes in the first app's cell.
    pub node: Option<NodeShown>,
    /// The last frames by which it could know anything, oldest first.
    pub frames: Vec<Delivery>,
    /// The events of which each caused the next, up to the one that showed the first violation. Where the world found that by looking at all
    /// nodes, or there is none: up to the last frame that came to the node.
    pub causes: Vec<Cause>,
    /// The first 2,000 steps of the node since the moment that was asked for.
    pub steps: Vec<Entry>,
    /// How many came after them.
    pub steps_left_out: u64,
}

/// Plays a capsule back until a moment, or until what it is about was violated.
#[must_use]
pub fn replay(capsule: &Capsule, view: View) -> Replayed {
    let replayed =
        play(&capsule.scenario, capsule.seed, capsule.bug, View { node: view.node.or(capsule.node), ..view });
    let again = replayed.violations.iter().find(|violation| violation.property == capsule.property);
    let same = again.is_some_and(|violation| (violation.at_s - capsule.at_s).abs() < 1e-6);
    let same = same && replayed.trace_hash == capsule.trace_hash;
    let reached = again.is_some() || view.until_s.is_none_or(|until| nanos(until) >= nanos(capsule.at_s) + SLACK_NS);
    Replayed { same: reached.then_some(same), of_a_capsule: true, ..replayed }
}

/// Plays the run of a scenario and a seed until a moment, or to its end: for what is odd, and violates nothing. `None` for a crowd, which
/// has no whole nodes to show.
#[must_use]
pub fn replay_run(scenario: &Scenario, seed: u64, view: View) -> Option<Replayed> {
    (!scenario.is_a_crowd()).then(|| play(scenario, seed, None, view))
}

fn play(scenario: &Scenario, seed: u64, bug: Option<Bug>, View { until_s, node, since_s, about }: View) -> Replayed {
    let excerpt = |(node, since_s)| Excerpt { node, since_ns: nanos(since_s), about: about.map(str::to_owned) };
    let diary = node.zip(since_s).map(excerpt);
    let options = Options { bug, recorded: true, diary, until_ns: until_s.map(nanos), ..Options::default() };
    let mut world =
        crate::ended(crate::host::open::<Node>, scenario, seed, &options, &mut Nobody).expect("nobody does not leave");
    let node = node.or_else(|| world.some_voter());
    let (steps, steps_left_out) = world.diary();
    Replayed {
        stopped_at_s: crate::measure::ms(world.stopped_at()) / 1_000.0,
        violations: world.violations().to_vec(),
        trace_hash: world.trace_hash(),
        same: None,
        of_a_capsule: false,
        faults: world.befell(SHOWN_MAX),
        frames: node.map(|node| world.led_to(node, SHOWN_MAX)).unwrap_or_default(),
        causes: world.causes(node, SHOWN_MAX),
        node: node.and_then(|node| world.inspect(node)),
        steps,
        steps_left_out,
    }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a time of day; a negative one is none")]
fn nanos(seconds: f64) -> u64 {
    (seconds * 1e9) as u64
}

impl Replayed {
    /// One JSON document.
    ///
    /// # Panics
    /// Never: it holds nothing that JSON cannot.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string_pretty(self).expect("it holds nothing that JSON cannot")
    }

    /// For people.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut text = format!("stopped at {:.6} s, trace {}\n", self.stopped_at_s, self.trace_hash);
        let mut line = |shown: std::fmt::Arguments| writeln!(text, "{shown}").expect("a String takes every line");
        match self.same {
            Some(true) => line(format_args!("matches the reproducer")),
            Some(false) => line(format_args!("does NOT match the reproducer: it was made by another build")),
            None if self.of_a_capsule => line(format_args!("before the reproducer's violation")),
            None => {}
        }
        for Violation { property, at_s, node, what } in &self.violations {
            let node = node.map(|node| format!(" on node {node}")).unwrap_or_default();
            line(format_args!("VIOLATED {property:?} at {at_s:.3} s{node}: {what}"));
        }
        for Befell { what, who, began_s, healed_s } in &self.faults {
            let healed = healed_s.map(|at| format!(" to {at:.3} s")).unwrap_or_default();
            line(format_args!("fault from {began_s:.3} s{healed}: {} of {who}", what.name()));
        }
        if let Some(node) = &self.node {
            let NodeShown {
                node,
                id,
                operator,
                jurisdiction,
                state,
                life,
                peers,
                instances,
                last_steps,
                status,
                cells,
            } = node;
            line(format_args!("\nnode {node} of {operator} in {jurisdiction}: {state}, life {life}, {id}"));
            line(format_args!("peers: {peers:?}"));
            for instance in instances {
                line(format_args!("instance: {instance}"));
            }
            line(format_args!("last steps: {}", last_steps.join(", ")));
            line(format_args!("{status}"));
            for cell in cells {
                line(format_args!("{cell}"));
            }
            line(format_args!("\nlast frames received:"));
        }
        for Delivery { sent_s, at_s, from, to, frame } in &self.frames {
            line(format_args!("{at_s:>14.6} s  {from} → {to}, sent {:.3} ms before  {frame}", (at_s - sent_s) * 1e3));
        }
        if !self.causes.is_empty() {
            line(format_args!("\nthe chain of causes:"));
        }
        for Cause { at_s, node, what } in &self.causes {
            let node = node.map(|node| format!("node {node}")).unwrap_or_default();
            line(format_args!("{at_s:>14.6} s  {node:10} {what}"));
        }
        if !self.steps.is_empty() {
            line(format_args!("\nits steps, each followed by its outputs:"));
        }
        for Entry { at_s, input, outputs } in &self.steps {
            line(format_args!("{at_s:>14.6} s  {input}"));
            for output in outputs {
                line(format_args!("{at_s:>14.6} s    → {output}"));
            }
        }
        if self.steps_left_out > 0 {
            line(format_args!("and {} more: a later --since shows them, or --about", self.steps_left_out));
        }
        text
    }
}
