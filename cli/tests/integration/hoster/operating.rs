//! Everyday operations that could leave a node or a mesh unable to continue. Needs root.

use crate::common::{hoster::Hoster, network::Internet, nodes::eventually};

#[test]
fn files_that_root_writes_in_a_nodes_directory_belong_to_its_user() {
    let hoster = Hoster::founder("--recovery 1 --threshold 1");
    let (dir, keys) = (hoster.file("").display().to_string(), hoster.file("keys").display().to_string());
    hoster.sh(&format!("chown -R 65534:65534 {dir} && echo a long passphrase >phrase"));
    for command in [
        "bocage keys rotate $key",
        "bocage keys backup $key --passphrase-file phrase",
        "rm $key; bocage keys restore $key.age --to $key --passphrase-file phrase",
        "bocage keys restore $key.age --to $key.d/new/key --passphrase-file phrase",
        "rm $key; bocage keys recover $key --recovery $key.recovery-1",
        "bocage node renew",
        "bocage offer set --memory 512MiB",
    ] {
        hoster.sh(&format!("key={keys}/operator.key; {command}"));
        assert_eq!(hoster.sh(&format!("find {keys} {dir}/bocage.toml ! -uid 65534")), "", "{command}");
    }
    assert!(hoster.sh(&format!("sed -n 2p {keys}/operator.key.age")).trim().ends_with(" 18"), "the cost of scrypt");
}

#[test]
fn leaving_warns_only_if_the_other_electors_lose_their_quorum() {
    let founder = Hoster::founder("");
    let member = founder.recruit("b");
    for (hoster, is_warned) in [(&member, false), (&founder, true)] {
        let said = hoster.attempt("node leave");
        assert_eq!((said.code, said.err.contains("you are an elector")), (0, is_warned), "{}", said.err);
    }
}

#[test]
fn an_offer_beyond_the_machine_starts_with_a_warning() {
    let mut hoster = Hoster::new("a");
    hoster.create("mesh found m --announce 127.0.0.1:1");
    assert!(!hoster.attempt("node run --check-config").err.contains("offer."));
    hoster.edit(|settings| settings["offer"]["memory_mib"] = toml_edit::value(1_i64 << 31));
    hoster.start();
    for command in ["node run --check-config", "doctor"] {
        let said = hoster.attempt(command);
        let text = said.out + &said.err;
        assert!(said.code == 0 && text.contains("offer.memory_mib is 2147483648, but this machine has"), "{text}");
    }
}

#[test]
fn a_lone_founder_can_create_degraded_buckets() {
    let hoster = Hoster::founder("");
    hoster.ask("tenant quota --default --unlimited");
    hoster.ask("offer set --disk 20GiB --overcommit");
    hoster.ask("login");
    for command in ["bucket create photos", "bucket keys create --tenant"] {
        eventually("the error names the flag", || hoster.attempt(command).err.contains("--allow-degraded"));
        hoster.ask(&format!("{command} --allow-degraded"));
    }
    hoster.ask("bucket update photos --size 1GiB");
}

#[test]
fn root_can_join_as_the_service_user_with_privileged_ports() {
    let mut internet = Internet::new();
    let [mut founder, joiner] = ["alder", "birch"].map(|it| Hoster::on(internet.public(it), it));
    founder.create("mesh found m --zone mesh.test");
    founder.start();
    let (invite, ip) = (founder.invite(&founder.host().ip), &joiner.host().ip);
    let strays = joiner.sh(&format!(
        "unshare --mount sh -ec 'unset XDG_DATA_HOME
        mount -t tmpfs -o size=8g none /var/lib
        install -d -o 65534 -g 65534 -m 700 /var/lib/bocage
        bocage node join {invite} --name birch --jurisdiction FR --site b --public {ip} --dns {ip}:53 >&2
        cd /var/lib/bocage
        bocage node run --dir node --check-config >&2
        find . ! -uid 65534'"
    ));
    assert_eq!(strays, "");
}
