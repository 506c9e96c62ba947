//! `bocage dashboard`: finds the user's mesh and node, and serves the web pages for them.

mod demos;

use std::{
    env,
    net::{AddrParseError, SocketAddr},
    path::PathBuf,
};

use bocage_api::words::Code;
use bocage_client::{
    demos::folder_of,
    failure::{Exit, Failure},
    folders,
    invocation::Invocation,
    target::Target,
};
use bocage_dashboard::{ListenError, LocalNode, Server, Session};
use clap::Args;
use serde::{Deserialize, Serialize};

use super::open;
use crate::{interrupts::Interrupts, roll::Elector, say::Results as _};

#[derive(Debug, Args)]
#[command(
    after_help = "The URL contains a token that lets anyone on this machine act with your keys. Keep it private."
)]
pub(crate) struct Dashboard {
    /// Loopback address or port to listen on; port 0 picks a free one
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:0", value_parser = address)]
    listen: SocketAddr,
    /// Print the URL without opening a browser
    #[arg(long)]
    no_open: bool,
    #[command(flatten)]
    operator: Elector,
    /// Serve the demo in this directory, and exit when it stops
    #[arg(long, value_name = "DIR", hide = true)]
    demo: Option<PathBuf>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Listening {
    pub(super) url: String,
    pub(super) pid: u32,
}

fn address(text: &str) -> Result<SocketAddr, AddrParseError> {
    let port = text.strip_prefix("localhost:").or_else(|| text.strip_prefix(':')).unwrap_or(text);
    port.parse::<u16>().map(|port| ([127, 0, 0, 1], port).into()).or_else(|_| text.parse())
}

impl Dashboard {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let program = env::current_exe().map_err(|error| Failure::io("cannot locate the bocage executable", &error))?;
        let session = self.session(at)?;
        let mut interrupts = Interrupts::listen()?;
        let server = Server::bind(self.listen).await.map_err(|error| not_listening(&error))?;
        at.say.result(&Listening { url: server.url(), pid: std::process::id() }, |it| format!("{}\n", it.url));
        at.say.step("The dashboard is running. Press Ctrl-C to stop.");
        if !self.no_open {
            open::in_browser(&server.launch_url(), at.say);
        }
        tokio::select! {
            served = server.serve(program, demos::follow(session)) => {
                served.map_err(|error| Failure::io("the dashboard stopped", &error))
            }
            _ = interrupts.next() => Ok(()),
            () = demos::until_stopped(self.demo.as_deref()) => Ok(()),
        }
    }

    fn session(&self, at: &Invocation) -> Result<Session, Failure> {
        let Elector { dir, operator_key } = self.operator.clone();
        let is_node = |dir: &PathBuf| dir.join(bocage_api::directory::FILE).exists();
        if let Some(dir) = dir.as_ref().filter(|dir| !is_node(dir)) {
            return Err(Failure::new(
                Exit::NotFound,
                Code::NoNode,
                format!("{} is not a node directory", dir.display()),
            )
            .next("pass the directory that `bocage node init` or `bocage node join` created"));
        }
        let named = at.node.clone().or_else(|| dir.as_deref().map(Target::socket));
        let demo = self.demo.clone().or_else(|| {
            let target = Target::find(named.as_ref()).ok().filter(|_| dir.is_none())?;
            Some(folder_of(&target.to_string())?.parent()?.to_owned())
        });
        let own = dir.or_else(|| match &named {
            Some(Target::Unix(socket)) => socket.parent().map(PathBuf::from),
            _ => folders::node().ok(),
        });
        Ok(Session {
            node: named.as_ref().map(Target::to_argument),
            key: at.key.clone(),
            operator_key,
            nodes: own.into_iter().filter(is_node).map(|dir| LocalNode { dir, ..LocalNode::default() }).collect(),
            demo,
        })
    }
}

fn not_listening(error: &ListenError) -> Failure {
    let (exit, next) = match error {
        ListenError::NotLoopback(_) => {
            (Exit::Usage, "use --listen 127.0.0.1:PORT, and from another machine: ssh -L PORT:127.0.0.1:PORT HOST")
        }
        ListenError::Io(..) => (Exit::Failed, "choose another port, or omit --listen to use a free one"),
    };
    Failure::new(exit, "listen", error.to_string()).next(next)
}
