//! A relay on loopback records and alters what passes between the CLI and a node.

use std::sync::{Arc, Mutex};

use bocage_node::control::sealed::{self, Greeting};
use bocage_task::lock;
use tokio::{
    io::{self, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
};

use super::volumes::{note, notes};
use crate::common::hedge::Demo;

/// Well beyond the handshake and the request.
const UNTOUCHED_BYTES: usize = 100_000;
const SWITCHING: &[u8] = b"HTTP/1.1 101 OK\r\nconnection: upgrade\r\nupgrade: bocage-stream\r\n\r\n";

#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Trick {
    #[default]
    Record,
    Flip,
    Cut,
    FeignAge,
    /// Answers the handshake with its own key.
    Impersonate,
    /// Opens the connection for itself, and sends the tenant's signature with a request of its own.
    Hijack,
}

#[derive(Default)]
struct Relay {
    trick: Mutex<Trick>,
    seen: Mutex<Vec<u8>>,
}

impl Relay {
    async fn carry(self: Arc<Self>, mut client: TcpStream, node: String) -> io::Result<()> {
        let (head, mut node) = (read_head(&mut client).await?, TcpStream::connect(node).await?);
        let trick = if head.contains(sealed::QUERY) { *lock(&self.trick) } else { Trick::Record };
        if trick == Trick::FeignAge {
            return client.write_all(b"HTTP/1.1 400 Bad Request\r\ncontent-length: 0\r\n\r\n").await;
        } else if trick == Trick::Impersonate {
            client.write_all(SWITCHING).await?;
            return sealed::accept(client, [7; 32], &Greeting::default()).await.map(drop);
        }
        lock(&self.seen).extend(head.bytes());
        node.write_all(head.as_bytes()).await?;
        if trick == Trick::Hijack {
            read_head(&mut node).await?;
            let id = sealed::destination(head.split(' ').nth(1).unwrap()).1.unwrap();
            let (mut own, _) = sealed::connect(node, id).await?;
            own.write_all(head.replace(sealed::QUERY, "port=80").as_bytes()).await?;
            let answer = read_head(&mut own).await?;
            lock(&self.seen).extend(answer.bytes());
            return Ok(());
        }
        let ((from_client, to_client), (from_node, to_node)) = (client.split(), node.split());
        tokio::try_join!(self.copy(from_client, to_node, trick), self.copy(from_node, to_client, trick)).map(drop)
    }

    async fn copy(
        &self,
        mut from: impl AsyncRead + Unpin,
        mut to: impl AsyncWrite + Unpin,
        trick: Trick,
    ) -> io::Result<()> {
        let (mut buffer, mut total) = (vec![0; 16 << 10], 0);
        loop {
            let length = from.read(&mut buffer).await?;
            if length == 0 || (trick == Trick::Cut && total > UNTOUCHED_BYTES) {
                return to.shutdown().await;
            }
            buffer[length / 2] ^= u8::from(trick == Trick::Flip && total > UNTOUCHED_BYTES);
            total += length;
            lock(&self.seen).extend(&buffer[..length]);
            to.write_all(&buffer[..length]).await?;
        }
    }

    /// Since the last call.
    fn saw(&self, text: &str) -> bool {
        String::from_utf8_lossy(&std::mem::take(&mut *lock(&self.seen))).contains(text)
    }
}

async fn read_head(from: &mut (impl AsyncRead + Unpin)) -> io::Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(from.read_u8().await?.into());
    }
    Ok(head)
}

#[test]
fn a_relay_can_neither_read_nor_alter_nor_downgrade() {
    let (mesh, host, _) = &notes(|| Demo::isolated(4));
    let status = mesh.json("status notes").to_string();
    let outsider = mesh.indices().find(|node| !status.contains(mesh.field(*node, "node_id"))).unwrap();
    let (runtime, relay) = (tokio::runtime::Runtime::new().unwrap(), Arc::new(Relay::default()));
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let (address, node, carrier) =
        (listener.local_addr().unwrap(), mesh.field(outsider, "control").to_owned(), relay.clone());
    runtime.spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(carrier.clone().carry(client, node.clone()));
        }
    });
    let through = |trick, script: &str| {
        *lock(&relay.trick) = trick;
        mesh.tries(&format!("export BOCAGE_NODE={address}; {script}"))
    };
    note(mesh, "hedgehog");
    mesh.sh("bocage kv set notes animal hedgehog; bocage exec notes -- sh -c 'seq 70000 >/www/big; cat /www/note >/proc/1/fd/1'");
    let read = "bocage exec notes grep hedgehog /www/note";
    through(Trick::FeignAge, &format!("BOCAGE_END_TO_END=require {read}")).failed(1, &["refusing to continue"]);
    through(Trick::FeignAge, read).failed(5, &["continuing without end-to-end", "a relay may be interfering"]);
    through(Trick::FeignAge, "bocage logs notes").failed(5, &["a relay may be interfering"]);
    assert_eq!(through(Trick::Record, &format!("BOCAGE_END_TO_END=off {read}")).out, "hedgehog\n");
    assert!(relay.saw("hedgehog"));

    for script in [
        read,
        "bocage logs notes",
        "bocage proxy notes 7007:80 & trap 'kill $!' EXIT; curl -s --retry 20 --retry-connrefused 127.0.0.1:7007/note",
        "bocage volumes export notes data data.tar; grep -ao hedgehog data.tar",
        "bocage export notes notes.tar; bocage import notes.tar --name copy; bocage exec copy cat /www/note",
    ] {
        let said = through(Trick::Record, script);
        assert!(
            said.code == 0 && said.out.contains("hedgehog") && !said.err.contains("end-to-end"),
            "{script}: {}",
            said.err
        );
        assert!(!relay.saw("hedgehog"), "{script}");
    }

    through(Trick::FeignAge, read).failed(1, &["a relay may be lying"]);
    through(Trick::Impersonate, read).failed(1, &["not the expected node key"]);
    assert!(!relay.saw("hedgehog"));
    assert_ne!(through(Trick::Hijack, read).code, 0);
    assert!(relay.saw("403 Forbidden"));
    note(mesh, "newer");
    for trick in [Trick::Flip, Trick::Cut] {
        for command in
            ["volumes export notes data cut.tar", "volumes import notes data data.tar --yes", "exec notes cat /www/big"]
        {
            let said = through(trick, &format!("bocage {command}"));
            assert!(![0, 2].contains(&said.code), "{trick:?}, {command}: {}", said.err);
        }
    }
    assert!(!mesh.path("cut.tar").exists());
    mesh.await_page(0, host, "/note", "newer");
}

mod slow {
    use super::Demo;

    #[test]
    #[ignore = "starts a mesh: .ci/full"]
    fn a_member_introduces_an_instance_without_a_replica() {
        let image = super::super::image("busybox");
        let mesh = Demo::isolated(4);
        mesh.has("bocage.toml", format!("app = 'wide'\ncontainer.image = '{image}'\nscale = {{ min = 4, max = 4 }}"));
        mesh.sh("bocage deploy");
        for instance in 1..=4 {
            mesh.await_output(
                &format!("BOCAGE_END_TO_END=require bocage exec --instance {instance} wide echo reached"),
                "reached",
            );
        }
    }
}
