//! Sends a request to an instance on another node.
use std::time::Duration;

use bocage_node_core::runtime::Activity;
use bocage_protocol::{
    id::NodeId,
    refusal::{Code, Refusal},
    route::Target,
};
use http::{Request, header};

use crate::{
    Peers,
    body::{self, Body, Keeping},
    entry::Tried,
    headers,
    pool::{Pool, SendError, Sender},
    problem::problem,
    spool::Spool,
};

/// A connection that takes longer to open counts as failed: the link is dead or the peer is overloaded.
const OPEN_MAX: Duration = Duration::from_secs(2);
/// The instance's node enforces the idle time-out. This edge waits this much longer, in case that node does not.
const IDLE_MARGIN: Duration = Duration::from_secs(30);

pub(super) struct Forwarder {
    peers: Box<dyn Peers>,
    pool: Pool,
    spool: Spool,
}

impl Forwarder {
    pub(super) fn new(peers: impl Peers) -> Self {
        Self { peers: Box::new(peers), pool: Pool::default(), spool: Spool::default() }
    }

    pub(super) fn is_linked(&self, peer: NodeId) -> bool {
        self.peers.is_linked(peer)
    }

    /// Resolves with the response head.
    pub(super) async fn send(&self, target: &Target, mut request: Request<Body>, idle: Duration) -> Tried {
        let probing = self.peers.probe(target.node);
        let sender = match self.pool.connected(&*self.peers, target.node) {
            Some(sender) => sender,
            None => match Box::pin(tokio::time::timeout(OPEN_MAX, self.pool.sender(&*self.peers, target.node))).await {
                Ok(Ok(sender)) => sender,
                Ok(Err(error)) => return untouched(&error.to_string()),
                Err(_) => return untouched("the peer did not accept the request in time"),
            },
        };
        let has_flow_control = matches!(sender, Sender::Http2(_));
        headers::address(request.headers_mut(), target.instance, idle);
        let activity = Activity::new(idle + IDLE_MARGIN);
        let timer = activity.clone();
        let has_body = !http_body::Body::is_end_stream(request.body());
        let sent = Box::pin(async move { timer.bound(sender.send(request.map(|body| timer.watch(body)))).await });
        // In a task, so that a client's hang-up does not reset the stream before the guest has read the body.
        let sent = if has_body { tokio::spawn(sent).await } else { Ok(sent.await) };
        let mut response = match sent {
            Ok(Some(Ok(response))) => response,
            Ok(Some(Err(SendError { cause, untouched: true }))) => return untouched(&cause.to_string()),
            Ok(Some(Err(SendError { cause, untouched: false }))) => {
                let detail = format!("the instance stopped responding ({cause}); the outcome is unknown");
                return Tried::Failed {
                    perhaps_done: true,
                    why: problem(&Refusal::indefinite(Code::Unreachable, detail)),
                };
            }
            Ok(None) | Err(_) => {
                return Tried::Answered(problem(&Refusal::indefinite(
                    Code::Timeout,
                    "the instance did not answer in time",
                )));
            }
        };
        response.headers_mut().remove(header::CONNECTION);
        *response.version_mut() = http::Version::default();
        // Nodes of release 0.1.0 pass on a guest's copy of this header, but they name themselves in a guest's response.
        if let Some(refused) = response.headers_mut().remove(headers::REFUSED)
            && !response.headers().contains_key(headers::NODE)
        {
            return Tried::Failed { perhaps_done: refused != "untouched", why: response };
        }
        Tried::Answered(response.map(|body| {
            let body = Body::new(Keeping::new(body, probing));
            if has_flow_control { body::relay(body, activity) } else { self.spool.take(target.node, body) }
        }))
    }
}

fn untouched(why: &str) -> Tried {
    Tried::Failed {
        perhaps_done: false,
        why: problem(&Refusal::definite(
            Code::Unreachable,
            format!("the node that runs the app cannot be reached ({why})"),
        )),
    }
}
