//! A tenant's recovery kit, which people copy, paste and edit.

use bocage_node::keyfile::{
    KeyFile, Kind,
    kit::{BackupUrl, Kit},
};
use bocage_protocol::{identity::Keypair, time::Timestamp};
use data_encoding::BASE32_NOPAD;

use super::Target;

pub(super) const TARGET: Target =
    Target { name: "kit", about: "a tenant's recovery kit", run, seeds, bytes_max: 16 << 10, heap: None };

fn run(bytes: &[u8]) {
    let _ = (Kit::of_key_file(bytes), Kit::lines_around_block(&String::from_utf8_lossy(bytes)).count());
    // Few mutations of the text pass the checksum, so the input is also tried as the contents of a valid block.
    let checked = [bytes, &blake3::hash(bytes).as_bytes()[..8]].concat();
    let block = format!("BEGIN BOCAGE RECOVERY KIT {} END BOCAGE RECOVERY KIT", BASE32_NOPAD.encode(&checked));
    for kit in [bytes, block.as_bytes()].into_iter().filter_map(|file| Kit::parse(file).ok()) {
        let again = Kit::parse(kit.block().concat().as_bytes()).expect("a kit reads what it writes");
        assert_eq!(again.block(), kit.block());
    }
}

fn seeds() -> Vec<(String, Vec<u8>)> {
    let key = KeyFile { keys: Keypair::from_secret(&[1; 32]), ..KeyFile::generate(Kind::Tenant, "tess", Timestamp(1)) };
    let mut kit = Kit::new(key.genesis().expect("a tenant has a genesis").tenant(), vec![key]);
    kit.backups.push(BackupUrl { app: "shop".into(), url: "s3://vault/shop".into(), endpoint: None });
    let block = kit.block();
    let mut contents = BASE32_NOPAD.decode(block[1..block.len() - 1].concat().as_bytes()).expect("it is base32");
    contents.truncate(contents.len() - 8);
    vec![("text".into(), block.join("\n").into()), ("contents".into(), contents)]
}
