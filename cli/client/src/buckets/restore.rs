//! Fills a new bucket from an archive, and gives it its keys.

use bocage_api::{bucket_keys::Keyring, buckets::POOL, words::Code};
use bocage_protocol::id::CellId;
use bocage_task::bridge::Reader;

use crate::{
    buckets::{keys, storage::Account},
    control::{encode, hosts},
    deployment,
    failure::{Exit, Failure},
    streams,
};

impl Account<'_> {
    pub async fn check_new_name(self, old: &str, new: &str) -> Result<(), Failure> {
        match (old, new) {
            (POOL, POOL) => Ok(()),
            (POOL, _) => {
                Err(Failure::new(Exit::Usage, "name", format!("{POOL} holds several buckets, and cannot be renamed"))
                    .next("omit --name, or choose one of them with --bucket"))
            }
            _ => self.check_name(new).await.map(drop),
        }
    }

    pub async fn load_objects(
        self,
        cell: CellId,
        archive: impl Future<Output = Result<Reader, Failure>>,
        only: Option<&str>,
    ) -> Result<(), Failure> {
        let status = deployment::until_running(self.control, cell, 1).await?;
        let gateway = status.instances.iter().rfind(|it| it.serves()).ok_or_else(|| {
            Failure::new(Exit::Indefinite, Code::NotRunning, "the bucket has no gateway")
                .next("run the same command again")
        })?;
        let only = only.map(|name| format!("?only={}", encode(name))).unwrap_or_default();
        let archive = streams::naming_missing_objects(archive.await?);
        self.control
            .send_stream(&format!("{}/objects/load{only}", hosts::prefix(cell, &gateway.node_id)), archive)
            .await
    }

    /// Tenant-wide keys come from today's pool and not from `secrets`, because they are sealed to particular nodes.
    pub async fn restore_keys(self, name: &str, secrets: &[(String, Vec<u8>)]) -> Result<(), Failure> {
        let storage = self.bucket(name).await?;
        let Keyring { keys: mut old, rights, .. } = Keyring::of(&secrets.iter().cloned().collect()).unwrap_or_default();
        old.retain(|_, key| key.bucket().is_some());
        let restore = |keys: &mut Keyring| {
            keys.keys.extend(old.clone());
            keys.rights.extend(rights.clone());
        };
        storage.change_keys(restore).await?;
        self.control.say.step(match name {
            POOL => "Tenant-wide keys are not restored. Create one: bocage bucket keys create --tenant".into(),
            _ if old.is_empty() => format!("It needs a new key: bocage bucket keys create {name}"),
            _ => format!("It has the keys that it had then: bocage bucket keys list {name}"),
        });
        match self.storage(POOL).await? {
            Some(pool) => keys::link(&pool, &[storage]).await,
            None => Ok(()),
        }
    }
}
