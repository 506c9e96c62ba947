use std::io::{self, ErrorKind, IoSlice};
use std::sync::Arc;

use bocage_tls::{HELLO_BYTES_MAX, Identity, LocalCa, pinned_client, read_hello, webpki_client};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ClientConnection, HandshakeKind, ServerConfig};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt, duplex};
use tokio::process::Command;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use crate::{curl, printed, site, strings};

async fn handshake(client: &ClientConfig, server: Arc<ServerConfig>) -> io::Result<HandshakeKind> {
    let (near, far) = duplex(1 << 16);
    tokio::spawn(async { TlsAcceptor::from(server).accept(far).await?.shutdown().await });
    let mut stream = TlsConnector::from(Arc::new(client.clone())).connect("own.test".try_into().unwrap(), near).await?;
    // Tickets arrive after the handshake.
    stream.read_to_end(&mut Vec::new()).await?;
    Ok(stream.get_ref().1.handshake_kind().unwrap())
}

/// A `ClientHello` in many records, enlarged by about `padding` bytes.
fn hello(name: &'static str, padding: usize) -> Vec<u8> {
    let mut config = webpki_client(None).unwrap();
    config.max_fragment_size = Some(128);
    config.alpn_protocols = vec![vec![b'x'; 99]; padding / 100];
    let mut client = ClientConnection::new(Arc::new(config), name.try_into().unwrap()).unwrap();
    let mut bytes = Vec::new();
    while client.write_tls(&mut bytes).unwrap() > 0 {}
    bytes
}

#[tokio::test]
async fn curl_and_strict_python_accept_a_reloaded_local_ca() {
    let first = LocalCa::generate().unwrap();
    let root = first.certificate_pem();
    let ca = LocalCa::from_pem(root.as_bytes(), first.key_pem().as_bytes()).unwrap();
    assert_eq!(ca.certificate_pem(), root);
    let identity = ca.issue(&strings(&["own.test", "*.app.test", "127.0.0.1"])).unwrap();
    assert_eq!(curl(&identity, root, "a.app.test", &[]).await, "HTTP/2.0");
    assert_eq!(curl(&identity, root, "127.0.0.1", &["--http1.1", "--tls-max", "1.2"]).await, "HTTP/1.1");
    assert_eq!(curl(&identity, root, "own.test", &["--http1.0"]).await, "HTTP/1.0");
    let refused = curl(&identity, root, "other.test", &[]).await;
    assert!(refused.contains("unrecognized name"), "{refused}");

    let script = "import socket, ssl, sys
context = ssl.create_default_context(cadata=sys.argv[1])
context.verify_flags |= ssl.VERIFY_X509_STRICT
print(context.wrap_socket(socket.create_connection(('127.0.0.1', sys.argv[2])), server_hostname='own.test').version())";
    let port = site(&identity).await.port().to_string();
    assert_eq!(printed(Command::new("python3").args(["-c", script, root, &port])).await, "TLSv1.3\n");
}

#[tokio::test]
async fn sessions_resume_only_with_the_same_identity() {
    let ca = LocalCa::generate().unwrap();
    let client = webpki_client(Some(ca.certificate_pem().as_bytes())).unwrap();
    for _ in 0..2 {
        let identity = ca.issue(&strings(&["own.test"])).unwrap();
        assert_eq!(handshake(&client, identity.server_config()).await.unwrap(), HandshakeKind::Full);
        assert_eq!(handshake(&client, identity.server_config()).await.unwrap(), HandshakeKind::Resumed);
        assert!(handshake(&webpki_client(None).unwrap(), identity.server_config()).await.is_err());
    }
}

#[tokio::test]
async fn a_pinned_client_accepts_only_the_holder_of_the_key() {
    let [node, other] = [1, 2].map(|byte| Identity::from_ed25519(&[byte; 32], "node.test").unwrap());
    let client = pinned_client(ed25519_dalek::SigningKey::from_bytes(&[1; 32]).verifying_key().to_bytes());
    let http = reqwest::Client::builder().no_proxy().tls_backend_preconfigured(client.clone()).build().unwrap();
    let response = http.get(format!("https://{}/", site(&node).await)).send().await.unwrap();
    assert_eq!(response.text().await.unwrap(), "HTTP/2.0");
    assert!(handshake(&client, other.server_config()).await.unwrap_err().to_string().contains("expected node key"));

    let certificate = CertificateDer::from_pem_slice(node.chain_pem().as_bytes()).unwrap();
    let key = PrivateKeyDer::from_pem_slice(other.key_pem().as_bytes()).unwrap();
    let key = rustls::crypto::ring::sign::any_supported_type(&key).unwrap();
    let mut copied = Arc::unwrap_or_clone(other.server_config());
    copied.cert_resolver = Arc::new(SingleCertAndKey::from(CertifiedKey::new(vec![certificate], key)));
    assert!(handshake(&client, Arc::new(copied)).await.unwrap_err().to_string().contains("BadSignature"));
}

#[tokio::test]
async fn curl_cannot_use_a_node_key_with_tls12() {
    let node = Identity::from_ed25519(&[1; 32], "node.test").unwrap();
    let output = curl(&node, node.chain_pem(), "node.test", &["--tls-max", "1.2"]).await;
    assert!(output.contains("protocol version"), "{output}");
}

#[tokio::test]
async fn a_hello_is_replayed_however_it_arrives() {
    for (typed, expected, padding, segment) in
        [("OWN.Test", Some("own.test"), 0, 1), ("own.test", Some("own.test"), 20_000, 1 << 16), ("::1", None, 0, 100)]
    {
        let sent = [&hello(typed, padding)[..], b"and what follows"].concat();
        let (mut near, far) = duplex(segment);
        let copy = sent.clone();
        tokio::spawn(async move { near.write_all(&copy).await });
        let (name, mut replay) = read_hello(far).await.unwrap();
        let mut received = Vec::new();
        replay.read_to_end(&mut received).await.unwrap();
        assert_eq!((name.as_deref(), received), (expected, sent));
    }
}

#[tokio::test]
async fn vectored_writes_pass_through() {
    let (mut near, far) = duplex(4096);
    near.write_all(&hello("own.test", 0)).await.unwrap();
    let (_, mut replay) = read_hello(far).await.unwrap();
    assert!(replay.is_write_vectored());
    assert_eq!(replay.write_vectored(&[IoSlice::new(&[1]), IoSlice::new(&[2])]).await.unwrap(), 2);
    assert_eq!(near.read_u16().await.unwrap(), 0x0102);
}

#[tokio::test]
async fn plain_http_and_partial_or_oversized_hellos_fail() {
    assert_eq!(read_hello(&b"GET / HTTP/1.1\r\n"[..]).await.unwrap_err().kind(), ErrorKind::InvalidData);
    assert_eq!(read_hello(&hello("own.test", 0)[..150]).await.unwrap_err().kind(), ErrorKind::UnexpectedEof);
    let oversized = hello("own.test", HELLO_BYTES_MAX);
    let mut rest = &oversized[..];
    assert_eq!(read_hello(&mut rest).await.unwrap_err().kind(), ErrorKind::InvalidData);
    assert_eq!(oversized.len() - rest.len(), HELLO_BYTES_MAX);
}
