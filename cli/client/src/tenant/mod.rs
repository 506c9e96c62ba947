//! In whose name: the tenant's key, and the commands that it signs.
use std::path::PathBuf;

use bocage_api::{
    keyfile::{KeyFile, KeyFileError, Kind},
    time::wall,
};
use bocage_protocol::{
    cell::{Delegation, TenantAction, TenantCommand, TokenRole, rollout::Intent},
    id::{CellId, OpId, SessionId, TenantId},
    identity::{Genesis, Keypair, Signed},
};

use crate::{
    control::Signer,
    failure::{Exit, Failure},
    folders,
    logins::Token,
    say::Say,
    tenant::first_key::Recovery,
};

pub mod first_key;

/// The name of a key that is made along the way.
const NAME: &str = "tenant";

/// Somebody who owns apps.
#[derive(Clone, Debug)]
pub struct Tenant {
    pub path: PathBuf,
    pub key: KeyFile,
    pub genesis: Genesis,
    /// Present if `key` is a deploy token's.
    pub delegation: Option<Signed<Delegation>>,
    /// A token's grants for its app's tiers.
    parts: Vec<(String, Signed<Delegation>)>,
}

impl Tenant {
    /// The key that is named, or the usual one.
    pub fn load(named: Option<&PathBuf>) -> Result<Self, Failure> {
        let path = path(named)?;
        match KeyFile::load(&path, Kind::Tenant) {
            Ok(key) => Ok(Self::of(path, key)),
            Err(error @ KeyFileError::Missing(_)) => {
                Err(no_key(&error)
                    .next("create a key: bocage login; if you lost yours: bocage keys recover --kit FILE"))
            }
            Err(error) => Err(no_key(&error)),
        }
    }

    /// The same; where there is none, it is made with a recovery kit. `Some`: it was, and its recovery keys are these.
    pub fn load_or_make(
        named: Option<&PathBuf>,
        name: Option<&str>,
        recovery: Recovery,
    ) -> Result<(Self, Option<Vec<PathBuf>>), Failure> {
        let path = path(named)?;
        if path.exists() {
            return Ok((Self::load(Some(&path))?, None));
        }
        match recovery.checked()?.make_tenant(name.unwrap_or(NAME), &path) {
            Ok((key, apart)) => Ok((Self::of(path, key), Some(apart))),
            // Another command made it in the meantime.
            Err(KeyFileError::Exists(_)) => Ok((Self::load(Some(&path))?, None)),
            Err(error) => Err(no_key(&error)),
        }
    }

    /// The same, with a word to the person when it was made.
    pub fn at_first_use(named: Option<&PathBuf>, say: Say) -> Result<Self, Failure> {
        let (tenant, made) = Self::load_or_make(named, None, Recovery::default())?;
        if made.is_some() {
            say.step(format!(
                "Created your tenant key: {}. Keep it secret.{}",
                tenant.path.display(),
                first_key::told_of_kit(&tenant)
            ));
        }
        Ok(tenant)
    }

    pub fn of_token(Token { secret, tenant, successions, delegation, parts, .. }: Token) -> Self {
        let Genesis { name, created, .. } = tenant.open().expect("it was opened when the token was read");
        let keys = Keypair::from_secret(&secret);
        let key = KeyFile { kind: Kind::Tenant, name, created, keys, genesis: Some(tenant), successions };
        Self { delegation: Some(delegation), parts, ..Self::of("$BOCAGE_TOKEN".into(), key) }
    }

    pub fn of(path: PathBuf, key: KeyFile) -> Self {
        let genesis = key.genesis().expect("a tenant's key file has a genesis");
        Self { path, key, genesis, delegation: None, parts: Vec::new() }
    }

    /// The same, for another app of a group.
    pub fn for_part(&self, app: &str) -> Result<Self, Failure> {
        let delegation = self.parts.iter().find(|it| it.0 == app).map(|it| it.1.clone());
        if self.delegation.is_some() && delegation.is_none() {
            return Err(Failure::new(Exit::Unauthorised, "unauthorised", format!("this token does not cover {app}"))
                .next("deploy with the tenant's key, and then create a new token"));
        }
        Ok(Self { delegation, ..self.clone() })
    }

    pub fn id(&self) -> TenantId {
        self.genesis.tenant()
    }

    /// `None` for the tenant's own key, and for a token without a role.
    pub fn role(&self) -> Option<TokenRole> {
        self.token()?.role
    }

    pub fn token(&self) -> Option<bocage_protocol::cell::Token> {
        bocage_protocol::cell::Token::open(self.delegation.as_ref()?)
    }

    pub fn signer(&self) -> Signer {
        Signer { key: self.key.clone(), delegation: self.delegation.clone() }
    }

    /// The key, and those before it that are kept beside it: what was sealed to one of them still opens.
    pub fn keypairs(&self) -> impl Iterator<Item = Keypair> {
        std::iter::once(self.key.keys.clone()).chain(KeyFile::retired(&self.path).map(|key| key.keys))
    }

    /// A command under an op of its own. Sent twice it happens once.
    pub fn command(&self, cell: Option<CellId>, action: TenantAction) -> Signed<TenantCommand> {
        self.command_as(cell, new_op(), action)
    }

    /// For a release, a rollback or secrets. The cell reverts a failure at once, so [watch](crate::rollout) for that.
    pub fn change(&self, cell: Option<CellId>, action: TenantAction, intent: Intent) -> Signed<TenantCommand> {
        intent.sign(&self.key.keys, TenantCommand { tenant: self.id(), cell, op: new_op(), issued: wall(), action })
    }

    /// A command under this op.
    pub fn command_as(&self, cell: Option<CellId>, op: OpId, action: TenantAction) -> Signed<TenantCommand> {
        let command = TenantCommand { tenant: self.id(), cell, op, issued: wall(), action };
        Signed::seal(&self.key.keys, &command)
    }
}

pub fn path(named: Option<&PathBuf>) -> Result<PathBuf, Failure> {
    named.map_or_else(folders::tenant_key, |path| Ok(path.clone()))
}

fn no_key(error: &KeyFileError) -> Failure {
    Failure::new(Exit::Unauthorised, "no-key", error.to_string())
}

fn new_op() -> OpId {
    let mut session = [0; 16];
    getrandom::fill(&mut session).expect("the operating system gives randomness");
    OpId { session: SessionId(session), seq: 1 }
}
