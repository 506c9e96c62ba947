//! Sites, containers and volumes on a demo with real runners. Each test has a network namespace of its own.

mod backups;
mod buckets;
mod shards;
mod bucket_history;
mod forged_bills;
mod cache;
mod compose;
mod containers;
mod deleting;
mod disks;
mod elastic;
mod events;
mod fire;
mod groups;
mod health;
mod heavy;
mod metrics;
mod own_url;
mod private_network;
mod relays;
mod rescue;
mod roles;
mod routes;
mod tcp;
mod round_trips;
mod contracts;
mod rollouts;
mod settings;
mod configure;
mod secret_files;
mod sandbox;
mod sites;
mod soak;
mod tls;
mod updates;
mod volume_faults;
mod volumes;

use std::{
    fs,
    path::Path,
    process::Command,
    sync::atomic::{AtomicBool, Ordering},
    thread,
};

use crate::common::{root, succeed};

/// The `oci:` reference of a test image. Call it before entering a namespace, because it may download packages.
fn image(name: &str) -> String {
    let sources = root().join("cli/tests/images");
    let version =
        blake3::hash(&["build", "postgres.sh", "wordpress.sh"].map(|it| fs::read(sources.join(it)).unwrap()).concat());
    let cache = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("images-{:.8}", version.to_hex()));
    succeed(Command::new(sources.join("build")).arg(&cache).arg(name));
    format!("oci:{}/{name}:latest", cache.display())
}

/// Repeats `step` on each of `threads` threads until `work` ends.
fn under_load<T>(threads: usize, step: impl Fn(usize) + Sync, work: impl FnOnce() -> T) -> T {
    let (done, step) = (&AtomicBool::new(false), &step);
    thread::scope(|scope| {
        for number in 0..threads {
            scope.spawn(move || {
                while !done.load(Ordering::Relaxed) {
                    step(number);
                    thread::sleep(std::time::Duration::from_millis(30));
                }
            });
        }
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
        done.store(true, Ordering::Relaxed);
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
