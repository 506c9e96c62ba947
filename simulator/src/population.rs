//! Who there is: operators, sites, nodes, tenants, with keys and certificates that follow from the seed alone.
use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bocage_protocol::{
    cell::CellConfig,
    charter::{Charter, ELECTORS_MAX, Invite, InviteId, Matter, Papers, Seat, Token},
    config::Config,
    id::{MeshId, NodeId, OperatorId},
    identity::{
        Envelope, Founding, Genesis, Keypair, Lineage, NodeCertificate, NodeIdentity, Party, PublicKey, Signed,
    },
    membership,
    placement::Placing,
    random::{Rng, Seed},
    resources::Site,
    time::Timestamp,
    wire::{WIRE_NEWEST, WireRange},
};

use crate::{
    clock::EPOCH_MS,
    electors::Electors,
    policy::Chosen,
    scenario::{Knobs, Scenario},
    seating::{Place, Seating},
    tenant::Tenant,
};

/// All parties of a world.
#[derive(Debug)]
pub(crate) struct Population {
    pub(crate) mesh: MeshId,
    founding: Option<Founding>,
    electors: Option<Electors>,
    /// Whom the mesh counts; nobody is told apart in one without a charter.
    admitted: Option<BTreeSet<OperatorId>>,
    seed: Seed,
    operators: Vec<Operator>,
    pub(crate) seating: Seating,
    knobs: Knobs,
    chosen: Chosen,
}

#[derive(Debug)]
struct Operator {
    /// The current one.
    keys: Keypair,
    recovery: Keypair,
    lineage: Lineage,
    /// By the electorate.
    admitted: bool,
    /// By what he asks to be, or was; a founder has none.
    request: Option<Vec<Envelope>>,
}

const HAS_A_CHARTER: &str = "a scenario in which electors decide has a charter";

const HOUR_MS: u64 = 3_600_000;

const YEAR: Duration = Duration::from_hours(365 * 24);

/// Parties and certificates were made a day before the world begins, so that no node's wrong clock comes before them.
const MADE: Timestamp = Timestamp(EPOCH_MS - 24 * 3_600 * 1_000);

/// Whom a node knows when it starts: so many of those who started before.
const ACQUAINTANCES: usize = 3;

/// Them, by chance.
pub(crate) fn acquaintances(rng: &mut Rng, node: u32) -> Vec<u32> {
    let drawn = (0..ACQUAINTANCES).filter_map(|_| rng.index(node as usize));
    drawn.map(|peer| u32::try_from(peer).expect("a node's number is one")).collect()
}

impl Population {
    pub(crate) fn new(scenario: &Scenario, seed: Seed) -> Self {
        let mut this = Self {
            mesh: MeshId::of(&seed.split("mesh").0),
            founding: None,
            electors: None,
            admitted: None,
            seed,
            operators: Vec::new(),
            seating: Seating::new(&scenario.population),
            knobs: scenario.knobs.clone(),
            chosen: Chosen::of(&scenario.knobs),
        };
        this.operators = this.seating.operators.iter().map(|(name, admitted)| this.operator(name, *admitted)).collect();
        this.found(scenario.absent_founders);
        this
    }

    /// Founds the mesh. One of very many operators is left without a charter: its founding would fill no record.
    fn found(&mut self, absent: u32) {
        // Absent founders have admitted one operator an hour, which is as many as the charter allows.
        let founded = Timestamp(MADE.0 - if absent > 0 { self.operators.len() as u64 * HOUR_MS } else { 0 });
        let founder = |name: String| Genesis::new(Party::Operator, &name, self.first_keys(&name).public(), founded);
        let mut operators: Vec<Genesis> = (1..=absent).map(|number| founder(format!("founder-{number}"))).collect();
        if operators.is_empty() {
            let admitted = self.operators.iter().filter(|operator| operator.admitted);
            operators = admitted.map(|operator| operator.lineage.genesis.clone()).collect();
        }
        if operators.len() <= ELECTORS_MAX {
            let founding = Founding { name: "simulated".into(), operators, founded };
            self.mesh = founding.mesh();
            self.electors = Some(Electors::new(Charter::first(&founding), |seat| self.first_keys(seat.name())));
            self.founding = Some(founding);
            let admitted = self.operators.iter().filter(|operator| operator.admitted);
            self.admitted = Some(admitted.map(|operator| operator.lineage.genesis.operator()).collect());
        }
        for number in (0..self.operators.len()).filter(|_| absent > 0) {
            let at = Timestamp(founded.0 + number as u64 * HOUR_MS);
            self.operators[number].request = self.certificate(&self.operators[number], at);
        }
    }

    /// Whom the mesh counts; `None`: everybody, for it has no charter.
    pub(crate) const fn admitted(&self) -> Option<&BTreeSet<OperatorId>> {
        self.admitted.as_ref()
    }

    /// By what an operator is a member since then: its motion with the ballots of a majority.
    fn certificate(&self, operator: &Operator, at: Timestamp) -> Option<Vec<Envelope>> {
        let electors = self.electors.as_ref().filter(|_| operator.admitted)?;
        let matter = Matter::Admit { operator: operator.lineage.genesis.clone(), invite: None };
        let motion = electors.motion(&operator.keys, matter, at);
        Some(std::iter::once(motion.envelope().clone()).chain(electors.ballots(&motion, at)).collect())
    }

    /// Who decides, in a scenario in which anything is decided.
    pub(crate) const fn electors(&self) -> &Electors {
        self.electors.as_ref().expect(HAS_A_CHARTER)
    }

    /// One more operator, beside this place, to whom a majority has given an invite that `witness` counts. Where he stands.
    pub(crate) fn invite(&mut self, beside: &Place, witness: NodeId, made: Timestamp) -> Place {
        let founding = self.founding.clone().expect(HAS_A_CHARTER);
        let place = self.seating.seat_beside(beside);
        let name = self.seating.operator_name(&place);
        let bearer = self.seed.split_for("bearer", name.as_bytes()).0;
        let invite = Invite {
            mesh: self.mesh,
            charter: self.electors().charter.hash(),
            id: InviteId(u128::from(place.operator).to_be_bytes()),
            bearer: Keypair::from_secret(&bearer).public(),
            witness,
            uses: 1,
            expires: made + YEAR,
            made,
        };
        let token = Token { founding, invites: self.electors().sponsor(&invite), bearer, addresses: Vec::new() };
        let mut operator = self.operator(name, true);
        operator.request =
            Some(token.request(&operator.keys, &operator.lineage.genesis, made).expect("it was made here"));
        self.admitted.get_or_insert_default().insert(operator.lineage.genesis.operator());
        self.operators.push(operator);
        place
    }

    /// A motion to exclude an operator, once for each ballot that it needs.
    pub(crate) fn exclusion(&self, operator: u32, made: Timestamp) -> Vec<Papers> {
        let matter = Matter::Exclude { operator: self.operator_id(operator), reason: "the scenario says so".into() };
        self.electors().carry(matter, made)
    }

    /// A motion by which these operators, as many as there is room for, are the electors: once for each ballot that it needs.
    pub(crate) fn amendment(&mut self, operators: &BTreeSet<u32>, made: Timestamp) -> Vec<Papers> {
        let seated = operators.iter().take(ELECTORS_MAX).map(|number| {
            let Operator { keys, lineage, .. } = &self.operators[*number as usize];
            (Seat::new(&lineage.genesis, keys.public()), keys.clone())
        });
        self.electors.as_mut().expect(HAS_A_CHARTER).amend(seated.collect(), made)
    }

    /// `None` without a charter.
    pub(crate) fn cap_permille(&self) -> Option<u32> {
        self.electors.as_ref().map(|electors| electors.charter.values.dominance_permille)
    }

    /// The carried amendment that sets the scenario's dominance cap. Its day of notice ends as the run begins.
    pub(crate) fn cap_amendment(&mut self) -> Option<Papers> {
        let permille = self.knobs.dominance_cap_percent? * 10;
        Some(self.electors.as_mut().filter(|it| !it.charter.electorate.is_empty())?.set_cap(permille, MADE))
    }

    pub(crate) fn operator_id(&self, operator: u32) -> OperatorId {
        self.operators[operator as usize].lineage.genesis.operator()
    }

    /// Those of an operator's genesis.
    fn first_keys(&self, operator: &str) -> Keypair {
        self.keys("operator", operator.as_bytes())
    }

    fn operator(&self, name: &str, admitted: bool) -> Operator {
        let keys = self.first_keys(name);
        let recovery = self.keys("recovery", name.as_bytes());
        let mut genesis = Genesis::new(Party::Operator, name, keys.public(), MADE);
        genesis.recovery = vec![recovery.public()];
        genesis.threshold = 1;
        Operator { keys, recovery, lineage: Lineage::first(genesis), admitted, request: None }
    }

    /// The key of a party or node.
    pub(crate) fn keys(&self, kind: &str, of: &[u8]) -> Keypair {
        Keypair::from_secret(&self.seed.split("keys").split_for(kind, of).0)
    }

    /// An operator's keys until now, and the current one.
    pub(crate) fn lineage(&self, operator: u32) -> (Lineage, Keypair) {
        let operator = &self.operators[operator as usize];
        (operator.lineage.clone(), operator.keys.clone())
    }

    /// An operator takes its key back by its recovery key.
    pub(crate) fn recover(&mut self, number: u32, made: Timestamp) -> Lineage {
        let operator = &self.operators[number as usize];
        let after = operator.lineage.successions.len();
        let mut of = number.to_be_bytes().to_vec();
        of.extend(after.to_be_bytes());
        let new = self.keys("recovered", &of);
        let lineage = operator.lineage.recover(after, &[&operator.recovery], &new, made);
        let operator = &mut self.operators[number as usize];
        operator.lineage = lineage.expect("one recovery key is enough in this world");
        operator.keys = new;
        operator.lineage.clone()
    }

    /// The identity of the node with this number at this place, certified by its operator.
    pub(crate) fn identity(&self, number: u32, place: &Place) -> NodeIdentity {
        let keys = self.keys("node", &number.to_be_bytes());
        let operator = &self.operators[place.operator as usize];
        let certificate = NodeCertificate {
            mesh: self.mesh,
            operator: operator.lineage.genesis.clone(),
            node: keys.node(),
            site: Site(self.seating.site_name(place).to_owned()),
            jurisdiction: place.jurisdiction,
            domains: Vec::new(),
            not_before: MADE,
            expires: MADE + YEAR,
            serial: 1 + operator.lineage.successions.len() as u64,
            sealing: PublicKey(self.seed.split_for("sealing", &number.to_be_bytes()).0),
            successions: (!operator.lineage.successions.is_empty()).then(|| operator.lineage.successions.clone()),
        };
        let signed = Signed::seal(&operator.keys, &certificate);
        NodeIdentity::new(keys, signed, self.mesh, Timestamp(EPOCH_MS)).expect("the certificate is valid for a year")
    }

    /// The settings of a node that starts with these peers to dial.
    pub(crate) fn config(
        &self,
        number: u32,
        life: u32,
        place: &Place,
        identity: &NodeIdentity,
        bootstrap: &[(u32, NodeId)],
    ) -> Config {
        let knobs = &self.knobs;
        let mut cell = CellConfig::default();
        knobs.tick_ms.inspect(|tick| cell.tick = Duration::from_millis(*tick));
        knobs.snapshot_entries.inspect(|entries| cell.snapshot_entries = *entries);
        Config {
            mesh: self.mesh,
            identity: identity.clone(),
            founding: self.founding.clone(),
            request: self.operators[place.operator as usize].request.clone(),
            zone: "bocage.test".into(),
            bootstrap: bootstrap.iter().map(|(number, node)| (*node, vec![address(*number)])).collect(),
            announce: if place.at_home { Vec::new() } else { vec![address(number)] },
            // Where nobody is at home nobody needs a relay.
            relays: !place.at_home && self.seating.places.iter().any(|place| place.at_home),
            offer: Some(self.seating.terms(place)),
            cell,
            wire: self.wire(number, life),
            membership: self.membership(),
            policies: self.chosen.policies.clone(),
        }
    }

    /// Who says where apps go, if not what ships.
    pub(crate) fn placement(&self) -> Option<Arc<dyn Placing>> {
        self.chosen.policies.placement.clone()
    }

    /// How nodes gossip.
    pub(crate) fn membership(&self) -> membership::Config {
        let (knobs, mut membership) = (&self.knobs, self.chosen.membership());
        knobs.active_max.inspect(|active| membership.active_max = *active);
        knobs.observers.inspect(|observers| membership.observers = *observers);
        knobs.probe_ms.inspect(|probe| membership.probe = Duration::from_millis(*probe));
        knobs.repair_ms.inspect(|repair| membership.repair = Duration::from_millis(*repair));
        membership
    }

    /// Whether the electorate admitted a place's operator.
    pub(crate) fn is_admitted(&self, place: &Place) -> bool {
        self.operators[place.operator as usize].admitted
    }

    /// Whether not all nodes speak the same wire versions.
    pub(crate) fn is_mixed(&self) -> bool {
        self.knobs.previous_wire_per_mille > 0
    }

    /// What the node with this number speaks in this life, counted from 1.
    pub(crate) fn wire(&self, number: u32, life: u32) -> WireRange {
        let share = u64::from(self.knobs.previous_wire_per_mille.min(1_000));
        let before = |number: u64| number * share / 1_000;
        let upgraded = self.knobs.upgraded_at_restart && life > 1;
        let is_previous = !upgraded && before(u64::from(number) + 1) > before(u64::from(number));
        let newest = if is_previous { WIRE_NEWEST - 1 } else { WIRE_NEWEST };
        WireRange::up_to(newest).expect("this code speaks the previous version")
    }

    /// The tenant of an app.
    pub(crate) fn tenant(&self, app: &str) -> Tenant {
        let keys = self.keys("tenant", app.as_bytes());
        let genesis = Genesis::new(Party::Tenant, &format!("tenant of {app}"), keys.public(), MADE);
        Tenant::new(keys, &genesis)
    }
}

/// Where a node is reached: in this world a node's address is its number.
pub(crate) fn address(number: u32) -> membership::Address {
    format!("/sim/{number}")
}

/// What the sockets of a node behind a NAT say: of no use to anybody else.
pub(crate) fn address_at_home(number: u32) -> membership::Address {
    format!("/ip4/192.168.0.1/sim/{number}")
}

/// The number in an address.
pub(crate) fn number_of(address: &str) -> Option<u32> {
    address.strip_prefix("/sim/")?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parties_follow_from_the_seed_alone() {
        let text = "name = \"x\"\nduration_s = 1\n[[population]]\njurisdiction = \"FR\"\noperators = 2\nsites = 2\nnodes = 3\n";
        let scenario = Scenario::parse(text).unwrap();
        let [one, same] = [7, 7].map(|seed| Population::new(&scenario, Seed([seed; 32])));
        let other = Population::new(&scenario, Seed([8; 32]));
        let node = |population: &Population| population.identity(3, &population.seating.places[3]).node();
        assert_eq!(node(&one), node(&same));
        assert_ne!(node(&one), node(&other));
        assert_eq!(number_of(&address(41)), Some(41));
    }
}
