//! Sends each customer's `outbox` through the `relay`.
//!
//! A mail leaves the outbox when the relay has accepted it. A crash between those two steps sends it again, with the
//! same `Message-ID`.

mod outbox;
pub(crate) mod relay;

use std::time::Duration;

use bocage_protocol::refusal::{Code, Refusal};
use tokio::time::{sleep, timeout};

pub(crate) use self::outbox::{Audience, Outbox, Text};
use self::outbox::{Mail, back_off};
use crate::{Customers, Details, wording::counted};

const POLL: Duration = Duration::from_secs(5);
/// The time for the relay to accept a mail.
const SEND_MAX: Duration = Duration::from_mins(2);
/// The same for a test mail, for which the CLI waits.
const TEST_MAX: Duration = Duration::from_secs(15);
/// The longest pause while the relay fails.
const PAUSE_MAX: Duration = Duration::from_mins(5);

impl Customers {
    /// What the hoster should fix, and how.
    pub async fn problems(&self) -> Vec<(String, &'static str)> {
        let skipped = |why| (format!("a customer is not served: {why}"), "restore the file, and restart the node");
        let mut problems: Vec<_> = self.register.unreadable().iter().map(skipped).collect();
        let failing = self.register.select(|it| it.mail_fails);
        if let Some(id) = failing.first()
            && let Ok(Some(customer)) = self.register.read(id).await
        {
            let (count, error) = (counted(failing.len() as u64, "customer"), customer.outbox.error.unwrap_or_default());
            let what = format!("mail to {count} failed ({id}: {error})");
            problems.push((what, "check [mail] and the address, then run: bocage customers test-mail ADDRESS"));
        }
        if !self.register.select(|_| true).is_empty()
            && let Err(error) = self.provider.config().await
        {
            problems.push((format!("customers get no mail: {error}"), "correct bocage.toml"));
        }
        problems
    }

    /// The numbers of customers with unsent mail, and with mail that failed.
    #[must_use]
    pub fn mail_backlog(&self) -> (usize, usize) {
        (self.register.select(|it| it.mail_due.is_some()).len(), self.register.select(|it| it.mail_fails).len())
    }

    pub(crate) async fn send_test(&self, email: &str) -> Result<(), Refusal> {
        let text = Text::new("Test mail", "Your Bocage node can send mail through its relay.".into());
        let (to, mail) = (Details { email: email.into(), ..Details::default() }, Mail::new(text, self.provider.now()));
        let sent = relay::send(&self.provider.config().await?, &to, &mail, TEST_MAX).await;
        sent.map_err(|failure| Refusal::definite(Code::Invalid, format!("cannot send mail: {}", failure.detail)))
    }

    pub(crate) async fn deliver(&self) {
        let mut failures = 0;
        loop {
            if self.send_due(failures as usize).await {
                failures = 0;
                let _ = timeout(POLL, self.register.changed()).await;
            } else {
                sleep(back_off(failures).min(PAUSE_MAX)).await;
                failures += 1;
            }
        }
    }

    /// Sends one mail to each customer, and returns false at the first failure that would affect the others too.
    /// Rounds start at different customers, so that a mail on which the relay hangs up cannot block the rest.
    pub(crate) async fn send_due(&self, round: usize) -> bool {
        let now = self.provider.now();
        let mut ids = self.register.select(|it| it.mail_due.is_some_and(|due| due <= now));
        let first = round.checked_rem(ids.len()).unwrap_or(0);
        ids.rotate_left(first);
        for id in ids {
            if let Err(error) = self.send_next(&id).await {
                tracing::warn!(%error, id, "cannot send mail");
                return false;
            }
        }
        true
    }

    async fn send_next(&self, id: &str) -> Result<(), Refusal> {
        let (config, mut slot) = (self.provider.config().await?, self.register.lock(id).await?);
        let Ok(mut customer) = slot.customer() else { return Ok(()) };
        let Some(mail) = customer.outbox.next(self.provider.now()) else { return Ok(()) };
        slot.save(&customer).await?;
        drop(slot);
        let failure = relay::send(&config, &customer.details, &mail, SEND_MAX).await.err();
        // Giving up here would send the mail again and again while the disk is full.
        while let Err(error) = self.record(id, &mail, failure.as_ref()).await {
            tracing::warn!(%error, id, "cannot record the delivery of a mail");
            sleep(PAUSE_MAX).await;
        }
        match failure {
            None => tracing::info!(id, subject = mail.text.subject, message_id = mail.id, "sent a mail"),
            Some(it) if it.is_about_mail => tracing::warn!(id, error = it.detail, "the relay rejected a mail"),
            Some(it) => return Err(Refusal::definite(Code::Unreachable, it.detail)),
        }
        Ok(())
    }

    async fn record(&self, id: &str, mail: &Mail, failure: Option<&relay::Failure>) -> Result<(), Refusal> {
        let mut slot = self.register.lock(id).await?;
        let Ok(mut customer) = slot.customer() else { return Ok(()) };
        match failure {
            Some(failure) => customer.outbox.error = Some(failure.detail.clone()),
            None => customer.outbox.sent(mail),
        }
        if failure.is_some_and(|it| it.is_about_mail) {
            customer.outbox.rejected(mail, self.provider.now());
        }
        slot.save(&customer).await
    }
}
