//! Evidence, stored logs and webhook URLs. No mutation may yield a history that nobody signed.
use std::sync::LazyLock;

use bocage_node::history::{
    evidence::{self, Proof, Report},
    logs,
};
use bocage_protocol::{cell::fixture::hosts, codec, manifest::webhook_url};

use super::Target;

pub(super) const TARGET: Target = Target {
    name: "history",
    about: "evidence, stored logs and webhook URLs",
    run,
    seeds,
    bytes_max: 32 << 10,
    heap: None,
};

static SIGNED: LazyLock<(Proof, Report)> = LazyLock::new(|| {
    let hosts = hosts(4);
    let proof = evidence::fixture::proof(&hosts[..3], &hosts[..2], &hosts[1..]);
    let report = proof.verify().expect("a majority signed each step");
    (proof, report)
});

fn run(bytes: &[u8]) {
    let bare = codec::decode::<Proof>("proof", bytes).ok().and_then(|proof| proof.verify().ok());
    for report in bare.into_iter().chain(evidence::read_file(bytes)) {
        assert_eq!(Report { signers: SIGNED.1.signers.clone(), ..report }, SIGNED.1);
    }
    assert!(logs::parse(bytes).all(|line| line.text.len() < bytes.len()));
    if let Ok(url) = webhook_url(&String::from_utf8_lossy(bytes)) {
        assert_eq!(webhook_url(&url), Ok(url));
    }
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let (proof, report) = &*SIGNED;
    let instance = serde_json::json!({ "cell": report.cell, "number": 1 });
    let line = serde_json::json!({ "at": 1, "instance": instance, "release": 1, "stream": "stdout", "text": "a" });
    vec![
        ("proof".into(), codec::encode(proof).to_vec()),
        ("file".into(), evidence::write_file(proof, report).into()),
        ("log".into(), line.to_string().into()),
        ("webhook".into(), "https://hooks.example.org:8443/a?b=c".into()),
    ]
}
