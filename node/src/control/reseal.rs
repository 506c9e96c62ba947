//! Gives the tenant's present key a copy of secrets that were sealed to an earlier one.
//!
//! Nothing is committed, so this needs no quorum, restarts no instance, and also works for a deleted app. The tenant's
//! next change of the secrets replaces the data key.

use axum::{Router, body::Bytes, routing::post};
use bocage_protocol::{
    cell::{Description, Secrets},
    codec,
    identity::{Keypair, PublicKey},
    refusal::Code,
};
use bocage_task::blocking;
use utoipa::OpenApi;

use super::{
    routes::{No, Shared, decode, no},
    trees::Hosted,
    tunnel::App,
};
use crate::sealing;

#[derive(OpenApi)]
#[openapi(paths(reseal_secrets))]
pub(super) struct Api;

pub(super) fn routes() -> Router<Shared> {
    Router::new().route("/v1/cells/{cell}/nodes/{node}/secrets/reseal", post(reseal_secrets))
}

/// Get the app's `Secrets` from a member, encrypted for the X25519 public key in the body. Both are in CBOR.
///
/// The request needs the tenant's present key, whose signature covers the body.
#[utoipa::path(post, path = "/v1/cells/{cell}/nodes/{node}/secrets/reseal",
    params(("cell" = String, Path), ("node" = String, Path)), request_body = Vec<u8>,
    responses((status = 200, body = Vec<u8>)))]
async fn reseal_secrets(host: Hosted, app: App, body: Bytes) -> Result<Bytes, No> {
    let recipient = decode("sealing key", &body)?;
    let copy = blocking(move || copy_for(&app, &host.apps.keys, recipient)).await?;
    Ok(codec::encode(&copy).0)
}

fn copy_for(app: &Description, keys: &Keypair, recipient: PublicKey) -> Result<Secrets, No> {
    let node = keys.node().short();
    // A node without a replica has the description, and so the tenant's id, on the word of a single member.
    if app.members.iter().all(|member| member.node != keys.node()) {
        return Err(no(Code::Conflict, format!("node {node} has no replica of {}", app.app)));
    }
    sealing::reseal(&app.secrets, keys, recipient)
        .map_err(|_| no(Code::Conflict, format!("node {node} cannot decrypt the secrets of {}", app.app)))
}

#[cfg(test)]
mod tests {
    use bocage_protocol::cell::{State, fixture};

    use super::*;
    use crate::sealing::sealing_public;

    #[test]
    fn only_a_member_with_the_data_key_reseals_for_a_live_or_deleted_app() {
        let hosts = fixture::hosts(4);
        let [member, unwrapped, _, lessee] = [0, 1, 2, 3].map(|number| &hosts[number].keys);
        let [lost, new] = [1, 2].map(|byte| Keypair::from_secret(&[byte; 32]));
        let values = vec![("TOKEN".to_owned(), b"s3cret".to_vec())];
        let mut app = State::found(&fixture::genesis(&hosts[..3])).unwrap().description();
        app.secrets =
            sealing::seal_all(1, &lost, &[member, lessee].map(|keys| (keys.node(), sealing_public(keys))), &values);
        for removed in [None, Some(fixture::FOUNDED)] {
            app.removed = removed;
            let read = |keys| {
                let copy = copy_for(&app, keys, sealing_public(&new)).ok()?;
                Some(sealing::open_all(&copy, &new).unwrap())
            };
            assert_eq!([member, unwrapped, lessee].map(read), [Some(values.clone()), None, None]);
        }
    }
}
