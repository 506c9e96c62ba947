//! The `[require]` section: which operators may hold the app.
use std::collections::BTreeSet;

use bocage_base::id::OperatorId;
use bocage_membership::claims::{LABEL_BYTES_MAX, REQUIREMENTS_MAX, Requirements, is_label};
use serde::Deserialize;
use toml::Spanned;

use super::{Check, ManifestError, document::Law};

type List<T = Spanned<String>> = Spanned<Vec<T>>;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Section {
    certifications: Option<List>,
    owner_jurisdictions: Option<List<Law>>,
    operators: Option<List>,
    exclude_operators: Option<List>,
    attestors: Option<List>,
}

impl Check<'_> {
    pub(super) fn requirements(&self, section: Option<&Section>) -> Result<Option<Box<Requirements>>, ManifestError> {
        let Some(section) = section else { return Ok(None) };
        self.allows_some(section.operators.as_ref())?;
        self.allows_some(section.owner_jurisdictions.as_ref())?;
        self.allows_some(section.attestors.as_ref())?;
        let operators = self.entries(section.operators.as_ref(), operator)?;
        let exclude_operators = self.entries(section.exclude_operators.as_ref(), |text| match operator(text)? {
            id if operators.contains(&id) => Err("it is also in operators: remove it from one of the lists".into()),
            id => Ok(id),
        })?;
        let certifications = self.entries(section.certifications.as_ref(), |name| {
            let help = || format!("use a name such as \"HDS\", of at most {LABEL_BYTES_MAX} bytes");
            is_label(name).then(|| name.to_owned()).ok_or_else(help)
        })?;
        // `None` stands for the charter's attestors.
        let attestors = self.entries(section.attestors.as_ref(), |text| {
            let id = (!text.eq_ignore_ascii_case("charter")).then(|| text.parse()).transpose();
            id.map_err(|_| "use \"charter\", or a 52-character id from `bocage attestor list`".into())
        })?;
        let owners = section.owner_jurisdictions.as_ref();
        let requirements = Requirements {
            certifications,
            owner_jurisdictions: self.jurisdictions(owners, None, "owner_jurisdictions")?,
            operators,
            exclude_operators,
            without_charter: !attestors.is_empty() && !attestors.contains(&None),
            attestors: attestors.into_iter().flatten().collect(),
        };
        Ok((requirements != Requirements::default()).then(|| Box::new(requirements)))
    }

    /// An empty allow list reads as "none", but would be stored as "any".
    fn allows_some<T>(&self, list: Option<&List<T>>) -> Result<(), ManifestError> {
        let Some(list) = list.filter(|it| it.get_ref().is_empty()) else { return Ok(()) };
        Err(self.wrong(list.span(), "an empty list allows nothing", "add an entry, or remove the key"))
    }

    /// The distinct entries, sorted. The error of `parse` is the fix.
    fn entries<T: Ord>(
        &self,
        list: Option<&List>,
        parse: impl Fn(&str) -> Result<T, String>,
    ) -> Result<Vec<T>, ManifestError> {
        let mut entries = BTreeSet::new();
        for entry in list.into_iter().flat_map(Spanned::get_ref) {
            let text = entry.get_ref().trim();
            let message = || format!("invalid entry {:?}", text.chars().take(60).collect::<String>());
            entries.insert(parse(text).map_err(|help| self.wrong(entry.span(), message(), &help))?);
            let message = || format!("the list has more than {REQUIREMENTS_MAX} entries");
            self.ensure(entries.len() <= REQUIREMENTS_MAX, entry.span(), message, "list fewer")?;
        }
        Ok(entries.into_iter().collect())
    }
}

fn operator(text: &str) -> Result<OperatorId, String> {
    text.parse().map_err(|_| "names are not unique: use the 52-character id from `bocage mesh status --ids`".into())
}
