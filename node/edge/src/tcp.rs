//! The bytes that precede an app's own on a public TCP port: the negotiation of `PostgreSQL`, and the PROXY protocol.

use std::{
    io::{self, Cursor},
    net::{IpAddr, SocketAddr},
};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::PeerStream;

/// The first byte of a TLS connection.
const HANDSHAKE: u8 = 0x16;
const SSL_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 47];
const GSS_REQUEST: [u8; 8] = [0, 0, 0, 8, 4, 210, 22, 48];
/// What is read of a cleartext startup packet before it is rejected. The server has the same limit.
const STARTUP_BYTES_MAX: u32 = 10_000;
const NEEDS_TLS: &[u8] = b"SFATAL\0VFATAL\0C28000\0Mthis port needs TLS\0HConnect with sslmode=verify-full.\0\0";
const PROXY_SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";

/// Answers a `PostgreSQL` client until it starts TLS, and returns the stream from there. It has no time limit.
pub async fn negotiate_postgres(mut stream: impl PeerStream) -> io::Result<impl PeerStream> {
    let mut head = [0; 8];
    stream.read_exact(&mut head).await?;
    for (request, answer) in [(GSS_REQUEST, b'N'), (SSL_REQUEST, b'S')] {
        if head == request {
            stream.write_u8(answer).await?;
            stream.read_exact(&mut head).await?;
        }
    }
    if head[0] == HANDSHAKE {
        let (reader, writer) = tokio::io::split(stream);
        return Ok(tokio::io::join(Cursor::new(head).chain(reader), writer));
    }
    // Closing with unread bytes would reset the connection, and the client would lose the message.
    let unread = (&head[..]).read_u32().await?.min(STARTUP_BYTES_MAX).saturating_sub(8);
    tokio::io::copy(&mut (&mut stream).take(unread.into()), &mut tokio::io::sink()).await?;
    let length = u32::try_from(NEEDS_TLS.len() + 4).map_err(io::Error::other)?;
    stream.write_all(&[b"E", &length.to_be_bytes()[..], NEEDS_TLS].concat()).await?;
    stream.shutdown().await?;
    Err(io::Error::new(io::ErrorKind::InvalidData, "the client does not use TLS"))
}

/// The PROXY protocol's header in version 1 (text), or else in version 2.
#[must_use]
pub fn proxy_header(version: u8, client: SocketAddr, server: SocketAddr) -> Vec<u8> {
    let mapped = |ip| match ip {
        IpAddr::V4(ip) => ip.to_ipv6_mapped(),
        IpAddr::V6(ip) => ip,
    };
    let (from, to) = (mapped(client.ip()), mapped(server.ip()));
    // The binary form has the family with the transport, and then the length.
    let (text, binary) = match from.to_ipv4_mapped().zip(to.to_ipv4_mapped()) {
        Some((from, to)) => (format!("TCP4 {from} {to}"), [&[0x11, 0, 12][..], &from.octets(), &to.octets()].concat()),
        None => (format!("TCP6 {from} {to}"), [&[0x21, 0, 36][..], &from.octets(), &to.octets()].concat()),
    };
    if version == 1 {
        return format!("PROXY {text} {} {}\r\n", client.port(), server.port()).into();
    }
    [PROXY_SIGNATURE, &[0x21], &binary, &client.port().to_be_bytes(), &server.port().to_be_bytes()].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn every_way_to_start_tls_leaves_the_hello_unread() {
        const HELLO: &[u8] = b"\x16 and the rest of a hello";
        for (before, answers, is_tls) in [
            (&[][..], "", true),
            (&[SSL_REQUEST], "S", true),
            (&[GSS_REQUEST, SSL_REQUEST], "NS", true),
            (&[SSL_REQUEST, SSL_REQUEST], "SE", false),
            (&[[0, 0, 0, 9, 0, 3, 0, 0]], "E", false),
        ] {
            let (sent, mut answered, mut rest) = ([before.as_flattened(), HELLO].concat(), Vec::new(), Vec::new());
            if let Ok(mut stream) = negotiate_postgres(tokio::io::join(&sent[..], &mut answered)).await {
                stream.read_to_end(&mut rest).await.unwrap();
            }
            assert_eq!((answered.split(|it| *it == 0).next().unwrap(), rest == HELLO), (answers.as_bytes(), is_tls));
        }
    }

    #[test]
    fn a_proxy_header_has_one_address_family() {
        let header =
            |version, client: &str| proxy_header(version, client.parse().unwrap(), ([192, 0, 2, 1], 22).into());
        assert_eq!(header(1, "[::ffff:192.0.2.9]:258"), b"PROXY TCP4 192.0.2.9 192.0.2.1 258 22\r\n");
        assert_eq!(header(1, "[::1]:258"), b"PROXY TCP6 ::1 ::ffff:192.0.2.1 258 22\r\n");
        assert_eq!(header(2, "192.0.2.9:258")[12..], [0x21, 0x11, 0, 12, 192, 0, 2, 9, 192, 0, 2, 1, 1, 2, 0, 22]);
        assert_eq!(header(2, "[::1]:258").len(), 16 + 36);
    }
}
