//! Finds the cells that hold a tenant's buckets, and changes their keys.

use std::time::{Duration, Instant};

use bocage_api::{
    app::App,
    bucket_keys::{KeyId, Keyring},
    buckets::{POOL, Status},
    words::{AppKind, Code},
};
use bocage_formats::bucket::is_dotless_name;
use bocage_protocol::{cell::rollout::Intent, id::CellId};

use crate::{
    addresses,
    changes::Changes,
    control::{Control, encode},
    failure::{Exit, Failure},
    old_nodes, say, secrets,
    tenant::Tenant,
};

/// The wait for a bucket's gateways to take up a change.
const SETTLE_MAX: Duration = Duration::from_mins(1);

#[derive(Clone, Copy)]
pub struct Account<'a> {
    pub control: &'a Control,
    pub tenant: &'a Tenant,
}

/// The cell of one bucket, or the tenant's pool.
pub struct Storage<'a> {
    pub account: Account<'a>,
    pub app: String,
    pub cell: CellId,
    pub host: String,
}

impl<'a> Account<'a> {
    /// `None` if there is no such app, or it is not a bucket.
    pub async fn storage(self, app: &str) -> Result<Option<Storage<'a>>, Failure> {
        let Some(app) = self.control.app(self.tenant.id(), app).await? else { return Ok(None) };
        self.open(app).await
    }

    async fn open(self, App { app, cell, hosts, .. }: App) -> Result<Option<Storage<'a>>, Failure> {
        let Ok(cell) = cell.parse() else { return Ok(None) };
        let (status, host) = (self.control.app_status(cell).await?, hosts.into_iter().next().unwrap_or_default());
        Ok((status.kind() == AppKind::Bucket && status.removed_ms.is_none()).then_some(Storage {
            account: self,
            app,
            cell,
            host,
        }))
    }

    /// Leaves out the apps that cannot be reached, with a warning.
    pub async fn all(self) -> Result<Vec<Storage<'a>>, Failure> {
        let mut all = Vec::new();
        for app in self.control.apps(self.tenant.id(), None).await?.into_iter().filter(|app| !app.shadowed) {
            let name = app.app.clone();
            match self.open(app).await {
                Ok(storage) => all.extend(storage),
                Err(failure) => say::warning(format!("skipping {name}: {}", failure.what)),
            }
        }
        Ok(all)
    }

    pub async fn bucket(self, name: &str) -> Result<Storage<'a>, Failure> {
        if let Some(own) = self.storage(name).await? {
            return Ok(own);
        }
        match self.storage(POOL).await? {
            Some(pool) if pool.has(name).await? => Ok(pool),
            _ => Err(Failure::new(Exit::NotFound, "not-found", format!("you have no bucket {name:?}"))
                .next("see `bocage bucket list`, or create it with `bocage bucket create`")),
        }
    }

    /// The app and the cell in which `bucket` is, for a request with the tenant's access key `id`.
    ///
    /// `None` if the key is not from this mesh. The tenant may have a bucket of the same name in another.
    pub async fn locate(self, bucket: &str, id: &str, key: &KeyId) -> Result<Option<(String, CellId)>, Failure> {
        let Some(storage) = self.storage(&key.app).await? else { return Ok(None) };
        let keyring = storage.keys().await?;
        if !keyring.keys.contains_key(id) {
            return Ok(None);
        }
        let is_linked = key.is_tenant_wide && keyring.linked.contains(bucket);
        let holder = if is_linked { self.storage(bucket).await? } else { Some(storage) };
        Ok(holder.map(|holder| (holder.app, holder.cell)))
    }

    /// Before an app is deleted: takes a bucket from the tenant-wide keys, or with the pool, those from all buckets.
    pub async fn unlink(self, app: &str) -> Result<(), Failure> {
        let Some(pool) = self.storage(POOL).await? else { return Ok(()) };
        if app == POOL {
            return self.revoke_delegations(&pool, |_| true).await;
        }
        pool.change_keys(|keys| _ = keys.linked.remove(app)).await
    }
}

impl Storage<'_> {
    pub async fn status(&self, prefix: &str) -> Result<Status, Failure> {
        let status =
            self.account.control.get(&format!("/v1/cells/{}/buckets?prefix={}", self.cell, encode(prefix))).await;
        status.map_err(old_nodes::explain_old_node)
    }

    pub async fn has(&self, bucket: &str) -> Result<bool, Failure> {
        Ok(self.status(bucket).await?.buckets.iter().any(|it| it.bucket == bucket))
    }

    /// Whether an upload replaces the object of that name for good.
    pub async fn overwrites(&self, bucket: &str) -> Result<bool, Failure> {
        Ok(self.status(bucket).await?.buckets.iter().any(|it| it.bucket == bucket && it.versioning != "enabled"))
    }

    /// A demo's hostnames resolve only in browsers and curl, so there it is the edge's address.
    pub async fn endpoint(&self, certificate_wait: Duration) -> Result<String, Failure> {
        let control = self.account.control;
        let edge = addresses::edge_of(control).await?;
        if self.host.ends_with(".localhost") {
            return Ok(format!("http://{edge}"));
        }
        // That URL may be a custom domain's, which is not path-style.
        let secure = addresses::https_url(control, self.cell, certificate_wait)
            .await
            .and_then(|url| url.parse::<http::Uri>().ok());
        Ok(match secure.map(|url| url.port_u16()) {
            Some(Some(port)) => format!("https://{}:{port}", self.host),
            Some(None) => format!("https://{}", self.host),
            None => addresses::url(&self.host, &edge).trim_end_matches('/').into(),
        })
    }

    pub async fn keys(&self) -> Result<Keyring, Failure> {
        self.decrypt(&secrets::fetch(self.account.control, self.account.tenant, self.cell).await?)
    }

    fn decrypt(&self, sealed: &bocage_protocol::cell::Secrets) -> Result<Keyring, Failure> {
        Keyring::of(&secrets::decrypt(self.account.tenant, &self.app, sealed)?).map_err(|error| {
            Failure::new(Exit::Failed, "other-version", error.to_string()).next("upgrade the bocage CLI")
        })
    }

    /// Returns once every gateway has the new keys.
    pub async fn change_keys(&self, change: impl Fn(&mut Keyring)) -> Result<(), Failure> {
        let changed = |mut keys| {
            change(&mut keys);
            keys
        };
        let before = self.keys().await?;
        if changed(before.clone()) != before {
            secrets::update(self.account.control, self.account.tenant, self.cell, Intent::default(), |sealed| {
                Ok(changed(self.decrypt(sealed)?).into_secrets())
            })
            .await?;
        }
        self.settle().await
    }

    pub async fn settle(&self) -> Result<(), Failure> {
        let (began, mut changes) = (Instant::now(), Changes::of_app(self.cell));
        while began.elapsed() < SETTLE_MAX {
            let status = self.status(&self.app).await?;
            if status.settled && (self.app == POOL || !status.buckets.is_empty()) {
                return Ok(());
            }
            changes.wait_for_effect(self.account.control).await;
        }
        Err(Failure::new(
            Exit::Partial,
            Code::NotRunning,
            "the change is committed, but a gateway has not confirmed it",
        )
        .next(format!("check its instances: bocage status {}", self.app)))
    }
}

impl<'a> Account<'a> {
    /// Whether a bucket with a cell of its own may have this name. Returns the pool, if there is one.
    pub async fn check_name(self, name: &str) -> Result<Option<Storage<'a>>, Failure> {
        if !is_dotless_name(name) {
            return Err(Failure::new(Exit::Usage, "name", format!("invalid bucket name {name:?}"))
                .next("use 3 to 63 of a-z, 0-9 and -, with no - at either end"));
        }
        match self.storage(POOL).await? {
            Some(pool) if pool.has(name).await? => Err(taken(name)),
            pool => Ok(pool),
        }
    }
}

pub fn taken(name: &str) -> Failure {
    let next = if name == POOL {
        "tenant-wide keys need that name: deploy the app under another".into()
    } else {
        format!("choose another name, or get a key for the bucket: bocage bucket keys create {name}")
    };
    Failure::new(Exit::Conflict, "exists", format!("you already have a bucket or an app named {name}")).next(next)
}

impl Account<'_> {
    /// The cell with a bucket's snapshots, and whether it is the pool, whose index may no longer have that bucket.
    pub async fn holder(self, name: &str) -> Result<(CellId, bool), Failure> {
        let storage = match self.bucket(name).await {
            Err(failure) if failure.exit == Exit::NotFound => self.storage(POOL).await?.ok_or(failure),
            found => found,
        }?;
        Ok((storage.cell, storage.app == POOL))
    }
}
