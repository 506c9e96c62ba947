//! What a translation depends on: the files, the shell, and the app that the project replaces.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use bocage_workload::{App, MountSource, Options};

use crate::{Error, Project, document::Document, translate};

#[derive(Clone)]
#[non_exhaustive]
pub struct Input {
    /// A compose file, or a directory in which to choose the files as Docker Compose does.
    pub path: PathBuf,
    pub environment: BTreeMap<String, String>,
    /// `None` until the app has been looked up. The result then serves only to check the file and name the app.
    pub previous: Option<Previous>,
    /// Replaces the app's name in the file.
    pub name: Option<String>,
}

/// The deployed app, whose data and behaviour a new release must keep. The default is a new app.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Previous {
    /// Mounted or not.
    pub volumes: BTreeSet<String>,
    /// Of the current release, like `options`. Empty if it cannot be read.
    pub app: App,
    pub options: Options,
    /// The current release has started, so its seeds have been copied.
    pub has_started: bool,
    /// It keeps the defaults of 0.2.0: `PORT`, the choice of the public port, and anonymous volumes in scratch space.
    pub is_legacy: bool,
    /// The caller uses [`crate::load`], and so applies no options.
    pub(crate) is_plain: bool,
}

impl Input {
    #[must_use]
    pub fn new(path: &Path, environment: BTreeMap<String, String>) -> Self {
        Self { path: path.into(), environment, previous: None, name: None }
    }

    /// Whether the directory has a compose file, or `COMPOSE_FILE` names one.
    #[must_use]
    pub fn has_project(&self) -> bool {
        crate::find(&self.path).is_some() || Document::is_named_by_variable(self)
    }

    /// Pulls and builds nothing.
    pub fn load(&self) -> Result<Project, Error> {
        translate::project(Document::read(self, None)?, self)
    }

    /// As [`Self::load`], given the content of the compose file. Files that it refers to are still read.
    pub fn parse(&self, bytes: &[u8]) -> Result<Project, Error> {
        translate::project(Document::read(self, Some(bytes))?, self)
    }
}

impl Previous {
    pub(crate) fn is_seeded(&self, volume: &str) -> bool {
        let mut mounts = self.app.services.iter().flat_map(|it| &it.mounts);
        mounts.any(|it| matches!(&it.source, MountSource::Volume(name) if name == volume))
            && (self.has_started || !self.options.seeds.contains_key(volume))
    }

    pub(crate) fn ships(&self, service: &str, target: &str) -> bool {
        let mut mounts = self.app.service(service).into_iter().flat_map(|it| &it.mounts);
        mounts.any(|it| it.target == target && matches!(it.source, MountSource::Files(_)))
    }

    /// A 0.2.0 node does not show its releases, so any mount may be shipped there.
    pub(crate) fn may_ship(&self, service: &str, target: &str) -> bool {
        self.ships(service, target) || (self.is_legacy && self.app.services.is_empty())
    }
}
