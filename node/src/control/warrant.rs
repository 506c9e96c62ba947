//! A request that replaces or deletes a volume's data, in the form in which every replica's daemon can verify it.

use axum::{
    body::Bytes,
    extract::{FromRequest, Query, Request},
};
use bocage_protocol::{
    cell::{Description, TokenRole},
    codec,
    id::{CellId, NodeId},
    record::Keyring,
    refusal::{Code, Refusal},
};
use bocage_volume::{Client, Deed, Error, GroupId, Node, Order, WARRANT_BYTES_MAX};
use http::Uri;
use minicbor::{Decode, Encode};
use serde::Deserialize;

use super::{
    Local,
    auth::{AUTHORIZATION, detached::Detached},
    routes::{No, no},
    tunnel::App,
    volumes::{VolumeAction, replica},
};
use crate::time;

#[derive(Encode, Decode)]
pub(crate) struct Warrant {
    #[n(0)]
    header: Option<String>,
    /// With the query.
    #[n(1)]
    path: String,
    #[cbor(n(2), with = "minicbor::bytes")]
    pub(super) body: Vec<u8>,
}

#[derive(Deserialize)]
struct Names {
    volume: Option<String>,
    into: Option<String>,
    only: Option<String>,
}

impl<S: Send + Sync> FromRequest<S> for Warrant {
    type Rejection = axum::extract::rejection::BytesRejection;

    async fn from_request(request: Request, state: &S) -> Result<Self, Self::Rejection> {
        let header = request.headers().get(AUTHORIZATION).and_then(|it| Some(it.to_str().ok()?.into()));
        let path = request.uri().path_and_query().map(ToString::to_string).unwrap_or_default();
        Ok(Self { header, path, body: Bytes::from_request(request, state).await?.into() })
    }
}

impl Warrant {
    /// This node's replica, which now has the order. The unix socket does not stand in for the signature.
    pub(super) async fn present(&self, local: &Local, app: &App) -> Result<(Client, GroupId), No> {
        let (order, (client, group)) = (self.verify(app, &local.host.apps.node.keyring())?, replica(local, app)?);
        if order.warrant.len() > WARRANT_BYTES_MAX {
            return Err(no(Code::Invalid, format!("the signed request exceeds {WARRANT_BYTES_MAX} bytes")));
        }
        match client.authorise(group, order).await {
            // An older service has no such call.
            Ok(()) | Err(Error::Invalid(_)) => Ok((client, group)),
            Err(error) => Err(error.into()),
        }
    }

    /// The replicas check that the order is recent and used once.
    pub(crate) fn verify(&self, app: &Description, keyring: &Keyring) -> Result<Order, Refusal> {
        let refuse = |why| Refusal::definite(Code::Unauthorised, why);
        let header = self.header.as_ref().ok_or_else(|| {
            refuse("replacing or deleting data needs the tenant's signature, even on this socket: use `bocage volumes`")
        })?;
        let signed = Detached::of_post(header, &self.path, &self.body, keyring)?;
        let (_, node, deed) = self
            .read()
            .filter(|it| it.0 == app.cell && signed.tenant == app.tenant)
            .ok_or_else(|| refuse("this app's tenant has not signed such a change of its volumes"))?;
        if let Some(token) = signed.token {
            let current = app.authority.as_ref().and_then(|it| it.token(token.delegation.key, time::trusted()));
            let is_operator = token.delegation.cell == app.cell && token.is_at_least(TokenRole::Operator);
            if !is_operator || current.is_none() || !matches!(deed, Deed::Replace(_) | Deed::Undelete(..)) {
                return Err(refuse("this token may not do that to the app's volumes: use the tenant's key"));
            }
        }
        Ok(Order::new(Node(node.0), deed, signed.at.0, signed.nonce, codec::encode(self).to_vec()))
    }

    fn read(&self) -> Option<(CellId, NodeId, Deed)> {
        let uri: Uri = self.path.parse().ok()?;
        let Names { volume, into, only } = Query::try_from_uri(&uri).ok()?.0;
        let segments: Vec<_> = uri.path().split('/').collect();
        let ["", "v1", "cells", cell, "nodes", node, "volumes", rest @ ..] = &segments[..] else { return None };
        let deed = match rest {
            [] => match serde_json::from_slice(&self.body).ok()? {
                VolumeAction::Snapshot => return None,
                VolumeAction::Restore { volume, .. } => Deed::Replace(volume),
                VolumeAction::DeleteSnapshot { snapshot } => Deed::DeleteSnapshot(snapshot),
                VolumeAction::Delete { volume } => Deed::DeleteVolume(volume),
            },
            ["import" | "empty"] => Deed::Replace(Some(volume?)),
            ["rewind"] => Deed::Replace(volume),
            ["load"] => Deed::Replace(only),
            ["undelete"] => Deed::Undelete(volume.clone()?, into.or(volume)?),
            ["purge"] => Deed::PurgeVolume(volume?),
            _ => return None,
        };
        Some((cell.parse().ok()?, node.parse().ok()?, deed))
    }
}

/// Reads `bytes` as a peer's warrant. It must never panic.
#[doc(hidden)]
pub fn fuzz_warrant(bytes: &[u8]) {
    if let Ok(warrant) = codec::decode::<Warrant>("warrant", bytes) {
        let header = warrant.header.as_deref().unwrap_or_default();
        let _ = (warrant.read(), Detached::of_post(header, &warrant.path, &warrant.body, &Keyring::default()));
    }
}
