//! Nodes with their own network and `/etc`. Needs root and iproute2.
use std::{fs, path::Path};

use bocage_links::Namespace;
use bocage_protocol::charter::Token;
use toml_edit::{Array, value};

use super::{Hoster, curl, eventually};

fn inside(name: &'static str, network: &Namespace, etc: &Path) -> Hoster {
    let (mut hoster, script) = (Hoster::new(name), r#"mount --bind "$0" /etc && exec "$@""#);
    let words = ["ip", "netns", "exec", network.name(), "unshare", "-m", "sh", "-c", script, etc.to_str().unwrap()];
    hoster.person.wrapper = words.map(Into::into).into();
    hoster
}

#[test]
fn a_node_is_found_by_name_after_its_address_changes_and_without_resolv_conf() {
    let (network, etc) = (Namespace::new("names").unwrap(), tempfile::tempdir().unwrap());
    let [mut a, mut b] = ["a", "b"].map(|name| inside(name, &network, etc.path()));
    let move_to = |a: &mut Hoster, ip: &str| {
        a.edit(|settings| settings["listen"]["mesh"] = value(Array::from_iter([format!("{ip}:{}", a.port)])));
        fs::write(etc.path().join("hosts"), format!("{ip} a.example\n")).unwrap();
        a.start();
    };
    a.create(&format!("mesh found m --announce a.example:{}", a.port));
    move_to(&mut a, "127.0.0.2");
    b.create("node init");
    // Without a listener, only `b` can make the connection.
    b.edit(|settings| settings["listen"]["mesh"] = value(Array::new()));
    b.ask(&format!("node join {}", a.invite("a.example")));
    b.start();
    eventually("they connect", || b.ask("node status")["peers"][0].is_object());
    move_to(&mut a, "127.0.0.3");
    eventually("they connect again", || a.ask("node status")["peers"][0].is_object());
}

#[test]
fn defaults_suit_a_server_with_container_bridges_and_many_ipv6_addresses() {
    let (network, etc) = (Namespace::new("server").unwrap(), tempfile::tempdir().unwrap());
    let script = "ip link add eth0 up type veth peer name docker0; ip link set docker0 up
        ip addr add 192.168.1.2/24 dev eth0
        for n in 1 2 3 4 5; do
            ip addr add 2001:db8::$n/64 dev eth0 nodad; ip addr add 172.2$n.0.1/16 dev docker0
        done";
    assert!(network.command("sh").args(["-ec", script]).status().unwrap().success());
    let mut a = inside("a", &network, etc.path());
    a.ask("mesh found m --name a --site a --jurisdiction FR");
    a.start();
    eventually("the invite has QUIC and TCP for each useful address", || {
        let addresses = Token::parse(&a.attempt("mesh invite").out).map(|it| it.addresses).unwrap_or_default();
        let ips: Vec<_> = addresses.iter().filter_map(|address| address.split('/').nth(2)).collect();
        ips == ["2001:db8::1", "2001:db8::1", "192.168.1.2", "192.168.1.2"]
    });
    for edge in ["192.168.1.2:8080", "[2001:db8::1]:8080"] {
        assert_eq!(network.within(|| curl(&[edge]).code).unwrap(), 0, "{edge}");
    }
    a.edit(|settings| settings["listen"]["mesh"] = value(Array::from_iter(["0.0.0.0:4001", "[::]:4001"])));
    a.start();
}
