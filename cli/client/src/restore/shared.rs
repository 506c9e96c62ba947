//! What a copy under a new name has in common with its original, and the flags that leave it out.

use bocage_protocol::{capacity::Capabilities, cell::Release, placement::Policy};
use clap::Args;

use super::source::Secrets;
use crate::{
    buckets::{attach, storage::Account},
    say,
};

#[derive(Debug, Default, Args)]
pub(crate) struct Sharing {
    /// Leave out the scheduled jobs, which the original may still be running
    #[arg(long)]
    without_jobs: bool,
    /// Leave out the access to the original's bucket
    #[arg(long)]
    without_bucket: bool,
}

impl Sharing {
    /// Whether the secret is part of the new app.
    pub(super) fn keeps_secret(&self, release: &Release, name: &str) -> bool {
        !(self.without_bucket && is_bucket_key(release, name))
    }

    pub(super) fn secrets(&self, release: &Release, all: &Secrets) -> Secrets {
        all.iter().filter(|(name, _)| self.keeps_secret(release, name)).cloned().collect()
    }

    pub(super) fn apply_to_jobs(&self, policy: &mut Policy) {
        if self.without_jobs {
            policy.cron.clear();
        }
    }

    pub(super) fn apply(&self, release: &mut Release) {
        self.apply_to_jobs(&mut release.policy);
        if self.without_bucket && bucket_of(release).is_some() {
            release.policy.needs = release.policy.needs.map(|needs| needs.without(Capabilities::BUCKET_ACCESS));
        }
    }
}

/// One warning for each thing that `copy` would do to its original's data or users.
pub(super) fn warnings(copy: &Release, original: &str) -> Vec<String> {
    let (app, original, mut warnings) = (&copy.app, say::printable(original), Vec::new());
    let again = |flag| format!("To start without, delete it with `bocage rm {app} --purge` and add {flag}");
    if !copy.policy.cron.is_empty() {
        let jobs: Vec<_> = copy.policy.cron.iter().map(|job| say::printable(&job.name)).collect();
        warnings.push(format!(
            "{app} also runs the jobs of {original}: {}.\n{}",
            jobs.join(", "),
            again("--without-jobs")
        ));
    }
    if let Some(bucket) = bucket_of(copy) {
        let bucket = say::printable(bucket);
        warnings
            .push(format!("{app} uses the bucket {bucket} with the key of {original}.\n{}", again("--without-bucket")));
    }
    warnings
}

/// Whether the release gets this secret with its bucket.
pub(super) fn is_bucket_key(release: &Release, name: &str) -> bool {
    bucket_of(release).is_some() && attach::SECRETS.contains(&name)
}

/// A warning, if the release's bucket is in this mesh and no longer has the key in `secrets`.
pub(super) async fn revoked_key(account: Account<'_>, release: &Release, secrets: &Secrets) -> Option<String> {
    let (bucket, (_, id)) = (bucket_of(release)?, secrets.iter().find(|(name, _)| name == attach::KEY_ID)?);
    let warning = format!(
        "the key that {} has for the bucket {} is revoked.\nTo get a new one, deploy the app again",
        release.app,
        say::printable(bucket)
    );
    attach::is_revoked(account, bucket, id).await.ok()?.then_some(warning)
}

fn bucket_of(release: &Release) -> Option<&str> {
    let is_attached = release.policy.instance_needs().contains(Capabilities::BUCKET_ACCESS);
    let name = release.env.iter().find(|(name, _)| name == attach::NAME_VARIABLE).map(|(_, bucket)| &bucket[..]);
    is_attached.then_some(name.unwrap_or("that is attached to it"))
}

#[cfg(test)]
mod tests {
    use bocage_protocol::{cell::fixture, manifest::Manifest};

    use super::*;

    #[test]
    fn a_copy_names_the_jobs_and_the_bucket_unless_they_are_left_out() {
        let manifest = "app = 'copy'\ncomponent.path = 'a.wasm'\n[[cron]]\nname = 'invoices'\nschedule = '0 3 * * *'\npath = '/run'";
        let mut release = fixture::release("copy", b"", Manifest::parse(manifest).unwrap().policy);
        release.policy.needs = Some(Capabilities::BUCKET_ACCESS);
        release.env.push((attach::NAME_VARIABLE.into(), "uploads".into()));
        let shown = warnings(&release, "shop");
        assert!(shown[0].contains("jobs of shop: invoices") && shown[0].contains("--without-jobs"), "{shown:?}");
        assert!(shown[1].contains("bucket uploads") && shown[1].contains("--without-bucket"), "{shown:?}");

        let sharing = Sharing { without_jobs: true, without_bucket: true };
        let secrets = ["AWS_SECRET_ACCESS_KEY", "DB_PASSWORD"].map(|name| (name.to_owned(), vec![1])).to_vec();
        assert_eq!(sharing.secrets(&release, &secrets), secrets[1..]);
        sharing.apply(&mut release);
        assert_eq!(warnings(&release, "shop"), [""; 0]);
    }
}
