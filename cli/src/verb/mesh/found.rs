//! `bocage mesh found`: the node of this folder is the first of a new mesh, and its operator the founder.
use std::process::ExitCode;

use bocage_api::keyfile::{KeyFile, Kind};
use bocage_client::{
    failure::{Exit, Failure},
    invocation::Invocation,
};
use bocage_node::settings::{Settings, SettingsError};
use clap::Args;
use serde_json::json;

use crate::{
    say::Results as _,
    verb::{
        keys::card,
        node::{
            Folder,
            init::{self, refused},
            make::Make,
        },
    },
};

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage mesh found our-mesh                                                after `bocage node init`
  bocage mesh found our-mesh --name alder --jurisdiction FR --site attic    also create the node
  bocage mesh found our-mesh --with bocage-party-1.… --with …               with other initial electors")]
pub(crate) struct Found {
    /// Mesh name
    #[arg(value_name = "NAME")]
    called: String,
    /// Card of another initial elector, as printed by `bocage keys show FILE` (repeatable)
    #[arg(long = "with", value_name = "CARD")]
    with: Vec<String>,
    #[command(flatten)]
    folder: Folder,
    #[command(flatten)]
    make: Make,
}

impl Found {
    pub(super) fn run(self, at: &Invocation) -> Result<ExitCode, Failure> {
        let (path, flag) = (self.folder.for_writing()?, self.folder.flag());
        let others = self.with.iter().map(|text| card::read(text)).collect::<Result<Vec<_>, _>>()?;
        let names: Vec<String> = others.iter().map(|other| other.name.clone()).collect();
        let operator = match Settings::read(&path) {
            Ok(settings) => {
                if let Some(mesh) = settings.mesh.id {
                    let what = format!("the node in {} already belongs to mesh {mesh}", path.display());
                    return Err(Failure::new(Exit::Conflict, "other-mesh", what)
                        .next("use another directory: bocage mesh found NAME --dir OTHER"));
                }
                if self.make.says_something() {
                    let what = format!("{} is already initialised, so node setup flags cannot be used", path.display());
                    return Err(Failure::new(Exit::Usage, "node-folder", what)
                        .next("omit the flags and edit bocage.toml instead"));
                }
                let key = self.make.operator_key.clone().unwrap_or_else(|| path.join("keys/operator.key"));
                KeyFile::load(&key, Kind::Operator)
                    .map_err(|error| Failure::new(Exit::Unauthorised, "no-key", error.to_string()))?
            }
            Err(SettingsError::Missing(_)) => self.make.make(&path, &flag, None)?.operator,
            Err(error) => return Err(refused(&error, &flag)),
        };
        let mesh = init::found(&path, &flag, &self.called, &operator, others)?;
        at.say.done(
            &json!({ "dir": path, "mesh": mesh, "name": self.called, "operator": operator.name }),
            format!(
                "Created mesh {} ({mesh}). {}.\nRun the node:   {}\nInvite others:  bocage mesh \
                 invite{flag}",
                self.called,
                electors(&operator.name, &names),
                self.folder.start_command(),
            ),
        );
        Ok(ExitCode::SUCCESS)
    }
}

fn electors(founder: &str, others: &[String]) -> String {
    match others {
        [] => format!("{founder} is its first elector"),
        others => format!("{founder}, {} are its first electors; the others join with one invite", others.join(", ")),
    }
}
