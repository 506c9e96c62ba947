//! One customer's unsent mail. Mails about the account are sent one by one. Notices about apps are rate-limited, and
//! those that have accumulated are sent as one mail.

use std::{collections::VecDeque, time::Duration};

use bocage_protocol::time::Timestamp;
use serde::{Deserialize, Serialize};

use crate::{provider::Config, wording::counted};

/// Unsent mails of one customer. A further one replaces the oldest.
const MAILS_MAX: usize = 16;
/// Unsent notices of one customer. A further one replaces the oldest, sparing those about holds and operators.
const NOTICES_MAX: usize = 100;
/// Mails with notices that are sent without a pause. After that there is one per interval.
const BURST_MAX: u32 = 8;
const INTERVAL: Duration = Duration::from_mins(30);
const RETRY: Duration = Duration::from_secs(5);
/// The longest pause between attempts to send a mail.
const RETRY_MAX: Duration = Duration::from_mins(30);
/// A mail that still fails at this age is dropped.
const AGE_MAX: Duration = Duration::from_hours(30 * 24);

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Text {
    pub(crate) audience: Audience,
    pub(crate) subject: String,
    pub(crate) body: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Audience {
    Customer,
    /// At the customer's address, but not greeted by name.
    Visitor,
    Hoster,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Mail {
    /// For the `Message-ID`, which is the same in every attempt.
    pub(super) id: String,
    pub(super) written: Timestamp,
    pub(crate) text: Text,
    failures: u32,
    retry: Timestamp,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Outbox {
    mails: VecDeque<Mail>,
    /// Each with whether it is important.
    notices: Vec<(Text, bool)>,
    omitted: u64,
    /// When a full burst is available again, as in the generic cell rate algorithm.
    rested: Timestamp,
    pub(crate) error: Option<String>,
}

impl Text {
    pub(crate) fn new(subject: &str, body: String) -> Self {
        Self { audience: Audience::Customer, subject: subject.into(), body }
    }
}

impl Mail {
    pub(super) fn new(text: Text, written: Timestamp) -> Self {
        Self { id: crate::random::<15>(), written, text, failures: 0, retry: Timestamp(0) }
    }
}

impl Outbox {
    /// Does nothing on a node without a relay.
    pub(crate) fn post(&mut self, config: &Config, text: Text, now: Timestamp) {
        // Only the newest link works, and a stranger's sign-ups must not displace other mail.
        self.mails.retain(|it| text.audience != Audience::Visitor || it.text.audience != Audience::Visitor);
        self.mails.extend(config.mail.is_some().then(|| Mail::new(text, now)));
        if self.mails.len() > MAILS_MAX {
            self.drop_mail(0);
        }
    }

    pub(crate) fn notify(&mut self, notice: Option<Text>, is_important: bool) {
        self.notices.extend(notice.map(|it| (it, is_important)));
        if self.notices.len() > NOTICES_MAX {
            self.notices.remove(self.notices.iter().position(|it| !it.1).unwrap_or(0));
            self.omitted += 1;
        }
    }

    pub(crate) fn waiting(&self) -> usize {
        self.mails.len() + usize::from(!self.notices.is_empty())
    }

    pub(crate) fn due(&self) -> Option<Timestamp> {
        self.mails.iter().map(|it| it.retry).chain(self.digest_due()).min()
    }

    /// Leaves half of the outbox to mails about the account.
    fn digest_due(&self) -> Option<Timestamp> {
        // A flapping app must not delay the notice of a hold.
        let burst = if self.notices.iter().any(|it| it.1) { BURST_MAX * 2 } else { BURST_MAX };
        let burst_ms = (INTERVAL * (burst - 1)).as_secs() * 1_000;
        (!self.notices.is_empty() && self.mails.len() < MAILS_MAX / 2)
            .then(|| Timestamp(self.rested.0.saturating_sub(burst_ms)))
    }

    /// The mail to send now. Persist the outbox before sending it.
    pub(crate) fn next(&mut self, now: Timestamp) -> Option<Mail> {
        if self.digest_due().is_some_and(|due| due <= now) {
            let digest = self.digest();
            self.mails.push_back(Mail::new(digest, now));
            self.rested = self.rested.max(now) + INTERVAL;
        }
        self.mails.iter().find(|it| it.retry <= now).cloned()
    }

    fn digest(&mut self) -> Text {
        let (notices, omitted) = (std::mem::take(&mut self.notices), std::mem::take(&mut self.omitted));
        let subject = match (&notices[notices.len() - 1].0.subject, notices.len() as u64 - 1 + omitted) {
            (newest, 0) => newest.clone(),
            (newest, more) => format!("{newest}, and {}", counted(more, "other notice")),
        };
        let mut parts: Vec<_> = notices.into_iter().map(|it| it.0.body).collect();
        parts
            .extend((omitted > 0).then(|| format!("{} did not fit: see `bocage events`.", counted(omitted, "notice"))));
        Text::new(&subject, parts.join("\n\n"))
    }

    pub(crate) fn sent(&mut self, mail: &Mail) {
        self.mails.retain(|it| it.id != mail.id);
        self.error.take_if(|_| self.mails.iter().all(|it| it.failures == 0));
    }

    /// Even a permanent rejection is retried, because it usually means that the relay is set up wrongly.
    pub(super) fn rejected(&mut self, mail: &Mail, now: Timestamp) {
        let Some(index) = self.mails.iter().position(|it| it.id == mail.id) else { return };
        self.mails[index].retry = now + back_off(mail.failures);
        self.mails[index].failures += 1;
        if now.since(mail.written) > AGE_MAX {
            self.drop_mail(index);
        }
    }

    /// Removes the unsent mail with an invite that no longer works.
    pub(crate) fn recall(&mut self, invite: &str) {
        self.mails.retain(|it| !it.text.body.contains(invite));
    }

    pub(crate) fn retry_now(&mut self) {
        self.error = None;
        for mail in &mut self.mails {
            (mail.failures, mail.retry) = (0, Timestamp(0));
        }
    }

    fn drop_mail(&mut self, index: usize) {
        let subject = self.mails.remove(index).map(|it| it.text.subject);
        tracing::warn!(subject, "dropped a mail that could not be sent");
    }
}

pub(super) fn back_off(failures: u32) -> Duration {
    RETRY_MAX.min(RETRY * 2_u32.saturating_pow(failures))
}
