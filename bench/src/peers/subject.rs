//! One binary's demo, to which each app is deployed when a row first needs it.
use std::{collections::BTreeMap, fs, os::unix::fs::MetadataExt as _, process::Command};

use anyhow::{Context as _, bail, ensure};

use super::{
    HELLO, PROBE,
    cases::{FILE_BYTES, Route, Suite, VALUE_BYTES},
    load::Load,
    s3::{BUCKET, Key, Transfers},
    servers::retry,
};
use crate::{
    demo::{Demo, Deployed},
    images::image,
    process::{output, with_children},
};

/// Deploys to try until one puts the instance on its cell's leader.
const PLACEMENTS_MAX: usize = 20;

pub(crate) struct Subject {
    pub(crate) demo: Demo,
    apps: BTreeMap<App, Deployed>,
    key: Option<Key>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum App {
    Hello,
    Probe,
    FourProbes,
    Site,
    Nginx,
    NginxWithVolume,
    NginxWithCache,
}

impl Subject {
    pub(crate) fn new(demo: Demo) -> Self {
        Self { demo, apps: BTreeMap::new(), key: None }
    }

    pub(super) fn supports(&self, suite: Suite) -> bool {
        let node = &self.demo.said.nodes[0];
        match suite {
            Suite::Components | Suite::Keys => true,
            // They were released together with HTTPS.
            Suite::Sites | Suite::Buckets => !node.edge_tls.is_empty(),
            Suite::Containers => node.runner_pid.is_some() && self.demo.home().metadata().is_ok_and(|it| it.uid() == 0),
        }
    }

    /// Releases up to 0.3.0 have no cache.
    pub(super) fn has(&self, route: Route) -> bool {
        !matches!(route, Route::CacheHit) || output(Command::new(self.demo.binary()).args(["cache", "--help"])).is_ok()
    }

    /// Daemons, runners, volume services and holders. Containers descend from the holders, and are left out.
    pub(super) fn pids(&self) -> anyhow::Result<Vec<u32>> {
        let nodes = self.demo.said.nodes.iter();
        with_children(&nodes.flat_map(|it| [Some(it.pid), it.runner_pid, it.volumes_pid]).flatten().collect::<Vec<_>>())
    }

    pub(crate) async fn load(&mut self, route: Route) -> anyhow::Result<Load> {
        let store = format!("/store/{VALUE_BYTES}/key");
        let (app, path) = match route {
            Route::Hello | Route::HelloRemote => (App::Hello, "/"),
            Route::Put => (App::Probe, &*store),
            Route::PutSpread => (App::FourProbes, &*store),
            Route::Get => (App::Probe, "/load/0/key"),
            Route::File | Route::FileHttps => (App::Site, "/"),
            Route::Container | Route::ContainerRemote => (App::Nginx, "/index.html"),
            Route::ContainerVolume => (App::NginxWithVolume, "/index.html"),
            Route::CacheHit => (App::NginxWithCache, "/index.html"),
            Route::S3Put(bytes) => return Ok(Load::S3(self.bucket(bytes)?)),
            Route::S3Get(bytes) => return Ok(Load::S3(self.bucket(bytes)?.into_reads().await?)),
        };
        if !self.apps.contains_key(&app) {
            self.apps.insert(app, self.deploy(app).await?);
        }
        let Deployed { host, node, .. } = &self.apps[&app];
        let other = self.demo.said.nodes.iter().find(|it| it.pid != node.pid).context("the demo has one node")?;
        if matches!(route, Route::Get) {
            Load::http1(&node.edge, host, &store).ready().await?;
        }
        let load = match route {
            Route::FileHttps => Load::https(&node.edge_tls, host),
            Route::HelloRemote | Route::ContainerRemote => Load::http1(&other.edge, host, path),
            _ => Load::http1(&node.edge, host, path),
        };
        load.ready().await
    }

    /// Whether the node of the instance that takes puts and gets still leads its cell.
    pub(crate) fn is_probe_at_leader(&self) -> anyhow::Result<bool> {
        let probe = self.apps.get(&App::Probe).context("the probe is not deployed")?;
        Ok(self.demo.run(&["status", &probe.name])?["cells"][0]["leader"] == probe.node.node_id)
    }

    /// Deploys another instance for puts and gets, which is at its cell's leader.
    pub(crate) fn replace_probe(&mut self) -> anyhow::Result<()> {
        let old = self.apps.remove(&App::Probe).context("the probe is not deployed")?;
        self.demo.run(&["rm", &old.name, "--yes"])?;
        self.apps.insert(App::Probe, self.probe_at_leader(&old.name)?);
        Ok(())
    }

    async fn deploy(&self, app: App) -> anyhow::Result<Deployed> {
        let (demo, home) = (&self.demo, self.demo.home());
        // The reservation is the container's CPU weight.
        let nginx = || anyhow::Ok(format!("container.image = '{}'\nresources.cpu = 1", image(home, "nginx")?));
        match app {
            App::Hello => demo.deploy_component("hello", HELLO, ""),
            App::Probe => self.probe_at_leader("probe"),
            App::FourProbes => {
                let app = self.probe_at_leader("spread")?;
                let name = &app.name;
                demo.run(&["scale", name, "--min", "4", "--max", "4"])?;
                retry(async || {
                    let status = demo.run(&["status", name])?;
                    ensure!((0..4).all(|it| status["instances"][it]["state"] == "running"), "{name} does not scale");
                    Ok(())
                })
                .await?;
                Ok(app)
            }
            App::Site => {
                fs::create_dir_all(home.join("public"))?;
                fs::write(home.join("public/index.html"), [b'x'; FILE_BYTES])?;
                demo.deploy("site", "site.path = 'public'")
            }
            App::Nginx => demo.deploy("nginx", &nginx()?),
            App::NginxWithCache => demo.deploy("cached", &format!("{}\ncache.paths.'/' = '1d'", nginx()?)),
            App::NginxWithVolume => demo.deploy("volume", &format!("{}\nvolumes.data.path = '/data'", nginx()?)),
        }
    }

    /// Any other placement adds a hop, and would not compare with other runs.
    fn probe_at_leader(&self, prefix: &str) -> anyhow::Result<Deployed> {
        for name in (0..PLACEMENTS_MAX).map(|attempt| format!("{prefix}-{attempt}")) {
            let app = self.demo.deploy_component(&name, PROBE, "")?;
            if app.is_at_leader {
                return Ok(app);
            }
            self.demo.run(&["rm", &name, "--yes"])?;
        }
        bail!("none of {PLACEMENTS_MAX} deploys put the instance on its cell's leader")
    }

    fn bucket(&mut self, bytes: usize) -> anyhow::Result<Transfers> {
        let key = match &self.key {
            Some(key) => key,
            None => self.key.insert(serde_json::from_value(self.demo.run(&["bucket", "create", BUCKET])?)?),
        };
        let status = self.demo.run(&["status", BUCKET])?;
        let gateway = self.demo.node(status["instances"][0]["node_id"].as_str().context("no gateway runs")?)?;
        Ok(Transfers::writes(&gateway.edge, key.clone(), bytes))
    }
}
