//! Values that are valid but unlikely to do what the author intends.
use bocage_base::resources::Jurisdiction;
use bocage_scheduling::placement::Policy;
use toml::Spanned;

use super::{Check, ManifestError, document::Document};
use crate::{cell::state::COPIES_MAX, quantity::country_warning};

/// The WASM runtime's default memory limit for one request, in bytes.
pub const REQUEST_MEMORY_BYTES_MAX: u64 = 1 << 30;

impl Check<'_> {
    pub(super) fn warnings(&self, document: &Document, policy: &Policy) -> Vec<ManifestError> {
        let mut warnings = self.unused(document, policy);
        warnings.extend(self.webhook_warning(document));
        if let Some(place) = &document.place {
            for entry in place.home.iter().chain(&place.away).flat_map(Spanned::get_ref) {
                let unknown = entry.get_ref().0.country().ok().and_then(country_warning);
                warnings.extend(unknown.map(|message| ManifestError::at(self.text, entry.span(), message, None)));
            }
            if let Some(away) = place.away.as_ref().filter(|_| policy.away.len() > COPIES_MAX) {
                let mut codes: Vec<&str> = policy.away.iter().map(Jurisdiction::as_str).collect();
                codes.sort_unstable();
                let first = codes[..COPIES_MAX].join(", ");
                let message = format!("only {COPIES_MAX} jurisdictions in away can get a read replica: {first}");
                warnings.push(self.wrong(away.span(), message, "list the countries that need one"));
            }
        }
        if let Some(entry) = document.cut.as_ref().and_then(|cut| cut.home_cut.as_ref())
            && let Some(code) = policy.cut.home_cut
            && entry.get_ref().0.country() != Ok(code)
        {
            let message = format!("home_cut matches only nodes whose certificate has the literal code {code}");
            warnings.push(self.wrong(entry.span(), message, "use one country's code, such as GB or FR"));
        }
        if let Some(memory) = document.resources.as_ref().and_then(|resources| resources.memory.as_ref())
            && document.component.is_some()
            && policy.instance.memory_bytes > REQUEST_MEMORY_BYTES_MAX
        {
            let limit = REQUEST_MEMORY_BYTES_MAX >> 30;
            let message = format!("memory is reserved in full, but the runtime limits each request to {limit} GiB");
            warnings.push(self.wrong(memory.span(), message, &format!("use at most \"{limit} GiB\"")));
        }
        warnings
    }
}
