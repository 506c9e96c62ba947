//! What the voters of a guarded cell send each other: `[[from, message]…]` into a founder, and a snapshot or proof.

use std::{collections::VecDeque, sync::LazyLock, time::Duration};

use bocage_protocol::{
    attestation::{Attestation, Attested, Log, Proof},
    cell::{
        CellConfig, CellGenesis, Input, Kept, Message, Output, RaftMessage, Replica, SnapshotOffer,
        fixture::{self, FOUNDED, Host},
        state::RULES_MAX,
    },
    codec::{self, Blob},
    id::ContentHash,
    machine::Machine as _,
    random::Seed,
    store::StoreOp,
    time::{Instant, Now},
};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "audit",
    about: "attestations, sealed snapshots and proofs of faults",
    run,
    seeds,
    bytes_max: 32 << 10,
    heap: None,
};

/// The founder that receives the input.
const VICTIM: usize = 2;

static CELL: LazyLock<(Vec<Host>, CellGenesis)> = LazyLock::new(|| {
    let hosts = fixture::hosts(3);
    let genesis = CellGenesis { rules: RULES_MAX, ..fixture::genesis(&hosts) };
    (hosts, genesis)
});

fn at(step: u32) -> Now {
    let since = Duration::from_millis(50) * step;
    Now { instant: Instant::START + since, wall: FOUNDED + since }
}

fn founder(host: usize) -> Replica {
    let config = CellConfig { snapshot_entries: 1, ..CellConfig::default() };
    Replica::found(config, Seed([1; 32]), CELL.0[host].identity(), &CELL.1, at(0)).expect("the fixture founds a cell")
}

/// Writes are durable at once, and every fetch returns `fetched`.
fn drain(replica: &mut Replica, now: Now, fetched: &Blob) -> Vec<Output> {
    let (mut inputs, mut outputs) = (VecDeque::new(), Vec::new());
    loop {
        while let Some(output) = replica.poll_output() {
            inputs.extend(match output {
                Output::Persist { write, .. } => Some(Input::Persisted(write)),
                Output::Fetch { content, .. } => Some(Input::Fetched { content, bytes: Some(fetched.clone()) }),
                _ => None,
            });
            outputs.push(output);
        }
        let Some(input) = inputs.pop_front() else { return outputs };
        replica.handle_input(now, input);
    }
}

fn run(bytes: &[u8]) {
    let Ok((messages, blob)) = codec::decode::<(Vec<(usize, Message)>, Blob)>("input", bytes) else { return };
    drop((Kept::read(&blob), codec::decode("proof", &blob).map(|proof: Proof| proof.verify())));
    let mut replica = founder(VICTIM);
    drain(&mut replica, at(0), &blob);
    for (step, (from, message)) in (0..64).zip(messages).filter(|(_, it)| it.1.check(&mut |_| true).is_ok()) {
        replica.handle_input(at(step * 5), Input::Received { from: CELL.0[from % 3].node(), message });
        drain(&mut replica, at(step * 5), &blob);
    }
    let is_removed = |why: &str| why.contains("removed from its cell");
    assert!(replica.stopped().is_none_or(is_removed), "{:?}", replica.stopped());
}

/// Three founders elect a leader and seal a checkpoint.
fn seeds() -> Vec<(String, Vec<u8>)> {
    let (mut replicas, mut heard, mut saved) = ([0, 1, 2].map(founder), Vec::new(), None);
    let mut queue: VecDeque<_> = (0..3).map(|host| (host, None)).collect();
    while let Some((host, input)) = queue.pop_front() {
        if let Some(input) = input {
            replicas[host].handle_input(at(0), input);
        }
        for output in drain(&mut replicas[host], at(0), &Blob::default()) {
            match output {
                Output::Send { to, message } => {
                    let to = CELL.0.iter().position(|it| it.node() == to).expect("it is a founder");
                    heard.extend((to == VICTIM).then(|| (host, message.clone())));
                    queue.push_back((to, Some(Input::Received { from: CELL.0[host].node(), message })));
                }
                Output::Persist { batch, .. } => {
                    saved = batch.ops.into_iter().find(|op| matches!(op, StoreOp::Snapshot { .. })).or(saved);
                }
                _ => {}
            }
        }
    }
    let Some(StoreOp::Snapshot { meta, state, .. }) = saved else { panic!("a founder saves its state") };
    assert!(meta.index > 1, "the checkpoint was sealed");
    let (term, content, size_bytes) = (meta.term, ContentHash::of(&state), state.len() as u64);
    let snapshot = Some(Box::new(SnapshotOffer { meta, content, size_bytes }));
    let offer = RaftMessage { kind: 7, from: 1, to: 3, term, snapshot, ..RaftMessage::default() };
    let sent = |message| (0, Message::Raft { line: 1, message });
    let (notes, proof) = conflict();
    let notes = notes.into_iter().map(|context| sent(RaftMessage { kind: 64, context, ..offer.clone() }));
    let conflict = heard.iter().cloned().chain(notes).collect();
    [("checkpoint", heard, proof), ("conflict", conflict, state.clone()), ("snapshot", vec![sent(offer)], state)]
        .map(|(name, messages, blob)| (name.into(), codec::encode(&(messages, blob)).to_vec()))
        .into()
}

/// The other kinds of message from a voter that has signed two histories, and the proof of that.
fn conflict() -> (Vec<Blob>, Blob) {
    let (liar, base) = (CELL.0[0].identity(), ContentHash::of(b"other"));
    let sign = |history| Attested::new(liar.seal(&Attestation::new(CELL.1.cell(), Log::Cell, 1, 0, 2, history)), None);
    let (earlier, none) = (sign(ContentHash::default()), [0_u8; 0]);
    let proof = codec::encode(&Proof::Equivocation { earlier, later: sign(base), base, bridge: Vec::new() });
    let mut notes = vec![codec::encode(&(0, (sign(base), true))), codec::encode(&(3, [&proof]))];
    notes.extend([2, 4].map(|kind| codec::encode(&(kind, [sign(base)]))));
    notes.extend([5, 6].map(|kind| codec::encode(&(kind, [1]))));
    notes.extend([7, 8].map(|kind| codec::encode(&(kind, none))));
    notes.push(codec::encode(&(9, (true, base, liar.signed_certificate()))));
    (notes, proof)
}
