//! Tokens, the greeting of an end-to-end connection, and the messages between the runner and the volume service.

use bocage_node::control::sealed::{self, Greeting};
use bocage_protocol::{
    cell::{Delegation, Token, TokenRole},
    codec,
    id::{CellId, NodeId, TenantId},
    identity::Keypair,
    time::Timestamp,
};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "access",
    about: "tokens, end-to-end greetings and the runner's mount messages",
    run,
    seeds,
    bytes_max: 16 << 10,
    heap: None,
};

fn run(bytes: &[u8]) {
    if let Some(token) =
        codec::decode("token", bytes).ok().as_ref().and_then(Token::open).filter(|it| it.role.is_some())
    {
        assert_eq!(Token::open(&token.sign(&Keypair::from_secret(&[1; 32]))), Some(token));
    }
    if let Ok(greeting) = codec::decode::<Greeting>("greeting", bytes) {
        assert_eq!(greeting.endorsed_app(TenantId([1; 32]), CellId([2; 32]), NodeId([3; 32])), None);
    }
    let _ = (sealed::destination(&String::from_utf8_lossy(bytes)), bocage_volume::fuzz_mounts(bytes));
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let (keys, cell, node) = (Keypair::from_secret(&[1; 32]), CellId([2; 32]), NodeId([3; 32]));
    let delegation = Delegation { cell, key: keys.public(), name: "ci".into(), expires: Timestamp(9) };
    let mut greeting = Greeting::default();
    greeting.unendorsed.push(node);
    let (ready, done) = (br#"{"Ok":[["data"],{"secs":5,"nanos":0}]}"#, br#"{"Done":{"Err":{"Io":"no"}}}"#);
    assert!(bocage_volume::fuzz_mounts(ready) && bocage_volume::fuzz_mounts(done));
    vec![
        ("token".into(), codec::encode(&Token::new(delegation, Some(TokenRole::Viewer)).sign(&keys)).to_vec()),
        ("greeting".into(), codec::encode(&greeting).to_vec()),
        ("path".into(), format!("/v1/cells/{cell}/nodes/{node}/exec").into()),
        ("ready".into(), ready.into()),
        ("done".into(), done.into()),
    ]
}
