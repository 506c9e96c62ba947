//! The ready-made apps in `cli/catalog`, which are embedded in the binary.
use std::{collections::BTreeMap, fs, io, path::PathBuf};

use serde::{Deserialize, Serialize};

use crate::{
    failure::{Exit, Failure},
    folders,
};

macro_rules! embed {
    ($($name:literal),+) => {
        &[$(($name, include_str!(concat!("../../catalog/", $name, ".yaml")))),+]
    };
}

const INDEX: &str = include_str!("../../catalog/index.toml");
const FILES: &[(&str, &str)] = embed! {
    "forgejo", "ghost", "linkding", "mariadb", "mattermost", "miniflux", "nextcloud", "node-red", "postgres",
    "uptime-kuma", "valkey", "vaultwarden", "wordpress"
};
/// Every app has this secret, so that signing in works the same way for all.
pub const PASSWORD: &str = "ADMIN_PASSWORD";

#[derive(Serialize)]
pub struct Entry {
    pub name: &'static str,
    pub version: &'static str,
    #[serde(flatten)]
    pub about: About,
    /// Those that the user needs to sign in.
    secrets: [&'static str; 1],
    #[serde(skip)]
    compose: &'static str,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct About {
    pub title: String,
    pub description: String,
    login: String,
    #[serde(default)]
    ran: bool,
    pub tested: Option<String>,
}

pub fn entries() -> Vec<Entry> {
    let mut index: BTreeMap<String, About> = toml::from_str(INDEX).expect("the index is valid");
    let entry = |&(name, compose): &(&'static str, &'static str)| Entry {
        name,
        version: version(compose).expect("the first image has a tag"),
        about: index.remove(name).expect("the index has every app"),
        secrets: [PASSWORD],
        compose,
    };
    FILES.iter().map(entry).collect()
}

/// By name or title.
pub fn find(name: &str) -> Result<Entry, Failure> {
    let is_named = |it: &Entry| [it.name, &it.about.title].iter().any(|own| own.eq_ignore_ascii_case(name));
    entries().into_iter().find(is_named).ok_or_else(|| {
        let names: Vec<_> = FILES.iter().map(|(name, _)| *name).collect();
        Failure::new(Exit::NotFound, "catalog", format!("the catalogue has no app {name:?}"))
            .next(format!("choose one of {}", names.join(", ")))
    })
}

/// The first image's tag, without its variant.
fn version(compose: &str) -> Option<&str> {
    compose.lines().find(|line| line.trim_start().starts_with("image:"))?.rsplit(':').next()?.split(['-', '}']).next()
}

impl Entry {
    pub fn compose_file(&self, app: &str) -> String {
        let (_name, rest) = self.compose.split_once('\n').expect("the first line is the name");
        format!("# {}. {}\nname: \"{app}\"\n{rest}", self.about.title, self.login(app))
    }

    pub fn login(&self, app: &str) -> String {
        self.about.login.replace("APP", app)
    }

    /// Writes the compose file to the cache, where no `.env` or override file applies.
    pub fn cached(&self) -> Result<PathBuf, Failure> {
        let directory = folders::images()?.with_file_name("catalog");
        let path = directory.join(self.name).with_extension("yaml");
        let write = || -> io::Result<()> {
            fs::create_dir_all(&directory)?;
            // Another deploy may be reading it.
            let file = tempfile::NamedTempFile::new_in(&directory)?;
            fs::write(&file, self.compose)?;
            Ok(file.into_temp_path().persist(&path)?)
        };
        write().map_err(|error| Failure::io(format!("cannot write {}", path.display()), &error))?;
        Ok(path)
    }
}
