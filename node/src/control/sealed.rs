//! TLS between the CLI and one of an app's nodes, inside the stream that other nodes relay.
//!
//! The request that a relay sees yields only a handshake and a [`Greeting`]. The requests within are signed anew.
//! `docs/design/hostnames.md` explains how the CLI judges the node.

use std::io;

use axum::{
    extract::{FromRequestParts as _, Request, State},
    middleware::Next,
    response::Response,
};
use bocage_api::sealed::SERVER_NAME;
use bocage_protocol::{cell::state::RULES_OF_INTEGRITY, codec, refusal::Code};
use bocage_tls::Identity;
use tokio::{
    io::{AsyncRead, AsyncWrite, AsyncWriteExt as _},
    time::timeout,
};
use tokio_rustls::TlsAcceptor;

use super::{
    Control, HEADERS_MAX, Services,
    routes::{self, No, Shared, hosted, no},
    tunnel::{self, App, Upgrade},
};

pub use bocage_api::sealed::{DOWNGRADED, Greeting, QUERY, connect, destination};

/// The node's side, with its secret key.
pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    secret: [u8; 32],
    greeting: &Greeting,
) -> io::Result<tokio_rustls::server::TlsStream<S>> {
    let identity = Identity::from_ed25519(&secret, SERVER_NAME).map_err(io::Error::other)?;
    let mut stream = TlsAcceptor::from(identity.server_config()).accept(stream).await?;
    let greeting = codec::encode(greeting);
    let length = u32::try_from(greeting.len()).map_err(io::Error::other)?;
    stream.write_all(&[&length.to_be_bytes()[..], &greeting].concat()).await?;
    stream.flush().await.map(|()| stream)
}

/// Middleware, at the node that the path names.
pub(super) async fn intercept(
    State(control): State<Shared>,
    app: App,
    request: Request,
    next: Next,
) -> Result<Response, No> {
    let is_meant = request.uri().query() == Some(QUERY) && request.uri().path().ends_with("/connect");
    let Some(services) = request.extensions().get::<Services>().filter(|_| is_meant).cloned() else {
        return Ok(next.run(request).await);
    };
    let upgrade = Upgrade::from_request_parts(&mut request.into_parts().0, &()).await?;
    Ok(upgrade.accept(|stream| async move {
        let (secret, greeting) = (services.public.host.apps.keys.secret(), Greeting::of(&app, control.me));
        if let Ok(Ok(stream)) = timeout(HEADERS_MAX, Box::pin(accept(stream, secret, &greeting))).await {
            tunnel::answer(services.attach(routes::sealed_router(control)), stream);
        }
    }))
}

/// A relay that feigns an older node gets a signed request in the clear. This makes that request worthless.
pub(super) async fn refuse_downgrade(control: &Control, path: &str) -> Result<(), No> {
    let Some((route, _)) = path.split_once('?').filter(|(_, query)| query.split('&').any(|it| it == DOWNGRADED)) else {
        return Ok(());
    };
    let (Some(cell), named) = destination(route) else { return Ok(()) };
    let Some(app) = hosted(control, cell).await?.filter(|_| named.is_none_or(|it| it == control.me)) else {
        return Ok(());
    };
    let is_endorsed = |node| app.authority.as_ref().is_some_and(|it| it.vouchers.contains_key(&node));
    if is_endorsed(control.me) || (app.rules >= RULES_OF_INTEGRITY && app.voters().any(is_endorsed)) {
        let detail = "the app's node supports end-to-end encryption, but the request came without it, so a relay may be \
                      interfering: try again, or choose another node with --node";
        return Err(no(Code::Unauthorised, detail));
    }
    Ok(())
}
