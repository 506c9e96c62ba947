//! What every command is given: the options that all share, and what follows from them.
use std::path::PathBuf;

use crate::{
    control::{Control, Signer},
    failure::Failure,
    logins::Token,
    say::Say,
    target::Target,
    tenant::Tenant,
};

pub struct Invocation {
    /// The tenant's key file, if one was named.
    pub key: Option<PathBuf>,
    /// The node that is asked, if one was named.
    pub node: Option<Target>,
    /// The node was named by a flag, not by the environment.
    pub node_is_typed: bool,
    /// The node of a simulated mesh, if one was named.
    pub simulated: Option<u32>,
    pub say: Say,
}

impl Invocation {
    /// The tenant who asks; must have a key.
    pub fn tenant(&self) -> Result<Tenant, Failure> {
        self.delegate()?.map_or_else(|| Tenant::load(self.key.as_ref()), Ok)
    }

    /// The tenant who asks; gets a key when there is none.
    pub fn tenant_at_first_use(&self) -> Result<Tenant, Failure> {
        self.delegate()?.map_or_else(|| Tenant::at_first_use(self.key.as_ref(), self.say), Ok)
    }

    /// The deploy token, unless a key is named.
    fn delegate(&self) -> Result<Option<Tenant>, Failure> {
        Ok(Token::from_environment()?.filter(|_| self.key.is_none()).map(Tenant::of_token))
    }

    /// The node that is asked, in the tenant's name.
    pub fn control(&self, tenant: &Tenant) -> Result<Control, Failure> {
        let target = Target::find(self.node.as_ref())?;
        Ok(self.control_at(target, Some(tenant.signer())))
    }

    /// A node, in anybody's name.
    pub fn control_at(&self, target: Target, signer: Option<Signer>) -> Control {
        Control { target, signer, say: self.say }
    }
}
