use bocage_protocol::{
    capacity::Capabilities,
    placement::{AwayInCut, Policy},
    resources::Site,
};

use super::{
    Availability::{Down, ReadOnly, Writable},
    layout::Standby,
    *,
};

fn code(text: &str) -> Jurisdiction {
    text.parse().unwrap()
}

/// Each of `COUNTRY/SITE` has its own operator.
fn places(list: &str) -> Vec<VoterPlace> {
    let place = |it: &str| VoterPlace {
        operator: OperatorId::of(it.as_bytes()),
        site: Site(it[3..].into()),
        jurisdiction: code(&it[..2]),
    };
    list.split_whitespace().map(place).collect()
}

fn layout(instances: &str) -> Layout {
    Layout {
        policy: Policy { home: vec![code("FR"), code("DE")], away: vec![code("CN")], ..Policy::default() },
        voter_count: 3,
        voters: places("FR/Paris FR/lyon DE/bonn"),
        instances: places(instances),
        readers: places(instances).into_iter().filter(|it| it.jurisdiction == code("CN")).collect(),
        spares: places("FR/lyon DE/bonn AU/perth BE/ghent"),
        standby: Standby::NotNeeded,
        cache: None,
    }
}

#[track_caller]
fn check(layout: &Layout, survivors: Survivors<'_>, outcome: Availability, words: &str) {
    let (side, remedies) = (layout.assess(survivors), advice::remedies(layout, survivors));
    let text = remedies.iter().fold(side.reason, |text, remedy| text + " " + &remedy.text);
    assert!(side.outcome == outcome && text.contains(words), "{:?}: {text}", side.outcome);
}

#[test]
fn a_lost_instance_needs_a_node_and_room_below_the_maximum() {
    let (mut app, fire) = (layout("FR/Paris"), Fault::fire("fr/paris"));
    check(&app, Survivors::Outside(&Fault::fire("US/paris")), Writable, "an instance remain");
    check(&app, Survivors::Outside(&fire), Writable, "scale.min to 2");
    app.policy.scale.max = 1;
    check(&app, Survivors::Outside(&fire), Down, "about 10m");
    app.spares = places("BE/ghent");
    check(&app, Survivors::Outside(&fire), Down, "widen place.home");
}

#[test]
fn a_container_is_promised_only_the_room_that_is_reserved_for_it() {
    let (fire, cut) = (Fault::fire("bonn"), Fault::Cut(code("DE")));
    let reserved = |at: &str, covers_jurisdiction| Standby::Reserved {
        place: places(at).remove(0),
        name: at.into(),
        covers_jurisdiction,
    };
    let cases = [
        (reserved("FR/lyon", false), &fire, Writable, "in the room reserved at FR/lyon"),
        (reserved("FR/lyon", true), &cut, Writable, "in the room reserved at FR/lyon"),
        (reserved("FR/lyon", false), &cut, Down, "not of a whole country"),
        (reserved("DE/bonn", true), &fire, Down, "is lost too"),
        (Standby::Missing("memory is short at lyon".into()), &fire, Down, "memory is short at lyon"),
    ];
    for (standby, fault, outcome, words) in cases {
        check(&Layout { standby, ..layout("DE/bonn") }, Survivors::Outside(fault), outcome, words);
    }
}

#[test]
fn a_voter_that_is_already_down_counts_as_lost() {
    let app = Layout { voters: places("FR/paris DE/bonn"), ..layout("DE/bonn") };
    check(&app, Survivors::Outside(&Fault::fire("paris")), Down, "place.voters = 5");
}

#[test]
fn each_side_of_a_partition_gets_its_own_advice() {
    let mut app = layout("FR/lyon DE/bonn CN/wuhan");
    check(&app, Survivors::Inside(code("FR")), Writable, "a quorum");
    check(&app, Survivors::Outside(&Fault::Cut(code("FR"))), Down, "with BE added to place.home");
    check(&app, Survivors::Inside(code("DE")), Down, "cut.home_cut = \"DE\"");
    check(&app, Survivors::Inside(code("AU")), Down, "add it to place.away");
    check(&app, Survivors::Inside(code("CN")), Down, "cut.away = \"stale\"");
    app.policy.cut.away = AwayInCut::Stale;
    check(&app, Survivors::Inside(code("CN")), ReadOnly, "in CN for up to 24h");
}

#[test]
fn the_kind_of_app_decides_what_works_without_a_quorum() {
    let (mut app, minority) = (layout("DE/bonn"), Survivors::Inside(code("DE")));
    app.policy.converging = vec!["visits".into()];
    check(&app, minority, Writable, "only its CRDT stores");
    for (needs, outcome) in [(Capabilities::SITE, ReadOnly), (Capabilities::VOLUME, Down), (Capabilities::BUCKET, Down)]
    {
        app.policy.needs = Some(Capabilities::BLOBS | needs);
        check(&app, minority, outcome, "no quorum");
    }
}

#[test]
fn a_remote_cache_keeps_public_pages_up_for_at_most_a_day_alone() {
    let (mut app, abroad) = (layout("DE/bonn"), Survivors::Inside(code("CN")));
    for (at, stale_hours, outcome, words) in [
        ("DE/bonn", 6, Down, "no quorum"),
        ("CN/wuhan", 0, Down, "until they expire"),
        ("CN/wuhan", 6, ReadOnly, "only cached public pages are served, for up to 6h"),
        ("CN/wuhan", 72, ReadOnly, "for up to 24h"),
    ] {
        let stale = std::time::Duration::from_hours(stale_hours);
        app.cache = Some(super::layout::Cached { places: places(at), stale });
        check(&app, abroad, outcome, words);
    }
}
