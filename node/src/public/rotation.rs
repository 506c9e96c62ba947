//! Replaces the account keys and revokes the certificates that a former node of an app knows.

use bocage_protocol::{
    app::certificates::{self, Certificates, Outcome, Rollover, SealedKey},
    cell::Description,
    id::CellId,
};
use bocage_tls::{Account, Acme, AcmeError, Identity};

use super::{
    Public, Sealed,
    certificates::{holders, unseal},
};

impl Public {
    /// The app's account at this CA, with a new key if that is due. The caller holds the order's lock, so no other
    /// node uses the account meanwhile. `None` if there is no account that this node can open.
    pub(super) async fn account(
        &self,
        acme: &Acme,
        cell: CellId,
        stored: &Certificates,
    ) -> Result<Option<Account>, AcmeError> {
        let Some(record) = stored.accounts.get(&acme.directory) else { return Ok(None) };
        let Some(old) = self.open_account(&record.secret)? else { return Ok(None) };
        let next = match record.rollover() {
            Some(Rollover::Prepare) => self.prepare(acme, cell, &old.successor()?).await,
            Some(Rollover::Submit(next)) => Some(next.clone()),
            _ => None,
        };
        let Some(next) = next else { return Ok(Some(old)) };
        let Some(new) = self.open_account(&next)? else { return Ok(None) };
        if !acme.roll_over(&old, &new).await? {
            tracing::warn!(uri = old.uri(), "the CA refuses to replace an account key that a former node knows");
            return Ok(Some(old));
        }
        tracing::info!(uri = new.uri(), "replaced the key of an app's ACME account");
        self.change_account(acme, cell, |account, _| account.rolled_over(&next)).await;
        Ok(Some(new))
    }

    /// Returns the next key as the cell has committed it.
    async fn prepare(&self, acme: &Acme, cell: CellId, new: &Account) -> Option<SealedKey> {
        let seal = |app: &Description| Sealed::new(new.to_secret_string().as_bytes(), &holders(app)).0;
        self.change_account(acme, cell, |account, app| _ = account.next.get_or_insert_with(|| seal(app))).await;
        let app = self.host.apps.current(cell).await?;
        Certificates::of(&app).accounts.remove(&acme.directory)?.next
    }

    /// After a failure, the next order repeats the step.
    async fn change_account(
        &self,
        acme: &Acme,
        cell: CellId,
        change: impl Fn(&mut certificates::Account, &Description),
    ) {
        let updated = self.update(cell, |all, app| {
            all.accounts.entry(acme.directory.clone()).and_modify(|account| change(account, app));
        });
        let _ = updated.await;
    }

    fn open_account(&self, sealed: &SealedKey) -> Result<Option<Account>, AcmeError> {
        unseal(sealed, &self.host.apps.keys).map(|secret| String::from_utf8_lossy(&secret).parse()).transpose()
    }

    /// A CA knows only its own certificates, so each is asked in turn.
    pub(super) async fn revoke(&self, app: &Description, pem: SealedKey) -> Outcome {
        let opened = unseal(&pem, &self.host.apps.keys).and_then(|pem| Identity::from_pem(&pem, b"").ok());
        let Some(identity) = opened else { return Outcome::Revoked(pem, false) };
        for ca in self.setup.acme_cas() {
            let Err(error) = ca.acme.revoke(&identity).await else {
                tracing::info!(app = app.app, "revoked a certificate whose key a former node knows");
                return Outcome::Revoked(pem, true);
            };
            tracing::warn!(app = app.app, %error, "cannot revoke a certificate whose key a former node knows");
        }
        Outcome::Revoked(pem, false)
    }
}
