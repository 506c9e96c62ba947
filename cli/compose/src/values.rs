//! Variables that the node resolves: `x-bocage.secrets` and those in [`BUILT_IN`]. Here they are placeholders.

use std::collections::BTreeSet;

use bocage_workload::{Value as Late, is_name};

use crate::{
    Location,
    error::Result,
    interpolate::{Environment, Variables},
    keys,
    node::{Node, Value},
    translate::Translator,
};

pub(crate) const BUILT_IN: [(&str, Late); 3] =
    [("BOCAGE_URL", Late::Url), ("BOCAGE_HOST", Late::Host), ("BOCAGE_COMMIT_DELAY", Late::CommitDelay)];

/// How to make a secret that has no value yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Generator {
    format: Format,
    length: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Format {
    Alphanumeric,
    Hex,
    Base64,
}

impl Generator {
    /// A new random value.
    #[must_use]
    pub fn generate(self) -> String {
        let random = std::iter::repeat_with(|| getrandom::u32().expect("the operating system gives randomness"));
        let bytes = random.flat_map(u32::to_le_bytes);
        let is_allowed: fn(&u8) -> bool = match self.format {
            Format::Alphanumeric => u8::is_ascii_alphanumeric,
            Format::Hex => |it| matches!(it, b'0'..=b'9' | b'a'..=b'f'),
            Format::Base64 => return data_encoding::BASE64.encode(&bytes.take(self.length).collect::<Vec<_>>()),
        };
        bytes.filter(is_allowed).take(self.length).map(char::from).collect()
    }
}

/// The names under `x-bocage.secrets`, which must be known before any variable is expanded.
pub(crate) fn declared(files: &[Node]) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for section in files.iter().flat_map(Node::items).filter_map(|it| it.get("x-bocage")?.get("secrets")) {
        let entries =
            section.map().map_err(|_| section.expected("a mapping", "`NAME: generate` or `NAME: required`"))?;
        for (name, node) in entries {
            if !is_name(name) || name.contains(['.', '-']) || name.starts_with(|it: char| it.is_ascii_digit()) {
                let help = "Use up to 63 letters, digits and _, starting with a letter.";
                return Err(node.error(format!("invalid variable name {name:?}"), help));
            }
            names.insert(name.clone());
        }
    }
    Ok(names)
}

impl Variables {
    /// Moves the values of declared secrets out of an environment, and leaves their placeholders.
    pub(crate) fn conceal(&mut self, values: &mut Environment, at: &Location) -> Result {
        for (name, given) in &mut self.secrets {
            let placeholder = Late::Secret(name.clone()).placeholder();
            let Some(value) = values.get_mut(name).filter(|it| **it != placeholder) else { continue };
            let value = std::mem::replace(value, placeholder);
            if value.contains(Late::PREFIX) {
                let help = format!("Remove {name} from x-bocage.secrets. Its secret parts are encrypted anyway.");
                return Err(at.error(format!("the secret {name} contains another secret or the app's address"), help));
            }
            if !value.is_empty() && *given.get_or_insert_with(|| value.clone()) != value {
                let help = "Set it in one place: your shell, .env or an env_file.";
                return Err(at.error(format!("the secret {name} has two different values"), help));
            }
        }
        Ok(())
    }
}

impl Translator<'_> {
    /// Runs last, because it looks for placeholders in the result.
    pub(crate) fn late_values(&mut self) {
        self.attempt(|it| check_places(it.root, &mut Vec::new()));
        let project = &mut self.project;
        let release = project.pending.release_command.iter_mut().flat_map(|it| &mut it.0);
        let texts = project.app.texts_mut().chain(release).chain(project.options.templates.values_mut());
        let words: BTreeSet<_> = texts.flat_map(|it| placeholders(it)).collect();
        let all = self.variables.secrets.keys().cloned().map(Late::Secret).chain(BUILT_IN.map(|it| it.1));
        project.options.values = all.filter(|it| words.contains(&it.placeholder())).collect();
        for (name, given) in self.variables.secrets.clone() {
            self.attempt(|it| it.late_secret(name, given));
        }
        self.warn_of_passwords();
    }

    fn late_secret(&mut self, name: String, given: Option<String>) -> Result {
        let node = self.root.get("x-bocage").and_then(|it| it.get("secrets")?.entry(&name));
        let generator = node.map(|it| self.generator(it)).transpose()?.flatten();
        self.project.declared_secrets.push(name.clone());
        if self.project.secrets.contains_key(&name) {
            let message = format!("{name} is in both `secrets` and x-bocage.secrets");
            return Err(node.unwrap_or(self.root).error(message, "Rename one."));
        }
        if !self.project.options.values.contains(&Late::Secret(name.clone()))
            && !self.project.external_secrets.contains(&name)
        {
            let was_used = self.project.previous.options.values.contains(&Late::Secret(name.clone()));
            if was_used && self.active.values().any(|it| it.get("env_file").is_some()) {
                let help = format!("Add the line {name}= to the `env_file`, or remove {name} from x-bocage.secrets.");
                return Err(node
                    .unwrap_or(self.root)
                    .error(format!("the app would no longer get the secret {name}"), help));
            }
            self.warn(format!("No service uses the secret {name}. Refer to it as ${{{name}}}."));
        } else {
            self.project.secrets.extend(given.map(|it| (name.clone(), it.into())));
            self.project.generated.extend(generator.map(|it| (name, it)));
        }
        Ok(())
    }

    fn generator(&mut self, node: &Node) -> Result<Option<Generator>> {
        self.check_long(node, &keys::GENERATOR)?;
        let format = match (node.is_map(), node.short_or("generate")?.as_text()) {
            (false, Some("required")) => return Ok(None),
            (false, Some("generate")) | (true, Some("alphanumeric" | "true")) => Format::Alphanumeric,
            (true, Some("hex")) => Format::Hex,
            (true, Some("base64")) => Format::Base64,
            // The value is not quoted, because it may be the password itself.
            _ => {
                let help = "Write generate, required, or {generate: FORMAT} with alphanumeric, hex or base64. \
                            Put a value of your own in .env.";
                return Err(node.error("unknown kind of secret", help));
            }
        };
        let length = node.optional("length", Node::number)?.unwrap_or(32);
        if !(8..=1_024).contains(&length) {
            return Err(node.required("length")?.expected("a length from 8 to 1024", "a number such as 64"));
        }
        Ok(Some(Generator { format, length }))
    }

    fn warn_of_passwords(&mut self) {
        let is_password = |(name, value): &&(String, String)| {
            ["PASSWORD", "PASSWD", "_PASS", "SECRET", "SECRET_KEY", "_TOKEN"].iter().any(|it| name.ends_with(it))
                && !matches!(&*value.to_lowercase(), "" | "0" | "1" | "yes" | "no" | "true" | "false")
                && !value.contains(Late::PREFIX)
                && !value.starts_with('/')
        };
        let found = self.project.app.services.iter().flat_map(|it| &it.env).filter(is_password);
        let names = Vec::from_iter(found.map(|it| &it.0[..]).collect::<BTreeSet<_>>()).join(", ");
        if !names.is_empty() {
            self.warn(format!(
                "These passwords are stored in the release as plain text: {names}. \
                 To encrypt one, write it as ${{NAME}} and list NAME under x-bocage.secrets."
            ));
        }
    }
}

fn placeholders(text: &str) -> impl Iterator<Item = String> {
    text.split(Late::PREFIX).skip(1).filter_map(|it| Some([Late::PREFIX, it.split_once("}}")?.0, "}}"].concat()))
}

/// Rejects a placeholder where the value is needed before the app runs.
fn check_places<'a>(node: &'a Node, path: &mut Vec<&'a str>) -> Result {
    match (&path[..], &node.value) {
        (
            ["services", _, "environment" | "command" | "entrypoint" | "healthcheck"]
            | ["services", .., "labels" | "annotations" | "logging" | "domainname" | "extra_hosts"]
            | ["services", _, "build", "args"]
            | ["configs", _, "content"]
            | ["x-bocage", "release_command" | "secrets"],
            _,
        )
        | (_, Value::Null) => Ok(()),
        ([.., key], _) if key.starts_with("x-") && *key != "x-bocage" => Ok(()),
        (_, Value::Text(text)) => check_early(text, &path.join("."), node),
        (_, Value::List(items)) => items.iter().try_for_each(|it| check_places(it, path)),
        (_, Value::Map(map)) => map.iter().try_for_each(|(key, it)| {
            path.push(key);
            check_places(it, path).map(|()| path.truncate(path.len() - 1))
        }),
    }
}

pub(crate) fn check_early(text: &str, key: &str, node: &Node) -> Result {
    if text.contains(Late::PREFIX) {
        let help = "Use it in a service's environment, command, entrypoint or health check, or in a config's content.";
        return Err(node.error(format!("`{key}` uses a secret or the app's address, which only the node knows"), help));
    }
    Ok(())
}
