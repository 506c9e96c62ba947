//! A cell that mends itself.
use std::time::Duration;

use bocage_base::id::{ContentHash, ReplicaId};
use bocage_membership::membership::Liveness;
use bocage_store::store::SnapshotMeta;

use super::world::{Knobs, World};
use crate::cell::{
    Answer, CellConfig, Input, Message, Query, RaftMessage, Seeking, SnapshotOffer,
    replica::{letter, mend::STALL_MAX, missing::MISSED_AFTER},
    state::{RULES_OF_MISSES, fixture},
};

/// A voter whose node is called down is replaced within this.
const REPLACED: Duration = STALL_MAX.saturating_add(Duration::from_secs(10));

fn world(spare: usize) -> (World, usize) {
    let mut world = World::new(11, 3, spare, Knobs { places: true, ..Knobs::default() });
    world.run(Duration::from_millis(300));
    let leader = world.leader().expect("a founded cell elects");
    (world, leader)
}

fn condemn(world: &mut World, lost: usize) {
    let node = world.sites[lost].host.node();
    for site in 0..world.sites.len() {
        if site != lost {
            let evidence = [3, 4].iter().map(|other| world.sites[*other].host.verdict(node, Liveness::Down)).collect();
            world.input(site, Input::Verdict { node, down: true, evidence });
        }
    }
}

#[test]
fn a_lost_voter_is_replaced_by_a_learner_that_caught_up_through_one_joint_swap() {
    let (mut world, leader) = world(2);
    world.add_client(leader);
    world.run(Duration::from_secs(1));
    let lost = (leader + 1) % 3;
    let gone = world.replica(lost).replica();
    world.kill(lost);
    condemn(&mut world, lost);
    let newcomer = ReplicaId(4);
    let swapped = |world: &World| {
        let leader = world.leader().unwrap_or(0);
        let conf = world.replica(leader).conf();
        let mut voters = conf.voters.clone();
        voters.sort_unstable();
        conf.voters_outgoing.is_empty()
            && voters.contains(&newcomer.0)
            && !voters.contains(&gone.0)
            && voters.len() == 3
    };
    let took = world.run_until(REPLACED, swapped).expect("the lost voter is replaced");
    assert!((STALL_MAX..STALL_MAX + Duration::from_secs(3)).contains(&took), "{took:?}");
    assert!(world.fetched > 0, "the newcomer started from a snapshot");
    world.run(Duration::from_secs(1));
    // The newcomer's vote counts: with the leader gone too, it and the other one go on.
    let leader = world.leading();
    world.kill(leader);
    world.stop_clients();
    let before = world.acknowledged.len();
    assert!(world.run_until(Duration::from_secs(4), |world| world.leader().is_some()).is_some());
    let next = world.leading();
    world.add_client(next);
    world.run(Duration::from_secs(3));
    assert!(world.acknowledged.len() > before + 5);
    world.assert_sound();
}

#[test]
fn two_of_five_voters_lost_at_once_are_both_replaced() {
    let mut world = World::new(11, 5, 2, Knobs { places: true, ..Knobs::default() });
    world.run(Duration::from_millis(300));
    let leader = world.leading();
    let lost = [(leader + 1) % 5, (leader + 2) % 5];
    let gone = lost.map(|site| world.replica(site).replica());
    for site in lost {
        world.kill(site);
        condemn(&mut world, site);
    }
    let both = |world: &World| gone.iter().all(|gone| is_replaced(world, *gone));
    world.run_until(REPLACED, both).expect("who is lost too holds up nobody");
    world.assert_sound();
}

#[test]
fn a_voter_that_is_back_before_its_successor_is_ready_keeps_its_vote() {
    let (mut world, _) = world(2);
    agree_on_rules(&mut world);
    let leader = world.leading();
    let lost = (leader + 1) % 3;
    let (gone, node) = (world.replica(lost).replica(), world.sites[lost].host.node());
    world.crash_at(Duration::ZERO, lost);
    condemn(&mut world, lost);
    let joining = |world: &World| world.leader().and_then(|at| world.state(at).joining());
    world.run_until(REPLACED, |world| joining(world).is_some()).expect("somebody comes");
    assert_eq!(joining(&world), Some((ReplicaId(4), Some(gone))));
    for successor in [3, 4] {
        world.crash_at(Duration::ZERO, successor);
    }
    world.restart_at(Duration::ZERO, lost);
    for site in (0..3).filter(|site| *site != lost) {
        world.input(site, Input::Verdict { node, down: false, evidence: Vec::new() });
    }
    world.run_until(Duration::from_secs(10), |world| joining(world).is_none()).expect("nobody needs it any more");
    world.run(Duration::from_secs(2));
    let at = world.leading();
    let voters: Vec<_> = world.state(at).members().map(|member| member.replica.0).collect();
    assert_eq!(voters, [1, 2, 3]);
    world.assert_sound();
}

/// Two of five voters are lost, and one of them is replaced by somebody who leads when the other comes back.
fn who_was_away_comes_back_to_a_stranger_that_leads(config: CellConfig) {
    let mut world = World::new(11, 5, 1, Knobs { places: true, config, ..Knobs::default() });
    agree_on_rules(&mut world);
    let leader = world.leading();
    let mut lost = [(leader + 1) % 5, (leader + 2) % 5];
    lost.sort_unstable();
    let gone = lost.map(|site| world.replica(site).replica());
    for site in lost {
        world.crash_at(Duration::ZERO, site);
        condemn(&mut world, site);
    }
    world.run_until(REPLACED, |world| is_replaced(world, gone[0])).expect("one is replaced");
    world.run(Duration::from_secs(1));
    let leader = world.leading();
    for site in (0..5).filter(|site| *site != leader) {
        condemn(&mut world, site);
    }
    world.input(leader, Input::Depart);
    world.run_until(Duration::from_secs(10), |world| world.leader() == Some(5)).expect("the newcomer leads");
    world.add_client(leader);
    world.run(Duration::from_secs(3));
    world.stop_clients();
    world.restart_at(Duration::ZERO, lost[1]);
    let caught_up = |world: &World| world.applied(lost[1]) == world.applied(5);
    world.run(Duration::from_millis(10));
    world.run_until(Duration::from_secs(10), caught_up).expect("those who know both tell it");
    assert_eq!(world.leader(), Some(5));
    world.assert_sound();
}

#[test]
fn who_comes_back_to_a_leader_that_it_does_not_know_is_told_by_others() {
    who_was_away_comes_back_to_a_stranger_that_leads(CellConfig::default());
}

#[test]
fn who_comes_back_so_late_that_no_log_tells_it_who_leads_is_shown_the_state() {
    who_was_away_comes_back_to_a_stranger_that_leads(CellConfig { snapshot_entries: 10, ..CellConfig::default() });
}

#[test]
fn a_voter_that_lost_its_disk_rejoins_under_a_new_id_and_its_vote_counts() {
    for wipes_leader in [false, true] {
        let (mut world, leader) = world(0);
        world.add_client((leader + 2) % 3);
        world.run(Duration::from_secs(1));
        let wiped = if wipes_leader { leader } else { (leader + 1) % 3 };
        let was = world.replica(wiped).replica();
        world.wipe(wiped);
        let took = world.run_until(Duration::from_secs(40), |world| is_replaced(world, was)).expect("it rejoins");
        assert!(wipes_leader || took < Duration::from_secs(10), "{took:?}");
        assert_eq!(world.replica(wiped).replica(), ReplicaId(4));
        world.run(Duration::from_secs(1));
        let gone = world.leading();
        world.kill(if gone == wiped { (gone + 1) % 3 } else { gone });
        let before = world.acknowledged.len();
        world.run(Duration::from_secs(5));
        assert!(world.acknowledged.len() > before + 5, "the newcomer and one other are a majority");
        world.assert_sound();
    }
}

/// Two members lost their disks one after the other; had the first voted again as who it was, the second would not matter.
#[test]
fn a_voter_that_lost_its_disk_never_speaks_under_its_old_id_again() {
    let (mut world, leader) = world(0);
    world.knobs.places = false;
    world.add_client(leader);
    world.run(Duration::from_secs(1));
    let wiped = (leader + 1) % 3;
    world.wipe(wiped);
    world.run(Duration::from_secs(10));
    assert!(world.sites[wiped].replica.is_none(), "nobody granted it anything, and it holds nothing");
    world.kill(leader);
    world.stop_clients();
    world.run(Duration::from_secs(30));
    assert!(world.leader().is_none(), "one of three that remembers is no majority");
    world.assert_sound();
}

#[test]
fn nobody_found_is_sought_again_only_after_ten_seconds() {
    let (mut world, leader) = world(2);
    world.knobs.places = false;
    let lost = (leader + 1) % 3;
    world.kill(lost);
    condemn(&mut world, lost);
    world.run(STALL_MAX + Duration::from_secs(1));
    let sought: Vec<_> = world.sought.iter().filter(|(_, need)| need.role == Seeking::Replica).cloned().collect();
    assert_eq!(sought.len(), 1, "{sought:?}");
    let leader = world.leading();
    world.input(leader, Input::Found { need: sought[0].1.clone(), found: None });
    world.run(Duration::from_secs(9));
    let count = |world: &World| world.sought.iter().filter(|(_, need)| need.role == Seeking::Replica).count();
    assert_eq!(count(&world), 1);
    world.run(Duration::from_secs(3));
    assert_eq!(count(&world), 2);
}

fn agree_on_rules(world: &mut World) {
    let agreed = |world: &World| world.leader().is_some_and(|at| world.state(at).rules() >= RULES_OF_MISSES);
    world.run_until(Duration::from_secs(90), agreed).expect("the members say which rules they support");
}

/// Whether the cell goes on without that replica, with nobody still joining.
fn is_replaced(world: &World, gone: ReplicaId) -> bool {
    let state = world.leader().map(|at| world.state(at));
    state.is_some_and(|it| it.joining().is_none() && it.members().all(|member| member.replica != gone))
}

/// By a made-up state in which they had left, it could have had every replica delete itself.
#[test]
fn who_has_left_shows_nobody_out() {
    let (mut world, leader) = world(2);
    agree_on_rules(&mut world);
    let lost = (leader + 1) % 3;
    let (gone, from) = (world.replica(lost).replica(), world.sites[lost].host.node());
    world.kill(lost);
    condemn(&mut world, lost);
    world.run_until(REPLACED, |world| is_replaced(world, gone)).expect("the lost voter is replaced");
    world.run(Duration::from_secs(1));
    let at = world.leading();
    let meta = SnapshotMeta { index: 1_000_000, term: 1, voters: vec![gone.0], ..SnapshotMeta::default() };
    let snapshot = Some(Box::new(SnapshotOffer { meta, content: ContentHash::of(b"made up"), size_bytes: 1 }));
    let (to, line) = (world.replica(at).replica().0, world.state(at).line());
    let message = RaftMessage { kind: letter::SNAPSHOT, to, from: gone.0, term: 1, snapshot, ..RaftMessage::default() };
    world.input(at, Input::Received { from, message: Message::Raft { line, message } });
    assert!(world.replica(at).fetching.is_none());
}

#[test]
fn heirs_are_heard_only_if_one_who_was_asked_names_them() {
    let (mut world, leader) = world(2);
    world.run(Duration::from_secs(10));
    let (at, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let (line, replica, to) = (world.state(at).line(), world.replica(other).replica(), world.replica(at).replica().0);
    let [member, heir, stranger] = [other, 3, 4].map(|site| world.sites[site].host.node());
    let follows_if_named_by = |world: &mut World, from| {
        let heirs = Some(vec![(ReplicaId(9), heir)]);
        world.input(at, Input::Received { from, message: Message::Left { line, replica, heirs } });
        let beat = RaftMessage { kind: 8, to, from: 9, term: 50, ..RaftMessage::default() };
        world.input(at, Input::Received { from: heir, message: Message::Raft { line, message: beat } });
        world.replica(at).leader() == Some(heir)
    };
    assert!(!follows_if_named_by(&mut world, member), "it has a leader, and asked nobody");
    world.kill(leader);
    world.kill(other);
    world.run(Duration::from_secs(12));
    assert!(!follows_if_named_by(&mut world, stranger));
    assert!(follows_if_named_by(&mut world, member));
}

/// It names its last replica, which the asker never knew.
#[test]
fn who_came_back_and_left_again_names_heirs_too() {
    let (mut world, leader) = world(2);
    world.run(Duration::from_secs(10));
    let (at, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let (line, to) = (world.state(at).line(), world.replica(at).replica().0);
    let [member, heir] = [other, 3].map(|site| world.sites[site].host.node());
    world.kill(leader);
    world.kill(other);
    world.run(Duration::from_secs(12));
    let left = Message::Left { line, replica: ReplicaId(7), heirs: Some(vec![(ReplicaId(9), heir)]) };
    world.input(at, Input::Received { from: member, message: left });
    let beat = RaftMessage { kind: 8, to, from: 9, term: 50, ..RaftMessage::default() };
    world.input(at, Input::Received { from: heir, message: Message::Raft { line, message: beat } });
    assert_eq!(world.replica(at).leader(), Some(heir));
}

/// It was fetched and handed to the store, which failed, and the node ended with all its cells.
#[test]
fn no_snapshot_is_fetched_that_the_store_would_not_take() {
    let (mut world, leader) = world(2);
    let (from, at) = (world.sites[leader].host.node(), (leader + 1) % 3);
    let mut is_fetched = |size_bytes| {
        let offer = SnapshotOffer { meta: SnapshotMeta::default(), content: ContentHash::of(b"made up"), size_bytes };
        let replica = world.sites[at].replica.as_mut().expect("it runs");
        replica.fetch(from, RaftMessage { snapshot: Some(Box::new(offer)), ..RaftMessage::default() });
        replica.fetching.is_some()
    };
    assert_eq!([bocage_store::store::BATCH_BYTES_MAX, 90 << 20].map(&mut is_fetched), [false, true]);
}

/// A voter dies, nobody speaks of it any more, and there is nobody yet who could replace it. `restarted`: the others have all
/// started again since.
fn a_late_newcomer_replaces_a_voter_that_died_long_ago(restarted: bool) {
    let (mut world, leader) = world(2);
    world.knobs.places = false;
    agree_on_rules(&mut world);
    let lost = (leader + 1) % 3;
    let gone = world.replica(lost).replica();
    world.kill(lost);
    let node = world.sites[lost].host.node();
    for site in (0..3).filter(|site| *site != lost) {
        world.input(site, Input::Link { node, up: false });
    }
    if restarted {
        for site in (0..3).filter(|site| *site != lost) {
            world.crash_at(Duration::from_secs(59), site);
            world.restart_at(Duration::from_secs(70), site);
        }
        world.run(Duration::from_secs(75));
    }
    world.run(MISSED_AFTER.saturating_sub(Duration::from_secs(10)));
    let at = world.leading();
    assert!(!world.state(at).is_missed(gone), "not for long enough");
    world.run(Duration::from_mins(1));
    let at = world.leading();
    assert!(world.state(at).is_missed(gone));
    assert_eq!(world.state(at).joining(), None, "there is nobody who could come");
    world.knobs.places = true;
    world.run_until(Duration::from_secs(30), |world| is_replaced(world, gone)).expect("somebody came, and replaced it");
    world.assert_sound();
}

#[test]
fn a_voter_that_died_when_nobody_could_replace_it_is_replaced_once_somebody_can() {
    a_late_newcomer_replaces_a_voter_that_died_long_ago(false);
}

#[test]
fn who_starts_after_a_member_died_misses_it_too() {
    a_late_newcomer_replaces_a_voter_that_died_long_ago(true);
}

/// The first word went to the very leader who was excluded, and the next one 15 s later.
#[test]
fn an_excluded_leader_is_missed_as_soon_as_another_leads() {
    // Voters look once a second: in some part of it they do before they have elected.
    for ms in (0..1_000).step_by(200) {
        let (mut world, _) = world(2);
        agree_on_rules(&mut world);
        let leader = world.leading();
        let gone = world.replica(leader).replica();
        world.add_client(leader);
        world.run(Duration::from_millis(2_000 + ms));
        world.exclude(leader);
        let took = world.run_until(Duration::from_secs(8), |world| is_replaced(world, gone));
        assert!(took.is_some(), "{ms} ms into a second");
        world.assert_sound();
    }
}

#[test]
fn who_comes_back_after_long_is_missed_no_more() {
    let (mut world, leader) = world(0);
    agree_on_rules(&mut world);
    let lost = (leader + 1) % 3;
    let (gone, node) = (world.replica(lost).replica(), world.sites[lost].host.node());
    world.crash_at(Duration::ZERO, lost);
    let others: Vec<usize> = (0..3).filter(|site| *site != lost).collect();
    // The clock of one who follows is ahead when he says it, and is set back before he takes it back.
    let follower = others[usize::from(others[0] == leader)];
    world.sites[follower].wall_ahead = Duration::from_mins(10);
    for site in &others {
        world.input(*site, Input::Link { node, up: false });
    }
    let missed = |world: &World| world.leader().is_some_and(|at| world.state(at).is_missed(gone));
    world.run_until(MISSED_AFTER + Duration::from_mins(1), missed).expect("both miss it");
    world.sites[follower].wall_ahead = Duration::ZERO;
    world.restart_at(Duration::ZERO, lost);
    for site in &others {
        world.input(*site, Input::Link { node, up: true });
    }
    let voters = [world.replica(others[0]).replica(), world.replica(others[1]).replica()];
    let taken_back = |world: &World| {
        let state = world.leader().map(|at| world.state(at));
        state.is_some_and(|it| voters.iter().all(|voter| !it.is_missed_by(gone, *voter)))
    };
    world.run_until(Duration::from_secs(40), taken_back).expect("both have it again");
    world.assert_sound();
}

#[test]
fn a_member_that_comes_back_with_entries_that_were_never_agreed_gives_them_up() {
    let (mut world, lost) = world(0);
    let others = [(lost + 1) % 3, (lost + 2) % 3];
    for other in others {
        world.cut(lost, other, true);
    }
    let write = world.write(1, vec![fixture::set("s", "k", "never agreed")]);
    world.propose(lost, write, Duration::from_millis(50));
    world.run(Duration::from_millis(100));
    world.crash_at(Duration::ZERO, lost);
    world.run_until(Duration::from_secs(5), |world| world.leader().is_some()).expect("the others elect");
    let next = world.leading();
    world.add_client(next);
    world.run(Duration::from_secs(2));
    world.stop_clients();
    for other in others {
        world.cut(lost, other, false);
    }
    world.restart_at(Duration::ZERO, lost);
    let caught_up = |world: &World| world.applied(lost) > 0 && world.applied(lost) == world.applied(next);
    world.run_until(Duration::from_secs(10), caught_up).expect("it takes the others' entries");
    let query = Query::Get { store: "s".into(), key: "k".into() };
    assert_eq!(world.state(lost).answer(&query), world.state(next).answer(&query));
    assert_eq!(world.state(lost).answer(&query), Answer::Value(None));
    world.assert_sound();
}

/// A voter was replaced while it was away; when it comes back it knows only one of those who are left, which does not lead.
/// `tail`: it led, and its log ends with what was never agreed.
fn who_was_replaced_comes_back(config: CellConfig, tail: bool) {
    let mut world = World::new(11, 3, 2, Knobs { places: true, config, ..Knobs::default() });
    agree_on_rules(&mut world);
    let leader = world.leading();
    let lost = if tail { leader } else { (leader + 1) % 3 };
    let others = [(lost + 1) % 3, (lost + 2) % 3];
    let gone = world.replica(lost).replica();
    if tail {
        for other in others {
            world.cut(lost, other, true);
        }
        let write = world.write(1, vec![fixture::set("s", "k", "never agreed")]);
        world.propose(lost, write, Duration::from_secs(1));
        world.run(Duration::from_millis(100));
    }
    world.crash_at(Duration::ZERO, lost);
    world.run(Duration::from_secs(2));
    for other in others {
        world.cut(lost, other, false);
    }
    condemn(&mut world, lost);
    world.run_until(REPLACED, |world| is_replaced(world, gone)).expect("it is replaced");
    let leader = world.leading();
    let other = if leader == others[0] { others[1] } else { others[0] };
    world.add_client(leader);
    world.run(Duration::from_secs(5));
    world.stop_clients();
    let knows_none_that_leads = |world: &World| world.leader().is_some_and(|at| at > 2);
    world.input(leader, Input::Depart);
    world.run(Duration::from_secs(2));
    world.kill(leader);
    if !knows_none_that_leads(&world) {
        world.input(other, Input::Depart);
    }
    world.run_until(Duration::from_secs(20), knows_none_that_leads).expect("the newcomer leads");
    world.knobs.places = false;
    world.restart_at(Duration::ZERO, lost);
    let ended = |world: &World| world.sites[lost].left == Some(gone);
    let took = world.run_until(Duration::from_secs(30), ended).expect("it is told that it has left");
    assert!(took < Duration::from_secs(10), "{took:?}");
    world.assert_sound();
}

#[test]
fn who_was_replaced_and_comes_back_to_strangers_is_told_by_one_who_does_not_lead() {
    who_was_replaced_comes_back(CellConfig::default(), false);
}

#[test]
fn who_was_replaced_so_long_ago_that_no_log_tells_it_is_shown_the_state() {
    who_was_replaced_comes_back(CellConfig { snapshot_entries: 10, ..CellConfig::default() }, false);
}

#[test]
fn who_was_replaced_and_comes_back_with_entries_that_were_never_agreed_is_shown_the_state() {
    who_was_replaced_comes_back(CellConfig::default(), true);
}

#[test]
fn a_silent_host_loses_its_lease_and_a_stand_in_is_there_before() {
    let (mut world, leader) = world(0);
    // The one instance runs on the first host; it never renews. Its node is called down, so a stand-in starts at once.
    let first = world.sites[0].host.node();
    for site in 0..3 {
        world.input(site, Input::Link { node: first, up: false });
    }
    world.run(Duration::from_secs(2));
    let leader = world.leader().unwrap_or(leader);
    let leases = |world: &World| world.state(leader).leases().map(|lease| lease.node).collect::<Vec<_>>();
    assert_eq!(leases(&world).len(), 2, "the stand-in is there, the silent lease still holds");
    let ended = |world: &World| !world.state(leader).leases().any(|lease| lease.node == first);
    let took = world.run_until(Duration::from_secs(30), ended).expect("it was silent for too long");
    assert!(took >= Duration::from_secs(9), "{took:?}");
    world.assert_sound();
}
