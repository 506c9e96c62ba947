//! The variables that a web framework compiles into the code that it sends to browsers.
//!
//! A build gets no `.env` file, because those hold secrets too. Frameworks mark the public variables with a prefix, so
//! these are picked out and passed on.

use std::{collections::BTreeMap, fs};

use super::{Code, depends_on};
use crate::{
    dotenv::{self, Assignment},
    failure::{Exit, Failure},
    say,
};

const PREFIXES: [&str; 5] = ["NEXT_PUBLIC_", "NUXT_PUBLIC_", "VITE_", "REACT_APP_", "GATSBY_"];
/// Other projects may mean something else by `PUBLIC_`.
const USERS_OF_PLAIN_PREFIX: [&str; 2] = ["@sveltejs/kit", "astro"];
/// Later files override earlier ones.
const FILES: [&str; 3] = [".env", ".env.production", ".env.production.local"];
/// Its values are for the developer's machine, so they are never deployed.
const LOCAL_FILE: &str = ".env.local";
/// References within references. More means that one refers to itself.
const DEPTH_MAX: usize = 16;
/// Of one value. It bounds references that multiply each other.
const VALUE_BYTES_MAX: usize = 16 << 10;
/// References that one value may follow in all.
const REFERENCES_MAX: usize = 1_000;

type Variables = BTreeMap<String, String>;

/// The assignments in force, by name, each with its file.
#[derive(Default)]
struct Files(BTreeMap<String, (&'static str, Assignment)>);

/// The public variables of a project's files, overridden by those among `settings`.
pub(super) fn of(code: Code, settings: &[(String, String)]) -> Result<Variables, Failure> {
    let package = code.json("package.json")?;
    if package.is_null() {
        return Ok(Variables::new());
    }
    let mut prefixes = PREFIXES.to_vec();
    prefixes.extend(USERS_OF_PLAIN_PREFIX.iter().any(|name| depends_on(&package, name)).then_some("PUBLIC_"));
    let is_public = |name: &str| {
        let is_exportable = name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_');
        is_exportable && prefixes.iter().any(|prefix| name.starts_with(prefix))
    };
    let mut variables: Variables = settings.iter().filter(|(name, _)| is_public(name)).cloned().collect();

    // A file in another dialect must not fail a deploy that needs nothing from it.
    let mentions_one = |file: &&str| {
        let bytes = fs::read(code.0.join(file)).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes).replace('\0', "");
        prefixes.iter().any(|prefix| text.contains(prefix))
    };
    let files = if FILES.iter().any(mentions_one) { Files::read(code, &FILES)? } else { Files::default() };
    for (name, (file, assignment)) in &files.0 {
        if !is_public(name) || variables.contains_key(name) {
            continue;
        }
        let mut references_left = REFERENCES_MAX;
        let value = files.expand(assignment, DEPTH_MAX, &mut references_left).map_err(|problem| {
            let what = format!("{}, line {}: {name} {problem}", code.0.join(file).display(), assignment.line);
            Failure::new(Exit::Usage, "env-file", what)
                .next("write the value out in full, in single quotes if it contains a `$`")
        })?;
        variables.insert(name.clone(), value);
    }

    let local = Files::read(code, &[LOCAL_FILE]).unwrap_or_default().0.into_keys();
    let missing: Vec<_> = local.filter(|name| is_public(name) && !variables.contains_key(name)).collect();
    if !missing.is_empty() {
        say::warning(format!(
            "the build does not read {LOCAL_FILE}, so it lacks {}: put the values in .env.production or in [env]",
            missing.join(", ")
        ));
    }
    Ok(variables)
}

impl Files {
    fn read(code: Code, files: &[&'static str]) -> Result<Self, Failure> {
        let mut all = Self::default();
        // `.env` is also a usual name for a Python environment's directory.
        for file in files.iter().filter(|file| code.0.join(file).is_file()) {
            let path = code.0.join(file);
            let bytes =
                fs::read(&path).map_err(|error| Failure::io(format!("cannot read {}", path.display()), &error))?;
            let assignments = dotenv::assignments(&bytes).map_err(|dotenv::Error { line, cause }| {
                let (problem, fix) = cause.explain();
                Failure::new(Exit::Usage, "env-file", format!("{}, line {line}: {problem}", path.display())).next(fix)
            })?;
            all.0.extend(assignments.into_iter().map(|assignment| (assignment.name.clone(), (*file, assignment))));
        }
        Ok(all)
    }

    /// Replaces `$NAME`, `${NAME}` and `${NAME:-default}`. The error completes "NAME ...", and quotes no value.
    fn expand(
        &self,
        assignment: &Assignment,
        depth: usize,
        references_left: &mut usize,
    ) -> Result<String, &'static str> {
        let Assignment { value, references, .. } = assignment;
        let (mut expanded, mut copied) = (String::new(), 0);
        for &dollar in references {
            let unsupported = "has a reference other than $NAME, ${NAME} or ${NAME:-default}";
            let reference = Reference::parse(&value[dollar..]).ok_or(unsupported)?;
            if depth == 0 || *references_left == 0 {
                return Err("refers to itself, or has too many references");
            }
            *references_left -= 1;
            let named = self.0.get(reference.name).map(|(_, named)| self.expand(named, depth - 1, references_left));
            let replacement = match (named.transpose()?, reference.default) {
                (Some(named), Some(default)) if named.is_empty() => default.to_owned(),
                (Some(named), _) => named,
                (None, Some(default)) => default.to_owned(),
                (None, None) => return Err("refers to a variable that the .env files do not set"),
            };
            expanded.extend([&value[copied..dollar], &replacement]);
            copied = dollar + reference.length;
            if expanded.len() > VALUE_BYTES_MAX {
                return Err("is too long once its references are replaced");
            }
        }
        Ok(expanded + &value[copied..])
    }
}

struct Reference<'a> {
    name: &'a str,
    default: Option<&'a str>,
    /// In bytes, with the `$`.
    length: usize,
}

impl<'a> Reference<'a> {
    /// `text` starts with the `$`.
    fn parse(text: &'a str) -> Option<Self> {
        let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
        let Some(braced) = text.strip_prefix("${") else {
            let name = text[1..].split(|letter| !is_in_name(letter)).next().filter(|name| !name.is_empty())?;
            return Some(Self { name, default: None, length: "$".len() + name.len() });
        };
        let (inner, _) = braced.split_once('}').filter(|(inner, _)| !inner.contains('$'))?;
        let (name, default) = inner.split_once(":-").map_or((inner, None), |(name, default)| (name, Some(default)));
        name.chars().all(is_in_name).then_some(Self { name, default, length: "${}".len() + inner.len() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(package: &str, files: &[(&str, &str)], settings: &[(&str, &str)]) -> Result<String, String> {
        let directory = tempfile::tempdir().unwrap();
        let package = format!(r#"{{"dependencies": {{"{package}": "1"}}}}"#);
        for (name, text) in files.iter().chain(&[("package.json", package.as_str())]) {
            fs::write(directory.path().join(name), text).unwrap();
        }
        let settings: Vec<_> = settings.iter().map(|&(name, value)| (name.into(), value.into())).collect();
        let found = of(Code(directory.path()), &settings).map_err(|failure| failure.what)?;
        Ok(found.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn only_public_variables_are_taken_and_production_wins() {
        let files = [
            (".env", "NEXT_PUBLIC_A=base\nNEXT_PUBLIC_B=base\nPASSWORD=pa$word\nPUBLIC_KEY=key"),
            (".env.local", "NEXT_PUBLIC_A=local\nNEXT_PUBLIC_D=local"),
            (".env.production", "\u{feff}NEXT_PUBLIC_B='production'\r\nNEXT_PUBLIC_C=$UNSET\r\n"),
        ];
        let settings = [("NEXT_PUBLIC_C", "manifest"), ("TOKEN", "private")];
        let expected = "NEXT_PUBLIC_A=base NEXT_PUBLIC_B=production NEXT_PUBLIC_C=manifest";
        assert_eq!(variables("next", &files, &settings).unwrap(), expected);
        assert_eq!(variables("astro", &files, &settings).unwrap(), format!("{expected} PUBLIC_KEY=key"));
        assert_eq!(variables("next", &[(".env", "source other.env")], &[]).unwrap(), "");
    }

    #[test]
    fn references_are_expanded_or_named() {
        for (value, expected) in [
            ("\"${NAME}\"", Ok("My shop")),
            ("$NAME/é${URL}", Ok("My shop/éhttps://My shop")),
            ("${UNSET:-a} ${EMPTY:-b}${EMPTY}", Ok("a b")),
            ("'$NAME'", Ok("$NAME")),
            (r#""\$NAME $5""#, Ok("$NAME $5")),
            ("$UNSET", Err("line 1: VITE_A refers to a variable that the .env files do not set")),
            ("$VITE_A", Err("refers to itself")),
            ("$(date)", Err("has a reference other than")),
            ("${A:-${NAME}}", Err("has a reference other than")),
            ("\"open", Err(".env, line 1: the quote is never closed")),
        ] {
            let file = format!("VITE_A={value}\nNAME='My shop'\nURL=https://$NAME\nEMPTY=");
            match (variables("vite", &[(".env", &file)], &[]), expected) {
                (Ok(found), Ok(expected)) => assert_eq!(found, format!("VITE_A={expected}")),
                (Err(found), Err(expected)) => assert!(found.contains(expected), "{found}"),
                (found, _) => panic!("{value}: {found:?}"),
            }
        }
    }
}
