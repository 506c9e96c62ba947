//! Typed values in a cell's annotations.

use bocage_base::{codec::Blob, id::NodeId};
use bocage_cell::cell::{Annotation, Description, HostAction};

/// A value that an app's members and lease holders share. It changes only by compare-and-swap.
pub trait Record: Sized {
    /// The annotation's key. A change of format that an older node would misread needs a new key.
    const KEY: &'static str;

    fn from_bytes(bytes: &[u8]) -> Option<Self>;

    fn to_bytes(&self) -> Blob;

    /// An unreadable record counts as absent, so the next write replaces it.
    #[must_use]
    fn read(app: &Description) -> Option<Self> {
        Self::from_bytes(&app.annotation(Self::KEY)?.value)
    }

    /// The write that replaces the record with this one, unless it has changed since `app` was read.
    fn replacing(&self, app: &Description) -> Write {
        Write { key: Self::KEY, expected: app.annotation(Self::KEY).map_or(0, |it| it.version), value: self.to_bytes() }
    }
}

/// A compare-and-swap of one record.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub struct Write {
    key: &'static str,
    expected: u64,
    value: Blob,
}

impl Write {
    /// What the node signs and submits.
    #[must_use]
    pub fn action(&self) -> HostAction {
        HostAction::Annotate { key: self.key.into(), expected: self.expected, value: self.value.clone() }
    }

    /// Updates `app` after the cell has committed this write as `version`, which saves a read.
    pub fn apply(self, app: &mut Description, by: NodeId, version: u64) {
        let annotation = Annotation { version, by, value: self.value };
        app.hosting.get_or_insert_default().annotations.insert(self.key.into(), annotation);
    }
}

/// Implements [`Record`]. New records use `cbor`. `json` is for those that nodes of release 0.2.0 read and write.
macro_rules! record {
    ($type:ty, $key:expr, cbor) => {
        record!($type, $key, |bytes| bocage_base::codec::decode($key, bytes), bocage_base::codec::encode);
    };
    ($type:ty, $key:expr, json) => {
        record!($type, $key, serde_json::from_slice, |it| serde_json::to_vec(it).expect("it is plain JSON").into());
    };
    ($type:ty, $key:expr, $decode:expr, $encode:expr) => {
        impl $crate::Record for $type {
            const KEY: &'static str = $key;

            fn from_bytes(bytes: &[u8]) -> Option<Self> {
                $decode(bytes).ok()
            }

            fn to_bytes(&self) -> bocage_base::codec::Blob {
                $encode(self)
            }
        }
    };
}
pub(crate) use record;
