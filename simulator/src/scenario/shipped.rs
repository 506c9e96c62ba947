//! The example scenarios, embedded for users who have only the binary.
use super::{Scenario, nearest};

macro_rules! shipped {
    ($name:literal) => {
        Shipped {
            name: $name,
            source: include_str!(concat!(env!("CARGO_MANIFEST_DIR"), "/scenarios/", $name, ".toml")),
        }
    };
}

/// Sorted by name.
pub static ALL: &[Shipped] = &include!(concat!(env!("OUT_DIR"), "/scenarios.rs"));

/// The files that scenarios refer to.
const DATA: [(&str, &str); 1] = [("azure-functions.csv", include_str!("../../data/azure-functions.csv"))];

/// An embedded scenario file.
#[derive(Debug)]
pub struct Shipped {
    /// The file name without `.toml`.
    pub name: &'static str,
    source: &'static str,
}

/// Finds a scenario by name. The error suggests others.
pub fn find(name: &str) -> Result<&'static Shipped, String> {
    let names: Vec<_> = ALL.iter().map(|it| it.name).collect();
    ALL.iter().find(|it| it.name == name).ok_or_else(|| nearest(name, &names))
}

impl Shipped {
    /// The file's text, which expects [`Self::data`] in the same directory.
    #[must_use]
    pub fn text(&self) -> String {
        self.source.replace("\"../data/", "\"")
    }

    /// The names and contents of the files that it needs.
    pub fn data(&self) -> impl Iterator<Item = (&'static str, &'static str)> {
        DATA.into_iter().filter(|(name, _)| self.source.contains(name))
    }

    /// Its settings, for display: data files are not loaded.
    #[must_use]
    pub fn outline(&self) -> Scenario {
        toml::from_str(self.source).expect("shipped scenarios are valid and include no others")
    }
}
