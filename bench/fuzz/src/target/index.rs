//! A gateway's writes to the index of a bucket with a locked object. None that the cell accepts shortens the lock.
use std::{collections::BTreeMap, sync::LazyLock};

use bocage_protocol::{
    capacity::Capabilities,
    cell::{
        Answer, CellGenesis, Query, State, TenantAction, Write,
        bucket::BucketRetention,
        deletion::ObjectLock,
        fixture::{self, Founding},
        state::{RESPONSES_STORE, RULES_MAX},
    },
    codec::{self, Blob},
};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "index",
    about: "writes to a bucket's index and retention",
    run,
    seeds,
    bytes_max: 8 << 10,
    heap: None,
};

const LOCKED_UNTIL: u64 = 1 << 50;

static BUCKET: LazyLock<(Founding, State)> = LazyLock::new(|| {
    let mut founding = Founding::of(&fixture::hosts(3));
    founding.release.policy.needs = Some(Capabilities::BLOBS | Capabilities::BUCKET);
    let mut state = State::found(&CellGenesis { rules: RULES_MAX, ..founding.genesis() }).expect("it is valid");
    let command = founding.voters[0].data(&state, fixture::op("gateway", 1), rows());
    state.apply(state.applied() + 1, &fixture::entry(&state, command));
    (founding, state)
});

fn rows() -> Vec<Write> {
    let (map, none, zeros) = (BTreeMap::<u8, u8>::new, None::<u8>, |count| Blob::from(vec![0; count]));
    let attributes = (map(), map(), false, none, none, none, none, none, none, (LOCKED_UNTIL, true));
    let object = (5, true, false, ((zeros(32), 1, 1, 0), zeros(16), 0), attributes);
    let heads = format!("o{}", data_encoding::BASE64URL_NOPAD.encode(&blake3::hash(b"books").as_bytes()[..9]));
    vec![
        Write::Set { store: "b".into(), key: "books".into(), value: codec::encode(&(0, true, false, map())) },
        Write::Set { store: heads, key: "tax".into(), value: codec::encode(&(object, false)) },
    ]
}

fn run(bytes: &[u8]) {
    let Ok(writes) = codec::decode::<Vec<Write>>("writes", bytes) else { return };
    let (founding, mut state, op) = (&BUCKET.0, BUCKET.1.clone(), fixture::op("gateway", 2));
    let of_gateway = founding.voters[0].data(&state, op, writes.clone());
    for command in [of_gateway, founding.tenant.command(&state, op, TenantAction::Write(writes))] {
        state.apply(state.applied() + 1, &fixture::entry(&state, command));
    }
    let query = Query::Get { store: RESPONSES_STORE.into(), key: ObjectLock::KEY.into() };
    let Answer::Value(Some(lock)) = state.answer(&query) else { panic!("the lock is gone") };
    assert!(codec::decode::<ObjectLock>("lock", &lock.value).is_ok_and(|it| it.until.0 >= LOCKED_UNTIL));
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let TenantAction::Write(retention) = BucketRetention::default().action() else { unreachable!("it is a write") };
    [("rows", rows()), ("retention", retention)].map(|(name, it)| (name.into(), codec::encode(&it).to_vec())).into()
}
