//! Really signed evidence, for tests and fuzzing.

use bocage_protocol::{
    cell::{
        Answer, AppClaim, CellGenesis, HostAction, HostReport, Query, State,
        fixture::{FOUNDED, Founding, Host},
        history::{Handover, roster},
        state::RULES_OF_EVENTS,
    },
    codec,
    identity::{Lineage, Signed},
};

use super::{Attestation, Proof};

/// A history that all `voters` sign. The tenant claimed `claimed`, and `endorsers`, if any, handed over.
#[must_use]
pub fn proof(claimed: &[Host], endorsers: &[Host], voters: &[Host]) -> Proof {
    let founding = Founding::of(voters);
    let state = State::found(&CellGenesis { rules: RULES_OF_EVENTS, ..founding.genesis() }).expect("the hosts fit");
    let Answer::Ledger(Some(answer)) = state.answer(&Query::Ledger) else { unreachable!("these rules keep a ledger") };
    let (app, cell) = (state.description(), state.cell());
    let claim = AppClaim { cell, app: app.app.clone(), nodes: claimed.iter().map(Host::node).collect() };
    let report = HostReport { cell, line: 1, action: HostAction::Endorse(roster(app.voters())) };
    let endorsements = endorsers.iter().map(|it| Signed::seal(&it.keys, &report)).collect();
    Proof {
        claim: Signed::seal(&founding.tenant.keys, &claim),
        tenant: Lineage::first(founding.tenant.genesis),
        handovers: if endorsers.is_empty() {
            Vec::new()
        } else {
            vec![Handover { voters: roster(app.voters()), endorsements }]
        },
        ledger: codec::encode(&answer.0),
        attestations: voters.iter().filter_map(|it| Attestation::of(&app, &it.identity(), FOUNDED)).collect(),
    }
}
