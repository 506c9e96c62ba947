//! An app's state, and where its larger parts are read from.

use bocage_api::{
    backup_format::{Extras, RELEASE, VOLUMES},
    sealing,
    settings::{SETTINGS, Settings},
};
use bocage_blob::Owner;
use bocage_formats::history::REPLAY_END;
use bocage_protocol::{
    cell::{Capture, Workload},
    id::{CellId, ContentHash, NodeId},
};
use bocage_task::bridge::{self, Reader};
use tempfile::TempDir;
use tokio::io::AsyncReadExt as _;

use crate::{
    authority::Owned,
    bundle::{Bundle, attachments},
    control::{self, Control},
    failure::{Exit, Failure},
    folders,
    holders::{holder, state_at},
    say::{self, Say},
    secrets::reseal,
    streams,
    tenant::Tenant,
    upload::Content,
    vault::Point,
};

pub(super) type Secrets = Vec<(String, Vec<u8>)>;

pub struct Source {
    /// The same whenever a command is repeated, so that it can resume.
    pub(super) id: ContentHash,
    pub capture: Capture,
    pub(super) secrets: Secrets,
    /// Those that were added by command.
    pub(super) domains: Vec<String>,
    pub(super) settings: Settings,
    /// One of the buckets that share a cell.
    pub(super) bucket: Option<String>,
    pub(super) origin: Origin,
}

pub(super) enum Origin {
    File(Bundle),
    Backup(Point),
    Node {
        control: Control,
        /// The prefix of the node's paths.
        node: String,
        /// That node, if it can send the data to other nodes.
        holder: Option<NodeId>,
        at_ms: Option<u64>,
    },
}

impl Source {
    pub fn of_bundle(bundle: Bundle, tenant: &Tenant) -> Self {
        let is_own = bundle.tenant == tenant.id();
        let Extras { domains, settings, .. } = bundle.extras.clone();
        Self {
            id: bundle.head.state.content,
            capture: bundle.capture.clone(),
            secrets: if is_own { open_secrets(tenant, &bundle.capture) } else { Vec::new() },
            domains,
            settings: settings.unwrap_or_default(),
            bucket: None,
            origin: Origin::File(bundle),
        }
    }

    pub async fn of_backup(point: Point) -> Result<Self, Failure> {
        let (capture, extras) = point.state().await?;
        let id = ContentHash::of(format!("{} {:?}", point.backup.id, point.until_ms).as_bytes());
        let secrets = extras.secrets.into_iter().map(|(name, value)| (name, value.to_vec())).collect();
        let settings = extras.settings.unwrap_or_default();
        Ok(Self {
            id,
            capture,
            secrets,
            domains: extras.domains,
            settings,
            bucket: None,
            origin: Origin::Backup(point),
        })
    }

    pub async fn of_app(control: &Control, tenant: &Tenant, cell: CellId, at_ms: Option<u64>) -> Result<Self, Failure> {
        let node = holder(control, cell, at_ms).await?;
        let mut capture: Capture = control::decode(&state_at(control, &node).await?)?;
        capture.secrets = reseal::for_present_key(control, tenant, cell, capture.secrets).await;
        let Extras { domains, settings, .. } = extras(&Owned::new(control, tenant, cell), &node).await?;
        // A node that has no settings to send is too old to send data to its peers.
        let holder = settings.as_ref().and_then(|_| node.rsplit('/').next()?.parse().ok());
        Ok(Self {
            settings: settings.unwrap_or_default(),
            id: ContentHash::of(format!("{cell} {at_ms:?}").as_bytes()),
            secrets: open_secrets(tenant, &capture),
            capture,
            domains,
            bucket: None,
            origin: Origin::Node { control: control.clone(), node, holder, at_ms },
        })
    }

    pub fn only_bucket(self, bucket: Option<String>) -> Result<Self, Failure> {
        let Some(name) = &bucket else { return Ok(self) };
        if !self.capture.release.policy.is_bucket() {
            return Err(Failure::new(Exit::Usage, "bucket", format!("{} holds no buckets", self.capture.release.app))
                .next("omit --bucket"));
        }
        Ok(Self { id: ContentHash::of(format!("{} {name}", self.id).as_bytes()), bucket, ..self })
    }

    /// Where a replay of the volumes stops, if that is before its end.
    pub const fn until_ms(&self) -> Option<u64> {
        if let Origin::Backup(point) = &self.origin { point.until_ms } else { None }
    }

    /// The release's files, which stay in the directory.
    pub(super) async fn content(&self, owner: &Tenant, say: Say) -> Result<(Content, TempDir), Failure> {
        let (stream, scratch) = (self.open(RELEASE, say).await?, scratch()?);
        let (owner, folder) = (Owner(owner.id().0), scratch.path().to_owned());
        let tree = async |archive| {
            let tree = bridge::consume(archive, move |input| attachments::tree(input, owner, &folder)).await;
            tree.map_err(|error| unpack_failure(&error))
        };
        let content = match self.capture.release.workload {
            Workload::Component { .. } => Content::Component(streams::read_all("component", stream).await?.into()),
            Workload::Site { .. } => Content::Site(tree(stream).await?),
            Workload::Container { .. } => Content::Containers(tree(stream).await?),
        };
        Ok((content, scratch))
    }

    pub async fn open(&self, part: &'static str, say: Say) -> Result<Reader, Failure> {
        let (stream, total) = match &self.origin {
            Origin::File(bundle) => return bundle.open(&format!("{part}.tar")),
            Origin::Backup(point) => (point.open(part), point.size_bytes()),
            Origin::Node { control, node, at_ms, .. } => {
                let (root, _) = self.capture.release.workload.stored().unwrap_or_default();
                let at = at_ms.map(|at| format!("&at_ms={at}")).unwrap_or_default();
                (control.download(&format!("{node}/parts/{part}?root={root}{at}")).await?, 0)
            }
        };
        let end = if part == VOLUMES { REPLAY_END } else { &[] };
        Ok(streams::with_progress(say, format!("reading the {part}"), total, Box::pin(stream.chain(end))))
    }
}

/// The app's added domains and its settings, as the node with this prefix has them.
pub async fn extras(app: &Owned, node: &str) -> Result<Extras, Failure> {
    let mut extras = Extras::default();
    match app.authority().await {
        Ok(authority) => {
            extras.domains.extend(authority.into_iter().flat_map(|authority| authority.domains.into_keys()));
        }
        Err(failure) => say::warning(format!("cannot read its domains: {}", failure.what)),
    }
    extras.settings = settings_at(&app.control, node).await?;
    Ok(extras)
}

/// `None` from a node before 0.4.0.
async fn settings_at(control: &Control, node: &str) -> Result<Option<Settings>, Failure> {
    match control.octets(&format!("{node}/parts/{SETTINGS}")).await {
        Err(failure) if failure.exit == Exit::NotFound => Ok(None),
        encoded => control::decode(&encoded?).map(Some),
    }
}

/// Secrets that no key opens do not hold back the data.
fn open_secrets(tenant: &Tenant, capture: &Capture) -> Secrets {
    tenant.keypairs().find_map(|keys| sealing::open_all(&capture.secrets, &keys).ok()).unwrap_or_else(|| {
        let names: Vec<_> = capture.secrets.values.iter().map(|(name, _)| say::printable(name)).collect();
        say::warning(format!(
            "none of your keys can decrypt these secrets, so the app comes back without them: {}\n\
             Set them with `bocage secrets set`. Or restore the older key with `bocage keys restore`, and repeat this \
             command with --name",
            names.join(", ")
        ));
        Vec::new()
    })
}

pub(super) fn scratch() -> Result<TempDir, Failure> {
    let cache = folders::images()?;
    std::fs::create_dir_all(&cache).and_then(|()| tempfile::tempdir_in(&cache)).map_err(|error| unpack_failure(&error))
}

pub(super) fn unpack_failure(error: &std::io::Error) -> Failure {
    streams::failure("cannot unpack the release", error)
}
