//! The kinds of workload.

use bocage_cell::cell::{Description, Workload};
use bocage_scheduling::placement::Policy;

/// What a release runs. It is derived from the release, and never stored or sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Kind {
    Component,
    Site,
    Container,
    Bucket,
}

impl Kind {
    /// [`Workload`] cannot grow, so a later kind is a blob tree whose policy needs that kind's capability.
    #[must_use]
    pub fn of(workload: &Workload, policy: &Policy) -> Self {
        match workload {
            _ if policy.is_bucket() => Self::Bucket,
            Workload::Component { .. } => Self::Component,
            Workload::Site { .. } => Self::Site,
            Workload::Container { .. } => Self::Container,
        }
    }

    /// The kind of the current release.
    #[must_use]
    pub fn of_app(app: &Description) -> Self {
        match app.release() {
            Some(release) => Self::of(&release.workload, &app.policy),
            None if app.policy.is_bucket() => Self::Bucket,
            None => Self::Component,
        }
    }

    /// As the control API and the CLI show it.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Component => "component",
            Self::Site => "site",
            Self::Container => "container",
            Self::Bucket => "bucket",
        }
    }
}
