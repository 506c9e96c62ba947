//! `[cache]`.

use std::{collections::BTreeMap, time::Duration};

use serde::Deserialize;
use toml::Spanned;

use super::{
    Check, ENV_BYTES_MAX, Manifest, ManifestError,
    document::{Document, Law, Period},
    quantity::{Bytes, Written},
};
use crate::cell::cache::{
    CACHE_BYTES_MAX, CACHE_BYTES_MIN, CACHE_RULES_MAX, CACHE_VARIABLE, IGNORED_COOKIES, IGNORED_PARAMETERS,
    REMOTE_CACHES_MAX, STALE_MAX, Settings,
};

/// The longest lifetime in `cache.paths`.
const LIFETIME_MAX: Duration = Duration::from_hours(366 * 24);
/// In a list of ignored names, it stands for Bocage's own list.
const DEFAULTS: &str = "default";

type Texts = Spanned<Vec<Spanned<String>>>;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Section {
    paths: Option<Spanned<BTreeMap<String, Period>>>,
    exclude: Option<Texts>,
    stale: Option<Period>,
    ignore_cookies: Option<Texts>,
    ignore_parameters: Option<Texts>,
    size: Option<Spanned<Written<Bytes>>>,
    at: Option<Spanned<Vec<Law>>>,
}

impl Check<'_> {
    /// Adds the settings to the environment, and their memory to each replica.
    pub(super) fn cache(&self, document: &Document, manifest: &mut Manifest) -> Result<(), ManifestError> {
        if let Some(value) = document.env.as_ref().and_then(|env| env.get(CACHE_VARIABLE)) {
            return Err(self.wrong(value.span(), format!("{CACHE_VARIABLE} is reserved"), "use the `cache` settings"));
        }
        let Some(section) = &document.cache else { return Ok(()) };
        let mut settings = Settings {
            paths: self.lifetimes(section)?,
            ignored_cookies: self.ignored(section.ignore_cookies.as_ref(), &IGNORED_COOKIES)?,
            ignored_parameters: self.ignored(section.ignore_parameters.as_ref(), &IGNORED_PARAMETERS)?,
            ..Settings::default()
        };
        for path in section.exclude.iter().flat_map(Spanned::get_ref) {
            settings.exclude.push(self.prefix(path.get_ref(), path.span())?);
            self.few(settings.exclude.len(), path.span())?;
        }
        if let Some(stale) = &section.stale {
            let is_short = stale.get_ref().0 <= STALE_MAX;
            self.ensure(is_short, stale.span(), || "stale is out of range".into(), "use \"0s\" to \"7d\"")?;
            settings.stale_seconds = stale.get_ref().0.as_secs();
        }
        if let Some(size) = &section.size {
            settings.size_bytes = size.get_ref().0.0;
            let fits = (CACHE_BYTES_MIN..=CACHE_BYTES_MAX).contains(&settings.size_bytes);
            self.ensure(fits, size.span(), || "the size is out of range".into(), "use \"4 MiB\" to \"4 GiB\"")?;
        }
        if let Some(at) = &section.at {
            settings.at = self.jurisdictions(Some(at), None, "at")?;
            let message = || format!("at covers {} countries", settings.at.len());
            let help = format!("list at most {REMOTE_CACHES_MAX} country codes");
            self.ensure(settings.at.len() <= REMOTE_CACHES_MAX, at.span(), message, &help)?;
            let has_ports = document.tcp.as_ref().is_some_and(|ports| !ports.is_empty());
            let message = || "an app with public TCP ports cannot have remote caches".into();
            let help =
                "its hostname would lead to nodes without those ports: remove `at`, or move `tcp` to another app";
            self.ensure(settings.at.is_empty() || !has_ports, at.span(), message, help)?;
        }
        settings.store(&mut manifest.env, &mut manifest.policy);
        if manifest.env.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() > ENV_BYTES_MAX {
            let help = format!("together they are limited to {ENV_BYTES_MAX} bytes");
            return Err(ManifestError::missing("the environment and cache settings are too large", help));
        }
        Ok(())
    }

    fn lifetimes(&self, section: &Section) -> Result<BTreeMap<String, u64>, ManifestError> {
        let mut lifetimes = BTreeMap::new();
        for (path, written) in section.paths.iter().flat_map(Spanned::get_ref) {
            let lifetime = written.get_ref().0;
            let fits = lifetime.is_zero() || (Duration::from_secs(1)..=LIFETIME_MAX).contains(&lifetime);
            let message = || format!("the lifetime of {path} is out of range");
            self.ensure(fits, written.span(), message, "use \"1s\" to \"366d\", or \"0s\" for none")?;
            let is_new = lifetimes.insert(self.prefix(path, written.span())?, lifetime.as_secs()).is_none();
            self.ensure(is_new, written.span(), || format!("{path} is listed twice"), "remove one")?;
            self.few(lifetimes.len(), written.span())?;
        }
        Ok(lifetimes)
    }

    /// Whole, decoded segments without a final slash.
    fn prefix(&self, written: &str, span: std::ops::Range<usize>) -> Result<String, ManifestError> {
        let text = written.trim();
        let whole = text.strip_suffix("/**").or_else(|| text.strip_suffix("/*")).unwrap_or(text);
        let segments = || whole.split('/').filter(|segment| !segment.is_empty());
        let is_odd = |letter: char| letter.is_control() || "*?#%\\;".contains(letter);
        let is_plain = !whole.contains(is_odd) && !whole.contains("://");
        let is_valid = !text.is_empty() && is_plain && segments().all(|segment| !matches!(segment, "." | ".."));
        let help = "use a prefix such as \"/assets\", without a hostname, query, patterns or % escapes";
        self.ensure(is_valid, span, || format!("invalid path {text:?}"), help)?;
        Ok(segments().flat_map(|segment| ["/", segment]).collect())
    }

    fn ignored(&self, written: Option<&Texts>, defaults: &[&str]) -> Result<Vec<String>, ManifestError> {
        let defaults = || defaults.iter().map(ToString::to_string);
        let Some(written) = written else { return Ok(defaults().collect()) };
        let mut names = Vec::new();
        for entry in written.get_ref() {
            let name = entry.get_ref().trim();
            let stem = name.strip_suffix('*').unwrap_or(name);
            let is_valid = !stem.is_empty() && stem.bytes().all(|it| it.is_ascii_graphic() && !b"*=;&,".contains(&it));
            let help = "use a name such as \"_ga\", or a prefix such as \"utm_*\"";
            self.ensure(is_valid, entry.span(), || format!("invalid name {name:?}"), help)?;
            match name {
                DEFAULTS | "defaults" => names.extend(defaults()),
                _ => names.push(name.to_owned()),
            }
            self.few(names.len(), entry.span())?;
        }
        Ok(names)
    }

    fn few(&self, count: usize, span: std::ops::Range<usize>) -> Result<(), ManifestError> {
        let help = format!("use at most {CACHE_RULES_MAX}");
        self.ensure(count <= CACHE_RULES_MAX, span, || "the list has too many entries".into(), &help)
    }
}

#[cfg(test)]
mod tests {
    use bocage_scheduling::placement::Policy;

    use super::*;

    fn parse(keys: &str) -> Result<Manifest, ManifestError> {
        Manifest::parse(&format!("app = 'a'\ncontainer.image = 'a'\n{keys}"))
    }

    #[test]
    fn the_settings_travel_in_the_environment_and_reserve_their_memory() {
        let text = "[cache]\npaths = { '/' = '30s', 'assets/*' = '1d', '/café/' = '0s' }\nexclude = ['/wp-admin/']
            stale = '6h'\nignore_cookies = ['default', 'theme']\nignore_parameters = []\nsize = '8 MiB'\nat = ['cn']";
        let Manifest { mut env, mut policy, .. } = parse(text).unwrap();
        let settings = Settings::of(&env).unwrap();
        let paths = [(String::new(), 30), ("/assets".into(), 86_400), ("/café".into(), 0)];
        assert_eq!((&settings.paths, &settings.exclude[..]), (&paths.into(), &["/wp-admin".to_owned()][..]));
        assert_eq!((settings.ignored_cookies.len(), settings.ignored_parameters.len()), (IGNORED_COOKIES.len() + 1, 0));
        assert_eq!((settings.stale_seconds, settings.at[0].as_str()), (21_600, "CN"));
        assert_eq!(policy.replica.memory_bytes, Policy::default().replica.memory_bytes + (8 << 20));
        Settings::remove(&mut env, &mut policy);
        assert_eq!((env.len(), policy.replica), (0, Policy::default().replica));
    }

    #[test]
    fn it_is_off_unless_the_section_is_there() {
        assert_eq!(Settings::of(&parse("").unwrap().env), None);
        assert_eq!(Settings::of(&parse("[cache]").unwrap().env), Some(Settings::default()));
    }

    #[test]
    fn mistakes_are_located() {
        for (keys, message) in [
            ("cache.paths = { '*.css' = '1d' }", "invalid path"),
            ("cache.paths = { 'https://a.example/' = '1d' }", "invalid path"),
            ("cache.paths = { '/a' = '1d', '/a/' = '1h' }", "listed twice"),
            ("cache.paths = { '/a' = '500ms' }", "out of range"),
            ("cache.exclude = ['/a?b']", "invalid path"),
            ("cache.exclude = ['']", "invalid path"),
            ("cache.stale = '8d'", "out of range"),
            ("cache.size = '1 MiB'", "out of range"),
            ("cache.ignore_cookies = ['*']", "invalid name"),
            ("cache.at = ['EU']", "countries"),
            ("cache.at = ['CN']\ntcp = [22]", "public TCP"),
            ("cache.stail = '1h'", "unknown key"),
            ("env.BOCAGE_EDGE_CACHE = '{}'", "reserved"),
        ] {
            let error = parse(keys).unwrap_err();
            assert!(error.message.contains(message) && error.line == 3, "{keys}: {error}");
        }
    }
}
