//! Which storage classes can be read without asking the service to restore the object first.

/// Readable at once at every service that uses the name.
const ONLINE: [&str; 9] = [
    "STANDARD",
    "STANDARD_IA",
    "ONEZONE_IA",
    "REDUCED_REDUNDANCY",
    "EXPRESS_ONEZONE",
    "GLACIER_IR",
    "IA",
    "NEARLINE",
    "COLDLINE",
];
const ARCHIVED: [&str; 4] = ["GLACIER", "DEEP_ARCHIVE", "ColdArchive", "DeepColdArchive"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Availability {
    Online,
    /// Even if a restored copy can be read now, that copy expires.
    Archived,
    /// Only a read tells. `INTELLIGENT_TIERING` archives single objects, and `ARCHIVE` is online at Google but not at
    /// Tencent.
    Unknown,
}

impl Availability {
    pub(crate) fn of(class: Option<&str>) -> Self {
        let Some(class) = class.filter(|class| !class.is_empty()) else { return Self::Online };
        let is_among = |names: &[&str]| names.iter().any(|name| name.eq_ignore_ascii_case(class));
        if is_among(&ONLINE) {
            Self::Online
        } else if is_among(&ARCHIVED) {
            Self::Archived
        } else {
            Self::Unknown
        }
    }
}
