use std::sync::LazyLock;
use std::time::Duration;

use bocage_tls::{CHAIN_CERTIFICATES_MAX, CertificateError, Identity, LocalCa, PEM_BYTES_MAX};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::{curl, strings};

const NAMED: &str = "-subj /CN=own.test -addext subjectAltName=DNS:Own.test";
const NEW_KEY: &str = "-nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256";

static SAMPLE: LazyLock<Identity> =
    LazyLock::new(|| LocalCa::generate().unwrap().issue(&strings(&["Own.test", "*.app.test", "::1"])).unwrap());

struct OpenSsl(tempfile::TempDir);

impl OpenSsl {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    /// Returns the output, and saves it as `file`.
    fn make(&self, file: &str, arguments: &str) -> Vec<u8> {
        let mut command = std::process::Command::new("openssl");
        let output = command.current_dir(&self.0).args(arguments.split(' ')).output().expect("openssl is installed");
        assert!(output.status.success(), "{arguments}: {output:?}");
        std::fs::write(self.0.path().join(file), &output.stdout).unwrap();
        output.stdout
    }
}

#[tokio::test]
async fn openssl_keys_of_each_kind_serve_curl() {
    let openssl = OpenSsl::new();
    for generate in [
        "genrsa -traditional 2048",
        "pkey -in key",
        "ecparam -genkey -name prime256v1",
        "ecparam -genkey -name secp384r1",
        "pkey -in key",
        "genpkey -algorithm ed25519",
    ] {
        let key = openssl.make("key", generate);
        let read = Identity::from_pem(&openssl.make("leaf", &format!("req -x509 -key key {NAMED}")), &key).unwrap();
        let stored = Identity::from_pem(read.chain_pem().as_bytes(), read.key_pem().as_bytes()).unwrap();
        assert_eq!(curl(&stored, read.chain_pem(), "own.test", &[]).await, "HTTP/2.0", "{generate}");
    }
}

#[test]
fn openssl_chains_are_sorted_and_separated_from_the_key() {
    let openssl = OpenSsl::new();
    let issue = |name: &str, rest: &str| openssl.make(name, &format!("req -x509 {NEW_KEY} -keyout {name}.key {rest}"));
    let root = issue("root", "-subj /CN=Root");
    let middle = issue("middle", "-subj /O=Example/CN=E1 -CA root -CAkey root.key");
    let leaf = issue("leaf", &format!("{NAMED} -CA middle -CAkey middle.key"));
    let key = openssl.make("key", "pkey -in leaf.key");
    let old = openssl.make("old", &format!("req -x509 -days 1 -key key {NAMED}"));
    let parts = [&leaf[..], &middle, &root, &key, &old];
    for order in [&[0, 1, 2, 3][..], &[3, 2, 1, 0], &[0, 2, 3, 1], &[4, 1, 0, 0, 3, 1, 2, 4]] {
        let combined = order.iter().map(|index| parts[*index]).collect::<Vec<_>>().concat();
        for key_file in [&key[..], &combined, b""] {
            let identity = Identity::from_pem(&combined, key_file).unwrap();
            assert_eq!(identity.chain_pem().as_bytes(), parts[..3].concat());
            assert_eq!((identity.key_pem().as_bytes(), identity.issuer()), (&key[..], "Example E1"));
        }
    }
    let foreign = LocalCa::from_pem(&root, &openssl.make("out", "pkey -in root.key"));
    assert_eq!(foreign.unwrap_err(), CertificateError::ForeignCa);
}

#[test]
fn openssl_files_of_the_wrong_kind_are_named() {
    use CertificateError as E;
    let openssl = OpenSsl::new();
    let key = openssl.make("key", "ecparam -genkey -noout -name prime256v1");
    let leaf = openssl.make("leaf", &format!("req -x509 -key key {NAMED}"));
    let make = |arguments| openssl.make("out", arguments);
    for (wrong, error) in [
        (make("x509 -in leaf -outform der"), E::Binary { file: "certificate" }),
        (make("pkcs12 -export -in leaf -inkey key -passout pass:"), E::Binary { file: "certificate" }),
        (make("crl2pkcs7 -nocrl -certfile leaf"), E::Pkcs7),
        (make("req -new -key key -subj /CN=own.test"), E::SigningRequest),
        (make("req -x509 -key key -subj /CN=own.test"), E::NoNames),
        ([b"\n\n", &leaf[..200]].concat(), E::Damaged { file: "certificate", line: 3 }),
        ([&leaf[1..], &leaf].concat(), E::Damaged { file: "certificate", line: 1 }),
        (leaf.repeat(CHAIN_CERTIFICATES_MAX + 1), E::ChainTooLong),
        (Vec::new(), E::NoCertificate),
    ] {
        assert_eq!(Identity::from_pem(&wrong, &key).unwrap_err(), error);
    }
    for (wrong, error) in [
        (make("pkey -in key -outform der"), E::Binary { file: "key" }),
        (make("pkey -in key -aes128 -passout pass:secret"), E::EncryptedKey),
        (make("ec -in key -aes128 -passout pass:secret"), E::EncryptedKey),
        (make("pkey -in key -pubout"), E::NoKey),
        (make("ecparam -genkey -name secp521r1"), E::UnsupportedKey),
        (SAMPLE.key_pem().into(), E::MismatchedKey),
        ([SAMPLE.key_pem().as_bytes(), &key].concat(), E::SeveralKeys),
        (vec![b' '; PEM_BYTES_MAX + 1], E::TooLarge { file: "key" }),
    ] {
        assert_eq!(Identity::from_pem(&leaf, &wrong).unwrap_err(), error);
    }
    assert_eq!(Identity::from_pem(&key, &leaf).unwrap_err(), E::Swapped);
}

#[test]
fn files_are_read_however_they_were_saved() {
    let text = format!("\u{feff}{}{}", SAMPLE.chain_pem(), SAMPLE.key_pem());
    let mut files: Vec<Vec<u8>> =
        ["\r\n", "\r", " \n\t", "\n\n", " ", "", "\\n"].map(|end| text.replace('\n', end).into()).into();
    files.push(text.encode_utf16().flat_map(u16::to_le_bytes).collect());
    files.push(text.encode_utf16().flat_map(u16::to_be_bytes).collect());
    files.push([b"Bag Attributes\n  friendlyName: caf\xe9\n", text.as_bytes()].concat());
    for file in files {
        let identity = Identity::from_pem(&file, &file).unwrap();
        assert_eq!((identity.chain_pem(), identity.key_pem()), (SAMPLE.chain_pem(), SAMPLE.key_pem()));
    }
}

#[test]
fn an_identity_describes_itself_without_its_key() {
    assert_eq!(SAMPLE.names(), ["*.app.test", "::1", "own.test"]);
    for host in ["OWN.test.", "a.App.test", "::1"] {
        assert!(SAMPLE.covers(host), "{host}");
    }
    for host in ["", "www.own.test", "app.test", ".app.test", "a.b.app.test", "a.xapp.test"] {
        assert!(!SAMPLE.covers(host), "{host}");
    }
    assert_eq!(SAMPLE.renew_at(), SAMPLE.not_before() + Duration::from_hours(60 * 24));
    assert_eq!(SAMPLE.not_after(), SAMPLE.not_before() + Duration::from_hours(90 * 24));
    assert!(SAMPLE.key_pem().lines().all(|line| !format!("{:?}", *SAMPLE).contains(line)));
}

#[test]
fn the_local_ca_rejects_bad_names_and_another_key() {
    let ca = LocalCa::generate().unwrap();
    assert_eq!(ca.issue(&[]).unwrap_err(), CertificateError::NoNames);
    assert_eq!(ca.issue(&strings(&["a b"])).unwrap_err(), CertificateError::InvalidName("a b".into()));
    let mixed = LocalCa::from_pem(ca.certificate_pem().as_bytes(), SAMPLE.key_pem().as_bytes());
    assert_eq!(mixed.unwrap_err(), CertificateError::MismatchedKey);
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Default::default() })]

    #[test]
    fn a_mistyped_file_that_loads_also_reloads(index: prop::sample::Index, byte in b'+'..=b'z') {
        let node = Identity::from_ed25519(&[1; 32], "node.test").unwrap();
        let mut file = [node.chain_pem(), node.key_pem()].concat().into_bytes();
        *index.get_mut(&mut file) = byte;
        if let Ok(read) = Identity::from_pem(&file, b"") {
            let stored = Identity::from_pem(read.chain_pem().as_bytes(), read.key_pem().as_bytes()).unwrap();
            prop_assert_eq!((stored.names(), stored.renew_at()), (read.names(), read.renew_at()));
        }
    }
}
