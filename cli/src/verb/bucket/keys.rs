//! `bocage bucket keys`. A tenant-wide key is stored in the pool, and as a delegation in every other bucket's cell.

use std::{collections::BTreeMap, time::Duration};

use bocage_api::{
    bucket_keys::{self, Key, KeyId, Keyring, Scope},
    buckets::POOL,
};
use bocage_client::{
    addresses,
    buckets::{
        keys::link,
        storage::{Account, Storage},
    },
    failure::{Exit, Failure},
    old_nodes,
};
use bocage_formats::rights::Rights;
use bocage_protocol::{cell::state::RULES_OF_INDEX_2, id::NodeId};
use clap::{Args, Subcommand};
use serde_json::{Value, json};

use super::{
    access::{self, Access},
    create::Settings,
    endpoint,
};
use crate::say::{self, Results as _, Say};

/// The name of an access key.
const NAME_BYTES_MAX: usize = 100;

#[derive(Debug, Subcommand)]
pub(crate) enum Keys {
    /// Create a key for one bucket, or for all of them
    Create(Create),
    /// List keys, without their secrets
    #[command(alias = "ls")]
    List {
        /// Only the keys that can reach this bucket
        bucket: Option<String>,
    },
    /// Revoke a key, and the presigned URLs made with it
    Revoke {
        /// The access key id
        id: String,
    },
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    /// The bucket that the key is for
    #[arg(required_unless_present = "tenant", conflicts_with_all = ["tenant", "gateway", "home", "allow_degraded"])]
    bucket: Option<String>,
    /// Make a tenant-wide key, which reaches all your buckets and can create more
    #[arg(long)]
    tenant: bool,
    /// A node that you trust with the tenant-wide key; repeatable [default: the node that you are connected to]
    #[arg(long, value_name = "NODE_ID", value_delimiter = ',')]
    gateway: Vec<NodeId>,
    /// With your first tenant-wide key: the jurisdictions for the buckets that such keys create
    #[arg(long, value_name = "CODES", value_delimiter = ',')]
    home: Vec<String>,
    /// With your first tenant-wide key: accept fewer than three copies while the mesh has too few operators
    #[arg(long)]
    allow_degraded: bool,
    #[command(flatten)]
    access: Access,
    /// What the key is for
    #[arg(long, default_value = "unnamed")]
    name: String,
}

impl Keys {
    pub(super) async fn run(self, account: Account<'_>) -> Result<(), Failure> {
        match self {
            Self::Create(create) => create.run(account).await,
            Self::List { bucket } => list(account, bucket.as_deref()).await,
            Self::Revoke { id } => revoke(account, id.trim()).await,
        }
    }
}

impl Create {
    async fn run(self, account: Account<'_>) -> Result<(), Failure> {
        if self.name.len() > NAME_BYTES_MAX {
            return Err(Failure::new(Exit::Usage, "name", format!("a key's name has at most {NAME_BYTES_MAX} bytes")));
        }
        let Some(bucket) = &self.bucket else { return Box::pin(self.for_tenant(account)).await };
        if bucket == POOL {
            return Err(Failure::new(Exit::Usage, "bucket", format!("{POOL} is not one bucket"))
                .next("name a bucket, or pass --tenant"));
        }
        let (rights, storage) = (self.access.rights()?, account.bucket(bucket).await?);
        if rights.is_some() && !old_nodes::has_rules(&account.control.app_status(storage.cell).await?, RULES_OF_INDEX_2)
        {
            return Err(Failure::new(
                Exit::Failed,
                "unsupported",
                "some of the bucket's voters are too old for key rights",
            )
            .next("ask their operators to upgrade"));
        }
        let read_only = rights.as_ref().map_or(self.access.read_only, Rights::is_read_only);
        if rights.as_ref().is_some_and(access::only_adds) && storage.overwrites(bucket).await.unwrap_or(false) {
            say::warning(format!(
                "this key can overwrite objects, because {bucket} keeps no old versions. With a key that has all \
                 rights, run: aws --endpoint-url \"$AWS_ENDPOINT_URL\" s3api put-bucket-versioning --bucket {bucket} \
                 --versioning-configuration Status=Enabled"
            ));
        }
        let (id, secret) = storage.add_key(bucket, &self.name, read_only, rights).await?;
        show(account.control.say, storage.endpoint(Duration::ZERO).await?, Some(bucket), &id, &secret);
        Ok(())
    }

    async fn for_tenant(self, account: Account<'_>) -> Result<(), Failure> {
        let (control, secret) = (account.control, bucket_keys::new_secret());
        let here: Vec<NodeId> = control.status().await?.node_id.parse().into_iter().collect();
        let named = if self.gateway.is_empty() { &here } else { &self.gateway };
        let sealed =
            named.iter().map(|node| Some((*node, bucket_keys::seal_to(*node, &secret)?))).collect::<Option<_>>();
        let sealed =
            sealed.ok_or_else(|| Failure::new(Exit::Usage, "gateway", "a gateway's id is not a node's key"))?;
        let pool = match account.storage(POOL).await? {
            Some(_) if self.allow_degraded => {
                let what = "--allow-degraded applies only to your first tenant-wide key";
                return Err(Failure::new(Exit::Usage, "bucket", what)
                    .next(format!("change those keys' buckets with: bocage bucket update {POOL} --allow-degraded")));
            }
            Some(pool) if self.home.is_empty() => pool,
            Some(_) => {
                return Err(Failure::new(Exit::Usage, "home", "--home applies only to your first tenant-wide key")
                    .next(format!("move those keys' buckets with: bocage bucket update {POOL} --home CODES")));
            }
            None => {
                Settings {
                    name: POOL.into(),
                    home: self.home,
                    size: None,
                    allow_degraded: Some(self.allow_degraded),
                    cold_after: None,
                }
                .found(account)
                .await?
            }
        };
        let (id, key) = (
            bucket_keys::tenant_key_id(account.tenant.id(), &secret),
            Key::new(self.name, self.access.read_only, Scope::Tenant(sealed)),
        );
        pool.change_keys(|keys| drop(keys.keys.insert(id.clone(), key.clone()))).await?;
        link(&pool, &account.all().await?).await?;
        let (edge, is_here) = (addresses::edge_of(control).await?, named.iter().any(|node| here.contains(node)));
        let secure = endpoint::secure(control, named).await;
        // A demo's hostnames resolve only in browsers and curl, and few clients trust its CA.
        let public = secure.iter().find(|url| !url.contains(".localhost")).cloned();
        let endpoint = public.or(is_here.then(|| format!("http://{edge}")));
        show_all(control.say, endpoint.as_deref(), &secure, None, &id, &secret);
        let named: Vec<_> = named.iter().map(|node| format!("node {}", node.short())).collect();
        control
            .say
            .step(format!("It works only at the edge of {}, whose operator can use it too.", named.join(" or ")));
        Ok(())
    }
}

async fn revoke(account: Account<'_>, id: &str) -> Result<(), Failure> {
    let unknown = || {
        Failure::new(Exit::NotFound, "not-found", "you have no key with that id")
            .next("use an id from: bocage bucket keys list")
    };
    let key = KeyId::parse(id).filter(|key| key.tenant == account.tenant.id()).ok_or_else(unknown)?;
    let storage = account.storage(&key.app).await?.ok_or_else(unknown)?;
    if !storage.keys().await?.keys.contains_key(id) && !gather(&account.all().await?).await?.keys.contains_key(id) {
        return Err(unknown());
    }
    if key.is_tenant_wide {
        account.revoke_delegations(&storage, |other| other == id).await?;
    } else {
        storage.change_keys(|keys| drop(keys.keys.remove(id))).await?;
    }
    account.control.say.done(&json!({ "access_key_id": id }), "Revoked the key.");
    Ok(())
}

async fn gather(cells: &[Storage<'_>]) -> Result<Keyring, Failure> {
    let mut all = Keyring::default();
    for storage in cells {
        let Keyring { keys, rights, .. } = storage.keys().await?;
        all.keys.extend(keys);
        all.rights.extend(rights);
    }
    Ok(all)
}

async fn list(account: Account<'_>, bucket: Option<&str>) -> Result<(), Failure> {
    let cells = if let Some(name) = bucket { vec![account.bucket(name).await?] } else { account.all().await? };
    let Keyring { keys: mut all, rights, .. } = gather(&cells).await?;
    all.retain(|_, key| key.bucket().zip(bucket).is_none_or(|(own, wanted)| own == wanted));
    let as_json = |(id, key): (&String, &Key)| {
        let gateways: Vec<_> = key.gateways().into_iter().flat_map(BTreeMap::keys).map(NodeId::to_string).collect();
        json!({
            "access_key_id": id, "name": key.name, "bucket": key.bucket(), "read_only": key.read_only,
            "gateways": gateways, "created_ms": key.created_ms,
            "allow": rights.get(id).map(|it| &it.allowed), "prefixes": rights.get(id).map(|it| &it.prefixes),
        })
    };
    let rows = all.iter().map(|(id, key)| {
        let access = if key.read_only { "read" } else { "read, write" };
        [
            key.bucket().unwrap_or("(all)").into(),
            say::printable(&key.name),
            rights.get(id).map_or_else(|| access.into(), access::describe),
            say::time(key.created_ms),
            id.clone(),
        ]
    });
    account.control.say.result(&all.iter().map(as_json).collect::<Value>(), |_| {
        say::table(["BUCKET", "NAME", "ACCESS", "CREATED", "ID"], rows)
    });
    Ok(())
}

/// As text, the output is an environment file.
pub(super) fn show(say: Say, endpoint: impl Into<Option<String>>, bucket: Option<&str>, id: &str, secret: &str) {
    show_all(say, endpoint.into().as_deref(), &[], bucket, id, secret);
}

fn show_all(say: Say, endpoint: Option<&str>, secure: &[String], bucket: Option<&str>, id: &str, secret: &str) {
    let fields = [
        ("endpoint", "AWS_ENDPOINT_URL", endpoint),
        ("region", "AWS_REGION", Some(bocage_formats::bucket::REGION)),
        ("bucket", "BUCKET_NAME", bucket),
        ("access_key_id", "AWS_ACCESS_KEY_ID", Some(id)),
        ("secret_access_key", "AWS_SECRET_ACCESS_KEY", Some(secret)),
    ];
    let mut json: Value = fields.iter().map(|(name, _, value)| (*name, *value)).collect();
    if bucket.is_none() {
        json["https_endpoints"] = json!(secure);
    }
    say.result(&json, |_| {
        fields.iter().filter_map(|(_, name, value)| value.map(|it| format!("{name}={it}\n"))).collect()
    });
    for other in secure.iter().filter(|it| Some(it.as_str()) != endpoint) {
        say.step(format!("It also works at {other}"));
    }
    say.step("Store the secret now: it is not shown again.");
}
