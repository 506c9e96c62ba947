//! Just enough of an SMTP server to accept or reject mail. The browser tests use Mailpit, with TLS and a password.

use std::{
    io,
    net::SocketAddr,
    sync::{Arc, Mutex},
};

use bocage_task::lock;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
};

use crate::settings::MailSettings;

pub(super) struct Relay {
    address: SocketAddr,
    pub(super) state: Arc<Mutex<State>>,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) accepted: Vec<String>,
    pub(super) connections: usize,
    /// A part of a command, and the reply to it.
    pub(super) rejects: Option<(&'static str, &'static str)>,
}

impl Relay {
    pub(super) async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let relay = Self { address: listener.local_addr().unwrap(), state: Arc::default() };
        let state = relay.state.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(serve(stream, state.clone()));
            }
        });
        relay
    }

    pub(super) fn settings(&self, security: &str) -> MailSettings {
        let from = "Alder, Inc. <hosting@alder.test>";
        toml::from_str(&format!("relay = '{}'\nsecurity = '{security}'\nfrom = '{from}'", self.address)).unwrap()
    }
}

async fn serve(mut stream: TcpStream, state: Arc<Mutex<State>>) -> io::Result<()> {
    lock(&state).connections += 1;
    let (input, mut output) = stream.split();
    let mut lines = BufReader::new(input).lines();
    output.write_all(b"220 ready\r\n").await?;
    while let Some(command) = lines.next_line().await? {
        if command == "DATA" {
            output.write_all(b"354 continue\r\n").await?;
            let mut mail = Vec::new();
            while let Some(line) = lines.next_line().await?.filter(|it| it != ".") {
                mail.push(line);
            }
            lock(&state).accepted.push(mail.join("\n").replace("=\n", ""));
        }
        let reply = lock(&state).rejects.filter(|it| command.contains(it.0)).map_or("250 ok", |it| it.1);
        output.write_all(format!("{reply}\r\n").as_bytes()).await?;
    }
    Ok(())
}
