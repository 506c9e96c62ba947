//! The commands that a page may run. No shell is involved, and no value can become a flag.

use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    path::Path,
};

use serde::Deserialize;

use crate::{Rejection, Session, invalid};

/// Decides which node a command addresses.
#[derive(Clone, Copy)]
enum Role {
    Tenant,
    Operator,
    Demo,
}

/// A subcommand, its role, its most positional arguments and its options.
type Rule = (&'static str, Role, usize, &'static [&'static str]);

const READS: &[Rule] = &[
    ("whoami", Role::Tenant, 0, &[]),
    ("apps", Role::Tenant, 0, &["deleted"]),
    ("status", Role::Tenant, 1, &["allow-stale"]),
    ("open --no-browser", Role::Tenant, 1, &[]),
    ("metrics", Role::Tenant, 1, &["since"]),
    ("events", Role::Tenant, 1, &[]),
    ("releases", Role::Tenant, 1, &[]),
    ("logs", Role::Tenant, 1, &["follow"]),
    ("catalog", Role::Tenant, 0, &[]),
    ("domains check", Role::Tenant, 1, &[]),
    ("secrets get", Role::Tenant, 2, &[]),
    ("tokens list", Role::Tenant, 1, &[]),
    ("volumes list", Role::Tenant, 1, &[]),
    ("backups list", Role::Tenant, 1, &[]),
    ("bucket list", Role::Tenant, 0, &[]),
    ("bill", Role::Tenant, 1, &["period", "currency"]),
    ("mesh status", Role::Tenant, 0, &[]),
    ("node status", Role::Operator, 0, &[]),
    ("node apps", Role::Operator, 0, &[]),
    ("doctor", Role::Operator, 0, &[]),
    ("earnings", Role::Operator, 0, &["period", "currency"]),
    ("charter show", Role::Operator, 0, &[]),
];

const OFFER: &[&str] = &["cpu", "memory", "disk", "cpu-price", "memory-price", "disk-price", "overcommit"];

const ACTIONS: &[Rule] = &[
    ("deploy", Role::Tenant, 1, &["image", "port", "name", "yes"]),
    ("scale", Role::Tenant, 1, &["min", "max"]),
    ("restart", Role::Tenant, 1, &[]),
    ("rollback", Role::Tenant, 1, &["to", "move"]),
    ("secrets set", Role::Tenant, 2, &[]),
    ("secrets unset", Role::Tenant, 2, &[]),
    ("configure", Role::Tenant, 1, &["home", "away", "max-price", "env", "unset", "move", "force"]),
    ("domains add", Role::Tenant, 2, &[]),
    ("domains rm", Role::Tenant, 2, &[]),
    ("tokens create", Role::Tenant, 1, &["name", "expires"]),
    ("tokens revoke", Role::Tenant, 2, &[]),
    ("budget", Role::Tenant, 2, &[]),
    ("volumes snapshot", Role::Tenant, 1, &[]),
    ("volumes restore", Role::Tenant, 2, &["yes", "at", "name"]),
    ("backups now", Role::Tenant, 1, &[]),
    ("backups verify", Role::Tenant, 1, &[]),
    ("backups restore", Role::Tenant, 1, &["backup", "at", "name", "in-place", "yes"]),
    ("undelete", Role::Tenant, 1, &["cell", "name", "volume"]),
    ("offer set", Role::Operator, 0, OFFER),
    ("node drain", Role::Operator, 0, &["deadline", "undo"]),
    ("mesh invite", Role::Operator, 0, &["expires", "uses"]),
    ("tenant invite", Role::Operator, 0, &["expires"]),
    ("charter vote", Role::Operator, 1, &["no"]),
    ("demo stop-site", Role::Demo, 1, &[]),
    ("demo start-site", Role::Demo, 1, &[]),
];

/// What a page asks for.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Call {
    command: String,
    args: Vec<String>,
    options: BTreeMap<String, OptionValue>,
    /// An index into [`Session::nodes`].
    node: usize,
    pub(crate) stdin: String,
    /// The upload whose directory is the last argument.
    pub(crate) upload: Option<String>,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum OptionValue {
    Switch(bool),
    Text(String),
}

impl Call {
    pub(crate) fn is_read(&self) -> bool {
        READS.iter().any(|rule| rule.0 == self.command) || (self.command == "configure" && self.options.is_empty())
    }

    pub(crate) fn command_line(&self, session: &Session, upload: Option<&Path>) -> Result<Vec<OsString>, Rejection> {
        let rule = READS.iter().chain(ACTIONS).find(|rule| rule.0 == self.command);
        let &(name, role, args_max, options) =
            rule.ok_or_else(|| invalid(format!("the dashboard cannot run {:?}", self.command)))?;
        if self.args.len() > args_max || (upload.is_some() && name != "deploy") {
            return Err(invalid(format!("too many arguments for {name}")));
        }
        // A URL would be opened with the AWS credentials in the dashboard's environment.
        if name.starts_with("backups ") && self.args.iter().any(|arg| arg.contains([':', '/'])) {
            return Err(invalid("name an app: the dashboard cannot open backups by URL"));
        }
        if name == "deploy" && !self.has_source(upload.is_some()) {
            return Err(invalid("name an image or a catalogue app, or upload a directory"));
        }
        let mut line: Vec<_> = name.split(' ').chain(["--output=json", "--color=never"]).map(OsString::from).collect();
        line.extend(self.target(role, session)?.into_iter().flatten());
        for (option, value) in &self.options {
            if !options.contains(&option.as_str()) {
                return Err(invalid(format!("the dashboard cannot pass --{option} to {name}")));
            }
            line.extend(match value {
                OptionValue::Switch(on) => on.then(|| format!("--{option}").into()),
                OptionValue::Text(text) => flag(option, Some(text)),
            });
        }
        // The page has no terminal on which to confirm.
        line.extend((name == "deploy").then(|| "--strict".into()));
        line.push("--".into());
        line.extend(self.args.iter().map(OsString::from).chain(upload.map(OsString::from)));
        Ok(line)
    }

    /// Any other deploy would publish a directory of this machine.
    fn has_source(&self, has_upload: bool) -> bool {
        let has_content = has_upload || matches!(self.options.get("image"), Some(OptionValue::Text(_)));
        let is_name = |name: &str| name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
        self.args.first().map_or(has_content, |arg| !has_content && arg.strip_prefix("catalog:").is_some_and(is_name))
    }

    fn target(&self, role: Role, session: &Session) -> Result<[Option<OsString>; 2], Rejection> {
        match (role, session.nodes.get(self.node), &session.demo) {
            (Role::Tenant, ..) => Ok([flag("node", session.node.as_ref()), flag("key", session.key.as_ref())]),
            (Role::Operator, Some(node), _) => {
                Ok([flag("dir", Some(&node.dir)), flag("operator-key", session.operator_key.as_ref())])
            }
            (Role::Operator, None, _) => Err(invalid("there is no such node here: run bocage dashboard --dir DIR")),
            (Role::Demo, _, Some(dir)) => Ok([flag("dir", Some(dir)), None]),
            (Role::Demo, _, None) => Err(invalid("this mesh is not a demo")),
        }
    }
}

fn flag(name: &str, value: Option<impl AsRef<OsStr>>) -> Option<OsString> {
    let mut flag = OsString::from(format!("--{name}="));
    flag.push(value?);
    Some(flag)
}
