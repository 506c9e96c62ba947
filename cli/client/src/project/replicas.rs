//! Decides whether a compose project is split, and checks each part's scale as a manifest's.

use std::collections::BTreeMap;

use bocage_compose::{Obstacle, Replicas};
use bocage_protocol::{manifest::Manifest, placement::Policy};

use super::{
    Parts, Project, compose,
    containers::{Draft, Origin},
    split::{Part, Piece, Split},
};
use crate::{
    failure::{Exit, Failure},
    say,
};

impl Project {
    /// As far as it is known without the images. `None` if no service gets replicas.
    pub fn split(&self) -> Result<Option<Split>, Failure> {
        self.draft().map_or(Ok(None), |it| it.split(self.manifest()))
    }

    pub fn keep_whole(&mut self, obstacle: Option<Obstacle>) {
        if let Parts::Containers(_, Draft { origin: Origin::Compose(compose), .. }) = &mut self.parts {
            compose.obstacle = obstacle;
        }
    }
}

impl Draft {
    /// Its tiers have no names yet.
    pub(super) fn split(&self, manifest: &Manifest) -> Result<Option<Split>, Failure> {
        let Origin::Compose(compose) = &self.origin else { return Ok(None) };
        let layout = compose.project.layout(compose.obstacle.as_ref()).map_err(|it| compose::failure(&it))?;
        if layout.parts.iter().all(|it| it.replicas.is_none()) {
            return Ok(None);
        }
        let mut parts = Vec::new();
        for bocage_compose::Part { services, replicas, .. } in layout.parts {
            let own = replicas.as_ref().map(policy).transpose()?;
            let &Policy { scale, cooldown_ms, .. } = own.as_ref().unwrap_or(&manifest.policy);
            let may_shrink = replicas.is_some_and(|it| !it.is_required);
            parts.push(Part { app: String::new(), services, scale, cooldown_ms, may_shrink });
        }
        parts[0].app.clone_from(&manifest.app);
        let whole = Piece { manifest: manifest.clone(), app: self.app.clone(), options: self.options.clone() };
        Ok(Some(Split { whole, parts, domain: None, holds_tiers: false, files: BTreeMap::new() }))
    }

    /// About replicas and scale settings that have no effect.
    pub(super) fn replica_warnings(&self) -> Vec<String> {
        let Origin::Compose(compose) = &self.origin else { return Vec::new() };
        let Ok(mut layout) = compose.project.layout(compose.obstacle.as_ref()) else { return Vec::new() };
        for replicas in layout.parts.iter().filter_map(|it| it.replicas.as_ref()) {
            let unused = Manifest::parse_in_full(&text(replicas)).into_iter().flat_map(|it| it.warnings);
            layout.warnings.extend(unused.map(|it| located(replicas, &it.message)));
        }
        layout.warnings
    }
}

fn policy(replicas: &Replicas) -> Result<Policy, Failure> {
    Manifest::parse(&text(replicas)).map(|it| it.policy).map_err(|error| Failure {
        next: error.help,
        ..Failure::new(Exit::Usage, "compose", located(replicas, &error.message))
    })
}

fn text(replicas: &Replicas) -> String {
    format!("app = 'a'\ncontainer.image = 'a'\n[scale]\n{}", replicas.scale)
}

fn located(Replicas { at, .. }: &Replicas, message: &str) -> String {
    say::printable(&format!("{}:{}: x-bocage.scale: {message}", at.file.display(), at.line))
}
