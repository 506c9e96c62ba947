//! `bocage export APP`: all of an app in one file, as of one moment, signed by its tenant.
//!
//! What has come lies in a folder beside the file until all has, so that an export that was cut off goes on where it stopped,
//! as far as the app has not changed.
mod all;

use std::{
    fs::{self, OpenOptions},
    io::Write as _,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use bocage_api::{recover::Survey, transfers::Captured, words::Code};
use bocage_client::{
    authority::Owned,
    bundle::Parts,
    control::Control,
    failure::{Exit, Failure},
    holders,
    invocation::Invocation,
    restore,
};
use bocage_protocol::{
    cell::{Capture, Workload, bucket::BucketRetention},
    codec,
    id::{CellId, ContentHash},
};
use clap::Args;
use serde::Serialize;

use crate::say::{self, Results as _};

/// An app that changes faster than it is read is tried so often.
const ATTEMPTS_MAX: u32 = 5;
/// A cell makes one capture a second; a young one has not agreed on the rules by which it makes any.
const CAPTURE_WITHIN: Duration = Duration::from_mins(2);

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage export guestbook
  bocage export guestbook backup/guestbook.tar
  bocage export guestbook --line 1 old.tar      export state retained from recovery epoch 1
  bocage export --all takeout

App data in the file is not encrypted. Secrets remain encrypted to your key.")]
pub(crate) struct Export {
    /// App or bucket name, also of a deleted one
    #[arg(required_unless_present = "all")]
    app: Option<String>,
    /// Export all your apps and buckets with their events, logs and bills into this directory
    #[arg(long, value_name = "DIR", num_args = 0..=1, default_missing_value = "bocage-export", conflicts_with_all = ["app", "line"])]
    all: Option<PathBuf>,
    /// Output file [default: APP.bundle.tar]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,
    /// Export the state retained from this recovery epoch, with the writes that a recovery or a conflict lost
    #[arg(long, value_name = "N")]
    line: Option<u64>,
}

/// What was exported.
#[derive(Debug, Serialize)]
struct Exported {
    app: String,
    file: PathBuf,
    /// All up to this index of the cell's log.
    index: u64,
    /// The cell's time then, in milliseconds since the Unix epoch.
    time_ms: u64,
    keys: usize,
    size_bytes: u64,
    /// CRDT stores that an older node or an earlier recovery epoch cannot provide.
    left_out: Vec<String>,
}

impl Export {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        if let Some(directory) = &self.all {
            return all::run(at, directory).await;
        }
        let app = self.app.expect("an app or --all is required");
        let file = self.file.unwrap_or_else(|| PathBuf::from(format!("{app}.bundle.tar")));
        if file.exists() {
            return Err(Failure::new(Exit::Conflict, "exists", format!("{} already exists", file.display()))
                .next("choose another file name, or move the existing file"));
        }
        let tenant = at.tenant()?;
        let control = at.control(&tenant)?;
        let cell = bocage_client::deleted::kept_cell_of(&control, tenant.id(), &app).await?;
        let cell = match self.line {
            Some(line) => {
                kept(&control, cell, line).await.inspect(|it| bocage_client::control::sealed::expect_retained(*it))?
            }
            None => cell,
        };
        let (exported, _) = write(&Owned { tenant, control, cell }, &app, file, self.line.is_some()).await?;
        at.say.result(&exported, |it| {
            let keys = if it.keys == 0 { String::new() } else { say::counted(it.keys, "key") + ", " };
            format!("{}: {keys}{}, as of index {}\n", it.file.display(), say::in_bytes(it.size_bytes), it.index)
        });
        Ok(())
    }
}

async fn write(
    owned @ &Owned { ref tenant, ref control, cell }: &Owned,
    app: &str,
    file: PathBuf,
    is_retained: bool,
) -> Result<(Exported, Capture), Failure> {
    let coming = Coming::beside(&file)?;
    let (mut capture, mut state) = coming.state(control, cell).await.map_err(|failure| {
        if failure.exit != Exit::Indefinite {
            return failure;
        }

        failure.next(format!(
            "try again; without a quorum, use `bocage volumes export {app} VOLUME` or `bocage recover {app}`"
        ))
    })?;
    let mut left_out = capture.release.policy.converging.clone();
    if !is_retained && (capture.release.policy.is_bucket() || !left_out.is_empty()) {
        match holders::state_at(control, &holders::holder(control, cell, None).await?).await {
            Ok(whole) => (capture, state, left_out) = (bocage_client::control::decode(&whole)?, whole, Vec::new()),
            Err(failure) if failure.code() == Code::TooOld => {}
            Err(failure) => return Err(failure),
        }
    }
    let secrets = bocage_client::secrets::reseal::for_present_key(control, tenant, cell, capture.secrets.clone()).await;
    if secrets != capture.secrets {
        capture.secrets = secrets;
        state = codec::encode(&capture).to_vec();
    }
    let (component, attachments) = match capture.release.workload {
        Workload::Component { hash, .. } => (Some((hash, coming.component(control, cell, hash).await?)), Vec::new()),
        _ if is_retained => {
            return Err(Failure::new(
                Exit::Failed,
                "unsupported",
                "--line exports only a component's key-value stores",
            )
            .next("omit it to export the app as it is now"));
        }
        _ => (None, bocage_client::bundle::attachments::download(control, cell, &capture.release, &coming.0).await?),
    };
    let extras = if is_retained { None } else { extras(owned).await };
    Parts { state: &state, extras, component, attachments }.write(tenant, &coming.0.join("bundle"), &file)?;
    coming.done()?;
    let size_bytes = fs::metadata(&file).map_err(|error| Failure::io(file.display(), &error))?.len();
    let (index, time_ms, keys) = (capture.index, capture.time.0, capture.keys());

    if !left_out.is_empty() {
        control.say.step(say::red(&format!(
            "The export omits the CRDT stores of {} ({}). They will be empty after an import.",
            app,
            left_out.join(", ")
        )));
    }
    let exported = Exported { app: app.into(), file, index, time_ms, keys, size_bytes, left_out };
    Ok((exported, capture))
}

/// Encoded, unless the app has no added domain and only default settings. They do not hold back the data.
async fn extras(app: &Owned) -> Option<Vec<u8>> {
    let read = async { restore::extras(app, &holders::holder(&app.control, app.cell, None).await?).await };
    let warn = |failure: &Failure| say::warning(format!("the export lacks its domains and budget: {}", failure.what));
    let extras = read.await.inspect_err(warn).ok()?;
    let has_settings = extras.settings.as_ref().is_some_and(|settings| {
        let has_own_retention =
            settings.bucket_retention.is_some_and(|period| period != BucketRetention::default().period);
        settings.budget.is_some() || has_own_retention
    });
    (has_settings || !extras.domains.is_empty()).then(|| codec::encode(&extras).to_vec())
}

/// Where what has come lies until all has.
struct Coming(PathBuf);

/// A piece is not there any more, or something else is wrong.
enum Broken {
    Gone,
    Failed(Failure),
}

impl Coming {
    fn beside(file: &Path) -> Result<Self, Failure> {
        let mut name = file.as_os_str().to_owned();
        name.push(".part");
        let folder = PathBuf::from(name);
        fs::create_dir_all(&folder).map_err(|error| Failure::io(folder.display(), &error))?;
        Ok(Self(folder))
    }

    fn done(&self) -> Result<(), Failure> {
        fs::remove_dir_all(&self.0).map_err(|error| Failure::io(self.0.display(), &error))
    }

    /// All of the app's state, as of one index.
    async fn state(&self, control: &Control, cell: CellId) -> Result<(Capture, Vec<u8>), Failure> {
        for _ in 0..ATTEMPTS_MAX {
            let Captured { content, size_bytes } = captured(control, cell).await?;
            control.say.step(format!("reading {} of state", say::in_bytes(size_bytes)));
            let content: ContentHash = content.parse().expect("a node names bytes by their hash");
            self.keep_only("state", content)?;
            let path = |offset: u64| format!("/v1/cells/{cell}/capture/{content}?offset={offset}");
            match self.read("state", content, control, path).await {
                Ok(bytes) => {
                    let capture = Capture::decode(&bytes).map_err(|error| {
                        Failure::new(Exit::Failed, "other-version", format!("cannot decode the app's state: {error}"))
                            .next("compare the CLI's version (`bocage --version`) with the node's (GET /version)")
                    })?;
                    return Ok((capture, bytes));
                }
                Err(Broken::Gone) => control.say.step("the snapshot became unavailable during the download; retrying"),
                Err(Broken::Failed(failure)) => return Err(failure),
            }
        }
        let what = format!("the snapshot became unavailable during all {ATTEMPTS_MAX} download attempts");
        Err(Failure::new(Exit::Failed, "restless", what).next("check for frequent leader changes: bocage status APP"))
    }

    async fn component(&self, control: &Control, cell: CellId, hash: ContentHash) -> Result<Vec<u8>, Failure> {
        control.say.step(format!("reading the component {}", say::short(&hash.to_string())));
        self.keep_only("component", hash)?;
        let path = |offset: u64| format!("/v1/cells/{cell}/components/{hash}?offset={offset}");
        self.read("component", hash, control, path).await.map_err(|broken| match broken {
            Broken::Failed(failure) => failure,
            Broken::Gone => {
                let what = format!("cannot fetch component {hash} from any of the app's nodes");
                Failure::new(Exit::Failed, "no-component", what).next("check that they are up: bocage status APP")
            }
        })
    }

    fn path(&self, what: &str, content: ContentHash) -> PathBuf {
        self.0.join(format!("{what}-{content}"))
    }

    /// What came of another state is of no use.
    fn keep_only(&self, what: &str, content: ContentHash) -> Result<(), Failure> {
        let keep = self.path(what, content);
        let sweep = || {
            for entry in fs::read_dir(&self.0)? {
                let path = entry?.path();
                let is_what =
                    path.file_name().and_then(|name| name.to_str()).is_some_and(|name| name.starts_with(what));
                if is_what && path != keep {
                    fs::remove_file(path)?;
                }
            }
            Ok(())
        };
        sweep().map_err(|error| Failure::io(self.0.display(), &error))
    }

    /// Goes on where the file ends.
    async fn read(
        &self,
        what: &str,
        content: ContentHash,
        control: &Control,
        at: impl Fn(u64) -> String,
    ) -> Result<Vec<u8>, Broken> {
        let path = self.path(what, content);
        let failed = |error| Broken::Failed(Failure::io(path.display(), &error));
        let mut file = OpenOptions::new().create(true).append(true).open(&path).map_err(failed)?;
        let mut offset = file.metadata().map_err(failed)?.len();
        loop {
            let piece = control.octets(&at(offset)).await.map_err(|failure| match failure.exit {
                Exit::NotFound => Broken::Gone,
                _ => Broken::Failed(failure),
            })?;
            if piece.is_empty() {
                break;
            }
            file.write_all(&piece).map_err(failed)?;
            offset += piece.len() as u64;
        }
        let bytes = fs::read(&path).map_err(failed)?;
        if ContentHash::of(&bytes) == content {
            return Ok(bytes);
        }
        // It was cut off in the middle of a write, or somebody wrote into it.
        fs::remove_file(&path).map_err(failed)?;
        Err(Broken::Gone)
    }
}

/// As what a line that has ended is read. Of several that keep it, the one that holds most.
async fn kept(control: &Control, cell: CellId, line: u64) -> Result<CellId, Failure> {
    let survey: Survey = control.get(&format!("/v1/cells/{cell}/survey")).await?;
    let found = survey.kept.iter().filter(|kept| kept.line == line).max_by_key(|kept| kept.index);
    let found = found.and_then(|kept| kept.cell.parse().ok());
    found.ok_or_else(|| {
        let what = format!("no reachable node retains recovery epoch {line} of {}", survey.app);
        Failure::new(Exit::NotFound, "not-found", what)
            .next("connect to the node that reported retaining it when it rejoined: --node HOST:PORT")
    })
}

async fn captured(control: &Control, cell: CellId) -> Result<Captured, Failure> {
    let began = Instant::now();
    loop {
        match control.capture(cell).await {
            Err(failure)
                if matches!(failure.code(), Code::Full | Code::Unsupported) && began.elapsed() < CAPTURE_WITHIN =>
            {
                control.say.detail(format!("{}; retrying", failure.what));
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
            result => return result,
        }
    }
}
