//! The apps that this node must not serve, forward or resolve.

use std::{
    collections::{BTreeMap, BTreeSet},
    pin::Pin,
    task::{Context, Poll},
};

use bocage_protocol::{
    id::{CellId, TenantId},
    refusal::{Code, Refusal},
    route::AppRoute,
};
use bytes::Bytes;
use http::Response;
use http_body::SizeHint;
use tokio::sync::watch;

use crate::body::{Body, BoxError, Polled, is_short};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Denylist {
    /// Those that the hoster has blocked, each with the reason.
    pub tenants: BTreeMap<TenantId, String>,
    /// Those that the hoster refuses, by name, each with the reason.
    pub apps: BTreeMap<TenantId, BTreeMap<String, String>>,
    /// The apps on this node that are refused or held.
    pub cells: BTreeSet<CellId>,
}

impl Denylist {
    /// The hoster's reason for refusing an app.
    #[must_use]
    pub fn reason(&self, tenant: TenantId, app: &str) -> Option<&str> {
        self.apps.get(&tenant).and_then(|apps| apps.get(app)).or(self.tenants.get(&tenant)).map(String::as_str)
    }

    #[must_use]
    pub fn covers(&self, route: &AppRoute) -> bool {
        self.cells.contains(&route.cell) || self.reason(route.tenant, &route.app).is_some()
    }

    /// Interrupts a download, stream or WebSocket once `is_denied`.
    pub fn guard(
        list: &watch::Sender<Self>,
        body: Body,
        is_denied: impl Fn(&Self) -> bool + Send + Unpin + 'static,
    ) -> Body {
        if is_short(&body) {
            return body;
        }
        let mut list = list.subscribe();
        list.mark_changed();
        Body::new(Guarded { body, list, is_denied })
    }
}

/// The reason is for the tenant, and not for visitors.
pub(super) fn response() -> Response<Body> {
    crate::problem(&Refusal::definite(Code::Unauthorised, "a hoster has stopped serving this app"))
}

struct Guarded<F> {
    body: Body,
    list: watch::Receiver<Denylist>,
    is_denied: F,
}

impl<F: Fn(&Denylist) -> bool + Unpin> http_body::Body for Guarded<F> {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Polled> {
        let Self { body, list, is_denied } = self.get_mut();
        if list.has_changed().unwrap_or(false) && is_denied(&list.borrow_and_update()) {
            list.mark_changed();
            return Poll::Ready(Some(Err("the app was taken down".into())));
        }
        Pin::new(body).poll_frame(cx)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::{BodyExt as _, StreamBody};

    use super::*;

    #[tokio::test]
    async fn a_stream_ends_when_its_own_app_is_refused() {
        let (list, route) = (watch::Sender::default(), AppRoute { app: "shop".into(), ..AppRoute::default() });
        let frames = futures::stream::repeat_with(|| Ok(http_body::Frame::data(Bytes::from("tick"))));
        let mut body = Denylist::guard(&list, Body::new(StreamBody::new(frames)), move |it| it.covers(&route));
        for (app, goes_on) in [("blog", true), ("shop", false)] {
            list.send_modify(|it| it.apps = [(TenantId::default(), [(app.into(), "why".into())].into())].into());
            assert_eq!(body.frame().await.unwrap().is_ok(), goes_on);
        }
    }
}
