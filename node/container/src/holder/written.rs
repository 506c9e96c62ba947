//! Finds the services that have written much outside volumes, where it will be lost.

use std::{
    collections::BTreeMap,
    path::Path,
    process::Stdio,
    sync::Mutex,
    time::{Duration, Instant},
};

use bocage_formats::fill;

use super::{Plan, filesystem};
use crate::{ScratchUse, host::child};

/// A little less than an empty Postgres database.
const NOTABLE_BYTES: u64 = 32 << 20;
/// Measuring is not charged to the pod, so a result is reused for this long.
const FRESH: Duration = Duration::from_secs(10);
const DISPOSABLE: [&str; 7] = ["tmp", "cache", ".cache", ".npm", "__pycache__", "root/upper/run", "var/log"];

pub(super) fn measure(plan: &Plan) -> BTreeMap<String, ScratchUse> {
    static LAST: Mutex<Option<(Instant, BTreeMap<String, ScratchUse>)>> = Mutex::new(None);
    let mut last = bocage_task::lock(&LAST);
    last.take_if(|(at, _)| at.elapsed() > FRESH);
    let (_, all) = last.get_or_insert_with(|| {
        let services = plan.services().iter().enumerate();
        let all = services.filter_map(|(index, it)| Some((it.name.clone(), of_service(plan, index)?))).collect();
        (Instant::now(), all)
    });
    all.clone()
}

/// `du` follows no link, even while the service changes the tree. It lists a directory after its contents.
fn of_service(plan: &Plan, service: usize) -> Option<ScratchUse> {
    let mut du = child::tool("du");
    du.args(["-x0", "-B1", "-d8", &format!("-t{}", NOTABLE_BYTES / 2)]);
    du.args(DISPOSABLE.map(|it| format!("--exclude={it}"))).current_dir(filesystem::writable(plan, service));
    let output = du.stdout(Stdio::piped()).stderr(Stdio::null()).output().ok()?.stdout;
    let output = String::from_utf8_lossy(&output);
    let mut sizes = output.split('\0').filter_map(|line| {
        let (bytes, path) = line.split_once('\t')?;
        Some((bytes.parse::<u64>().ok()?, path))
    });
    let (bytes, _) = sizes.next_back().filter(|it| it.0 >= NOTABLE_BYTES)?;
    let directory = sizes.find(|it| it.0 >= bytes / 10 * 9).and_then(|it| in_container(plan, service, it.1));
    Some(fill!(ScratchUse { bytes, directory }))
}

/// Within a mount, its target is what should become a volume.
fn in_container(plan: &Plan, service: usize, path: &str) -> Option<String> {
    if let Some(path) = path.strip_prefix("./root/upper/") {
        return Some(format!("/{path}"));
    }
    let mount: usize = Path::new(path).iter().nth(1)?.to_str()?.strip_prefix(['e', 'f'])?.parse().ok()?;
    Some(plan.service_of(service).mounts.get(mount)?.target.clone())
}
