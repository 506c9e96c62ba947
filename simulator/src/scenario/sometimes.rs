//! What must be seen at least once in a run: a run in which it never happens proves less than it seems to.
use std::{borrow::Cow, sync::LazyLock};

use bocage_protocol::property::Rare;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error as _};

/// Something that must happen, or the run fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Sometimes {
    /// What.
    pub what: Sight,
    /// So often.
    #[serde(default = "once")]
    pub at_least: std::num::NonZero<u64>,
}

const fn once() -> std::num::NonZero<u64> {
    std::num::NonZero::<u64>::MIN
}

/// What may be seen in a run: something that the world counts, or a state that the protocol's code names as [`Rare`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sight {
    /// As a scenario says it.
    pub name: &'static str,
    /// The count of a report that says how often it was seen.
    pub count: &'static str,
}

impl Sight {
    /// Wherever clients write it must be seen, declared or not.
    pub(crate) const WRITE_ACKNOWLEDGED: Self = Self { name: "write-acknowledged", count: "writes_acknowledged" };

    /// All of them.
    pub fn all() -> impl Iterator<Item = Self> {
        let of_the_world = [
            ("read-answered", "reads_answered"),
            ("attempt-repeated", "attempts_repeated"),
            ("leader-changed", "leaders_changed"),
            ("node-called-down", "nodes_called_down"),
            ("replica-repaired", "replicas_repaired"),
            ("frame-lost", "frames_lost"),
            ("dial-in-vain", "dials_in_vain"),
            ("peer-refused", "notice_peer_refused"),
            ("record-refused", "notice_record_refused"),
            ("contradiction-known", "notice_contradicted"),
            ("disk-failed", "notice_disk_failed"),
            ("node-revoked", "notice_ruled"),
            ("key-succeeded", "notice_succeeded"),
            ("newcomer-admitted", "newcomers_admitted"),
            ("app-recovered", "apps_recovered"),
            ("line-ended", "notice_fenced"),
            ("shared-write-in-a-cut", "shared_writes_in_a_cut"),
        ];
        let of_the_protocol = Rare::ALL.iter().map(|rare| (rare.name(), rare.name()));
        let others = of_the_world.into_iter().chain(of_the_protocol).map(|(name, count)| Self { name, count });
        std::iter::once(Self::WRITE_ACKNOWLEDGED).chain(others)
    }
}

impl Serialize for Sight {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name)
    }
}

impl<'de> Deserialize<'de> for Sight {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        static NAMES: LazyLock<Vec<&str>> = LazyLock::new(|| Sight::all().map(|sight| sight.name).collect());
        let name = String::deserialize(deserializer)?;
        Self::all().find(|sight| sight.name == name).ok_or_else(|| D::Error::unknown_variant(&name, &NAMES))
    }
}

impl JsonSchema for Sight {
    fn schema_name() -> Cow<'static, str> {
        "Sight".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let names: Vec<&str> = Self::all().map(|sight| sight.name).collect();
        json_schema!({ "description": "What may be seen in a run.", "type": "string", "enum": names })
    }
}
