//! `bocage logs --service`. A line names its service only if the app had several when it was written.

use bocage_api::rollout::Contents;
use bocage_client::{
    authority::Owned,
    failure::{Exit, Failure},
    group::Group,
};
use bocage_protocol::id::CellId;

use super::Line;
use crate::say;

pub(super) struct Only {
    prefix: String,
    /// The part that runs no other service.
    alone_in: Option<CellId>,
}

impl Only {
    pub(super) async fn find(service: &str, app: &Owned, group: Option<&Group>) -> Result<Self, Failure> {
        let parts = group.map_or_else(|| vec![app], |group| group.members().map(|member| &member.app).collect());
        let (mut all, mut alone_in) = (Vec::new(), None);
        for Owned { control, cell, .. } in parts {
            let Contents { containers, .. } = control.get(&format!("/v1/cells/{cell}/contents")).await?;
            let names: Vec<_> = containers.into_iter().flat_map(|app| app.services).map(|it| it.name).collect();
            alone_in = alone_in.or((names == [service]).then_some(*cell));
            all.extend(names);
        }
        if !all.iter().any(|name| name == service) {
            let next =
                if all.is_empty() { "omit --service".into() } else { format!("choose one of: {}", all.join(", ")) };
            let what = format!("the app has no service {}", say::printable(service));
            return Err(Failure::new(Exit::NotFound, "not-found", what).next(next));
        }
        Ok(Self { prefix: format!("{service} | "), alone_in })
    }

    pub(super) fn admits(&self, cell: CellId, line: &[u8]) -> bool {
        self.alone_in == Some(cell)
            || serde_json::from_slice(line).is_ok_and(|line: Line| line.text.starts_with(&self.prefix))
    }
}
