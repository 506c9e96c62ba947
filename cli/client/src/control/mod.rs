//! A node's control API, as verbs use it: signs requests, repeats what may be repeated, and reads answers.
use std::time::{Duration, Instant};

use bocage_api::{
    access::{PASS, to_text},
    app::{App, AppStatus, Applied, Deployed, Founding},
    keyfile::KeyFile,
    node::Node,
    plan::Plan,
    problem::Problem,
    recover::Recovered,
    rollout::FullStatus,
    signing::{self, Audience, Scope},
    time::wall,
    transfers::Captured,
    words::Code,
};
use bocage_protocol::{
    cell::{Delegation, RecoveryPapers, Release, TenantCommand},
    charter::Papers,
    codec,
    id::{CellId, ContentHash, TenantId},
    identity::{NodeCertificate, Signed},
    placement::Policy,
    record::KeyWord,
};
use bytes::Bytes;
use http::{HeaderValue, Method, Response, header};
use serde::de::DeserializeOwned;
use tokio::io::{AsyncRead, AsyncWrite};

use crate::{
    connection::{self, Asked, Broken},
    control::sealed::Connection,
    failure::{Exit, Failure},
    logins,
    say::{self, Say},
    target::{self, Target},
};

pub mod hosts;
pub mod sealed;

/// An answer to a question or small command.
const ANSWER_MAX: Duration = Duration::from_secs(15);
/// An answer to a deploy: bytes travel first.
const DEPLOY_MAX: Duration = Duration::from_secs(75);
/// The upload of one batch of chunks.
const BATCH_MAX: Duration = Duration::from_mins(5);
/// A snapshot or restore of a large volume.
const LONG_MAX: Duration = Duration::from_hours(6);
/// "Not now" is asked again for so long: an election is over well within it.
const PATIENCE: Duration = Duration::from_secs(20);
/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// In whose name requests are signed.
#[derive(Clone, Debug)]
pub struct Signer {
    pub key: KeyFile,
    pub delegation: Option<Signed<Delegation>>,
}

impl From<KeyFile> for Signer {
    fn from(key: KeyFile) -> Self {
        Self { key, delegation: None }
    }
}

/// A node to ask.
#[derive(Clone, Debug)]
pub struct Control {
    pub target: Target,
    pub signer: Option<Signer>,
    pub say: Say,
}

/// Whether a request may be sent twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Repeat {
    /// It reads, or carries an op.
    Safely,
    Never,
}

impl Control {
    pub async fn status(&self) -> Result<Node, Failure> {
        self.get("/v1/status").await
    }

    /// All of a tenant's apps, or one.
    pub async fn apps(&self, tenant: TenantId, app: Option<&str>) -> Result<Vec<App>, Failure> {
        let one = app.map(|app| format!("&app={}", encode(app))).unwrap_or_default();
        self.get(&format!("/v1/apps?tenant={tenant}{one}")).await
    }

    /// A tenant's app of this name; of several cells the one that answers for it.
    pub async fn app(&self, tenant: TenantId, app: &str) -> Result<Option<App>, Failure> {
        let mut named = self.apps(tenant, Some(app)).await?.into_iter().filter(|found| found.app == app);
        let first = named.next();
        if let Some(cell) = first.as_ref().and_then(|it| it.cell.parse().ok()) {
            sealed::expect_name(cell, app);
        }
        for other in named {
            let cell = say::short(&other.cell);
            self.say.step(format!(
                "{app} has a second cell, {cell}, which receives no traffic. For details, run: bocage apps"
            ));
        }
        Ok(first)
    }

    /// The cell of an app, by the app's name, or by that cell's id as `bocage apps` shows it.
    pub async fn cell_of(&self, tenant: TenantId, app: &str) -> Result<CellId, Failure> {
        let mut found = self.app(tenant, app).await?;
        if found.is_none() {
            let is_meant = |found: &App| found.cell == app || say::short(&found.cell) == app;
            found = self.apps(tenant, None).await?.into_iter().find(is_meant);
        }
        let found = found.ok_or_else(|| {
            Failure::new(Exit::NotFound, "not-found", format!("app {app:?} was not found for your tenant on this node"))
                .next("list your apps with `bocage apps` or `bocage apps --deleted`, or check `bocage whoami`")
        })?;
        found.cell.parse().map_err(|error| nonsense(&format!("{error}")))
    }

    pub async fn app_status(&self, cell: CellId) -> Result<AppStatus, Failure> {
        self.get(&format!("/v1/cells/{cell}")).await
    }

    pub async fn full_status(&self, cell: CellId) -> Result<FullStatus, Failure> {
        self.get(&format!("/v1/cells/{cell}")).await
    }

    pub async fn plan(&self, policy: &Policy) -> Result<Plan, Failure> {
        let body = codec::encode(policy).0;
        read(&self.ask(Method::POST, "/v1/plan", body, ANSWER_MAX, Repeat::Safely).await?)
    }

    /// Brings bytes to the node, from where hosts fetch them.
    pub async fn upload(&self, hash: ContentHash, bytes: Bytes) -> Result<(), Failure> {
        let path = format!("/v1/content/{hash}");
        self.ask(Method::PUT, &path, bytes, DEPLOY_MAX, Repeat::Safely).await.map(drop)
    }

    /// Founds a cell. Repeated by nobody: look for the app first.
    pub async fn found(&self, by: &KeyFile, release: Signed<TenantCommand>) -> Result<Deployed, Failure> {
        let tenant = by.signed_genesis().expect("a tenant's key file has a genesis");
        let successions = (!by.successions.is_empty()).then(|| by.successions.clone());
        let body = codec::encode(&Founding { tenant, release, successions }).0;
        read(&self.ask(Method::POST, "/v1/apps", body, DEPLOY_MAX, Repeat::Never).await?)
    }

    /// Brings a signed command to a cell. Its op makes a repetition harmless.
    pub async fn submit(&self, cell: CellId, command: &Signed<TenantCommand>) -> Result<Applied, Failure> {
        let path = format!("/v1/cells/{cell}/commands");
        let body = codec::encode(command).0;
        read(&self.ask(Method::POST, &path, body, DEPLOY_MAX, Repeat::Safely).await?)
    }

    /// Brings papers to the roll; they prove themselves, so a repetition is harmless.
    pub async fn papers(&self, papers: &Papers) -> Result<(), Failure> {
        let body = codec::encode(papers).0;
        self.ask(Method::POST, "/v1/papers", body, ANSWER_MAX, Repeat::Safely).await.map(drop)
    }

    /// Tells the node, and by it the mesh, a word about keys.
    pub async fn tell(&self, word: &KeyWord) -> Result<(), Failure> {
        let body = codec::encode(word).0;
        self.ask(Method::PUT, "/v1/keys", body, ANSWER_MAX, Repeat::Safely).await.map(drop)
    }

    /// Gives the node its next certificate.
    pub async fn certificate(&self, certificate: &Signed<NodeCertificate>) -> Result<(), Failure> {
        let body = codec::encode(certificate).0;
        self.ask(Method::PUT, "/v1/certificate", body, ANSWER_MAX, Repeat::Safely).await.map(drop)
    }

    /// Asks and reads JSON.
    pub async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        read(&self.ask(Method::GET, path, Bytes::new(), ANSWER_MAX, Repeat::Safely).await?)
    }

    /// Has a cell make a capture of its app.
    pub async fn capture(&self, cell: CellId) -> Result<Captured, Failure> {
        let path = format!("/v1/cells/{cell}/capture");
        read(&self.ask(Method::POST, &path, Bytes::new(), ANSWER_MAX, Repeat::Never).await?)
    }

    /// Has a recovery carried out. Once it was, the same one is refused.
    pub async fn recover(&self, papers: &RecoveryPapers) -> Result<Recovered, Failure> {
        let body = codec::encode(papers).0;
        read(&self.ask(Method::POST, "/v1/recoveries", body, DEPLOY_MAX, Repeat::Never).await?)
    }

    /// Asks for bytes.
    pub async fn octets(&self, path: &str) -> Result<Bytes, Failure> {
        self.ask(Method::GET, path, Bytes::new(), DEPLOY_MAX, Repeat::Safely).await
    }

    /// Sends JSON once, to a node that may be gone before it could answer again.
    pub async fn put_once<T: DeserializeOwned>(&self, path: &str, value: &impl serde::Serialize) -> Result<T, Failure> {
        let body = serde_json::to_vec(value).expect("what we send is plain JSON").into();
        read(&self.ask(Method::PUT, path, body, DEPLOY_MAX, Repeat::Never).await?)
    }

    /// Sends JSON; the answer is empty.
    pub async fn put_json<T: serde::Serialize>(&self, path: &str, value: &T) -> Result<(), Failure> {
        let body = serde_json::to_vec(value).expect("what we send is plain JSON").into();
        self.ask(Method::PUT, path, body, ANSWER_MAX, Repeat::Safely).await.map(drop)
    }

    /// For requests that move or process much data.
    pub async fn post(&self, path: &str, body: Bytes, repeat: Repeat) -> Result<Bytes, Failure> {
        self.ask(Method::POST, path, body, if repeat == Repeat::Never { LONG_MAX } else { BATCH_MAX }, repeat).await
    }

    /// A small request that may be repeated.
    pub async fn call(&self, method: Method, path: &str, body: Bytes) -> Result<Bytes, Failure> {
        self.ask(method, path, body, ANSWER_MAX, Repeat::Safely).await
    }

    /// One quick attempt, for what is optional or has alternatives.
    pub async fn probe<T: DeserializeOwned>(&self, path: &str) -> Option<T> {
        read(&self.ask(Method::GET, path, Bytes::new(), ANSWER_MAX / 5, Repeat::Never).await.ok()?).ok()
    }

    /// One attempt at a request that the node may hold for `wait`.
    pub async fn long_poll<T: DeserializeOwned>(&self, path: &str, wait: Duration) -> Result<T, Failure> {
        read(&self.ask(Method::GET, path, Bytes::new(), wait + ANSWER_MAX / 5, Repeat::Never).await?)
    }

    /// The current release with the policy in force, to amend and submit.
    pub async fn current_release(&self, cell: CellId) -> Result<Release, Failure> {
        decode(&self.octets(&format!("/v1/cells/{cell}/release")).await?)
    }

    /// Turns a request into a byte stream.
    pub async fn upgrade(
        &self,
        path: &str,
        body: Bytes,
    ) -> Result<impl AsyncRead + AsyncWrite + Send + Unpin + use<>, Failure> {
        let (path, connection) = Box::pin(sealed::route(self, path)).await?;
        self.upgrade_on(connection, &path, body).await
    }

    pub async fn upgrade_on(
        &self,
        connection: Option<Connection>,
        path: &str,
        body: Bytes,
    ) -> Result<reqwest::Upgraded, Failure> {
        let asked = |audience| {
            let mut asked = self.asked(Method::POST, path, body.clone(), audience);
            asked.headers.push((header::CONNECTION, HeaderValue::from_static("upgrade")));
            asked.headers.push((header::UPGRADE, HeaderValue::from_static(bocage_api::sealed::PROTOCOL)));
            asked
        };
        let upgraded =
            async { self.open(connection, asked).await?.upgrade().await.map_err(|error| self.broken(error.into())) };
        upgraded.await.map_err(|failure| if is_read(&Method::POST, path) { failure.of_a_read() } else { failure })
    }

    /// Asks; the answer comes line by line.
    pub async fn stream(&self, path: &str) -> Result<Response<reqwest::Body>, Failure> {
        let (path, connection) = Box::pin(sealed::route(self, path)).await?;
        self.open(connection, |audience| self.asked(Method::GET, &path, Bytes::new(), audience))
            .await
            .map(Response::from)
            .map_err(Failure::of_a_read)
    }

    /// One attempt at the control node itself.
    pub async fn get_once<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        read(&self.attempt(None, &Method::GET, path, &Bytes::new(), ANSWER_MAX).await.map_err(Failure::of_a_read)?)
    }

    async fn attempt(
        &self,
        connection: Option<Connection>,
        method: &Method,
        path: &str,
        body: &Bytes,
        within: Duration,
    ) -> Result<Bytes, Failure> {
        let asked = |audience| self.asked(method.clone(), path, body.clone(), audience);
        let answer = connection::whole(self.send(connection, asked), within).await.map_err(|it| self.broken(it))?;
        if answer.status().is_success() { Ok(answer.into_body()) } else { Err(problem(&answer)) }
    }

    async fn send<'a>(
        &self,
        connection: Option<Connection>,
        asked: impl Fn(Option<Audience>) -> Asked<'a>,
    ) -> Result<reqwest::Response, Broken> {
        if let Some(connection) = connection {
            return Box::pin(connection.send(asked(None))).await;
        }
        match &self.target {
            Target::Https(remote) => Box::pin(remote.send(asked)).await,
            target => Box::pin(target::open(target, asked(None))).await,
        }
    }

    async fn open<'a>(
        &self,
        connection: Option<Connection>,
        asked: impl Fn(Option<Audience>) -> Asked<'a>,
    ) -> Result<reqwest::Response, Failure> {
        let answer = self.send(connection, asked).await.map_err(|broken| self.broken(broken))?;
        if answer.status().is_success() || answer.status().is_informational() {
            return Ok(answer);
        }
        let (parts, body) = Response::from(answer).into_parts();
        let body = http_body_util::BodyExt::collect(body).await.map(http_body_util::Collected::to_bytes);
        Err(problem(&Response::from_parts(parts, body.unwrap_or_default())))
    }

    async fn ask(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
        within: Duration,
        repeat: Repeat,
    ) -> Result<Bytes, Failure> {
        let began = Instant::now();
        // An attempt was cut off: whatever comes of the next ones, it may have been done.
        let mut open = false;
        loop {
            let result = match tokio::time::timeout(within, Box::pin(sealed::route(self, path))).await {
                Ok(Ok((path, connection))) => Box::pin(self.attempt(connection, &method, &path, &body, within)).await,
                Ok(Err(failure)) => Err(failure),
                Err(_) => Err(self.broken(Broken::Late(within)).of_a_read()),
            };
            let Err(failure) = result else { return result };
            let is_read = is_read(&method, path);
            let failure = if is_read { failure.of_a_read() } else { failure };
            open |= failure.exit == Exit::Indefinite && !is_read;
            if repeat == Repeat::Never || !failure.is_passing() || began.elapsed() > PATIENCE {
                return Err(if open { failure.after_an_open_attempt() } else { failure });
            }
            self.say.detail(format!("{}; retrying", failure.what));
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn asked<'a>(&self, method: Method, path: &'a str, body: Bytes, audience: Option<Audience>) -> Asked<'a> {
        self.say.detail(format!("{method} {path}"));
        let mut headers = Vec::new();
        if let Some(Signer { key, delegation }) = &self.signer {
            let scope = Scope { audience, delegation: delegation.clone() };
            headers
                .push((signing::AUTHORIZATION, signing::sign_within(scope, key, method.as_str(), path, &body, wall())));
            let login = key.genesis().and_then(|it| logins::find(it.tenant(), audience.map(|it| it.node)));
            headers.extend(login.and_then(|login| Some((PASS, to_text("", &login.access.pass).try_into().ok()?))));
        }
        headers.push((http::header::CONTENT_TYPE, http::HeaderValue::from_static(content_type(path))));
        Asked { method, path, host: None, headers, body }
    }

    fn broken(&self, broken: Broken) -> Failure {
        let target = self.target.to_string();
        let remedy = if let Target::Https(remote) = &self.target {
            remote.reset();
            if connection::may_use_proxy(target.trim_start_matches("https://")) {
                "check the HTTP proxy in HTTPS_PROXY, or list the node's host without its port in NO_PROXY"
            } else {
                "check your network; a node's endpoint is trusted only after: bocage login INVITE"
            }
        } else {
            "choose another node with --node, or start this one: bocage node run --dir DIR"
        };
        match broken {
            Broken::Connect(error) => {
                let what = format!("cannot connect to the node at {target}: {error}");
                Failure::new(Exit::Failed, Code::NoNode, what).next(remedy)
            }
            Broken::Lost(_) | Broken::Late(_) => {
                let what = format!("request to {target} failed: {broken}");
                Failure::new(Exit::Indefinite, Code::Lost, what)
                    .next("the change may or may not have been applied; check with: bocage status APP")
            }
        }
    }
}

/// Some reads are posted, because they have a body or open a stream.
fn is_read(method: &Method, path: &str) -> bool {
    let route = path.split('?').next().unwrap_or_default();
    method == Method::GET
        || ["/v1/plan", "/v1/bill", "/v1/earnings"].contains(&route)
        || ["/capture", "/tree", "/connect", "/domains/check"].iter().any(|end| route.ends_with(end))
}

/// What the API reads at a path.
fn content_type(path: &str) -> &'static str {
    match path {
        "/v1/offer" | "/v1/drain" | "/v1/leave" => "application/json",
        _ if path.starts_with("/v1/content/") => "application/octet-stream",
        _ => "application/cbor",
    }
}

fn problem(answer: &Response<Bytes>) -> Failure {
    if let Ok(problem) = serde_json::from_slice::<Problem>(answer.body()) {
        return Failure::of(problem);
    }
    let text = String::from_utf8_lossy(answer.body());
    let text: String = text.trim().chars().take(300).collect();
    Failure::new(Exit::Failed, Code::NoControl, format!("the node returned {}: {text}", answer.status()))
        .next("check that --node is the control API address and not the edge address")
}

pub fn read<T: DeserializeOwned>(body: &[u8]) -> Result<T, Failure> {
    serde_json::from_slice(body).map_err(|error| nonsense(&error.to_string()))
}

pub fn decode<T: for<'b> minicbor::Decode<'b, ()>>(body: &[u8]) -> Result<T, Failure> {
    codec::decode("response", body).map_err(|error| nonsense(&error.to_string()))
}

fn nonsense(why: &str) -> Failure {
    Failure::new(Exit::Failed, "other-version", format!("cannot parse the node's response: {why}"))
        .next("compare the CLI's version (`bocage --version`) with the node's (GET /version)")
}

/// Text as one value in a query or segment of a path.
pub fn encode(text: &str) -> String {
    use std::fmt::Write as _;
    let mut out = String::with_capacity(text.len());
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-._~".contains(&byte) {
            out.push(char::from(byte));
        } else {
            write!(out, "%{byte:02X}").expect("a String takes every byte");
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_text_is_one_value_in_a_query() {
        assert_eq!(encode("a b/ü&=#"), "a%20b%2F%C3%BC%26%3D%23");
    }

    #[tokio::test]
    async fn a_command_that_was_cut_off_once_is_not_said_to_have_failed_for_certain() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = Target::Tcp(listener.local_addr().unwrap().to_string());
        // The node takes the command, and is gone before it answers and after.
        let node = tokio::spawn(async move {
            let (stream, _) = listener.accept().await.unwrap();
            stream.readable().await.unwrap();
        });
        let say = Say { format: crate::say::Format::Json, quiet: true, verbose: 0 };
        let control = Control { target, signer: None, say };
        let failure = control.put_json("/v1/offer", &1).await.unwrap_err();
        node.await.unwrap();
        assert_eq!((failure.exit, failure.code.as_str()), (Exit::Indefinite, "lost"), "{}", failure.what);
    }
}
