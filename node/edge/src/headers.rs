//! Headers that an edge reads, sets and takes away.
use std::{cell::RefCell, time::Duration};

use bocage_node_core::runtime::Rested;
use bocage_protocol::id::{CellId, InstanceId, NodeId, TraceId};
use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, header};

/// A client names a request that it may repeat.
pub(super) const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");
/// W3C trace context.
const TRACEPARENT: HeaderName = HeaderName::from_static("traceparent");
/// Which node's instance answered: for people.
pub(super) const NODE: HeaderName = HeaderName::from_static("x-bocage-node");
/// From edge to edge: which instance is meant.
pub(super) const INSTANCE: HeaderName = HeaderName::from_static("x-bocage-instance");
/// From edge to edge: the idle time-out in milliseconds.
const LEFT: HeaderName = HeaderName::from_static("x-bocage-left-ms");
/// From edge to edge: the instance did not answer; whether the guest saw anything.
pub(super) const REFUSED: HeaderName = HeaderName::from_static("x-bocage-refused");

/// Beside [`REFUSED`]: the instance runs, but is past its admission limit.
pub(super) const BUSY: HeaderName = HeaderName::from_static("x-bocage-busy");
/// Beside [`NODE`]: the node made this error, and not the app.
pub(super) const PROBLEM: HeaderName = HeaderName::from_static("x-bocage-problem");

pub(super) const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
pub(super) const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

/// The value of [`NODE`].
pub(super) struct NodeName(HeaderValue);

impl From<NodeId> for NodeName {
    fn from(node: NodeId) -> Self {
        Self(node.short().try_into().expect("base32 is valid in a header"))
    }
}

/// The client's trace, or a new one; the header is set for whoever comes next.
pub(super) fn trace(headers: &mut HeaderMap) -> TraceId {
    let given = headers.get(TRACEPARENT).and_then(|value| value.to_str().ok()).and_then(parse_traceparent);
    if let Some(trace) = given {
        return trace;
    }
    let Some((trace, value)) = new_trace() else { return TraceId::default() };
    headers.insert(TRACEPARENT, value);
    trace
}

/// One system call and one allocation serve many requests.
fn new_trace() -> Option<(TraceId, HeaderValue)> {
    const BLANK: [u8; 55] = *b"00-00000000000000000000000000000000-0000000000000000-00";
    const BATCH: usize = 64;
    thread_local!(static UNUSED: RefCell<Vec<(TraceId, HeaderValue)>> = const { RefCell::new(Vec::new()) });
    UNUSED.with_borrow_mut(|unused| {
        if unused.is_empty() {
            let (mut ids, mut texts) = (vec![[0; 24]; BATCH], vec![BLANK; BATCH]);
            getrandom::fill(ids.as_flattened_mut()).ok()?;
            for (id, text) in ids.iter().zip(&mut texts) {
                data_encoding::HEXLOWER.encode_mut(&id[..16], &mut text[3..35]);
                data_encoding::HEXLOWER.encode_mut(&id[16..], &mut text[36..52]);
            }
            let mut texts = Bytes::from(texts.into_flattened());
            for id in ids {
                let mut value = HeaderValue::from_maybe_shared(texts.split_to(BLANK.len())).ok()?;
                // Keeps it out of HTTP/2's header table, where it would evict the fields that repeat.
                value.set_sensitive(true);
                unused.push((TraceId(*id.first_chunk()?), value));
            }
        }
        unused.pop()
    })
}

fn parse_traceparent(text: &str) -> Option<TraceId> {
    let mut parts = text.split('-');
    let (version, trace, span) = (parts.next()?, parts.next()?, parts.next()?);
    if version.len() != 2 || version == "ff" || trace.len() != 32 || span.len() != 16 {
        return None;
    }
    let mut bytes = [0; 16];
    data_encoding::HEXLOWER.decode_mut(trace.as_bytes(), &mut bytes).ok()?;
    (bytes != [0; 16]).then_some(TraceId(bytes))
}

/// Addresses a request to an instance on a peer.
pub(super) fn address(headers: &mut HeaderMap, instance: InstanceId, left: Duration) {
    if let Some((_, value)) = last_address(|it| it.0 == instance, || Some(address_of(instance))) {
        headers.insert(INSTANCE, value);
    }
    headers.insert(LEFT, HeaderValue::from(u64::try_from(left.as_millis()).unwrap_or(u64::MAX)));
}

/// Whom a peer's edge means, and how long it waits; takes both headers away.
pub(super) fn addressed(headers: &mut HeaderMap) -> Option<(InstanceId, Duration)> {
    let named = headers.remove(INSTANCE)?;
    let parse = || {
        let (cell, number) = named.to_str().ok()?.split_once('/')?;
        let instance = InstanceId { cell: cell.parse::<CellId>().ok()?, number: number.parse().ok()? };
        Some(address_of(instance))
    };
    let (instance, _) = last_address(|it| it.1 == named, parse)?;
    let left = headers.remove(LEFT)?.to_str().ok()?.parse().ok()?;
    Some((instance, Duration::from_millis(left)))
}

type Address = (InstanceId, HeaderValue);

fn address_of(instance: InstanceId) -> Address {
    (instance, format!("{}/{}", instance.cell, instance.number).try_into().expect("an id is valid in a header"))
}

/// Most of a busy thread's requests are for the same instance as the one before.
fn last_address(fits: impl FnOnce(&Address) -> bool, make: impl FnOnce() -> Option<Address>) -> Option<Address> {
    thread_local!(static LAST: RefCell<Option<Address>> = const { RefCell::new(None) });
    LAST.with_borrow_mut(|last| {
        if !last.as_ref().is_some_and(fits) {
            *last = make();
        }
        last.clone()
    })
}

/// What an answer shall carry: who gave it and, where its guest has read what may not be current, how old that may be, in whole
/// seconds and rounded up (RFC 9111, 5.1).
pub(super) fn answered_by<B>(response: &mut http::Response<B>, node: &NodeName) {
    let rested = response.extensions().get::<Rested>().copied();
    let is_problem = response.extensions().get::<bocage_protocol::refusal::Refusal>().is_some();
    let headers = response.headers_mut();
    if let Some(Rested(age)) = rested {
        headers.insert(header::AGE, HeaderValue::from(age.as_secs() + u64::from(age.subsec_nanos() > 0)));
    }
    sanitise(headers);
    if is_problem {
        headers.insert(PROBLEM, HeaderValue::from_static("true"));
    }
    headers.insert(NODE, node.0.clone());
}

/// Removes the fields of one connection (RFC 9110, 7.6.1) and those that only edges may set.
pub(super) fn sanitise(headers: &mut HeaderMap) {
    let is_private = |name: &str| {
        name.starts_with("x-bocage-")
            || matches!(
                name,
                "connection"
                    | "keep-alive"
                    | "proxy-connection"
                    | "te"
                    | "transfer-encoding"
                    | "upgrade"
                    | "http2-settings"
            )
    };
    if !headers.keys().any(|name| is_private(name.as_str())) {
        return;
    }
    let listed: Vec<String> =
        list(headers, header::CONNECTION).filter(|name| !is_private(name)).map(str::to_ascii_lowercase).collect();
    remove_if(headers, |name| is_private(name) || listed.iter().any(|it| it == name));
}

pub(super) fn remove_if(headers: &mut HeaderMap, unwanted: impl Fn(&str) -> bool) {
    let names: Vec<HeaderName> = headers.keys().filter(|name| unwanted(name.as_str())).cloned().collect();
    for name in names {
        headers.remove(name);
    }
}

/// The elements of a comma-separated field, over all its lines. An element that is not UTF-8 is empty.
pub(super) fn list(headers: &HeaderMap, name: HeaderName) -> impl DoubleEndedIterator<Item = &str> {
    let elements = headers.get_all(name).into_iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    elements.map(|element| str::from_utf8(element).unwrap_or_default().trim())
}
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_instance_is_addressed_and_read_back() {
        let instance = InstanceId { cell: CellId::of(b"c"), number: 3 };
        let mut headers = HeaderMap::new();
        address(&mut headers, instance, Duration::from_millis(1_500));
        address(&mut HeaderMap::new(), InstanceId { number: 4, ..instance }, Duration::ZERO);
        assert_eq!(addressed(&mut headers), Some((instance, Duration::from_millis(1_500))));
        assert!(headers.is_empty());
    }

    #[test]
    fn an_answer_that_rests_on_old_state_says_how_old_rounded_up_and_no_other_does() {
        let aged = |rested: Option<u64>| {
            let mut response = http::Response::new(());
            if let Some(ms) = rested {
                response.extensions_mut().insert(Rested(Duration::from_millis(ms)));
            }
            answered_by(&mut response, &NodeId::default().into());
            response.headers().get(header::AGE).map(|age| age.to_str().unwrap().to_owned())
        };
        assert_eq!(aged(Some(61_001)).as_deref(), Some("62"));
        assert_eq!(aged(Some(2_000)).as_deref(), Some("2"));
        assert_eq!(aged(Some(0)).as_deref(), Some("0"));
        assert_eq!(aged(None), None);
    }

    #[test]
    fn a_trace_is_continued_or_begun() {
        let mut headers = HeaderMap::new();
        let begun = trace(&mut headers);
        assert_eq!(trace(&mut headers), begun, "the header names it from now on");
        headers.insert(TRACEPARENT, HeaderValue::from_static("garbage"));
        assert_ne!(trace(&mut headers), begun);
    }
}
