//! Finds the cell and the bucket that an S3 request is for.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use bocage_container::BUCKET_HOST;
use bocage_edge::{BodyInterrupted, Directed, Storage};
use bocage_protocol::{
    birth::host_of,
    cell::Description,
    command::{Command, Reply},
    id::{NodeId, TenantId},
    outbound::address_in,
    refusal::{Code, Refusal},
};
use bocage_s3::{access_key_id, error, error_response};
use bocage_task::lock;
use futures::future::{BoxFuture, join_all};
use http::{Request, Response, StatusCode};

use super::{Buckets, POOL, cell::Cell, dedicated, delegate, keys::KeyId, peers};
use crate::runtime::Body;

const DEMO_ZONE: &str = "localhost";
/// A demo's node waits this long for a peer to say which buckets it has.
const LOCATE_MAX: Duration = Duration::from_secs(3);

pub(crate) struct Router(pub(super) Arc<Buckets>);

impl Storage for Router {
    fn recognises(&self, request: &Request<Body>) -> bool {
        key_of(request).is_some()
    }

    fn direct<'a>(&'a self, name: &'a str, request: Request<Body>) -> BoxFuture<'a, Directed> {
        Box::pin(async move {
            let (buckets, zone) = (&self.0, self.0.zone());
            let is_bare = address_in(name).is_some()
                || node_of_endpoint(name, zone).is_some()
                || name == DEMO_ZONE
                || below(name, DEMO_ZONE).is_some_and(|it| !it.contains('.'));
            let request = if is_bare { bocage_s3::peek_form(request).await } else { request };
            let bucket = virtual_bucket(&request, zone, None);
            let route = match key_of(&request) {
                Some((id, key)) if key.is_tenant_wide => {
                    return Directed::Answered(match delegate::endpoint(buckets, key.tenant, &id).await {
                        Ok(endpoint) => endpoint.serve(request, bucket).await,
                        Err(error) => error_response(error),
                    });
                }
                // At another tenant's hostname, the key is left for that app to reject.
                Some((_, key)) if buckets.belongs_to_another(name, key.tenant) => None,
                Some((_, key)) => Some(buckets.hostname(&key.app, key.tenant)),
                None if is_bare && access_key_id(&request).is_some() => {
                    return Directed::Answered(error_response(error::unknown_key()));
                }
                None if is_bare => {
                    let bucket = bucket.unwrap_or_else(|| first_segment(&request).into());
                    buckets.locate_only(&bucket).await
                }
                None => bucket.and_then(|bucket| Some(name.strip_prefix(&bucket)?.strip_prefix('.')?.to_owned())),
            };
            Directed::Route(route, request)
        })
    }

    fn translate(&self, response: Response<Body>) -> Response<Body> {
        let Some(refusal) = response.extensions().get::<Refusal>() else { return response };
        error_response(match response.status() {
            StatusCode::REQUEST_TIMEOUT => error::custom(StatusCode::BAD_REQUEST, "RequestTimeout", &refusal.detail),
            _ if response.extensions().get::<BodyInterrupted>().is_some() => {
                error::custom(StatusCode::BAD_REQUEST, "IncompleteBody", &refusal.detail)
            }
            _ => s3_error(refusal),
        })
    }
}

pub(super) fn s3_error(refusal: &Refusal) -> bocage_s3::Error {
    match refusal.code {
        Code::NotFound => error::no_bucket(),
        Code::Invalid | Code::Unsupported => error::custom(StatusCode::BAD_REQUEST, "InvalidRequest", &refusal.detail),
        _ => error::unavailable(&refusal.detail),
    }
}

pub(super) fn key_of<B>(request: &Request<B>) -> Option<(String, KeyId)> {
    let id = access_key_id(request)?;
    KeyId::parse(&id).map(|key| (id, key))
}

pub(super) fn below<'a>(name: &'a str, parent: &str) -> Option<&'a str> {
    name.strip_suffix(parent)?.strip_suffix('.')
}

/// A node's own hostname for tenant-wide keys. It has one label, so it is no app's.
pub(crate) fn endpoint_of(node: NodeId, zone: &str) -> String {
    format!("s3-{node}.{zone}")
}

pub(crate) fn node_of_endpoint(name: &str, zone: &str) -> Option<NodeId> {
    below(name, zone)?.strip_prefix("s3-")?.parse().ok()
}

fn first_segment(request: &Request<Body>) -> &str {
    request.uri().path().split('/').nth(1).unwrap_or_default()
}

/// The bucket that the hostname names, or `None` for a path-style request.
pub(super) fn virtual_bucket(request: &Request<Body>, zone: &str, app: Option<&Description>) -> Option<String> {
    let (name, own) = (request.uri().host()?.trim_end_matches('.').to_ascii_lowercase(), app.and_then(dedicated));
    let labels: Vec<_> = below(&name, zone).into_iter().flat_map(|rest| rest.rsplitn(3, '.')).collect();
    let bucket = match labels[..] {
        [_, app, bucket] => Some(bucket).filter(|_| app == bucket || app == POOL),
        // Only public links may leave out the bucket. For a client, the keys `a` and `BUCKET/a` would collide.
        [_, _] => own.filter(|own| {
            request.method().is_safe() && access_key_id(request).is_none() && first_segment(request) != *own
        }),
        _ if node_of_endpoint(&name, zone).is_some() => None,
        _ if app.is_some_and(|app| app.domains.contains(&name)) => own,
        _ => below(&name, BUCKET_HOST).or(below(&name, DEMO_ZONE)),
    };
    bucket.map(Into::into)
}

impl Buckets {
    pub(super) fn hostname(&self, app: &str, tenant: TenantId) -> String {
        host_of(app, tenant, self.zone())
    }

    fn belongs_to_another(&self, name: &str, tenant: TenantId) -> bool {
        let named = below(name, self.zone()).and_then(|rest| rest.rsplit_once('.')?.1.parse::<TenantId>().ok());
        named.is_some_and(|named| named != tenant)
    }

    /// An unsigned request to an edge's address names no tenant. A demo serves it if it finds one such bucket.
    async fn locate_only(self: &Arc<Self>, bucket: &str) -> Option<String> {
        let mut found = self.locate(bucket, true).await;
        if found.is_empty() {
            found = self.locate_at_peers(bucket, true).await;
        }
        found.pop_first().filter(|_| found.is_empty())
    }

    fn may_locate(&self, bucket: &str) -> bool {
        self.zone() == DEMO_ZONE && bocage_s3::is_bucket_name(bucket)
    }

    pub(super) async fn locate(self: &Arc<Self>, bucket: &str, asks_peers: bool) -> BTreeSet<String> {
        let mut found = if asks_peers { self.locate_at_peers(bucket, false).await } else { BTreeSet::new() };
        let apps: Vec<_> =
            if self.may_locate(bucket) { lock(&self.apps).values().cloned().collect() } else { Vec::new() };
        for app in apps.into_iter().filter(|app| app.removed.is_none()) {
            let is_here = match dedicated(&app) {
                Some(name) => name == bucket,
                None => (bocage_s3::summarise(Cell::new(self, &app, None), bucket).await)
                    .is_ok_and(|all| all.iter().any(|it| it.bucket == bucket)),
            };
            found.extend(is_here.then(|| self.hostname(&app.app, app.tenant)));
        }
        found
    }

    async fn locate_at_peers(self: &Arc<Self>, bucket: &str, asks_peers: bool) -> BTreeSet<String> {
        let mut peers = Vec::<NodeId>::new();
        if self.may_locate(bucket)
            && let Ok(Reply::Status(status)) = self.host.apps.ask(Command::Status).await
        {
            peers.extend(status.peers.iter().map(|peer| peer.node));
        }
        let ask = |peer| async move {
            let asked =
                self.ask_value::<Vec<String>>(peer, peers::Request::Locate { bucket: bucket.into(), asks_peers });
            tokio::time::timeout(LOCATE_MAX, asked).await.ok()?.ok()
        };
        join_all(peers.into_iter().map(ask)).await.into_iter().flatten().flatten().collect()
    }
}
