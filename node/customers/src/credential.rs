//! The provisioning API's token. It has 256 random bits, so a fast hash protects it on disk.

use std::path::PathBuf;

use bocage_protocol::refusal::Refusal;
use bocage_task::blocking;

use crate::register::persist;

pub(crate) struct Credential(pub(crate) PathBuf);

impl Credential {
    /// Replaces the previous token.
    pub(crate) async fn create(&self) -> Result<String, Refusal> {
        let token = format!("bocage-provisioning-1.{}", crate::random::<32>());
        let (path, digest) = (self.0.clone(), digest(&token));
        blocking(move || persist(&path, Some(&digest))).await.map(|()| token)
    }

    pub(crate) async fn revoke(&self) -> Result<(), Refusal> {
        let path = self.0.clone();
        blocking(move || persist(&path, None)).await
    }

    pub(crate) async fn accepts(&self, token: &str) -> bool {
        tokio::fs::read_to_string(&self.0).await.is_ok_and(|digest| matches(token, &digest))
    }
}

pub(crate) fn digest(secret: &str) -> String {
    blake3::hash(secret.as_bytes()).to_string()
}

/// Compares in constant time.
pub(crate) fn matches(secret: &str, digest: &str) -> bool {
    blake3::Hash::from_hex(digest).is_ok_and(|it| it == blake3::hash(secret.as_bytes()))
}
