//! The directories that tenants deploy.
use std::{fs, path::Path};

use anyhow::{Context as _, bail};

use super::Kind;
use crate::images::image;

/// What each database's instance reserves.
pub(crate) const DATABASE_MEMORY_MIB: u64 = 256;
pub(crate) const DATABASE_CPU_MILLIS: u64 = 400;

/// Images are built once, and serve every mesh of a run.
pub(crate) struct Images {
    sqlite: String,
    postgres: Option<String>,
    _directory: tempfile::TempDir,
}

impl Images {
    pub(crate) fn build(with_postgres: bool) -> anyhow::Result<Self> {
        let directory = tempfile::tempdir()?;
        let sqlite = image(directory.path(), "sqlite-ledger")?;
        let postgres = with_postgres.then(|| image(directory.path(), "postgres-ledger")).transpose()?;
        Ok(Self { sqlite, postgres, _directory: directory })
    }

    pub(crate) fn has_postgres(&self) -> bool {
        self.postgres.is_some()
    }
}

/// One release of a database or a site. The app reports the release's number to its clients.
#[derive(Clone, Debug)]
pub(crate) struct Project {
    pub(crate) name: String,
    pub(crate) kind: Kind,
    pub(crate) number: usize,
    pub(crate) release: u64,
    pub(crate) has_history: bool,
    pub(crate) has_cache: bool,
}

impl Project {
    /// Writes it below `home`, and returns its path from there.
    pub(crate) fn write(&self, home: &Path, images: &Images) -> anyhow::Result<String> {
        let path = format!("apps/{}-v{}", self.name, self.release);
        let directory = home.join(&path);
        fs::create_dir_all(&directory)?;
        let file = if self.kind == Kind::Group { "compose.yaml" } else { "bocage.toml" };
        fs::write(directory.join(file), self.manifest(images)?)?;
        if self.kind == Kind::Site {
            fs::create_dir_all(directory.join("public"))?;
            fs::write(directory.join("public/index.html"), self.release.to_string())?;
        }
        Ok(path)
    }

    fn manifest(&self, images: &Images) -> anyhow::Result<String> {
        let sections = match self.kind {
            Kind::Sqlite => self.database(&images.sqlite),
            Kind::Postgres => self.database(images.postgres.as_ref().context("no PostgreSQL image was built")?),
            Kind::Group => return Ok(self.group(&images.sqlite)),
            Kind::Site => "site.path = 'public'\n".to_owned(),
            Kind::Bucket => bail!("a bucket has no manifest"),
        };
        Ok(format!("app = '{}'\n{sections}", self.name))
    }

    /// The names of its apps.
    pub(crate) fn apps(&self) -> Vec<String> {
        let tier = (self.kind == Kind::Group).then(|| format!("{}-web", self.name));
        [self.name.clone()].into_iter().chain(tier).collect()
    }

    fn group(&self, image: &str) -> String {
        let Self { name, release, .. } = self;
        format!(
            "name: {name}
services:
  db:
    image: '{image}'
    environment: [RELEASE={release}, JOURNAL_MODE=wal, SECRET]
    volumes: ['data:/data']
    healthcheck: {{ test: 'wget -qO- 127.0.0.1:8080/cgi-bin/ledger?release', interval: 30s, start_interval: 300ms, start_period: 20s }}
    deploy: {{ resources: {{ limits: {{ memory: 128M, cpus: '0.4' }} }} }}
  web:
    image: '{image}'
    environment: [RELEASE={release}, DATABASE=db, SECRET]
    ports: [8080]
    depends_on: [db]
    deploy: {{ replicas: 2, resources: {{ limits: {{ memory: 64M, cpus: '0.4' }} }} }}
volumes: {{ data: {{}} }}
x-bocage: {{ secrets: {{ SECRET: generate }} }}
"
        )
    }

    fn database(&self, image: &str) -> String {
        let journal_mode = if self.number.is_multiple_of(2) { "wal" } else { "delete" };
        let restore = if self.has_history { "restore.window = '1d'\n" } else { "" };
        let cache = if self.has_cache { "cache = { size = '4 MiB', stale = '1h' }\n" } else { "" };
        format!(
            "{restore}{cache}container = {{ image = '{image}', port = 8080 }}\n\
             env = {{ RELEASE = '{}', JOURNAL_MODE = '{journal_mode}' }}\n\
             resources = {{ memory = '{DATABASE_MEMORY_MIB} MiB', cpu = '{DATABASE_CPU_MILLIS}m', disk = '128 MiB' }}\n\
             volumes.data = {{ path = '/data', size = '512 MiB' }}\n",
            self.release
        )
    }
}
