//! Orders from pebble, which rejects half of all nonces and resolves names through bocage-dns.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::Stdio;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bocage_dns::{BoxFuture, Directory, Lookup, Zone};
use bocage_tls::{Account, Acme, AcmeError, Challenge, Identity, LocalCa, Order};
use hyper::Response;
use serde_json::json;
use tokio::net::{TcpListener, TcpStream, UdpSocket};
use tokio::process::{Child, Command};

use crate::{curl, edge, printed, strings};

const HMAC_KEY: [u8; 32] = [0xfb; 32];

struct Loopback;

impl Directory for Loopback {
    fn lookup(&self, name: &str, _: IpAddr) -> BoxFuture<'_, Lookup> {
        let found = Lookup::Addresses(vec![Ipv4Addr::LOCALHOST.into()]);
        Box::pin(std::future::ready(if name.starts_with("missing") { Lookup::Missing } else { found }))
    }
}

struct Pebble {
    acme: Acme,
    published: Arc<Mutex<Vec<Challenge>>>,
    /// The ACME and management addresses.
    addresses: [SocketAddr; 2],
    command: Command,
    process: Child,
    files: tempfile::TempDir,
}

impl Pebble {
    async fn start(external_account: bool) -> Self {
        // On an address of its own, no other test takes a port between its release and pebble's start.
        static NEXT: AtomicU8 = AtomicU8::new(2);
        let [_, _, high, low] = std::process::id().to_be_bytes();
        let ip = Ipv4Addr::new(127, high, low, NEXT.fetch_add(1, Ordering::Relaxed));
        let tcp = TcpListener::bind((ip, 0)).await.unwrap();
        let dns = tcp.local_addr().unwrap();
        let udp = UdpSocket::bind(dns).await.unwrap();
        let zone = Zone { name: "mesh.test".into(), nameservers: vec![], caa: vec![], ttl: 5 };
        tokio::spawn(bocage_dns::serve(udp, tcp, zone, Arc::new(Loopback)));
        let addresses =
            [0; 2].map(|port| std::net::TcpListener::bind((ip, port)).unwrap()).map(|l| l.local_addr().unwrap());

        let published = Arc::default();
        let config = json!({"pebble": {
            "listenAddress": addresses[0],
            "managementListenAddress": addresses[1],
            "certificate": "cert.pem",
            "privateKey": "key.pem",
            "httpPort": serve_challenges(Arc::clone(&published)).await.port(),
            "certificateValidityPeriod": 600,
            "profiles": {"default": {"validityPeriod": 600}},
            "externalAccountBindingRequired": external_account,
            "externalAccountMACKeys": {"kid": data_encoding::BASE64URL_NOPAD.encode(&HMAC_KEY)},
        }});
        let ca = LocalCa::generate().unwrap();
        let identity = ca.issue(&[ip.to_string()]).unwrap();
        let files = tempfile::tempdir().unwrap();
        let write = |name, text: &str| std::fs::write(files.path().join(name), text).unwrap();
        write("root.pem", ca.certificate_pem());
        write("cert.pem", identity.chain_pem());
        write("key.pem", identity.key_pem());
        write("pebble.json", &config.to_string());

        let mut command = Command::new("pebble");
        command.args(["-strict", "-config", "pebble.json", "-dnsserver", &dns.to_string()]).current_dir(&files);
        command.envs([("PEBBLE_VA_NOSLEEP", "1"), ("PEBBLE_WFE_NONCEREJECT", "50"), ("PEBBLE_AUTHZREUSE", "100")]);
        command.stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
        let acme = Acme {
            directory: format!("https://{}/dir", addresses[0]),
            root_pem: Some(ca.certificate_pem().into()),
            contact: Some("admin@mesh.test".into()),
            external_account: None,
        };
        Self { process: spawn(&mut command, addresses[0]).await, acme, published, addresses, command, files }
    }

    /// Runs in a task of its own, which requires a `Send` future.
    async fn order(&self, account: &Account, names: &[&str]) -> Result<Identity, AcmeError> {
        let (acme, account, names) = (self.acme.clone(), account.clone(), strings(names));
        let published = self.published.clone();
        let publish = async move |challenges: Vec<Challenge>| {
            published.lock().unwrap().extend(challenges);
            Ok(())
        };
        tokio::spawn(async move { acme.order(&account, &names, publish).await }).await.unwrap()
    }

    async fn root(&self) -> String {
        self.manage("roots/0").await
    }

    async fn manage(&self, path: &str) -> String {
        let url = format!("https://{}/{path}", self.addresses[1]);
        let arguments = ["-qsS", "--noproxy", "*", "--cacert", "root.pem", &url];
        printed(Command::new("curl").args(arguments).current_dir(&self.files)).await
    }
}

async fn spawn(command: &mut Command, address: SocketAddr) -> Child {
    let mut process = command.spawn().expect("pebble is installed");
    while TcpStream::connect(address).await.is_err() {
        assert_eq!(process.try_wait().unwrap(), None);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    process
}

async fn serve_challenges(published: Arc<Mutex<Vec<Challenge>>>) -> SocketAddr {
    edge(None, move |request| {
        let host = request.headers()["host"].to_str().unwrap().split(':').next();
        let token = request.uri().path().strip_prefix("/.well-known/acme-challenge/");
        let published = published.lock().unwrap();
        let challenge = published.iter().find(|c| host == Some(&c.name) && token == Some(&c.token));
        Response::new(challenge.map(|c| c.response.clone()).unwrap_or_default())
    })
    .await
}

#[tokio::test]
async fn certificates_are_ordered_and_renewed_from_a_stored_account() {
    let pebble = Pebble::start(false).await;
    let acme = pebble.acme.clone();
    let account = tokio::spawn(async move { acme.register().await }).await.unwrap().unwrap();
    let long = format!("{}.xn--bcher-kva.mesh.test", "a".repeat(63));
    let first = pebble.order(&account, &[&long]).await.unwrap();
    assert_eq!(curl(&first, &pebble.root().await, &long, &[]).await, "HTTP/2.0");
    assert_eq!(first.not_after(), first.not_before() + Duration::from_secs(599));

    let text = account.to_secret_string();
    assert!(
        text.replace("\"version\":1", "\"version\":2").parse::<Account>().unwrap_err().to_string().contains("Upgrade")
    );
    assert!(text[1..].parse::<Account>().unwrap_err().is_account_gone());
    assert_eq!(format!("{account:?}"), format!("Account {{ uri: {:?}, .. }}", account.uri()));
    let stored = text.parse().unwrap();
    let renewed = pebble.order(&stored, &[&long]).await.unwrap();
    assert_ne!(renewed.key_pem(), first.key_pem());
    let extended = pebble.order(&stored, &["Shop.mesh.test", &long, "shop.mesh.test"]).await.unwrap();
    assert_eq!(extended.names(), [&long, "shop.mesh.test"]);
    assert_eq!(pebble.published.lock().unwrap().len(), 2, "each name is validated once");

    let many: Vec<_> = (0..20).map(|index| format!("app{index:02}.mesh.test")).collect();
    let identity = pebble.order(&stored, &many.iter().map(String::as_str).collect::<Vec<_>>()).await.unwrap();
    assert_eq!(identity.names(), many);
}

#[tokio::test]
async fn failures_are_explained_and_a_later_order_succeeds() {
    let mut pebble = Pebble::start(true).await;
    let error = pebble.acme.register().await.unwrap_err();
    assert!(error.to_string().contains("external account key"), "{error}");
    pebble.acme.external_account = Some(("kid".into(), data_encoding::BASE64.encode(&HMAC_KEY)));
    assert!(!format!("{:?}", pebble.acme).contains(&data_encoding::BASE64.encode(&HMAC_KEY)));
    let account = pebble.acme.register().await.unwrap();

    assert!(pebble.order(&account, &[]).await.unwrap_err().to_string().contains("1 to 100"));
    assert!(pebble.order(&account, &["*.mesh.test"]).await.unwrap_err().to_string().contains("Wildcards"));
    let error = pebble.order(&account, &["a.mesh.test", "missing.mesh.test", "z.mesh.test"]).await.unwrap_err();
    assert_eq!(error.failed_name(), Some("missing.mesh.test"), "{error}");

    let names = strings(&["shop.mesh.test"]);
    let error = pebble.acme.order(&account, &names, async |_| Err("no quorum".into())).await.unwrap_err();
    assert!(error.to_string().contains("no quorum"), "{error}");
    let error = pebble.acme.order(&account, &names, async |_| Ok(())).await.unwrap_err();
    assert!(error.to_string().starts_with("the CA could not validate shop.mesh.test: "), "{error}");
    assert!(!error.is_account_gone());
    let sixth_attempt: Duration = (1..=5).map(|failures| error.retry_delay(failures)).sum();
    assert!(sixth_attempt > Duration::from_hours(1));
    assert_eq!(error.retry_delay(u32::MAX), Duration::from_hours(24));
    assert_eq!(pebble.order(&account, &["shop.mesh.test"]).await.unwrap().names(), names);
}

#[tokio::test]
async fn a_ca_goes_down_and_returns_without_its_accounts() {
    let mut pebble = Pebble::start(false).await;
    let names = ["shop.mesh.test"];
    let old = pebble.acme.register().await.unwrap();
    pebble.process.kill().await.unwrap();
    let error = pebble.order(&old, &names).await.unwrap_err();
    assert!(error.to_string().starts_with("cannot reach the CA") && !error.is_account_gone(), "{error}");
    assert_eq!([1, 2, 3, u32::MAX].map(|failures| error.retry_delay(failures).as_secs()), [2, 4, 8, 600]);

    pebble.process = spawn(&mut pebble.command, pebble.addresses[0]).await;
    let error = pebble.order(&old, &names).await.unwrap_err();
    assert!(error.is_account_gone(), "{error}");
    // Pebble numbers its accounts, so this one takes the URL of the old one.
    let new = pebble.acme.register().await.unwrap();
    let error = pebble.order(&old, &names).await.unwrap_err();
    assert!(error.is_account_gone(), "{error}");
    assert_eq!(pebble.order(&new, &names).await.unwrap().names(), names);

    pebble.acme.directory.push_str("-staging");
    assert!(pebble.order(&new, &names).await.unwrap_err().is_account_gone());
}

#[tokio::test]
async fn every_name_that_fails_is_reported_with_its_own_reason() {
    let pebble = Pebble::start(false).await;
    let account = pebble.acme.register().await.unwrap();
    let names = ["missing1.mesh.test", "missing2.mesh.test", "missing3.mesh.test", "shop.mesh.test"];
    let error = pebble.order(&account, &names).await.unwrap_err();
    let mut failed: Vec<_> = error.failed_names().filter(|(name, why)| why.contains(name)).map(|it| it.0).collect();
    failed.sort_unstable();
    assert_eq!(failed, names[..3], "{error:?}");
}

#[tokio::test]
async fn a_shared_account_retains_no_authorisation_and_any_account_can_renew() {
    let pebble = Pebble::start(false).await;
    let (own, other) = (pebble.acme.register().await.unwrap(), pebble.acme.register().await.unwrap());
    let (names, mut first) = (strings(&["shop.mesh.test"]), None);
    // The third order names a certificate that is already replaced.
    for (account, validations) in [&own, &own, &own, &other].into_iter().zip(1..) {
        let mut order = Order::new(&names);
        (order.replaces, order.deactivates) = (first.as_ref(), true);
        let publish = |challenges| {
            pebble.published.lock().unwrap().extend(challenges);
            std::future::ready(Ok(()))
        };
        let identity = pebble.acme.submit(account, order, publish).await.unwrap();
        assert_eq!(pebble.published.lock().unwrap().len(), validations);
        first.get_or_insert(identity);
    }
}

#[tokio::test]
async fn a_former_holder_loses_the_account_and_the_certificate() {
    let (pebble, names) = (Pebble::start(false).await, ["shop.mesh.test"]);
    let old = pebble.acme.register().await.unwrap();
    let (exposed, new) = (pebble.order(&old, &names).await.unwrap(), old.successor().unwrap());
    // The second round is what follows a lost response.
    for _ in 0..2 {
        assert!(pebble.acme.roll_over(&old, &new).await.unwrap());
        pebble.acme.revoke(&exposed).await.unwrap();
    }
    assert_eq!(new.uri(), old.uri(), "CAA records name the URI");
    assert!(pebble.order(&old, &names).await.unwrap_err().is_account_gone());
    assert!(pebble.acme.roll_over(&old, &old.successor().unwrap()).await.unwrap_err().is_account_gone());

    let fresh = pebble.order(&new, &names).await.unwrap();
    for (identity, expected) in [(exposed, "Revoked"), (fresh, "Valid")] {
        let (_, pem) = x509_parser::pem::parse_x509_pem(identity.chain_pem().as_bytes()).unwrap();
        let status = pebble.manage(&format!("cert-status-by-serial/{:x}", pem.parse_x509().unwrap().serial)).await;
        assert_eq!(serde_json::from_str::<serde_json::Value>(&status).unwrap()["Status"], expected);
    }
}
