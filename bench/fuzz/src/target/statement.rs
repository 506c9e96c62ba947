//! Whatever is signed, by the domain that its envelope names: read, and written again to the same bytes.
use bocage_node::control::auth::ControlRequest;
use bocage_protocol::{
    attestation,
    bundle::BundleHead,
    cell::fixture::{FOUNDED, mesh},
    cell::{
        AppClaim, Carried, DataBatch, DataGroup, Delegation, Grant, HostReport, Missed, Receipt, Recovery, Renewal,
        Rewrap, SetBack, Support, TenantCommand,
        contract::{Directive, Takedown},
    },
    charter::{Ballot, Claim, Invite, Motion, Stamp},
    codec,
    identity::{Envelope, Genesis, NodeCertificate, Ruling, Signed, Statement, Succession},
    record::RecordBody,
};

use super::{Target, vectors, world};

pub(super) const TARGET: Target = Target {
    name: "statement",
    about: "signed statements of every kind",
    run,
    seeds,
    bytes_max: 32 << 10,
    heap: Some((64, 64 << 10)),
};

fn run(bytes: &[u8]) {
    let Ok(envelope) = codec::decode::<Envelope>("envelope", bytes) else { return };
    let _ = envelope.digest();
    match envelope.domain.as_str() {
        Genesis::DOMAIN => {
            if let Some(genesis) = open::<Genesis>(bytes) {
                let _ = (genesis.operator(), genesis.tenant());
            }
        }
        NodeCertificate::DOMAIN => {
            open::<NodeCertificate>(bytes);
            if let Ok(signed) = codec::decode("certificate", bytes) {
                let _ = NodeCertificate::accept(&signed, mesh(), FOUNDED).map_err(|error| error.to_string());
            }
        }
        RecordBody::DOMAIN => drop(open::<RecordBody>(bytes)),
        TenantCommand::DOMAIN => drop(open::<TenantCommand>(bytes)),
        DataBatch::DOMAIN => drop(open::<DataBatch>(bytes)),
        DataGroup::DOMAIN => drop(open::<DataGroup>(bytes)),
        Renewal::DOMAIN => drop(open::<Renewal>(bytes)),
        Support::DOMAIN => drop(open::<Support>(bytes)),
        Grant::DOMAIN => drop(open::<Grant>(bytes)),
        Receipt::DOMAIN => drop(open::<Receipt>(bytes)),
        ControlRequest::DOMAIN => drop(open::<ControlRequest>(bytes)),
        Directive::DOMAIN => drop(open::<Directive>(bytes)),
        attestation::Attestation::DOMAIN => drop(open::<attestation::Attestation>(bytes)),
        attestation::Deputy::DOMAIN => drop(open::<attestation::Deputy>(bytes)),
        Takedown::DOMAIN => drop(open::<Takedown>(bytes)),
        Missed::DOMAIN => drop(open::<Missed>(bytes)),
        Rewrap::DOMAIN => drop(open::<Rewrap>(bytes)),
        SetBack::DOMAIN => drop(open::<SetBack>(bytes)),
        AppClaim::DOMAIN => drop(open::<AppClaim>(bytes)),
        Delegation::DOMAIN => drop(open::<Delegation>(bytes)),
        HostReport::DOMAIN => drop(open::<HostReport>(bytes)),
        Recovery::DOMAIN => drop(open::<Recovery>(bytes)),
        Carried::DOMAIN => drop(open::<Carried>(bytes)),
        Succession::DOMAIN => drop(open::<Succession>(bytes)),
        Ruling::DOMAIN => drop(open::<Ruling>(bytes)),
        Motion::DOMAIN => drop(open::<Motion>(bytes)),
        Ballot::DOMAIN => drop(open::<Ballot>(bytes)),
        Invite::DOMAIN => drop(open::<Invite>(bytes)),
        Claim::DOMAIN => drop(open::<Claim>(bytes)),
        Stamp::DOMAIN => drop(open::<Stamp>(bytes)),
        BundleHead::DOMAIN => {
            open::<BundleHead>(bytes);
            if let Ok(signed) = codec::decode("bundle", bytes) {
                let _ = BundleHead::open(&signed);
            }
        }
        _ => {}
    }
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let mut seeds = world::statements();
    seeds.extend(vectors::statements());
    seeds
}

fn open<T: Statement + PartialEq + std::fmt::Debug>(bytes: &[u8]) -> Option<T> {
    let signed = codec::decode::<Signed<T>>("statement", bytes).ok()?;
    let statement = signed.open().ok()?;
    let again =
        codec::decode::<T>("statement", &codec::encode(&statement)).expect("what was read can be written and read");
    assert_eq!(statement, again);
    let _ = format!("{statement:?}");
    Some(statement)
}
