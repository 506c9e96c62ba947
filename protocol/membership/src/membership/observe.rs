//! Observers: each node is watched by a few others of distinct operators, drawn by rendezvous hashing, half inside its
//! jurisdiction and, where that is small, half among the gates of others (`outer`; the idea is *Rapid*'s). Who falls [silent](crate::vigil) or
//! loses its link, and does not answer a few probes either, also to a second prober, gets a signed verdict; a quorum of them counts (see `tally`).
//!
//! A watcher who misses most of those that it watches holds its tongue: it is rather itself that is cut off.
use std::{collections::BTreeMap, time::Duration};

use bocage_base::{
    codec,
    flat::{FlatMap, FlatSet},
    id::NodeId,
    resources::Jurisdiction,
    time::{Instant, Now},
};

use super::{
    Membership, Timer,
    alarms::Alarms,
    draw::Lot,
    io::{Draft, Output, Presence},
    tally::{REFUTED_AFTER, RESERVES},
    verdict::{Liveness, Verdict},
    wants::Reason,
    wire::{Message, Parcel},
};
use crate::{
    record::{Inserted, Kind, Scope, Shared, Subject, Tier, lifetime_max},
    vigil::SILENT_AFTER,
};

/// Observers of each node inside its own jurisdiction, of `observers` in all.
pub(super) const fn inner_of(observers: usize) -> usize {
    observers.div_ceil(2)
}

/// Nodes of other jurisdictions that one node watches; more who ask are not watched. Some 40 ask a gate where all jurisdictions are of the size
/// at which most do.
const OUTER_WATCHED_MAX: usize = 64;

/// How long a `Watch` or `Subscribe` holds.
pub(super) const ASKED_FOR: Duration = Duration::from_mins(5);

/// How often it is said again, for a frame may have been lost. A node of the version before holds it for two minutes.
pub(super) const ASKED_EVERY: Duration = Duration::from_secs(100);

/// Changes of the field are gathered for so long before observers are drawn again.
const REDRAW_AFTER: Duration = Duration::from_millis(500);

/// Peers that have asked this node to probe another at once.
const PROBES_FOR_OTHERS_MAX: usize = 64;

/// While somebody's fate is open, those who are missing are looked at so many times in a probe.
const OPEN_IN_PROBE: u32 = 2;

/// While nobody's fate is open, those who are missing are looked at once in so many probes.
const SETTLED_EVERY: u32 = 4;

/// Whose link is gone has so many probes to come back before it is asked about.
const MISSED_MIN: u32 = 2;

/// Others are asked to probe whom this node has called down each time that he has been missing twice as long, and at least so often.
const DOWN_ASKED_EVERY: Duration = Duration::from_mins(1);

/// Where all who are missing were called down and have no link, they are looked at so often: in time to say it again.
const GONE_EVERY: Duration = Duration::from_secs(10);

/// Most of those whom a node watches may be silent for so long before it believes that it is not itself that is cut off.
const CUT_OFF_MAX: Duration = Duration::from_secs(12);

/// Why this node watches another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Post {
    /// It was drawn, as all nodes of the jurisdiction draw alike.
    Drawn,
    /// It is one of the next in the draw, and somebody who was drawn says that the node is down. The others may stand still.
    Reserve,
    /// A node of another jurisdiction has asked for it, until then.
    Asked(Instant),
}

/// A node that is watched.
#[derive(Debug)]
struct Watched {
    post: Post,
    jurisdiction: Jurisdiction,
    missing: Option<Missing>,
    /// When it last answered a ping, or else since when it is watched.
    answered: Instant,
    /// Of the last link that it has lost, if any.
    round_trip: Duration,
    /// What this node last said.
    said: Liveness,
    /// When that expires.
    said_until: Instant,
}

/// A watched node is silent or without a link.
#[derive(Clone, Copy, Debug)]
struct Missing {
    /// When it was last there, or else since when it is watched.
    since: Instant,
    /// A ping is out.
    pinged: bool,
    /// So many pings were lost, here and by way of others.
    lost: u32,
    /// Once he was called down others are not asked to probe him before.
    rests_until: Instant,
}

/// Whom this node watches, and who is missing.
#[derive(Debug, Default)]
pub(super) struct Watches {
    watched: FlatMap<NodeId, Watched>,
    /// When those who are missing are looked at next.
    next_look: Option<Instant>,
    looks: u64,
    alarms: Alarms,
    /// When a peer last said anything.
    pub(super) spoken_to: Instant,
    redraw_set: bool,
    pub(super) lot: Lot,
    /// Whom this node watches inside its jurisdiction, and who watches it: the draw gives them, so nobody chooses to be
    /// among them, and headers go to them as to neighbours.
    pub(super) drawn: FlatSet<NodeId>,
    /// Who wants to know whether these answer, until.
    for_others: BTreeMap<NodeId, BTreeMap<NodeId, Instant>>,
}

impl Watched {
    /// Whether it is not known yet what became of it.
    fn is_open(&self) -> bool {
        self.missing.is_some() && self.said == Liveness::Alive
    }

    fn lost(&self) -> u32 {
        self.missing.map_or(0, |missing| missing.lost)
    }
}

impl Missing {
    const fn since(since: Instant) -> Self {
        Self { since, pinged: false, lost: 0, rests_until: since }
    }

    /// The same, and a ping is out.
    const fn pinged_since(since: Instant) -> Self {
        Self { pinged: true, ..Self::since(since) }
    }
}

impl Watches {
    /// Whether of everybody who is missing it was said.
    fn settled(&self) -> bool {
        !self.watched.values().any(Watched::is_open)
    }
}

impl Membership {
    /// A node may have come, gone, fallen or risen: keeps the field of this jurisdiction's nodes, known by presence.
    pub(super) fn seat(&mut self, node: NodeId) {
        let present = self.set.find(Tier::Home, Kind::PRESENCE, Subject(node.0)).is_some();
        if !present {
            self.outer.outdate();
        }
        let vacates = match self.set.certificate(&node).filter(|_| present) {
            Some(by) => self.field.seat(node, by.operator, !self.tally.is_down(&node)),
            None => self.field.unseat(node),
        };
        self.watch.lot.note_move(node, vacates);
    }

    /// The field changed: observers are drawn again soon.
    pub(super) fn redraw_soon(&mut self, now: Now) {
        if !self.watch.redraw_set && !self.own.anonymous {
            self.watch.redraw_set = true;
            self.wake(Timer::Redraw, now.instant + REDRAW_AFTER, "draw observers");
        }
    }

    /// Observers are drawn again once so long has passed, unless they are soon anyway.
    pub(super) fn redraw_after(&mut self, now: Now, wait: Duration) {
        if !self.watch.redraw_set {
            self.wake(Timer::Redraw, now.instant + wait + REDRAW_AFTER, "draw observers");
        }
    }

    /// Draws whom this node watches, and who watches it from outside.
    pub(super) fn redraw(&mut self, now: Now) {
        self.count_what_is_open(now);
        self.watch.redraw_set = false;
        if !self.watch.lot.stands() {
            self.draw_inner(now);
        }
        self.draw_outer(now);
        self.name_observers_anew(now);
        self.give_up_gates();
    }

    /// Draws whom this node watches in its jurisdiction, and who watches it there.
    fn draw_inner(&mut self, now: Now) {
        let count = inner_of(self.config.observers);
        self.field.cast(self.me, self.operator, count, &mut self.watch.lot);
        let drawn = self.watch.lot.watches.clone();
        let is_over = |(node, it): &(&NodeId, &Watched)| it.post == Post::Drawn && !drawn.contains(node);
        let over: Vec<NodeId> = self.watch.watched.iter().filter(is_over).map(|(node, _)| *node).collect();
        for node in over {
            // Only who watches takes a word back: it stays as a reserve while one stands.
            self.watch.watched.get_mut(&node).into_iter().for_each(|watched| watched.post = Post::Reserve);
            self.stand_down(node);
        }
        self.watch.drawn = drawn.iter().chain(&self.watch.lot.observers).copied().collect();
        for node in drawn {
            self.watch_node(now, node, self.home, Post::Drawn);
        }
    }

    fn watch_node(&mut self, now: Now, node: NodeId, jurisdiction: Jurisdiction, post: Post) {
        if let Some(watched) = self.watch.watched.get_mut(&node) {
            watched.post = post;
            return;
        }
        let missing = (!self.hears(node)).then(|| Missing::since(now.instant));
        if missing.is_some() {
            self.look_by(now.instant + self.config.probe * MISSED_MIN);
        }
        let said = Liveness::Alive;
        let (answered, said_until) = (now.instant, now.instant);
        let watched = Watched { post, jurisdiction, missing, answered, round_trip: Duration::ZERO, said, said_until };
        self.watch.watched.insert(node, watched);
        self.want(node, Reason::Observe);
    }

    fn stop_watching(&mut self, node: NodeId) {
        if self.watch.watched.remove(&node).is_some() {
            self.unwant(node, Reason::Observe);
        }
    }

    /// One voice says that a node is down. Who watches it too, or is among the reserves, gives it no more time than to answer now.
    /// The voice may lie: nobody is down for whom there merely was no time yet to make a link, and not every voice is heeded (`alarms`).
    pub(super) fn step_in(&mut self, now: Now, accused: &Verdict) {
        let about = accused.about;
        let is_home = self.set.find(Tier::Home, Kind::PRESENCE, Subject(about.0)).is_some();
        let is_of_this_life = self.present.get(&about) == Some(&accused.incarnation);
        let operator_of = |node| self.set.certificate(&node).map(|it| it.operator);
        let Some((of, by)) = operator_of(about).zip(operator_of(accused.observer)) else { return };
        if !is_home || !is_of_this_life || !self.watch.alarms.heeds(now.instant, by) {
            return;
        }
        if !self.watch.watched.contains_key(&about) {
            let count = inner_of(self.config.observers) + RESERVES;
            if !self.field.draws(self.me, self.operator, about, of, count) {
                return;
            }
            self.watch_node(now, about, self.home, Post::Reserve);
        }
        let since = now.instant - self.config.probe * MISSED_MIN;
        let linked = self.links.contains_key(&about);
        let Some(watched) = self.watch.watched.get_mut(&about) else { return };
        if watched.missing.is_some_and(|missing| missing.since <= since) {
            return;
        }
        if linked || watched.answered <= since {
            watched.missing = Some(Missing::pinged_since(since));
            self.look_by(now.instant + self.config.probe / OPEN_IN_PROBE);
        }
        self.watch.alarms.raised(now.instant, about, by);
        self.send(about, Message::Ping(self.watch.looks));
        self.ask_others_to_probe(about);
    }

    /// It is clear what became of a node. A reserve that has said nothing of it need not.
    pub(super) fn stand_down(&mut self, about: NodeId) {
        if self.watch.watched.get(&about).is_some_and(|it| it.post == Post::Reserve && it.said == Liveness::Alive) {
            self.stop_watching(about);
        }
    }

    pub(super) fn on_watch(&mut self, now: Now, from: NodeId, presence: &Shared) {
        let Some(link) = self.links.get(&from) else { return };
        let jurisdiction = link.jurisdiction;
        let about_itself = presence.body.kind == Kind::PRESENCE && presence.body.subject.0 == from.0;
        let has_asked = |it: &&Watched| matches!(it.post, Post::Asked(_));
        let full = self.watch.watched.values().filter(has_asked).count() >= OUTER_WATCHED_MAX;
        let known = self.watch.watched.get(&from).is_some_and(|it| has_asked(&it));
        if jurisdiction == self.home || !about_itself || (full && !known) {
            return;
        }
        match self.set.insert(presence, now.wall) {
            Inserted::Fresh | Inserted::Newer(_) => {
                self.learned(now, presence, false, Some(from), super::broadcast::How::Found);
            }
            Inserted::Contradiction { proof, .. } => self.accuse(&proof),
            Inserted::Duplicate => {}
            // It has lost its disk, and may have no compatriot who remembers its last life.
            Inserted::Stale => {
                let later = self.set.find_any(Kind::PRESENCE, Subject(from.0)).cloned();
                self.send_found(from, later.into_iter().map(Parcel).collect());
            }
            Inserted::Refused(reason) => return self.refused(from, reason.to_string()),
        }
        self.watch_node(now, from, jurisdiction, Post::Asked(now.instant + ASKED_FOR));
    }

    /// A node abroad has other observers now, or needs none. If a word against it stands, the watch goes on until it lapses: only who watches
    /// takes that back.
    pub(super) fn on_watch_ended(&mut self, from: NodeId) {
        let is_over = |it: &Watched| matches!(it.post, Post::Asked(_)) && it.said == Liveness::Alive;
        if self.watch.watched.get(&from).is_some_and(is_over) {
            self.stop_watching(from);
        }
    }

    /// Whether a peer is linked, and not silent.
    pub(super) fn hears(&self, node: NodeId) -> bool {
        self.links.get(&node).is_some_and(|link| !link.silent)
    }

    /// Nothing came over a link for a while.
    pub(super) fn on_silent(&mut self, now: Now, node: NodeId) {
        if let Some(link) = self.links.get_mut(&node) {
            link.silent = true;
            self.miss(now, node, Missing::pinged_since(now.instant - self.config.probe * SILENT_AFTER));
            self.mind_followed(now, node);
        }
    }

    /// The link to a node is gone, over which answers took so long.
    pub(super) fn miss_link(&mut self, now: Now, node: NodeId, round_trip: Duration) {
        if let Some(watched) = self.watch.watched.get_mut(&node) {
            watched.round_trip = round_trip;
        }
        self.miss(now, node, Missing::since(now.instant));
        self.miss_observer(now, node);
    }

    fn miss(&mut self, now: Now, node: NodeId, missing: Missing) {
        if let Some(watched) = self.watch.watched.get_mut(&node).filter(|watched| watched.missing.is_none()) {
            watched.missing = Some(missing);
            self.look_by((missing.since + self.config.probe * MISSED_MIN).max(now.instant));
        }
    }

    /// A peer lives, as far as this node sees.
    pub(super) fn heard(&mut self, now: Now, from: NodeId) {
        if let Some(link) = self.links.get_mut(&from) {
            link.silent = false;
        }
        if self.tally.is_down(&from) {
            self.look_by(now.instant + REFUTED_AFTER);
        }
        self.mind_the_accused(now, from);
        if let Some(waiting) = self.watch.for_others.remove(&from) {
            for node in waiting.into_keys() {
                self.send(node, Message::Probed(from));
            }
        }
        self.watch.alarms.answered(now.instant, from);
        self.answered(now, from);
        self.mind_followed(now, from);
    }

    /// A watched node answered, here or to another.
    pub(super) fn answered(&mut self, now: Now, node: NodeId) {
        let there = self.hears(node);
        let Some(watched) = self.watch.watched.get_mut(&node) else { return };
        watched.answered = now.instant;
        // One that only others hear is still missing here.
        let missing = watched.missing.take();
        watched.missing = missing.filter(|_| !there).map(|_| Missing::since(now.instant));
        if watched.said != Liveness::Alive {
            self.say(now, node, Liveness::Alive);
            if !self.links.contains_key(&node) {
                self.outbox.push(Output::Lives(node));
            }
        }
        self.stand_down(node);
    }

    /// A presence of a higher incarnation: what was said of the one before counts no more.
    pub(super) fn reborn(&mut self, now: Now, node: NodeId) {
        let Some(watched) = self.watch.watched.get_mut(&node) else { return };
        watched.said = Liveness::Alive;
        if watched.missing.is_some() {
            watched.missing = Some(Missing::since(now.instant));
            self.look_by(now.instant + self.config.probe * MISSED_MIN);
        }
    }

    pub(super) fn on_probe(&mut self, now: Now, from: NodeId, target: NodeId) {
        if !self.links.contains_key(&target) || target == from {
            return;
        }
        self.watch.for_others.retain(|_, waiting| {
            waiting.retain(|_, until| *until > now.instant);
            !waiting.is_empty()
        });
        let waiting: usize = self.watch.for_others.values().map(BTreeMap::len).sum();
        if waiting < PROBES_FOR_OTHERS_MAX {
            let until = now.instant + self.config.probe * 3;
            self.watch.for_others.entry(target).or_default().insert(from, until);
            self.send(target, Message::Ping(self.watch.looks));
        }
    }

    /// Has those who are missing looked at by then.
    pub(super) fn look_by(&mut self, at: Instant) {
        if self.watch.next_look.is_none_or(|next| at < next) {
            self.watch.next_look = Some(at);
            self.wake(Timer::Probe, at, "probe the missing");
        }
    }

    /// Counts what is silent, asks others, says what is clear. While nobody is missing or accused, nobody looks.
    pub(super) fn look(&mut self, now: Now) {
        let due = self.watch.next_look.take().unwrap_or(now.instant);
        self.watch.looks += 1;
        if now.instant.since(due) > self.config.probe {
            self.listen_anew(now);
        }
        self.refute_what_stands(now);
        // Who can sign no verdict need not ask.
        let judges = self.own.can_sign(now);
        if self.detector.is_none() && judges {
            self.probe_the_missing(now);
            self.judge(now);
            if self.watch.watched.values().any(|it| it.is_open() && it.lost() > 0) {
                self.call_the_roll();
            }
        }
        if self.watch.looks.is_multiple_of(u64::from(SETTLED_EVERY)) || self.watch.settled() {
            self.compare_with_the_accused(now);
        }
        let every = match () {
            () if judges && !self.watch.settled() => self.config.probe / OPEN_IN_PROBE,
            () if self.is_anybody_amiss() => self.config.probe * SETTLED_EVERY,
            () if self.watch.watched.values().any(|it| it.missing.is_some()) => GONE_EVERY,
            () => return,
        };
        self.look_by(now.instant + every);
    }

    /// Whether there is a reason to look again soon.
    fn is_anybody_amiss(&self) -> bool {
        let may_answer = |(node, it): (&NodeId, &Watched)| it.missing.is_some() && self.links.contains_key(node);
        !self.watch.settled()
            || self.watch.watched.iter().any(may_answer)
            || self.accused_and_heard().next().is_some()
            || self.accusers().next().is_some()
    }

    /// Says again whom this node wants to be watched by, and whom it watches no longer.
    pub(super) fn renew_watches(&mut self, now: Now) {
        self.wake(Timer::Watch, now.instant + ASKED_EVERY, "ask to be watched");
        self.end_watches(now);
        self.ask_all_to_watch();
        self.redraw_abroad_soon(now);
    }

    fn end_watches(&mut self, now: Now) {
        let over: Vec<NodeId> = self
            .watch
            .watched
            .iter()
            .filter(|(_, it)| match it.post {
                Post::Drawn => false,
                Post::Reserve => true,
                Post::Asked(until) => until <= now.instant,
            })
            // One that is silent cannot ask again: the watch goes on until its presence expires.
            .filter(|(node, it)| it.lost() == 0 || self.set.find_any(Kind::PRESENCE, Subject(node.0)).is_none())
            .map(|(node, _)| *node)
            .collect();
        for node in over {
            self.stop_watching(node);
        }
    }

    /// This node stood still: nobody could be heard, and perhaps its links are gone.
    fn listen_anew(&mut self, now: Now) {
        for missing in self.watch.watched.values_mut().filter_map(|watched| watched.missing.as_mut()) {
            *missing = Missing::since(now.instant);
        }
    }

    fn probe_the_missing(&mut self, now: Now) {
        let long = |it: &Missing| now.instant.since(it.since) >= self.config.probe * MISSED_MIN;
        let missing = self.watch.watched.iter().filter(|(_, it)| it.missing.as_ref().is_some_and(long));
        for node in missing.map(|(node, _)| *node).collect::<Vec<_>>() {
            let linked = self.links.contains_key(&node);
            let Some(watched) = self.watch.watched.get_mut(&node) else { continue };
            let Some(missing) = &mut watched.missing else { continue };
            // Without a link every probe is lost.
            if missing.pinged || !linked {
                missing.lost = missing.lost.saturating_add(1);
            }
            missing.pinged = true;
            // Of whom it has called down it hears as soon as that one is back and linked; others may have a link before.
            let asks_others = watched.said == Liveness::Alive || missing.rests_until <= now.instant;
            if asks_others {
                missing.rests_until = now.instant + now.instant.since(missing.since).min(DOWN_ASKED_EVERY);
            }
            self.send(node, Message::Ping(self.watch.looks));
            if asks_others {
                self.ask_others_to_probe(node);
            }
        }
    }

    /// Two peers that are heard, of whichever jurisdiction. They answer for themselves at least: so it is not this node that nobody reaches.
    fn ask_others_to_probe(&mut self, about: NodeId) {
        let mut others: Vec<NodeId> =
            self.member_links().map(|(node, _)| *node).filter(|node| *node != about && self.hears(*node)).collect();
        self.rng.shuffle(&mut others);
        for node in others.into_iter().take(2) {
            self.send(node, Message::Probe(about));
            self.send(node, Message::Ping(self.watch.looks));
        }
    }

    /// While somebody's fate is open the others are asked too: if they do not answer either, it is this node that nobody reaches.
    fn call_the_roll(&mut self) {
        let there = self.watch.watched.iter().filter(|(_, it)| it.missing.is_none());
        for node in there.map(|(node, _)| *node).collect::<Vec<_>>() {
            self.send(node, Message::Ping(self.watch.looks));
        }
    }

    fn judge(&mut self, now: Now) {
        let cut_off = self.is_cut_off(now);
        let soon = now.instant + self.config.record_lifetime / 2;
        let silent: Vec<(NodeId, Jurisdiction)> = self
            .watch
            .watched
            .iter()
            .filter(|(_, it)| if it.said == Liveness::Alive { !cut_off } else { it.said_until <= soon })
            .filter(|(node, it)| self.has_lost_its_probes(**node, it))
            .map(|(node, it)| (*node, it.jurisdiction))
            .collect();
        for (node, jurisdiction) in silent {
            let state = if jurisdiction == self.home { Liveness::Down } else { Liveness::UnreachableFrom(self.home) };
            self.say(now, node, state);
        }
    }

    /// Those that may still be on their way are not lost: as many as go out in a round trip and a half. Who has no link answers by
    /// way of another, which takes two of those that are usual here, and no less than his own did.
    fn has_lost_its_probes(&self, node: NodeId, watched: &Watched) -> bool {
        let Some(beyond) = watched.lost().checked_sub(self.config.probes_lost) else { return false };
        let usual = || {
            let mut all: Vec<Duration> = self.member_links().map(|(_, link)| link.round_trip).collect();
            all.sort_unstable();
            all.get(all.len() / 2).copied().unwrap_or_default()
        };
        let by_others = || watched.round_trip.max(usual() * 2);
        let round_trip = self.links.get(&node).map_or_else(by_others, |link| link.round_trip);
        (self.config.probe / OPEN_IN_PROBE).saturating_mul(beyond.saturating_add(1)) > round_trip * 3 / 2
    }

    /// Whether it is rather this node that nobody reaches: nobody says anything, or most of several that it watches do not answer.
    fn is_cut_off(&self, now: Now) -> bool {
        if now.instant.since(self.watch.spoken_to) >= self.config.probe * MISSED_MIN {
            return true;
        }
        let undecided = |(node, it): &(&NodeId, &Watched)| {
            it.post != Post::Reserve && it.said == Liveness::Alive && !self.tally.is_down(node)
        };
        let steady = self.watch.watched.iter().filter(undecided).count();
        let is_silent = |it: &Watched| match it.missing {
            Some(missing) => now.instant.since(missing.since) < CUT_OFF_MAX,
            None => now.instant.since(it.answered) >= self.config.probe * MISSED_MIN,
        };
        let silent = self.watch.watched.iter().filter(undecided).filter(|(_, it)| is_silent(it)).count();
        steady >= 4 && silent * 2 > steady
    }

    fn say(&mut self, now: Now, about: NodeId, state: Liveness) {
        // Nothing can be said of him, so his fate would stay open.
        let Some(presence) = self.set.find_any(Kind::PRESENCE, Subject(about.0)) else {
            return self.stop_watching(about);
        };
        let Some(incarnation) = presence.content::<Presence>().map(|it| it.incarnation) else { return };
        let left = presence.body.expires.since(now.wall);
        let Some(watched) = self.watch.watched.get_mut(&about) else { return };
        // Briefly at first: it may merely stand still, and nobody shall hold this against it for long. What confirms that, or takes it
        // back, is the last word on this presence.
        let outlived = if watched.said == Liveness::Alive { Duration::ZERO } else { left };
        let lifetime = (self.config.record_lifetime + outlived).min(lifetime_max(Kind::VERDICT));
        (watched.said, watched.said_until) = (state, now.instant + lifetime);
        let verdict = Verdict { about, incarnation, state, observer: self.me };
        let draft = Draft {
            kind: Kind::VERDICT,
            scope: Scope::Jurisdiction(watched.jurisdiction),
            subject: Verdict::subject(about, self.me),
            line: 0,
            generation: incarnation,
            lifetime,
            content: codec::encode(&verdict),
        };
        self.publish_once(now, draft);
    }
}
