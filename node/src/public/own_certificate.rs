//! The certificate of one of this node's own hostnames: the hoster's own file, or one that this node orders and renews.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use bocage_protocol::id::ContentHash;
use bocage_task::{blocking, lock};
use bocage_tls::{AcmeError, Challenge, Identity};

use super::{AcmeCa, Ca, Public, accounts::persist};

const CHECK_EVERY: Duration = Duration::from_mins(1);

pub(crate) struct Certificate {
    public: Arc<Public>,
    hostname: String,
    own_file: Option<PathBuf>,
    /// Where an ordered one is stored, in the node's directory.
    directory: &'static str,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    identity: Option<Identity>,
    challenges: Vec<Challenge>,
    error: Option<String>,
}

pub(crate) fn read(path: &Path, hostname: &str) -> Result<Identity, String> {
    let pem = fs::read(path).map_err(|error| format!("cannot read {}: {error}", path.display()))?;
    let identity = Identity::from_pem(&pem, &pem).map_err(|error| format!("{}: {error}", path.display()))?;
    Some(identity).filter(|it| it.covers(hostname)).ok_or_else(|| format!("{} is not for {hostname}", path.display()))
}

impl Certificate {
    pub(crate) fn new(
        public: Arc<Public>,
        hostname: String,
        own_file: Option<PathBuf>,
        directory: &'static str,
    ) -> Self {
        Self { public, hostname, own_file, directory, state: Mutex::default() }
    }

    pub(crate) fn identity(&self) -> Option<Identity> {
        lock(&self.state).identity.clone()
    }

    pub(crate) fn challenge(&self, token: &str) -> Option<String> {
        lock(&self.state).challenges.iter().find(|it| it.token == token).map(|it| it.response.clone())
    }

    pub(crate) fn problem(&self) -> Option<(String, &'static str)> {
        let what =
            format!("the certificate for {} is not current: {}", self.hostname, lock(&self.state).error.as_ref()?);
        let advice = match self.own_file {
            Some(_) => "replace the file in customers.certificate",
            None => "check that the CA is reachable, the name points only at this node, and port 80 is open",
        };
        Some((what, advice))
    }

    /// Never ends.
    pub(crate) async fn maintain(&self) {
        let mut failures = 0;
        loop {
            let (error, pause) = Box::pin(self.refresh(failures + 1)).await.err().unzip();
            failures = error.as_ref().map_or(0, |error| {
                tracing::warn!(error, hostname = self.hostname, "cannot renew this node's certificate");
                failures + 1
            });
            lock(&self.state).error = error;
            tokio::time::sleep(pause.unwrap_or(CHECK_EVERY)).await;
        }
    }

    /// An error comes with the time to wait.
    async fn refresh(&self, attempt: u32) -> Result<(), (String, Duration)> {
        let (now, names) = (SystemTime::now(), [self.hostname.clone()]);
        if let Some(file) = &self.own_file {
            let identity = self.load(self.public.host.folder.join(file)).await.map_err(|why| (why, CHECK_EVERY))?;
            return if identity.not_after() > now { Ok(()) } else { Err(("it has expired".into(), CHECK_EVERY)) };
        }
        let is_fresh = |identity: Identity| identity.renew_at() > now;
        let identity = match self.public.setup.ca.as_ref().filter(|_| !self.identity().is_some_and(is_fresh)) {
            None => return Ok(()),
            Some(Ca::Local(ca)) => ca.issue(&names).map_err(|error| (error.to_string(), CHECK_EVERY))?,
            Some(Ca::Acme(cas)) => self.obtain(cas, attempt).await?,
        };
        lock(&self.state).identity = Some(identity);
        Ok(())
    }

    async fn load(&self, path: PathBuf) -> Result<Identity, String> {
        let hostname = self.hostname.clone();
        blocking(move || read(&path, &hostname)).await.inspect(|it| lock(&self.state).identity = Some(it.clone()))
    }

    /// The file is named after the first CA, so that a test CA's certificate does not outlive the setting.
    async fn obtain(&self, cas: &[AcmeCa], attempt: u32) -> Result<Identity, (String, Duration)> {
        let name = ContentHash::of(cas[0].acme.directory.as_bytes()).short();
        let path = self.public.host.folder.join(format!("{}/certificate-{name}.pem", self.directory));
        if self.identity().is_none()
            && let Some(stored) = self.load(path.clone()).await.ok().filter(|it| it.renew_at() > SystemTime::now())
        {
            return Ok(stored);
        }
        // A fallback gets every second attempt.
        let ordered = self.order(&cas[(attempt as usize - 1) % cas.len()]).await;
        let identity = ordered.map_err(|error| (error.to_string(), error.retry_delay(attempt)))?;
        // The directory is private.
        let pem = [identity.chain_pem(), identity.key_pem()].concat();
        if let Err(error) = blocking(move || persist(&path, pem.as_bytes())).await {
            tracing::warn!(%error, "cannot store this node's certificate, so a restart orders another");
        }
        Ok(identity)
    }

    async fn order(&self, ca: &AcmeCa) -> Result<Identity, AcmeError> {
        let (account, names) = (ca.account(None).await?, [self.hostname.clone()]);
        let publish = |challenges| {
            lock(&self.state).challenges = challenges;
            std::future::ready(Ok(()))
        };
        match ca.acme.order(&account, &names, publish).await {
            Err(error) if error.is_account_gone() => {
                ca.acme.order(&ca.account(Some(&account)).await?, &names, publish).await
            }
            result => result,
        }
    }
}
