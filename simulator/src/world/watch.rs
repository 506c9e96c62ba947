//! The world's own clockwork: when it asks nodes what they know, when the faults are over, and how it ends.
use std::{collections::BTreeMap, time::Duration};

use bocage_protocol::{
    cell::{Answer, Answered, Barrier, Query},
    command::{Command, DrainStage, Reply},
    id::RequestId,
    notice::Notice,
    refusal::{Code, Refusal},
};

use super::{
    Bug, Counts, Event, MILLI, SECOND, WORLD, Waiting, World,
    clients::{COUNTER, ENTRIES, STORE, code_name, number},
    found::App,
    offers::OfferChange,
    recovering::Rescue,
    redeploy::Redeploy,
    sizes::End,
    wishes::Said,
};
use crate::{
    check::{convergence::View, exactly_once::ExactlyOnce, residence, strangers},
    host::{State, Written},
    measure::{Level, Measures, Samples, ms, ratio},
    report::Property,
    scenario::{Sight, Sometimes, What},
    traffic::{Sent, Traffic},
};

/// Descriptions are asked for so often.
pub(super) const DESCRIBE_EVERY: u64 = 5 * SECOND;
/// Once the faults are over views are asked for so often for each node that runs: of many nodes it takes longer to work out, and they take
/// longer to agree.
const VIEWS_EACH: u64 = 2 * MILLI;
/// Once they agree, it is only looked whether they still do.
const AGREED_EVERY: u64 = 5 * SECOND;
/// What a node is asked by the world takes no longer.
pub(super) const ASK_MAX: Duration = Duration::from_secs(5);
/// The last reading of an app is tried so often.
const READ_AGAIN: u64 = 500 * MILLI;
/// A node that the app has left may not read it. Waiting does not help, so another node is drawn after this.
const READ_ELSEWHERE: u64 = 10 * MILLI;
/// After the clients' last operation began, what is still under way has so long to end; then they go.
const PATIENCE: u64 = 5 * SECOND;
/// So long after that no command of theirs can take effect any more, and what is there is read.
const QUIET: u64 = 7 * SECOND;
/// One app after the other, so far apart as long as a third of the time is left over: each wakes a cell, and ten thousand that are awake at
/// once take a gigabyte.
const READS_APART: u64 = 2 * MILLI;

/// So many apps that are not writable are explained.
pub(super) const EXPLAINED_MAX: usize = 10;

/// A longer word is a name, not a word.
const WORD_MAX: usize = 24;

/// A report holds no more different remarks.
const REMARKS_MAX: usize = 60;

/// What the clockwork does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Beat {
    /// A tenant deploys.
    Deploy { app: u32 },
    /// The time to found the mesh is over.
    Stands,
    /// While it is founded, a herald tells all nodes what others said.
    Herald,
    /// All nodes describe their cells.
    Describe,
    /// A node changes its offer.
    Offer,
    /// Liars act of their own accord.
    Lies,
    /// Verdicts that stand against honest nodes are looked for.
    Verdicts,
    /// The faults are over.
    Heal,
    /// All nodes say what they know.
    Views,
    /// A tenant looks again what is left of its app.
    Survey(Rescue),
    /// Clients begin nothing new, and what is there is read.
    Stop,
    /// Clients let go of what is still under way.
    Abandon,
    /// An app is read whole.
    Read { app: u32 },
    /// A guest writes to an app's converging store.
    Share { app: u32 },
    /// A tenant sets its app's secret anew.
    Secret { app: u32 },
    /// A node has started that may not know that its drain is over.
    Undrain { node: u32 },
    /// An operator says that a key is dead, unless a node has taken his word.
    Tell { death: u32 },
    /// A tenant says again what he wishes.
    Wish(Said),
    /// A tenant's script takes its next step.
    Redeploy(Redeploy),
    /// A new tenant's script begins.
    Launch { launch: usize },
    /// Edges are asked for the apps of new tenants.
    Visit,
    /// An elector casts his ballot again.
    Cast { ballot: usize },
    /// A person has waited long enough for an answer.
    Unanswered { node: u32, request: RequestId },
    /// Nodes under laws that an app has left say whether they still hold anything of it.
    Search { app: u32 },
    /// All members of an app say what they hold of its converging store.
    Compare { app: u32 },
    /// One says it again.
    CompareAt { app: u32, node: u32 },
    /// What is asked of this world and of real processes.
    Probe(super::probe::Step),
    /// Open-loop load goes on.
    Load(super::load::Step),
    /// The end.
    Over,
}

/// What is counted and measured on the way.
#[derive(Debug, Default)]
pub(super) struct Tally {
    counts: Counts,
    remarks: BTreeMap<String, u64>,
    pub(super) clients_stopped: bool,
    /// Operations that clients let go of in the end.
    pub(super) abandoned: u64,
    /// Why the last deploy was refused.
    pub(super) refusal: Option<String>,
    pub(super) writes: Samples,
    pub(super) reads: Samples,
    pub(super) reads_answered: u64,
    pub(super) deploys: Samples,
    /// From a process's start after the mesh stood to its first peer.
    pub(super) rejoins: Samples,
    views: Vec<View>,
    pub(super) offers: Vec<OfferChange>,
    pub(super) payloads: u64,
    pub(super) payloads_new: u64,
    pub(super) traffic: Traffic,
    sent_frames: u64,
    sent_bytes: u64,
    received_frames: u64,
    lost_frames: u64,
    pub(super) running: Level,
    /// Bytes and frames for each node and second until all healed, once it has.
    rates: Option<[Option<f64>; 2]>,
}

impl Tally {
    pub(super) fn count(&mut self, name: &'static str) {
        match name {
            "frames_received" => self.received_frames += 1,
            "frames_lost" => self.lost_frames += 1,
            other => *self.counts.entry(other).or_default() += 1,
        }
    }

    pub(super) fn sent(&mut self, kind: &'static str, size_bytes: u64) {
        self.sent_many(kind, Sent::one(size_bytes));
    }

    pub(super) fn sent_many(&mut self, kind: &'static str, sent: Sent) {
        self.traffic.sent(kind, sent);
        self.sent_frames += sent.frames;
        self.sent_bytes += sent.bytes;
    }

    /// Bytes and frames for each node and second so far, and no later than until all healed.
    fn rates(&self, at: u64) -> [Option<f64>; 2] {
        self.rates.unwrap_or_else(|| [self.sent_bytes, self.sent_frames].map(|sent| self.running.rate(at, sent)))
    }

    pub(super) fn refused(&mut self, refusal: &Refusal) {
        self.count(code_name(refusal.code));
        self.remark("refused", &refusal.detail);
    }

    /// Remembers what somebody said, names with digits aside, so that like remarks count as one.
    pub(super) fn remark(&mut self, what: &str, said: &str) {
        let plain = |word: &str| !word.contains(|letter: char| letter.is_ascii_digit()) && word.len() <= WORD_MAX;
        let words: Vec<&str> = said.split(' ').take(40).map(|word| if plain(word) { word } else { "#" }).collect();
        self.remark_as_it_is(format!("{what}: {}", words.join(" ")));
    }

    pub(super) fn remark_as_it_is(&mut self, remark: String) {
        if self.remarks.len() < REMARKS_MAX || self.remarks.contains_key(&remark) {
            *self.remarks.entry(remark).or_default() += 1;
        }
    }

    pub(super) fn notice(&mut self, notice: &Notice) {
        match notice {
            Notice::PeerRefused { reason, .. } => self.remark("peer refused", reason),
            Notice::RecordRefused { reason, .. } => self.remark("record refused", reason),
            Notice::Instance { what, .. } => self.remark("instance", what),
            Notice::CellQuarantined { reason, .. } => self.remark("cell quarantined", reason),
            Notice::RecoveryRefused { reason, .. } => self.remark("recovery refused", reason),
            Notice::Applied { .. }
            | Notice::PeerUp(_)
            | Notice::PeerDown(_)
            | Notice::PeerMoved { .. }
            | Notice::RelayLost { .. }
            | Notice::Verdict { .. }
            | Notice::Contradiction { .. }
            | Notice::Contradicted { .. }
            | Notice::Succeeded { .. }
            | Notice::Ruled { .. }
            | Notice::Doubled { .. }
            | Notice::PeerDoubled(_)
            | Notice::CellOpened { .. }
            | Notice::Recovered { .. }
            | Notice::Fenced { .. }
            | Notice::Leader { .. }
            | Notice::DiskFailed(_)
            | Notice::ClockOff { .. }
            | Notice::Operator { .. }
            | Notice::Charter { .. } => {}
        }
        self.count(match notice {
            Notice::Applied { .. } => "notice_applied",
            Notice::PeerUp(_) => "notice_peer_up",
            Notice::PeerDown(_) => "notice_peer_down",
            Notice::PeerMoved { .. } => "notice_peer_moved",
            Notice::RelayLost { .. } => "notice_relay_lost",
            Notice::PeerRefused { .. } => "notice_peer_refused",
            Notice::Verdict { .. } => "notice_verdict",
            Notice::RecordRefused { .. } => "notice_record_refused",
            Notice::Contradiction { .. } => "notice_contradiction",
            Notice::Contradicted { .. } => "notice_contradicted",
            Notice::Succeeded { .. } => "notice_succeeded",
            Notice::Ruled { .. } => "notice_ruled",
            Notice::Doubled { .. } => "notice_doubled",
            Notice::PeerDoubled(_) => "notice_peer_doubled",
            Notice::CellOpened { .. } => "notice_cell_opened",
            Notice::Recovered { .. } => "notice_recovered",
            Notice::RecoveryRefused { .. } => "notice_recovery_refused",
            Notice::Fenced { .. } => "notice_fenced",
            Notice::Leader { .. } => "notice_leader",
            Notice::CellQuarantined { .. } => "notice_cell_quarantined",
            Notice::Instance { .. } => "notice_instance",
            Notice::DiskFailed(_) => "notice_disk_failed",
            Notice::ClockOff { .. } => "notice_clock_off",
            Notice::Operator { .. } => "notice_operator",
            Notice::Charter { .. } => "notice_charter",
        });
    }
}

impl World {
    /// The mesh stands: the clockwork begins.
    pub(super) fn plan_watch(&mut self) {
        let (duration, settle) = (self.scenario.duration_s * SECOND, self.scenario.settle_s * SECOND);
        let mut beat = |after: u64, beat: Beat| self.queue.push(self.at + after, WORLD, Event::Beat(beat));
        beat(DESCRIBE_EVERY, Beat::Describe);
        beat(duration, Beat::Heal);
        beat(SECOND, Beat::Verdicts);
        beat(duration + settle * 2 / 3, Beat::Stop);
        beat(duration + settle, Beat::Over);
        if self.scenario.faults_of(&[What::Launch]).next().is_some() {
            beat(duration + settle.saturating_sub(PATIENCE), Beat::Visit);
        }
        let per_minute = self.scenario.workload.offer_changes_per_minute;
        if let Some(every) = (60 * SECOND).checked_div(per_minute) {
            self.queue.push(self.at + every, WORLD, Event::Beat(Beat::Offer));
        }
        // What was sent while the mesh was founded is not counted.
        self.tally.traffic.forget();
        self.tally.running.begin(self.at);
        self.hosts.iter_mut().for_each(|host| host.pairs.begin(self.at));
        (self.tally.sent_frames, self.tally.sent_bytes, self.tally.payloads, self.tally.payloads_new) = (0, 0, 0, 0);
    }

    pub(super) fn beat(&mut self, beat: Beat) {
        let again = |this: &mut Self, after: u64| this.queue.push(this.at + after, WORLD, Event::Beat(beat));
        match beat {
            Beat::Deploy { app } => self.deploy(app),
            Beat::Stands => self.stands(),
            Beat::Herald => self.go_round(),
            Beat::Describe => {
                self.have_described();
                self.note_excess();
                if self.healed.is_some() {
                    self.hear_all();
                }
                again(self, DESCRIBE_EVERY);
            }
            Beat::Offer => {
                self.change_offer();
                if let Some(every) = (60 * SECOND).checked_div(self.scenario.workload.offer_changes_per_minute)
                    && self.healed.is_none()
                {
                    again(self, every);
                }
            }
            Beat::Lies => self.lie_on(),
            Beat::Verdicts => {
                self.look_at_verdicts();
                again(self, SECOND);
            }
            Beat::Heal => {
                self.count_pulses(self.at);
                self.tally.rates = Some(self.tally.rates(self.at));
                self.heal_all();
                self.hear_all();
                for app in self.apps.iter().filter(|app| !app.is_wanted()) {
                    self.checks.convergence.spare(&app.name);
                }
                if self.scenario.check.convergence {
                    let founded = self.apps.iter().filter(|app| app.cell.is_some()).map(|app| app.name.clone());
                    let clients = self.scenario.workload.clients;
                    self.checks.convergence.faults_over(founded.filter(|_| clients > 0));
                    self.queue.push(self.at + self.views_every(), WORLD, Event::Beat(Beat::Views));
                }
            }
            Beat::Views => {
                self.ask_all(Waiting::View, &Command::Status);
                self.look_at_views();
                let agreed = self.checks.convergence.agree();
                let after = if agreed { AGREED_EVERY } else { self.views_every() };
                again(self, after);
            }
            Beat::Survey(rescue) => self.survey(rescue),
            Beat::Stop => self.stop(),
            Beat::Abandon => self.clients_go(),
            Beat::Read { app } => self.read_whole(app),
            Beat::Share { app } => self.share(app),
            Beat::Secret { app } => self.secret(app),
            Beat::Undrain { node } => self.undrain(node),
            Beat::Tell { death } => self.tell(death),
            Beat::Wish(said) => self.say(said),
            Beat::Redeploy(script) => self.redeploy(script),
            Beat::Launch { launch } => self.launch(launch),
            Beat::Visit => self.visit_launched(),
            Beat::Cast { ballot } => self.cast(ballot),
            Beat::Unanswered { node, request } => self.wait_no_longer(node, request),
            Beat::Search { app } => self.search(app),
            Beat::Compare { app } => self.compare(app),
            Beat::CompareAt { app, node } => self.compare_at(app, node),
            Beat::Probe(step) => self.probe(step),
            Beat::Load(step) => self.load_step(step),
            Beat::Over => self.end(),
        }
    }

    fn views_every(&self) -> u64 {
        (VIEWS_EACH * self.running().len() as u64).clamp(100 * MILLI, SECOND)
    }

    fn ask_all(&mut self, waiting: Waiting, command: &Command) {
        for node in self.running() {
            self.ask(node, waiting, None, command.clone(), ASK_MAX);
        }
    }

    /// Has each node describe its cells, if that may have changed.
    fn have_described(&mut self) {
        let at = self.at;
        for node in self.running() {
            let host = &mut self.hosts[node as usize];
            let Written::Of(cells) = std::mem::take(&mut host.written) else {
                host.described.clear();
                self.ask(node, Waiting::Described, None, Command::Cells(None), ASK_MAX);
                continue;
            };
            for app in &host.described {
                if let Some((said, _)) = self.apps[*app as usize].described.get_mut(&node) {
                    *said = at;
                }
            }
            for cell in cells {
                self.ask(node, Waiting::Described, None, Command::Cells(Some(cell)), ASK_MAX);
            }
        }
    }

    /// A node says what it knows.
    pub(super) fn viewed(&mut self, node: u32, result: Result<Reply, Refusal>) {
        let Ok(Reply::Status(status)) = result else { return };
        self.deals(node, &status);
        if self.is_member(node) && self.liars.is_honest(node) {
            let (jurisdiction, known_nodes) = (status.jurisdiction, status.known_nodes);
            let peers = status.peers.iter().filter_map(|peer| self.numbers.get(&peer.node).copied()).collect();
            self.tally.views.push(View { node, jurisdiction, known_nodes, peers });
        }
    }

    /// What a drained node still holds, it had time enough to hand over; unless faults were drawn, of which another may be why.
    pub(super) fn drained(&mut self, node: u32, result: Result<Reply, Refusal>) {
        let Ok(Reply::Drained(shown)) = result else { return };
        if shown.stage == DrainStage::Empty || !self.scenario.check.faults {
            return;
        }
        for held in shown.held {
            let what = format!("it was drained and still holds a part of {}: {held:?}", held.app);
            self.violated(Property::Fault, Some(node), what);
        }
    }

    pub(super) fn described(&mut self, node: u32, result: Result<Reply, Refusal>) {
        let Ok(Reply::Cells(descriptions)) = result else { return };
        let mut of = std::mem::take(&mut self.host(node).described);
        for description in descriptions {
            if self.scenario.check.fencing {
                let found = self.checks.fencing.described(&description);
                self.note(Property::Fencing, Some(node), found);
            }
            if self.scenario.check.blame {
                for named in description.integrity().named {
                    let against = self.numbers.get(&named.at.node).copied();
                    let found = self.checks.blame.proven(against, against.is_some_and(|it| self.liars.is_honest(it)));
                    self.note(Property::Blame, Some(node), found);
                }
            }
            if let Some(admitted) = self.population.admitted() {
                let found = strangers::described(&description, admitted);
                self.note(Property::Strangers, Some(node), found);
            }
            if self.scenario.check.eviction && self.liars.is_honest(node) {
                let found = self.described_to_eviction(&description);
                self.note(Property::Eviction, Some(node), found);
            }
            if let Some(number) = self.by_cell.get(&description.cell).copied() {
                if self.scenario.check.residence {
                    let found = residence::described(&description, &self.apps[number as usize].residences);
                    self.note(Property::Residence, Some(node), found);
                }
                let app = &mut self.apps[number as usize];
                app.described.insert(node, (self.at, description));
                of.push(number);
            }
        }
        of.sort_unstable();
        of.dedup();
        self.host(node).described = of;
    }

    fn look_at_views(&mut self) {
        self.excuse_lost_apps();
        let views = std::mem::take(&mut self.tally.views);
        let mut living = BTreeMap::new();
        for node in self.honest() {
            *living.entry(self.network.place(node).jurisdiction).or_default() += 1;
        }
        if !views.is_empty() {
            let alike = !self.liars.are_there();
            self.checks.convergence.views(self.at, &views, &living, alike);
        }
    }

    /// A planted bug: whether this node is deaf now.
    pub(super) fn deaf(&self, node: u32) -> bool {
        self.bug == Some(Bug::DeafNode) && node == 0 && self.healed.is_some()
    }

    /// What is known of the cells of apps that are not writable: who should vote, and what each of them is doing.
    pub(super) fn explain(&self, app: &App) -> String {
        let Some((_, newest)) = app.newest() else {
            return format!("{}: nobody has a replica", app.name);
        };
        let member = |member: &bocage_protocol::cell::Member| {
            let Some(number) = self.numbers.get(&member.node) else { return "?".to_owned() };
            let state = self.hosts[*number as usize].state;
            let votes = if member.votes { "votes" } else { "learns" };
            let said = app.described.get(number).map_or("said nothing".to_owned(), |(at, description)| {
                let leader = description.leader.and_then(|leader| self.numbers.get(&leader));
                let leader = leader.map_or("nobody leads".to_owned(), |leader| format!("{leader} leads"));
                format!("said at {} s: applied {}, {leader}", at / SECOND, description.applied)
            });
            format!("{} on node {number} ({votes}, {state:?}) {said}", member.replica.0)
        };
        let members: Vec<String> = newest.members.iter().map(member).collect();
        let leases: Vec<String> = newest
            .leases
            .iter()
            .map(|lease| {
                let number = self.numbers.get(&lease.node).copied().unwrap_or(WORLD);
                format!("instance {} on node {number}, {:?}", lease.instance.number, lease.state)
            })
            .collect();
        let numbers: Vec<u32> =
            newest.members.iter().filter_map(|member| self.numbers.get(&member.node).copied()).collect();
        let open = |a: u32, b: u32| self.network.known(a, b).is_some_and(|link| link.up == [true; 2]);
        let apart: Vec<String> = numbers
            .iter()
            .flat_map(|a| numbers.iter().map(move |b| (*a, *b)))
            .filter(|(a, b)| a < b && self.runs(*a) && self.runs(*b) && !open(*a, *b))
            .map(|(a, b)| format!("; no link between {a} and {b}: {:?}", self.network.known(a, b)))
            .collect();
        format!("{}: replicas {}; {}{}", app.name, members.join("; "), leases.join("; "), apart.concat())
    }

    /// A node that nothing keeps down any more, and that does not run: nobody has asked it anything.
    fn never_up(&self) -> Option<String> {
        let node = self.hosts.iter().position(|host| matches!(host.state, State::Down | State::Booting))?;
        Some(format!("node {node} is {:?}, though all faults are over", self.hosts[node].state))
    }

    fn stop(&mut self) {
        self.tally.clients_stopped = true;
        self.queue.push(self.at + PATIENCE, WORLD, Event::Beat(Beat::Abandon));
        let left = (self.scenario.settle_s * SECOND / 3).saturating_sub(PATIENCE + QUIET);
        let apart = READS_APART.min(left * 2 / 3 / (self.apps.len() as u64).max(1));
        for app in 0..u32::try_from(self.apps.len()).expect("apps are fewer than numbers") {
            if self.apps[app as usize].end != End::Not {
                continue;
            }
            if self.apps[app as usize].cell.is_some() && self.scenario.check.exactly_once {
                self.read_later(app, PATIENCE + QUIET + u64::from(app) * apart);
            }
            if self.apps[app as usize].shares() && self.scenario.check.converge {
                self.queue.push(self.at + PATIENCE + QUIET, WORLD, Event::Beat(Beat::Compare { app }));
            }
        }
    }

    /// Asks for all of an app, of one node after the other until somebody answers.
    fn read_whole(&mut self, app: u32) {
        let this = &mut self.apps[app as usize];
        let Some(cell) = this.cell.filter(|_| !this.read_whole) else { return };
        let (waiting, query) = if this.counter.is_none() {
            (Waiting::Counter { app }, Query::Get { store: STORE.into(), key: COUNTER.into() })
        } else {
            let after = this.keys_found.last().map(|key| format!("{ENTRIES}{key}"));
            (Waiting::Keys { app }, Query::List { store: STORE.into(), prefix: ENTRIES.into(), after, limit: 1_000 })
        };
        let running = self.members();
        let seen: Vec<u32> =
            self.apps[app as usize].described.keys().copied().filter(|node| running.contains(node)).collect();
        let askable = if seen.is_empty() { &running } else { &seen };
        let Some(index) = self.streams.runtime.index(askable.len()) else { return };
        let node = askable[index];
        let command = Command::Read { cell, barrier: Barrier::Linear, queries: vec![query] };
        self.ask(node, waiting, None, command, ASK_MAX);
    }

    fn read_later(&mut self, app: u32, after: u64) {
        self.queue.push(self.at + after, WORLD, Event::Beat(Beat::Read { app }));
    }

    fn read_failed(&mut self, app: u32, result: &Result<Reply, Refusal>) {
        let has_left = matches!(result, Err(Refusal { code: Code::Unauthorised, .. }));
        self.read_later(app, if has_left { READ_ELSEWHERE } else { READ_AGAIN });
    }

    pub(super) fn counter_read(&mut self, app: u32, result: Result<Reply, Refusal>) {
        let Ok(Reply::Answered(Answered { answers, .. })) = result else { return self.read_failed(app, &result) };
        if let Some(Answer::Value(value)) = answers.first() {
            let value = value.as_ref().map_or(Some(0), |value| number(&value.value));
            self.apps[app as usize].counter = value;
        }
        self.read_later(app, 0);
    }

    pub(super) fn keys_read(&mut self, app: u32, result: Result<Reply, Refusal>) {
        let Ok(Reply::Answered(Answered { answers, .. })) = result else { return self.read_failed(app, &result) };
        let Some(Answer::Keys { keys, more }) = answers.into_iter().next() else {
            return self.read_later(app, READ_AGAIN);
        };
        let this = &mut self.apps[app as usize];
        this.keys_found.extend(keys.iter().filter_map(|key| key.strip_prefix(ENTRIES)).map(str::to_owned));
        this.read_whole = !more;
        if more {
            self.read_later(app, 0);
        }
    }

    fn end(&mut self) {
        self.over = true;
        self.end_volumes();
        self.count_pulses(self.at);
        if self.scenario.check.convergence {
            self.look_at_views();
            let found = self.checks.convergence.ended();
            self.note(Property::Convergence, None, found);
            let silent: Vec<String> = self
                .apps
                .iter()
                .filter(|app| self.checks.convergence.is_silent(&app.name))
                .take(EXPLAINED_MAX)
                .map(|app| self.explain(app))
                .collect();
            for what in silent.into_iter().chain(self.never_up()) {
                self.violated(Property::Convergence, None, what);
            }
            self.end_sizes();
        }
        if self.scenario.check.exactly_once {
            self.end_exactly_once();
        }
        if self.scenario.check.converge {
            self.end_sharing();
        }
        self.end_controllers();
        self.end_launches();
        self.end_secrets();
        self.end_residence();
        self.check_lines();
        self.check_deaths();
        self.check_rolls();
        self.end_attribution();
        self.end_hearings();
        self.idle_liars();
        self.check_expectations();
        self.check_sights();
    }

    fn end_exactly_once(&mut self) {
        for app in 0..self.apps.len() {
            let this = &self.apps[app];
            if this.cell.is_none() || self.checks.convergence.is_excused(&this.name) {
                continue;
            }
            let (property, found) = match (this.read_whole, this.counter) {
                (true, Some(counter)) => {
                    (Property::ExactlyOnce, self.checks.exactly_once[app].ended(counter, &this.keys_found))
                }
                _ => (Property::Convergence, Err("it could not be read in the end".to_owned())),
            };
            let name = this.name.clone();
            self.note(property, None, found.map_err(|what| format!("app {name}: {what}")));
        }
    }

    fn check_expectations(&mut self) {
        for what in self.scenario.missed(&self.measures()) {
            self.violated(Property::Expectation, None, what);
        }
    }

    /// What must be seen and was not.
    fn check_sights(&mut self) {
        let counts = self.counts();
        let writes = self.scenario.workload.clients > 0 && self.scenario.workload.reads_per_mille < 1_000;
        let owes = |app: &App| app.cell.is_some() && !self.checks.convergence.is_excused(&app.name);
        let mut expected = self.scenario.sometimes.clone();
        if writes && self.apps.iter().any(owes) {
            expected.push(Sometimes { what: Sight::WRITE_ACKNOWLEDGED, at_least: std::num::NonZero::<u64>::MIN });
        }
        for Sometimes { what, at_least } in expected {
            let seen = counts.get(what.count).copied().unwrap_or(0);
            if seen < at_least.get() {
                let what = format!(
                    "{} was seen {seen} times, and should be at least {at_least}: the run shows less",
                    what.name
                );
                self.violated(Property::Sometimes, None, what);
            }
        }
    }

    /// What was measured so far.
    pub(crate) fn measures(&self) -> Measures {
        let tally = &self.tally;
        let mut measures = Measures::default();
        measures.note("write_p50_ms", tally.writes.percentile_ms(500));
        measures.note("write_p99_ms", tally.writes.percentile_ms(990));
        measures.note("write_max_ms", tally.writes.percentile_ms(1_000));
        measures.note("read_p50_ms", tally.reads.percentile_ms(500));
        measures.note("read_p99_ms", tally.reads.percentile_ms(990));
        self.measure_waits(&mut measures);
        measures.note("home_availability_percent", self.home_availability());
        self.measure_holdings(&mut measures);
        self.loads.measure(&mut measures);
        self.measure_volumes(&mut measures);
        measures.note("deploy_p50_ms", tally.deploys.percentile_ms(500));
        measures.note("deploy_max_ms", tally.deploys.percentile_ms(1_000));
        let deaths = self.deaths.samples();
        measures.note("key_dead_p50_ms", deaths.percentile_ms(500));
        measures.note("key_dead_max_ms", deaths.percentile_ms(1_000));
        measures.note("admitted_p50_ms", self.electorate.admissions.percentile_ms(500));
        measures.note("admitted_max_ms", self.electorate.admissions.percentile_ms(1_000));
        self.measure_offers(&mut measures);
        self.detection.measures(self.at, &mut measures);
        measures.note("rejoin_max_ms", tally.rejoins.percentile_ms(1_000));
        measures.note("payload_redundancy", ratio(tally.payloads, tally.payloads_new));
        let [bytes, frames] = tally.rates(self.at);
        measures.note("sent_bytes_per_node_s", bytes);
        measures.note("sent_frames_per_node_s", frames);
        let running = self.running();
        let links: usize = running.iter().map(|node| self.hosts[*node as usize].peers.len()).sum();
        measures.note("links_per_node", ratio(links as u64, running.len() as u64));
        let converged = self.checks.convergence.converged_at().zip(self.healed);
        let deployed = self.apps.iter().filter(|app| app.cell.is_some()).count() as u64;
        measures.note("apps_lost_with_their_majority", ratio(self.checks.convergence.excused(), deployed));
        measures.note("converged_after_ms", converged.map(|(at, healed)| ms(at - healed)));
        measures
    }

    /// What was counted.
    pub(crate) fn counts(&self) -> Counts {
        let mut counts = self.tally.counts.clone();
        let checks = &self.checks;
        let sum = |of: fn(&ExactlyOnce) -> usize| checks.exactly_once.iter().map(of).sum::<usize>() as u64;
        counts.insert("writes_begun", sum(ExactlyOnce::operations));
        counts.insert("writes_acknowledged", sum(ExactlyOnce::acknowledged));
        counts.insert("operations_abandoned", self.tally.abandoned);
        counts.insert("reads_answered", self.tally.reads_answered);
        counts.insert("agreements_compared", checks.agreement.compared());
        counts.insert(
            "reads_away_looked_at",
            checks.cut_contract.iter().map(crate::check::cut_contract::CutContract::looked_at).sum(),
        );
        let shared = checks.converge.iter().map(crate::check::converge::Converge::counts);
        let (begun, answered) = shared.fold((0, 0), |(a, b), (c, d)| (a + c, b + d));
        counts.insert("shared_writes_begun", begun);
        counts.insert("shared_writes_acknowledged", answered);
        counts.insert("fenced_writes_looked_at", checks.fencing.looked_at());
        counts.insert("verdicts_of_honest_quorums", checks.eviction.looked_at());
        counts.insert("proofs_held_by_honest_nodes", checks.blame.looked_at());
        counts.insert("contradicted_themselves", checks.attribution.contradicted());
        counts.extend(self.detection.counts());
        counts.insert("frames_sent", self.tally.sent_frames);
        counts.insert("frames_received", self.tally.received_frames);
        counts.insert("frames_lost", self.tally.lost_frames);
        counts.insert("offers_changed", self.tally.offers.len() as u64);
        counts.insert("nodes_ever", self.hosts.len() as u64);
        counts.insert("nodes_running", self.running().len() as u64);
        counts.insert("apps_deployed", self.apps.iter().filter(|app| app.cell.is_some()).count() as u64);
        counts
    }

    /// What nodes said.
    pub(crate) fn remarks(&self) -> BTreeMap<String, u64> {
        self.tally.remarks.clone()
    }
}
