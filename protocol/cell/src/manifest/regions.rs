//! Expands `UK`, `EU` and `EEA` into the jurisdictions of a policy.
use std::collections::BTreeSet;

use bocage_base::resources::Jurisdiction;
use toml::Spanned;

use super::{Check, JURISDICTIONS_MAX, ManifestError, document::Law};
use crate::quantity::Region;

type List = Spanned<Vec<Law>>;

impl Check<'_> {
    /// Expands `home` or `away`. Where it overlaps the `other` list, the narrower entry wins.
    pub(super) fn jurisdictions(
        &self,
        list: Option<&List>,
        other: Option<&List>,
        name: &str,
    ) -> Result<Vec<Jurisdiction>, ManifestError> {
        let Some(list) = list else { return Ok(Vec::new()) };
        let others: BTreeSet<Region> = other.into_iter().flat_map(Spanned::get_ref).map(|it| it.get_ref().0).collect();
        let mut seen = BTreeSet::new();
        let mut codes = Vec::new();
        for entry in list.get_ref() {
            let region = entry.get_ref().0;
            self.ensure(
                seen.insert(region),
                entry.span(),
                || format!("{region} is listed twice"),
                "remove the duplicate",
            )?;
            let message = || format!("{region} is both home and away");
            self.ensure(!others.contains(&region), entry.span(), message, "remove it from one of the lists")?;
            let mut members = region.members();
            let narrower = others.iter().map(|other| other.members()).filter(|other| other.len() < members.len());
            let taken: BTreeSet<Jurisdiction> = narrower.flatten().collect();
            members.retain(|code| !taken.contains(code) && !codes.contains(code));
            codes.extend(members);
            let message = || format!("{name} covers more than {JURISDICTIONS_MAX} jurisdictions");
            let help = "list fewer, or omit home to allow any jurisdiction";
            self.ensure(codes.len() <= JURISDICTIONS_MAX, list.span(), message, help)?;
        }
        // An empty home would allow every jurisdiction.
        let message = || format!("every jurisdiction in {name} is also in the other list");
        self.ensure(seen.is_empty() || !codes.is_empty(), list.span(), message, "remove the overlap")?;
        Ok(codes)
    }

    /// Resolves `cut.home_cut`. It holds a single code, so a `UK` or `EU` that is also in `home` stays literal: a mesh
    /// with nodes certified that way would otherwise lose its quorum jurisdiction.
    pub(super) fn home_cut(&self, entry: &Law, home: &[Jurisdiction]) -> Result<Jurisdiction, ManifestError> {
        let region = entry.get_ref().0;
        let code = match region {
            Region::Code(code) if home.contains(&code) => code,
            _ => {
                region.country().map_err(|error| ManifestError::at(self.text, entry.span(), error.to_string(), None))?
            }
        };
        let message = || format!("home_cut is {region}, which is not listed in home");
        let help = "choose the home jurisdiction that keeps quorum during a partition, or omit home_cut";
        self.ensure(home.contains(&code), entry.span(), message, help)?;
        Ok(code)
    }
}
