//! `bocage domains add`. An uploaded key is sealed on this machine to the app's nodes.

use std::{
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use bocage_api::{
    domains::{Sealed, check_upload},
    time::wall,
};
use bocage_client::{
    authority::Owned,
    failure::{Exit, Failure},
    invocation::Invocation,
    secrets::encryption,
};
use bocage_protocol::{cell::AuthorityAction, codec, id::NodeId, identity::PublicKey};
use bocage_tls::{Identity, PEM_BYTES_MAX};
use clap::Args;
use http::Method;

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  bocage domains add shop www.example.com
  bocage domains add shop bücher.example
  bocage domains add shop example.com --cert fullchain.pem --cert-key privkey.pem")]
pub(crate) struct Add {
    /// App name
    app: String,
    /// The domain, which may be an international name
    #[arg(value_parser = bocage_dns::hostname)]
    domain: String,
    /// Your own certificate chain in PEM, instead of an automatic certificate
    #[arg(long, value_name = "FILE")]
    cert: Option<PathBuf>,
    /// Its private key in PEM [default: the one in the --cert file]
    #[arg(long, value_name = "FILE", requires = "cert")]
    cert_key: Option<PathBuf>,
}

impl Add {
    pub(super) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let (app, domain, identity) = (&self.app, &self.domain, self.identity()?);
        let owned = Owned::find(at, app).await?;
        let zone = owned.control.status().await?.zone;
        if !format!(".{domain}").ends_with(&format!(".{zone}")) {
            owned.change(AuthorityAction::AddDomain(domain.clone())).await?;
            at.say.step(format!("Added {} to {app}.", bocage_dns::display(domain)));
            if bocage_client::group::Group::glance(&owned).await.is_some_and(|it| it.is_split()) {
                at.say
                    .step("Services with replicas get it as ${BOCAGE_URL} at the first deploy after its certificate.");
            }
        } else if identity.is_none() {
            return Err(Failure::new(Exit::Usage, "domain", format!("{domain} is in the mesh's own zone, {zone}"))
                .next("use a domain that you own, or ask for a short name: bocage alias request NAME"));
        }
        if let Some(identity) = identity {
            upload(&owned, domain, &identity).await?;
        }
        if !super::check(&owned, Some(domain)).await?.is_empty() {
            at.say.step(format!("\nOnce the records exist, run: bocage domains check {app}"));
        }
        Ok(())
    }

    fn identity(&self) -> Result<Option<Identity>, Failure> {
        let Some(chain) = &self.cert else { return Ok(None) };
        let invalid = |why: String| Failure::new(Exit::Usage, "certificate", why);
        let key = self.cert_key.as_deref().map(read).transpose()?.unwrap_or_default();
        let identity = Identity::from_pem(&read(chain)?, &key).map_err(|error| match self.cert_key {
            Some(_) => invalid(error.to_string()),
            None => invalid(error.to_string()).next("name a separate key file with --cert-key"),
        })?;
        check_upload(&identity, &self.domain, wall()).map_err(invalid)?;
        Ok(Some(identity))
    }
}

async fn upload(owned: &Owned, domain: &str, identity: &Identity) -> Result<(), Failure> {
    let holder = |text: &String| {
        let (node, key) = text.split_once(':')?;
        Some((node.parse().ok()?, PublicKey(key.parse::<NodeId>().ok()?.0)))
    };
    let holders = encryption::sealed(&owned.control, owned.cell).await?.holders.iter().filter_map(holder).collect();
    let sealed = Sealed::new([identity.chain_pem(), identity.key_pem()].join("\n").as_bytes(), &holders);
    owned.control.call(Method::PUT, &super::certificate_path(owned, domain), codec::encode(&sealed).0).await.map(drop)
}

fn read(path: &Path) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(PEM_BYTES_MAX as u64 + 1).read_to_end(&mut bytes));
    read.map(|_| bytes).map_err(|error| Failure::io(path.display(), &error))
}
