//! A main app's release also holds the files of its tiers, so that its backups, exports and copies hold the group.
//!
//! `tiers/N/` has the description, options and settings of the Nth tier in the group's record. Layers are where the
//! main app's own are. Nodes store these files, and never read them.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

use bocage_blob::Owner;
use bocage_protocol::{
    capacity::Capabilities,
    cell::Release,
    codec,
    internal::cache::CACHE_VARIABLE,
    manifest::{Manifest, Source},
    network::{NETWORK_VARIABLE, Network},
    placement::Policy,
};
use bocage_workload::{APP_BYTES_MAX, APP_FILE, App, OPTIONS_FILE, Options};
use minicbor::{Decode, Encode};

use super::{Package, containers, split::Piece};
use crate::{
    failure::{Exit, Failure},
    group::{Record, Renaming},
};

const SETTINGS_FILE: &str = "settings.cbor";

/// A stored format: fields may be added, and numbers are never reused.
#[derive(Encode, Decode)]
struct Settings {
    /// The names that the rest uses: the main app's, and then the tiers'.
    #[n(0)]
    apps: Vec<String>,
    /// The value of its network variable.
    #[n(1)]
    network: Option<String>,
    #[n(2)]
    policy: Policy,
}

fn path(tier: usize, file: &str) -> String {
    format!("tiers/{tier}/{file}")
}

/// A tier's small files, by their paths in the main app's release.
pub(super) fn encode(tier: usize, piece: &Piece, apps: &[String]) -> [(String, Vec<u8>); 3] {
    let Manifest { env, mut policy, .. } = piece.manifest.clone();
    // It follows the main app's, and `plan` packs a release before it attaches the bucket.
    policy.needs = policy.needs.map(|needs| needs.without(Capabilities::BUCKET_ACCESS));
    let network = env.into_iter().find(|(name, _)| name == NETWORK_VARIABLE).map(|(_, value)| value);
    [
        (path(tier, APP_FILE), piece.app.encode()),
        (path(tier, OPTIONS_FILE), piece.options.encode()),
        (path(tier, SETTINGS_FILE), codec::encode(&Settings { apps: apps.to_vec(), network, policy }).0.to_vec()),
    ]
}

/// The release of a tier of `main`, which may be a copy with other names, variables and placement.
///
/// `files` is the main app's release, unpacked. `None` if it lacks the tier, as those of 0.3.0 do.
pub(crate) fn package(
    tier: usize,
    main: &Release,
    domains: &[String],
    files: &BTreeMap<String, PathBuf>,
    owner: Owner,
) -> Result<Option<Package>, Failure> {
    let found = [APP_FILE, OPTIONS_FILE, SETTINGS_FILE].map(|file| files.get(&path(tier, file)));
    let [Some(app), Some(options), Some(settings)] = found else { return Ok(None) };
    let app = App::decode(&read(app)?).map_err(|invalid| damaged(&invalid.0))?;
    let mut options = Options::decode(&read(options)?, &app).map_err(|invalid| damaged(&invalid.0))?;
    let settings: Settings =
        codec::decode(SETTINGS_FILE, &read(settings)?).map_err(|error| damaged(&error.to_string()))?;

    let record = Record::of(main);
    let renaming = Renaming::new(settings.apps, record.apps());
    let own_variable = Vec::from_iter(settings.network.map(|value| (NETWORK_VARIABLE.to_owned(), value)));
    let (mut network, mut env) = (Network::read(&own_variable).map_err(|why| damaged(&why))?, main.env.clone());
    renaming.apply(&mut network);
    network.store(&mut env);
    env.retain(|(name, _)| name != CACHE_VARIABLE);
    if let Some(url_owner) = options.edge.as_mut().and_then(|edge| edge.owner.as_mut()) {
        url_owner.app.clone_from(&main.app);
        // A staging copy must not send its users to production.
        if url_owner.domain.take_if(|domain| !domains.contains(domain)).is_some() {
            url_owner.is_certified = false;
        }
    }
    let Policy { replica, instance, scale, needs, cooldown_ms, cron, .. } = settings.policy;
    let has_bucket = main.policy.instance_needs().contains(Capabilities::BUCKET_ACCESS);
    let needs = needs.map(|needs| needs | Capabilities::BUCKET_ACCESS.when(has_bucket));
    let policy =
        Policy { replica, instance, scale, needs, cooldown_ms, cron, volumes: Vec::new(), ..main.policy.clone() };
    let manifest = Manifest {
        app: record.tiers[tier].app.clone(),
        source: Source::Container { image: String::new() },
        env,
        policy,
        domains: Vec::new(),
        strong: Vec::new(),
    };
    containers::pack(Piece { manifest, app, options }, files, owner).map(Some)
}

fn read(file: &Path) -> Result<Vec<u8>, Failure> {
    let failed = |error| Failure::io(file.display(), &error);
    if fs::metadata(file).map_err(failed)?.len() > APP_BYTES_MAX as u64 {
        return Err(damaged("a file is too large"));
    }
    fs::read(file).map_err(failed)
}

fn damaged(why: &str) -> Failure {
    Failure::new(Exit::Failed, "damaged", format!("cannot read the release of a tier: {}", crate::say::printable(why)))
        .next("deploy the compose file under this app's name")
}
