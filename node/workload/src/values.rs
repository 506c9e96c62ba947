//! Values that only the node knows. A release has placeholders for them, such as `{{bocage.secret.PASSWORD}}`.

use std::{collections::BTreeMap, time::Duration};

use serde::{Deserialize, Serialize};

use crate::{APP_BYTES_MAX, App, Invalid, Mount, MountSource, Options, Probe, Service};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Value {
    /// The app's public origin, without a final slash.
    Url,
    /// The hostname in that URL, without a port.
    Host,
    /// One of the app's secrets. It is not also set as a variable.
    Secret(String),
    /// The microseconds for which a database on a volume should gather commits before it syncs them.
    CommitDelay,
}

impl Value {
    /// How every placeholder starts.
    pub const PREFIX: &str = "{{bocage.";

    /// It has no spaces or quotes, so it survives the splitting of a command into words.
    #[must_use]
    pub fn placeholder(&self) -> String {
        match self {
            Self::Url => [Self::PREFIX, "url}}"].concat(),
            Self::Host => [Self::PREFIX, "host}}"].concat(),
            Self::Secret(name) => [Self::PREFIX, "secret.", name, "}}"].concat(),
            Self::CommitDelay => [Self::PREFIX, "commit_delay}}"].concat(),
        }
    }

    fn resolve(&self, secrets: &[(String, Vec<u8>)], url: &str, commit_delay: Duration) -> Result<String, Invalid> {
        match self {
            Self::CommitDelay => Ok(commit_delay.as_micros().to_string()),
            Self::Url => Ok(url.trim_end_matches('/').into()),
            Self::Host => {
                let authority = url.split_once("://").map_or(url, |(_, rest)| rest);
                Ok(authority.split([':', '/']).next().unwrap_or_default().into())
            }
            Self::Secret(name) => {
                let invalid =
                    |why| Invalid(format!("the secret {name:?} is {why}: run `bocage secrets set APP {name}`"));
                let (_, bytes) = secrets.iter().find(|it| it.0 == *name).ok_or_else(|| invalid("not set"))?;
                String::from_utf8(bytes.clone()).ok().filter(|it| !it.contains('\0')).ok_or_else(|| invalid("not text"))
            }
        }
    }
}

impl App {
    /// Every text that may have placeholders: variables, commands and health checks.
    pub fn texts_mut(&mut self) -> impl Iterator<Item = &mut String> {
        let release = self.release_command.iter_mut().flat_map(|it| &mut it.command);
        self.services.iter_mut().flat_map(texts).chain(release)
    }
}

fn texts(service: &mut Service) -> impl Iterator<Item = &mut String> {
    let probe = service.healthcheck.iter_mut().filter_map(|it| match &mut it.probe {
        Probe::Command(words) => Some(words),
        _ => None,
    });
    let words = service.entrypoint.iter_mut().chain(&mut service.command).chain(probe).flatten();
    service.env.iter_mut().map(|(_, value)| value).chain(words)
}

impl Options {
    /// Whether [`Self::resolve`] uses the URL.
    #[must_use]
    pub fn needs_url(&self) -> bool {
        self.values.contains(&Value::Url) || self.values.contains(&Value::Host)
    }

    /// Replaces the placeholders in `app`, which then holds secrets. `secrets` gains the templates, and loses those
    /// that were used and are not mounted.
    pub fn resolve(
        &self,
        app: &mut App,
        secrets: &mut Vec<(String, Vec<u8>)>,
        url: &str,
        commit_delay: Duration,
    ) -> Result<(), Invalid> {
        let values = self.values.iter().map(|it| Ok((it.placeholder(), it.resolve(secrets, url, commit_delay)?)));
        let values = values.collect::<Result<_, Invalid>>()?;
        let (mut templates, mut room) = (self.templates.clone(), APP_BYTES_MAX);
        for text in app.texts_mut().chain(templates.values_mut()) {
            *text = substitute(text, &values, &mut room)?;
        }
        secrets.retain(|(name, _)| {
            let mounts_it = |mount: &Mount| matches!(&mount.source, MountSource::Secret(it) if it == name);
            let is_mounted = app.services.iter().flat_map(|it| &it.mounts).any(mounts_it);
            !templates.contains_key(name) && (is_mounted || !self.values.contains(&Value::Secret(name.clone())))
        });
        secrets.extend(templates.into_iter().map(|(name, text)| (name, text.into_bytes())));
        Ok(())
    }
}

/// Makes one pass, so a value that looks like a placeholder stays as it is.
fn substitute(text: &str, values: &BTreeMap<String, String>, room: &mut usize) -> Result<String, Invalid> {
    let mut parts = text.split(Value::PREFIX);
    let mut result = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let (name, rest) = part.split_at(part.find("}}").map_or(0, |end| end + 2));
        let placeholder = [Value::PREFIX, name].concat();
        let value = values.get(&placeholder).unwrap_or(&placeholder);
        *room = room.checked_sub(value.len()).ok_or_else(|| {
            Invalid(format!("secrets add over {APP_BYTES_MAX} bytes to the app's settings: mount large ones as files"))
        })?;
        result.extend([value, rest]);
    }
    Ok(result)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolve(text: &str, password: &[u8]) -> Result<(String, Vec<String>), Invalid> {
        let options = Options {
            values: [Value::Url, Value::Host, Value::Secret("P".into())].into(),
            templates: [("file".into(), text.into())].into(),
            ..Options::default()
        };
        let service = Service { command: Some(vec![text.into()]), ..Service::default() };
        let mut app = App { services: vec![service], ..App::default() };
        let mut secrets = vec![("P".into(), password.into()), ("other".into(), Vec::new())];
        options.resolve(&mut app, &mut secrets, "http://a.example:8080/", Duration::ZERO)?;
        let word = app.services[0].arguments(None).remove(0);
        assert_eq!(secrets.last().unwrap().1, word.as_bytes());
        Ok((word, secrets.into_iter().map(|it| it.0).collect()))
    }

    #[test]
    fn placeholders_are_replaced_once_and_a_used_secret_is_no_variable() {
        for (text, password, expected) in [
            ("pg://u:{{bocage.secret.P}}@db", "x", "pg://u:x@db"),
            ("{{bocage.url}}/ {{bocage.host}}", "x", "http://a.example:8080/ a.example"),
            ("{{bocage.secret.P}}", "{{bocage.url}}", "{{bocage.url}}"),
            ("{{bocage.secret.other}} {{bocage.", "x", "{{bocage.secret.other}} {{bocage."),
        ] {
            assert_eq!(resolve(text, password.as_bytes()), Ok((expected.into(), vec!["other".into(), "file".into()])));
        }
    }

    #[test]
    fn binary_secrets_and_runaway_growth_are_errors() {
        assert!(resolve("", b"a\0").unwrap_err().0.contains("\"P\" is not text"));
        assert!(resolve(&"{{bocage.secret.P}}".repeat(5_000), &[b'a'; 1_000]).unwrap_err().0.contains("add over"));
    }
}
