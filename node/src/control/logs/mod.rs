//! What an app prints, from all nodes that run it: this node's own lines, and those that it fetches from its peers.
mod merge;

use std::{collections::BTreeMap, convert::Infallible, future::ready, sync::Arc, time::Duration};

use axum::{
    Extension,
    body::Body,
    extract::{OriginalUri, Path, Query, State},
    http::{HeaderMap, HeaderValue},
    response::{IntoResponse as _, Response},
};
use bocage_protocol::{
    cell::history::Location,
    codec::{self, Blob},
    command::{Command, Reply},
    id::{CellId, NodeId},
};
use bocage_task::blocking;
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use minicbor::{Decode, Encode};
use serde::Deserialize;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    sync::{Semaphore, broadcast::error::RecvError, mpsc},
    time::timeout,
};

use super::{
    Control,
    auth::AUTHORIZATION,
    routes::{Known, No, describe, hosted, must_be_tenant},
    trees::Hosted,
};
use crate::{
    handle::Ask,
    history::{
        log_copies,
        logs::{copied, missing, stored},
    },
    runtime::LogLine,
    time,
    transport::{Mesh, MeshStream, Purpose},
};

/// Lines on their way to one reader; a slow one slows its sources, and they drop their oldest.
const LINES_MAX: usize = 256;
/// A longer line is cut by the runtime; this is what a peer may send us.
const LINE_BYTES_MAX: u64 = 64 << 10;
/// A peer that does not answer so long is left out.
const PEER_MAX: Duration = Duration::from_secs(3);

/// A peer that pauses this long within its stored lines counts as not answering.
const SILENCE_MAX: Duration = Duration::from_secs(15);
/// Lines that each node sends unless a start time is given.
const TAIL_LINES_MAX: usize = 1_000;
/// Readers that hold an app's stored lines in memory at once, with a start time and as many without. Others wait.
const READERS_MAX: usize = 8;
/// Separate, so that slow readers of long logs do not hold up those of the last lines.
static READERS: [Semaphore; 2] = [const { Semaphore::const_new(READERS_MAX) }; 2];
/// A reader that takes longer over its stored lines is cut off.
const READER_MAX: Duration = Duration::from_mins(2);

#[derive(Clone, Copy, Deserialize)]
pub(super) struct How {
    #[serde(default)]
    follow: bool,
    since: Option<u64>,
    /// Adds a line with the key `unanswered` for each node that does not answer, or stops answering.
    #[serde(default)]
    notices: bool,
}

/// Lines of an app, one JSON object each.
pub(super) async fn logs(
    State(control): State<Arc<Control>>,
    known: Known,
    Path(cell): Path<CellId>,
    Query(how): Query<How>,
    OriginalUri(uri): OriginalUri,
    headers: HeaderMap,
) -> Result<Response, No> {
    let asked = codec::encode(&Asked {
        cell,
        follow: how.follow,
        since: how.since,
        copies: Some(true),
        path: uri.path_and_query().map_or_else(String::new, ToString::to_string),
        authorization: headers.get(AUTHORIZATION).and_then(|value| value.to_str().ok().map(str::to_owned)),
    });
    // Logs matter most in an outage, so a node of the app does not wait for a quorum.
    let description = match (timeout(PEER_MAX, describe(&control, known, cell)).await, hosted(&control, cell).await?) {
        (Ok(Ok(current)), _) => Arc::new(current),
        (_, Some(last)) => last,
        (_, None) => Arc::new(describe(&control, known, cell).await?),
    };
    must_be_tenant(known, description.tenant)?;
    // An instance that failed or moved has lost its lease, but its node is usually a voter and still has the output.
    let voters = description.members.iter().filter(|member| member.votes).map(Location::from);
    let hosts: BTreeMap<_, _> =
        voters.chain(description.leases.iter().map(Location::from)).map(|it| (it.node, it)).collect();
    let sources = hosts.into_values().map(|host| {
        let ((lines, mut gathered), control, asked) = (mpsc::channel(LINES_MAX), control.clone(), asked.clone());
        let node = host.node;
        tokio::spawn(async move {
            if node == control.me {
                own(&control, cell, how, true, &lines).await;
            } else if of_peer(&control.mesh, node, &asked, how.follow, &lines).await.is_none() && how.notices {
                let Location { operator, site, .. } = host;
                let notice =
                    serde_json::json!({ "unanswered": { "node_id": node, "operator": operator, "site": site } });
                let _ = lines.send(format!("{notice}\n").into()).await;
            }
        });
        stream::poll_fn(move |cx| gathered.poll_recv(cx)).map(move |line| (node, line))
    });
    let mut merge = merge::Merge::default();
    let body = stream::select_all(sources).filter(move |(node, line)| ready(merge.is_new(*node, line)));
    let body = body.map(|(_, line)| Ok::<_, Infallible>(line));
    Ok(([("content-type", "application/jsonl")], Body::from_stream(body)).into_response())
}

/// Takes another node's newest lines.
pub(super) async fn copy(host: Hosted, Extension(peer): Extension<NodeId>, batch: Bytes) {
    log_copies::receive(&host, peer, &batch).await;
}

async fn own(control: &Control, cell: CellId, how: How, with_copies: bool, lines: &mpsc::Sender<Bytes>) {
    let (turn, folder) = (READERS[usize::from(how.since.is_some())].acquire().await, control.folder.clone());
    let (mut past, copies) =
        blocking(move || (stored(&folder, cell), with_copies.then(|| copied(&folder, cell)))).await;
    let (tail, mut news) = control.logs.follow(cell);
    past.extend(missing(tail, &past));
    past.extend(copies.unwrap_or_default());
    past.sort_by_key(|line| line.at);
    let skipped = if how.since.is_some() { 0 } else { past.len().saturating_sub(TAIL_LINES_MAX) };
    let past: Vec<_> =
        past.into_iter().skip(skipped).filter(|line| Some(line.at.0) >= how.since).map(|line| json(&line)).collect();
    let turn = (past.len() > TAIL_LINES_MAX).then_some(turn);
    let send = async {
        for line in past {
            lines.send(line).await.ok()?;
        }
        Some(())
    };
    let sent = if turn.is_some() { timeout(READER_MAX, send).await.ok().flatten() } else { send.await };
    drop(turn);
    if sent.is_none() || !how.follow {
        return;
    }
    loop {
        let line = tokio::select! {
            line = news.recv() => line,
            () = lines.closed() => return,
        };
        match line {
            Ok(line) => {
                if lines.send(json(&line)).await.is_err() {
                    return;
                }
            }
            Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => return,
        }
    }
}

fn json(line: &LogLine) -> Bytes {
    let mut text = serde_json::to_vec(line).unwrap_or_default();
    text.push(b'\n');
    text.into()
}

/// What a node asks another: lines of an app, for the tenant who signed, or for itself if it hosts the app too.
#[derive(Debug, Encode, Decode)]
struct Asked {
    #[n(0)]
    cell: CellId,
    #[n(1)]
    follow: bool,
    /// The path that the tenant signed.
    #[n(2)]
    path: String,
    /// The tenant's signature; none when he asked through his own node's socket.
    #[n(3)]
    authorization: Option<String>,
    /// Milliseconds since the Unix epoch.
    #[n(4)]
    since: Option<u64>,
    /// Also its copies of other nodes' lines. An older node would show those twice, and does not ask.
    #[n(5)]
    copies: Option<bool>,
}

/// A request is no longer.
const ASKED_BYTES_MAX: usize = 4 << 10;

/// Fetches a peer's lines until either side closes. `None`: some may be missing.
async fn of_peer(mesh: &Mesh, host: NodeId, asked: &Blob, follow: bool, lines: &mpsc::Sender<Bytes>) -> Option<()> {
    let mut stream = timeout(PEER_MAX, mesh.open(host, Purpose::Logs)).await.ok()?.ok()?;
    // Probing ends the link to a dead peer well before the timeout.
    let _probing = (!follow).then(|| mesh.watch(host));
    stream.write_all(&u16::try_from(asked.len()).ok()?.to_be_bytes()).await.ok()?;
    stream.write_all(asked).await.ok()?;
    stream.flush().await.ok()?;
    let mut reader = BufReader::new(stream);
    loop {
        let mut line = Vec::new();
        let mut rest = (&mut reader).take(LINE_BYTES_MAX);
        let read = tokio::select! {
            read = rest.read_until(b'\n', &mut line) => read.ok()?,
            () = tokio::time::sleep(SILENCE_MAX), if !follow => return None,
            () = lines.closed() => return Some(()),
        };
        if read == 0 {
            return (!follow && mesh.is_up(host)).then_some(());
        }
        line.ends_with(b"\n").then_some(())?;
        lines.send(line.into()).await.ok()?;
    }
}

/// Answers peers that ask for an app's lines.
pub async fn serve_peers(control: Arc<Control>) {
    let Some(mut incoming) = control.mesh.acceptor(Purpose::Logs) else { return };
    while let Some((from, stream)) = incoming.recv().await {
        let control = Arc::clone(&control);
        tokio::spawn(async move {
            let _ = answer(from, stream, &control).await;
        });
    }
}

async fn answer(from: NodeId, mut stream: MeshStream, control: &Control) -> std::io::Result<()> {
    let asked = timeout(PEER_MAX, async {
        let len = usize::from(stream.read_u16().await?);
        let mut asked = vec![0; len.min(ASKED_BYTES_MAX)];
        stream.read_exact(&mut asked).await?;
        Ok::<_, std::io::Error>(asked)
    });
    let Ok(asked) = codec::decode::<Asked>("request for logs", &asked.await??) else { return Ok(()) };
    if !may_read(from, &asked, control).await {
        return stream.shutdown().await;
    }
    let (lines, mut gathered) = mpsc::channel(LINES_MAX);
    let source = own(
        control,
        asked.cell,
        How { follow: asked.follow, since: asked.since, notices: false },
        asked.copies == Some(true),
        &lines,
    );
    tokio::pin!(source);
    let mut ended = false;
    loop {
        let line = tokio::select! {
            () = &mut source, if !ended => {
                ended = true;
                continue;
            }
            line = gathered.recv() => line,
            // The peer has nothing more to say: this ends when it, or its link, has gone.
            _ = stream.read_u8() => return Ok(()),
            () = std::future::ready(()), if ended => gathered.try_recv().ok(),
        };
        let Some(line) = line else { return stream.shutdown().await };
        stream.write_all(&line).await?;
        stream.flush().await?;
    }
}

/// Who hosts an app can read what it prints; its tenant may, wherever he asks.
async fn may_read(from: NodeId, asked: &Asked, control: &Control) -> bool {
    let reply = control.node.ask(Ask::within(PEER_MAX), Command::Cells(Some(asked.cell))).await;
    let Ok(Reply::Cells(cells)) = reply else { return false };
    let Some(description) = cells.first() else { return false };
    if description.is_hosted_by(from) {
        return true;
    }
    let Some(authorization) = &asked.authorization else { return false };
    let Ok(value) = HeaderValue::from_str(authorization) else { return false };
    let headers = HeaderMap::from_iter([(AUTHORIZATION, value)]);
    let caller = control.door.check(&headers, "GET", &asked.path, b"", time::trusted(), &control.node.keyring());
    let (path, query) = asked.path.split_once('?').unwrap_or((&asked.path, ""));
    let signed_for_this = path == format!("/v1/cells/{}/logs", asked.cell)
        && (!asked.follow || query.split('&').any(|pair| pair == "follow=true"));
    signed_for_this
        && super::sealed::refuse_downgrade(control, &asked.path).await.is_ok()
        && caller.is_ok_and(|caller| caller.is_tenant(description.tenant))
}
