//! The tenant's side of a backup repository.

mod keys;
pub mod access;
mod chain;
mod point;
mod rewrap;

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use bocage_api::{
    backup_format::{Access, Label},
    words::Code,
};
use bocage_backup::{Entry, Error, Reader, Repository, Target, internal};
use bocage_protocol::{
    app::backup::Plan,
    codec::{self, Blob},
};

use crate::{
    authority::Owned,
    connection::CONNECT_MAX,
    control,
    failure::{Exit, Failure},
    old_nodes::explain_old_node,
    say,
};

pub use self::{
    chain::{backups, gaps, restorable},
    keys::{Keys, create, seal_settings},
    point::{Point, When},
};

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let (exit, code) = match error {
            Error::Target(_)
            | Error::Invalid(_)
            | Error::WrongRegion { .. }
            | Error::NotABucket { .. }
            | Error::PathStyle { .. } => (Exit::Usage, "target"),
            Error::NoBucket { .. } | Error::NoRepository { .. } => (Exit::NotFound, "not-found"),
            Error::Denied { .. } => (Exit::Unauthorised, "target-denied"),
            Error::WrongKey { .. } | Error::Untrusted { .. } => (Exit::Unauthorised, "wrong-key"),
            Error::Damaged { .. } => (Exit::Failed, "damaged"),
            Error::Archived { .. } => (Exit::Failed, "archived"),
            Error::Unreachable { .. } => (Exit::Failed, "target-unreachable"),
            Error::Full { .. } => (Exit::Failed, "target-full"),
            _ => (Exit::Failed, "backup"),
        };
        Self::new(exit, code, say::printable(&error.to_string())).next(error.advice())
    }
}

/// Where a repository is, and how to reach it.
pub struct Location {
    pub target: Target,
    pub roots: Option<Blob>,
}

impl Location {
    pub fn from_env(url: &str) -> Result<Self, Failure> {
        let roots = std::env::var_os("AWS_CA_BUNDLE").filter(|path| !path.is_empty()).map(std::fs::read).transpose();
        let roots = roots.map_err(|error| Failure::io("cannot read AWS_CA_BUNDLE", &error))?.map(Blob::from);
        Ok(Self { target: Target::from_env(url, |name| std::env::var(name).ok())?, roots })
    }

    /// Asks the service where it wants the bucket's name. A location from the environment needs this before its use.
    pub async fn located(self) -> Result<Self, Failure> {
        let client = self.client()?;
        Ok(Self { target: internal::locate(self.target, &client).await?, ..self })
    }

    pub fn connect(&self) -> Result<Repository, Failure> {
        Ok(Repository::new(&self.target, self.client()?)?)
    }

    fn client(&self) -> Result<reqwest::Client, Failure> {
        let invalid =
            |why: String| Failure::new(Exit::Usage, "target", why).next("check AWS_CA_BUNDLE and the proxy variables");
        let tls = bocage_tls::webpki_client(self.roots.as_deref()).map_err(|error| invalid(error.to_string()))?;
        let mut client = reqwest::Client::builder().tls_backend_preconfigured(tls).connect_timeout(CONNECT_MAX);
        // These names mean loopback (RFC 6761), which not every system's resolver knows.
        let loopback: [SocketAddr; 2] = [(Ipv4Addr::LOCALHOST, 0).into(), (Ipv6Addr::LOCALHOST, 0).into()];
        for name in internal::hostnames(&self.target).iter().filter(|name| name.ends_with(".localhost")) {
            client = client.resolve_to_addrs(name, &loopback);
        }
        client.redirect(reqwest::redirect::Policy::none()).build().map_err(|error| invalid(error.to_string()))
    }

    pub async fn open(&self, keys: &Keys) -> Result<Reader, Failure> {
        Ok(self.connect()?.open(&keys.seeds, |message, proof| keys.trust(message, proof)).await?)
    }
}

impl From<Access> for Location {
    fn from(Access { target, roots, .. }: Access) -> Self {
        Self { target, roots }
    }
}

impl Owned {
    pub fn backups_path(&self) -> String {
        format!("/v1/cells/{}/backups", self.cell)
    }

    pub async fn backup_plan(&self) -> Result<Option<Plan>, Failure> {
        control::decode(&self.control.octets(&self.backups_path()).await.map_err(explain_old_node)?)
    }

    /// With the credentials that `backups set` was run with.
    pub async fn backup_access(&self, name: &str) -> Result<Access, Failure> {
        let plan = self.backup_plan().await?.ok_or_else(|| not_set(name))?;
        let own = self.tenant.keypairs().find_map(|keys| keys::open_settings(&keys, self.cell, &plan.own));
        control::decode(&own.ok_or_else(|| {
            Failure::new(Exit::Unauthorised, Code::Sealed, format!("the backups of {name} were not set with your key"))
                .next(format!(
                    "set the AWS_* variables for {}, and run: bocage keys rewrap --recovery-key KIT_OR_KEY",
                    say::printable(&plan.target)
                ))
        })?)
    }
}

pub fn not_set(app: &str) -> Failure {
    Failure::new(Exit::NotFound, Code::NoBackups, format!("{app} has no backups"))
        .next(format!("switch them on: bocage backups set {app} s3://BUCKET/{app}"))
}

pub fn label(entry: &Entry) -> Result<Label, Failure> {
    codec::decode("backup", &entry.label).map_err(|error| unreadable(&error))
}

fn unreadable(error: &codec::DecodeError) -> Failure {
    Failure::new(Exit::Failed, "other-version", format!("cannot read the backup: {error}"))
        .next("upgrade the bocage CLI")
}
