//! A tenant rotates its key, or loses all its keys and recovers from the kit. The first command is killed.
//!
//! The new key must read a secret that the old one set. The checks then use it for every app and its backups.
use std::{fs, path::Path};

use anyhow::{Context as _, ensure};
use async_trait::async_trait;
use serde::Deserialize;

use super::{Operation, interruption};
use crate::{
    pilot::{
        checks::availability::{Allowance, RESTART_MAX},
        harness::cli::{Cli, Tenant},
        model::Model,
        session::Session,
    },
    random::Random,
};

const SECRET: &str = "PILOT_SECRET";
const SECRETS_FILE: &str = "secrets.env";

pub(super) enum ChangeKey {
    Rotate,
    Recover,
}

#[derive(Deserialize)]
struct Secret {
    value: String,
}

#[async_trait(?Send)]
impl Operation for ChangeKey {
    fn name(&self) -> &'static str {
        match self {
            Self::Rotate => "rotate-key",
            Self::Recover => "recover-key",
        }
    }

    fn applies(&self, model: &Model) -> bool {
        model.databases().next().is_some()
    }

    async fn run(&self, session: &mut Session<'_>, random: &mut Random) -> anyhow::Result<()> {
        let app = random.choose(session.model.databases()).context("no database runs")?;
        let (name, tenant) = (app.name().to_owned(), app.tenant);
        session.allow(&name, Allowance::of(RESTART_MAX));
        let cli = session.cli();
        let value = random.below(u64::MAX).to_string();
        cli.tool("sh", &["-c", &format!("echo {SECRET}={value} > {SECRETS_FILE}")]).await?;
        cli.tenant(tenant, &["secrets", "import", &name, SECRETS_FILE]).run().await?;
        match self {
            Self::Rotate => interruption::kill_and_repeat(cli, tenant, &["keys", "rotate"], random).await?,
            Self::Recover => {
                let kit = lose_keys(cli, tenant).await?;
                interruption::kill_and_repeat(cli, tenant, &["keys", "recover", "--kit", &kit], random).await?;
            }
        }
        let secret: Secret = cli.tenant(tenant, &["secrets", "get", &name, SECRET]).query().await?;
        ensure!(secret.value == value, "the new key reads {:?} as the secret of {name}, not {value}", secret.value);
        Ok(())
    }
}

/// Deletes the tenant's key files. Returns the path of its kit, which is moved away first and never updated again.
async fn lose_keys(cli: &Cli, tenant: Tenant) -> anyhow::Result<String> {
    let key = tenant.key_file();
    let kit = format!("kit-of-{key}");
    for file in files_named(cli.home(), &key)? {
        if file.contains(".kit-") {
            cli.tool("mv", &[&file, &kit]).await?;
        } else {
            cli.tool("rm", &[&file]).await?;
        }
    }
    Ok(kit)
}

fn files_named(directory: &Path, prefix: &str) -> anyhow::Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(directory)? {
        names.extend(entry?.file_name().into_string().ok().filter(|name| name.starts_with(prefix)));
    }
    Ok(names)
}
