use std::net::{IpAddr, SocketAddr};
use std::process::Stdio;
use std::time::Duration;

use bocage_dns::{Expected, Proof, Prover};
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

/// A tenant's DNS provider: pebble-challtestsrv.
struct Provider {
    dns: SocketAddr,
    management: SocketAddr,
    _process: Child,
}

impl Provider {
    async fn start() -> Self {
        let dns = crate::sockets().await.0.local_addr().unwrap();
        let management = crate::sockets().await.0.local_addr().unwrap();
        let mut process = Command::new("pebble-challtestsrv")
            .args(["-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv4=", "-defaultIPv6="])
            .args([format!("-dns01={dns}"), format!("-management={management}")])
            .stdout(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .expect("pebble is installed");
        while TcpStream::connect(management).await.is_err() || TcpStream::connect(dns).await.is_err() {
            assert_eq!(process.try_wait().unwrap(), None);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        Self { dns, management, _process: process }
    }

    /// Each action reads the field that it needs.
    async fn post(&self, action: &str, host: &str, value: &str) {
        let body = format!(r#"{{"host":"{host}.","value":{value:?},"target":{value:?},"addresses":[{value:?}]}}"#);
        let url = format!("http://{}/{action}", self.management);
        crate::run(Command::new("curl").args(["-qfsS", "--noproxy", "*", "-d", &body, &url])).await;
    }
}

fn expected() -> Expected {
    Expected { token: "app=42".into(), host: "shop.mesh.test".into() }
}

async fn assert_absent(prover: &Prover, domain: &str, found: &str) {
    let proof = prover.check(domain, &expected()).await;
    assert!(matches!(&proof, Proof::Absent(text) if text.contains(found)), "{proof:?}");
}

#[tokio::test]
async fn pebble_txt_records_prove_a_domain_while_they_exist() {
    let provider = Provider::start().await;
    let prover = Prover::new(&[provider.dns]);
    assert_absent(&prover, "own.test", "_bocage.own.test has no TXT record").await;
    provider.post("set-txt", "_bocage.own.test", "app=421").await;
    assert_absent(&prover, "own.test", "\"app=421\"").await;
    provider.post("set-txt", "_bocage.own.test", "\"app=42\" ").await;
    assert_eq!(prover.check("Own.test.", &expected()).await, Proof::Proven);
    assert_absent(&prover, "www.own.test", "no TXT record").await;
    provider.post("clear-txt", "_bocage.own.test", "").await;
    assert_absent(&prover, "own.test", "no TXT record").await;
}

#[tokio::test]
async fn pebble_cname_chains_prove_a_domain_unless_a_txt_record_disagrees() {
    let provider = Provider::start().await;
    let prover = Prover::new(&[provider.dns]);
    provider.post("set-cname", "www.own.test", "cdn.own.test.").await;
    provider.post("add-a", "cdn.own.test", "192.0.2.1").await;
    assert_eq!(prover.addresses("www.own.test").await, Ok(vec![IpAddr::from([192, 0, 2, 1])]));
    assert_absent(&prover, "www.own.test", "is a CNAME for cdn.own.test").await;
    provider.post("set-cname", "cdn.own.test", "www.own.test.").await;
    assert_absent(&prover, "www.own.test", "cdn.own.test, then www.own.test").await;
    provider.post("set-cname", "cdn.own.test", "SHOP.mesh.test.").await;
    assert_eq!(prover.check("www.own.test", &expected()).await, Proof::Proven);
    provider.post("set-txt", "_bocage.www.own.test", "app=7").await;
    assert_absent(&prover, "www.own.test", "app=7").await;
    provider.post("set-servfail", "_bocage.www.own.test", "").await;
    assert!(matches!(prover.check("www.own.test", &expected()).await, Proof::Unknown(_)));
}

#[tokio::test]
async fn pebble_answers_when_earlier_resolvers_are_silent_or_refuse() {
    let provider = Provider::start().await;
    provider.post("set-txt", "_bocage.own.test", "app=42").await;
    let silent = crate::sockets().await;
    let prover = Prover::new(&[silent.0.local_addr().unwrap(), crate::server::start().await, provider.dns]);
    assert_eq!(prover.check("own.test", &expected()).await, Proof::Proven);
}

#[tokio::test]
async fn reserved_names_need_no_resolver_and_silence_decides_nothing() {
    let (udp, _tcp) = crate::sockets().await;
    let udp = udp.into_std().unwrap();
    let prover = Prover::new(&[udp.local_addr().unwrap()]);
    for domain in ["shop.localhost", "nas.LOCAL.", "a.b.invalid"] {
        assert_absent(&prover, domain, "reserved").await;
        assert_eq!(prover.addresses(domain).await, Ok(vec![]));
    }
    assert!(udp.recv(&mut [0; 512]).is_err());
    assert!(matches!(
        tokio::spawn(async move { prover.check("own.test", &expected()).await }).await,
        Ok(Proof::Unknown(_))
    ));
    assert!(udp.recv(&mut [0; 512]).is_ok());
}
