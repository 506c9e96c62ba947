//! What several of these tests run, and look for.
#![allow(dead_code, reason = "each test binary uses a part of it")]

use bocage_protocol::planted::Planted;
use bocage_simulator::{Property, Report, Scenario, run};

/// What a test wrote; if it is no scenario, the message says where.
pub(crate) fn parsed(text: &str) -> Scenario {
    Scenario::parse(text).unwrap_or_else(|error| panic!("{error}"))
}

/// A scenario that ships.
pub(crate) fn shipped(name: &str) -> Scenario {
    let path = format!("{}/scenarios/{name}.toml", env!("CARGO_MANIFEST_DIR"));
    Scenario::load(path.as_ref()).unwrap_or_else(|error| panic!("{error}"))
}

/// The same, and `more` befalls it.
pub(crate) fn shipped_with(name: &str, more: &str) -> Scenario {
    let path = format!("{}/scenarios/{name}.toml", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    parsed(&(text + more))
}

/// Five nodes of five operators in two jurisdictions; `more` is what runs there, and what befalls them.
pub(crate) fn five(duration_s: u32, more: &str) -> Scenario {
    let text = format!(
        r#"
        name = "five"
        duration_s = {duration_s}
        settle_s = 60
        [[population]]
        jurisdiction = "FR"
        operators = 3
        [[population]]
        jurisdiction = "DE"
        operators = 2
        {more}"#
    );
    parsed(&text)
}

/// Where a bug in the protocol can show. Five nodes with a busy guestbook, mostly; `more` befalls them.
pub(crate) fn ground(bug: Planted, more: &str) -> Scenario {
    let five = |special: &str| {
        five(60, &format!("[[app]]\nname = \"guestbook\"\n[workload]\nclients = 4\nthink_ms = 20\n{special}{more}"))
    };
    match bug {
        Planted::SkippedSync
        | Planted::StaleRead
        | Planted::ForgottenFence
        | Planted::ClockAtApply
        | Planted::ForgottenCall
        | Planted::EndlessErrand
        | Planted::SkippedEntry
        | Planted::LostSession => five(""),
        Planted::HastyAnswer => five("[disk]\nsync_us = [2_000, 60_000]\n"),
        // Votes of one term overlap.
        Planted::DoubleVote => {
            five("[network]\ndelay_ms = 100\ninside_ms = 60\njitter_percent = 200\nloss_per_mille = 50\n")
        }
        Planted::OneVoice => five("[[liar]]\nwho = { operator = \"FR-2\" }\nwhat = \"false-verdicts\"\n"),
        Planted::SummedCounter => five("[[app]]\nname = \"visits\"\nmin = 4\nconverging = true\n"),
        Planted::ServileLeader | Planted::OpenDoor => five("[[liar]]\nwho = { any = 4 }\nwhat = \"accomplice\"\n"),
        Planted::ForgottenProof => {
            twelve(&format!("[[liar]]\nwho = {{ operator = \"FR-7\" }}\nwhat = \"equivocation\"\n{more}"))
        }
        Planted::NoRepair => twelve(more),
        Planted::UnseenLease => wide(more),
        Planted::UnsignedCommand => forgers(more),
        Planted::UnfencedLine => shipped_with("recover", more),
        Planted::UnheededHeirs => shipped_with("heirs", more),
    }
}

/// Nine nodes and an app with more instances than replicas.
pub(crate) fn wide(more: &str) -> Scenario {
    let text = r#"
        name = "wide"
        duration_s = 60
        settle_s = 60
        [[population]]
        jurisdiction = "FR"
        operators = 9
        [[app]]
        name = "guestbook"
        min = 6
        "#;
    parsed(&format!("{text}{more}"))
}

/// Three operators for three votes: one of the two who sign for others at least does not lead.
pub(crate) fn forgers(more: &str) -> Scenario {
    let text = r#"
        name = "three"
        duration_s = 20
        settle_s = 45
        [[population]]
        jurisdiction = "FR"
        operators = 3
        [[app]]
        name = "guestbook"
        [workload]
        clients = 4
        think_ms = 20
        [[liar]]
        who = { any = 2 }
        what = "forgery"
        "#;
    parsed(&format!("{text}{more}"))
}

/// Twelve nodes of eleven operators in two jurisdictions; the last two are one operator's: in most tests it lies.
pub(crate) fn twelve(more: &str) -> Scenario {
    let text = format!(
        r#"
        name = "twelve"
        duration_s = 40
        settle_s = 45
        [[population]]
        jurisdiction = "FR"
        operators = 6
        [[population]]
        jurisdiction = "DE"
        operators = 4
        [[population]]
        jurisdiction = "FR"
        operators = 1
        nodes = 2
        [[app]]
        name = "guestbook"
        [workload]
        offer_changes_per_minute = 60
        {more}"#
    );
    parsed(&text)
}

/// Four nodes in two countries, one app, a crash and a cut; `more` besides.
pub(crate) fn small(more: &str) -> String {
    format!(
        r#"
name = "small"
story = "Four nodes see a crash and a cut."
duration_s = 20
settle_s = 45
[[population]]
jurisdiction = "FR"
operators = 3
[[population]]
jurisdiction = "DE"
[[app]]
name = "guestbook"
[workload]
clients = 2
think_ms = 300
offer_changes_per_minute = 20
[[fault]]
at_s = 3
for_s = 12
what = "power"
who = {{ any = 1 }}
[[fault]]
at_s = 5
for_s = 4
what = "cut"
who = {{ jurisdiction = "DE" }}
{more}"#
    )
}

/// Something that befalls `who`, a line of its own, for so many seconds.
pub(crate) fn fault(at_s: u64, for_s: u64, what: &str, who: &str) -> String {
    format!("[[fault]]\nat_s = {at_s}\nfor_s = {for_s}\nwhat = {what:?}\n{who}\n")
}

/// Nothing is violated in any of these seeds.
#[track_caller]
pub(crate) fn is_clean(scenario: &Scenario, seeds: impl IntoIterator<Item = u64>) {
    for seed in seeds {
        let report = run(scenario, seed);
        assert_eq!(report.violations, [], "seed {seed}: {}", report.to_text());
    }
}

/// How often something was counted; 0 if it never was.
pub(crate) fn count(report: &Report, name: &str) -> u64 {
    report.counts.get(name).copied().unwrap_or_default()
}

pub(crate) fn violates(report: &Report, property: Property) -> bool {
    report.violations.iter().any(|violation| violation.property == property)
}
