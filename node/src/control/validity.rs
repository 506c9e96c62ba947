//! Ends a token's shells, tunnels and streams when it is revoked or expires.

use std::{io, time::Duration};

use axum::{
    body::{Body, HttpBody as _},
    response::Response,
};
use bocage_protocol::cell::Token;
use futures::{StreamExt as _, stream};
use tokio::time::sleep;

use super::{
    auth::Caller,
    routes::{Known, Shared, describe, hosted},
    tokens::is_committed,
};
use crate::time;

const CHECK_EVERY: Duration = Duration::from_secs(1);

/// An extension of a request that a token has signed.
#[derive(Clone)]
pub(super) struct Validity {
    pub(super) control: Shared,
    pub(super) token: Token,
}

impl Validity {
    /// A node that does not host the app only relays, and leaves revocation to one that does.
    pub(super) async fn ended(self) {
        let (control, token, cell) = (&self.control, &self.token, self.token.delegation.cell);
        while time::trusted() < token.delegation.expires {
            sleep(CHECK_EVERY).await;
            let is_absent = matches!(hosted(control, cell).await, Ok(Some(app)) if !is_committed(token, &app));
            // This node may not have learnt of a new token yet.
            if is_absent
                && !describe(control, Known(Caller::Local), cell).await.is_ok_and(|app| is_committed(token, &app))
            {
                return;
            }
        }
    }

    /// A streamed body then fails, so that it does not look complete.
    pub(super) fn guard(self, response: Response) -> Response {
        if response.body().size_hint().exact().is_some() {
            return response;
        }
        response.map(|body| {
            let mut valid = body.into_data_stream().take_until(Box::pin(self.ended()));
            let revoked = |()| Err(axum::Error::new(io::Error::other("the token is no longer valid")));
            Body::from_stream(stream::poll_fn(move |cx| {
                valid.poll_next_unpin(cx).map(|next| next.or_else(|| valid.take_result().map(revoked)))
            }))
        })
    }
}
