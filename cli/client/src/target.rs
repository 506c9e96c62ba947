//! Which node is asked: as the person says, or else a login, a demo or the local node.
use std::{
    fmt,
    path::{Path, PathBuf},
    str::FromStr,
    sync::Arc,
    time::Duration,
};

use bocage_api::{access::Access, directory::socket_of, words::Code};
use bytes::Bytes;
use http::Response;

use crate::{
    connection::{self, Asked, Broken, Channel},
    demos,
    failure::{Exit, Failure},
    folders,
    logins::{self, Token},
    remote::Remote,
};

/// A node's control API.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// Its unix socket: for this machine's own user.
    Unix(PathBuf),
    /// `host:port`: for whoever signs.
    Tcp(String),
    /// For invited tenants.
    Https(Arc<Remote>),
}

/// What `--node` names: for `sim replay` a node of the simulated mesh, for all other verbs one that runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Named {
    /// A control API.
    Control(Target),
    /// By number; a folder that is called so is written `./3`.
    Simulated(u32),
}

impl FromStr for Named {
    type Err = NoTarget;

    fn from_str(text: &str) -> Result<Self, NoTarget> {
        match text.parse() {
            Ok(number) => Ok(Self::Simulated(number)),
            Err(_) => text.parse().map(Self::Control),
        }
    }
}

/// Text that names no control API.
#[derive(Debug, thiserror::Error)]
#[error("expected host:port, https://HOST[:PORT], the path of a control.sock, or a node directory")]
pub struct NoTarget;

impl FromStr for Target {
    type Err = NoTarget;

    fn from_str(text: &str) -> Result<Self, NoTarget> {
        if let Some(path) = text.strip_prefix("unix:") {
            return Ok(Self::socket(Path::new(path)));
        }
        if text.to_ascii_lowercase().starts_with("https://") {
            return Remote::parse(text).map(|remote| Self::Https(Arc::new(remote))).ok_or(NoTarget);
        }
        let text = text.strip_prefix("http://").map_or(text, |rest| rest.trim_end_matches('/'));
        let port = text.rsplit_once(':').filter(|(host, _)| !host.is_empty()).map(|(_, port)| port.parse::<u16>());
        if let (Some(Ok(_)), false) = (port, text.contains('/')) {
            return Ok(Self::Tcp(text.to_owned()));
        }
        if text.contains('/') || Path::new(text).exists() {
            return Ok(Self::socket(Path::new(text)));
        }
        Err(NoTarget)
    }
}

impl Target {
    /// The socket itself, or that of the node whose folder this is.
    pub fn socket(path: &Path) -> Self {
        Self::Unix(if path.is_dir() { socket_of(path) } else { path.to_owned() })
    }

    /// As `--node` accepts it.
    pub fn to_argument(&self) -> String {
        match self {
            Self::Unix(path) => format!("unix:{}", path.display()),
            Self::Tcp(address) => address.clone(),
            Self::Https(remote) => remote.to_argument(),
        }
    }

    pub fn mesh(access: &Access) -> Self {
        Self::Https(Arc::new(Remote::of(&access.endpoints)))
    }

    /// The target named, the deploy token's mesh, the newer of a login and a running demo, or this machine's node.
    pub fn find(named: Option<&Self>) -> Result<Self, Failure> {
        if let Some(target) = named {
            return Ok(target.clone());
        }
        if let Some(login) = Token::from_environment()?.and_then(|token| token.login) {
            return Ok(Self::mesh(&login.access));
        }
        let demo = demos::newest_running();
        if let Some(login) = logins::load()?.first()
            && demo.as_ref().is_none_or(|demo| demo.started() < login.made)
        {
            return Ok(Self::mesh(&login.access));
        }
        let node = demo.as_ref().and_then(|demo| demo.nodes.iter().find(|node| node.is_alive()));
        let local = || folders::running_node().map(|dir| Self::socket(&dir));
        node.map(|node| Self::Tcp(node.control.clone())).or_else(local).ok_or_else(|| {
            Failure::new(Exit::Usage, Code::NoNode, "no node was specified and no demo is running").next(
                "run bocage login INVITE, pass --node HOST:PORT, set BOCAGE_NODE, or start a local mesh with the full \
                 build: bocage demo",
            )
        })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(f, "{}", path.display()),
            Self::Tcp(address) => f.write_str(address),
            Self::Https(remote) => remote.fmt(f),
        }
    }
}

/// Asks, and reads the whole answer.
pub async fn exchange(target: &Target, asked: Asked<'_>, within: Duration) -> Result<Response<Bytes>, Broken> {
    connection::whole(open(target, asked), within).await
}

/// Asks; the answer's body is still to be read.
pub async fn open(target: &Target, asked: Asked<'_>) -> Result<reqwest::Response, Broken> {
    match target {
        Target::Unix(path) => Channel::send_to_socket(path, asked).await,
        Target::Tcp(address) => Channel::tcp(address)?.send(asked).await,
        Target::Https(remote) => remote.session().await?.channel.send(asked).await,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_an_address_or_a_socket() {
        let tcp = |text: &str| Target::Tcp(text.to_owned());
        assert_eq!("127.0.0.1:80".parse::<Target>().unwrap(), tcp("127.0.0.1:80"));
        assert_eq!("http://a.example:80/".parse::<Target>().unwrap(), tcp("a.example:80"));
        assert_eq!("[::1]:80".parse::<Target>().unwrap(), tcp("[::1]:80"));
        let unix = |text: &str| Target::Unix(text.into());
        assert_eq!("unix:/run/x.sock".parse::<Target>().unwrap(), unix("/run/x.sock"));
        assert_eq!("/run/x.sock".parse::<Target>().unwrap(), unix("/run/x.sock"));
        assert_eq!("./x.sock".parse::<Target>().unwrap(), unix("./x.sock"));
        assert_eq!("3".parse::<Named>().unwrap(), Named::Simulated(3));
        assert_eq!("./3".parse::<Named>().unwrap(), Named::Control(unix("./3")));
        assert!("localhost".parse::<Named>().is_err());
        assert!("localhost".parse::<Target>().is_err());
        assert!(":80".parse::<Target>().is_err());
    }
}
