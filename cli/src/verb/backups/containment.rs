//! Refuses a target that is part of the app's own backups, each of which would then contain all earlier ones.

use bocage_api::{
    bucket_keys::KeyId,
    words::{AppKind, Code},
};
use bocage_backup::{Target, internal::bucket_and_key_id};
use bocage_client::{
    authority::Owned,
    buckets::storage::Account,
    failure::{Exit, Failure},
};

use crate::say;

/// Follows the backups from `target` through the tenant's buckets, and fails if they return to `app`.
pub(super) async fn must_be_outside(app: &Owned, name: &str, target: &Target) -> Result<(), Failure> {
    if app.control.app_status(app.cell).await?.kind() != AppKind::Bucket {
        return Ok(());
    }
    let account = Account { control: &app.control, tenant: &app.tenant };
    let mut circle = Circle::new(name);
    let mut next = target.clone();
    loop {
        let (bucket, key_id) = bucket_and_key_id(&next);
        // The key tells whose service it is. The endpoint cannot, because an edge has many names.
        let Some(key) = KeyId::parse(key_id).filter(|key| key.tenant == app.tenant.id()) else { return Ok(()) };
        let (holder, cell) = match account.locate(bucket, key_id, &key).await {
            Ok(Some(holder)) => holder,
            Ok(None) => return Ok(()),
            Err(failure) => {
                say::warning(format!("cannot check that {next} is outside {name}: {}", failure.what));
                return Ok(());
            }
        };
        match circle.add(&holder) {
            Step::Closed => return Err(circle.refusal(target)),
            Step::Elsewhere => return Ok(()),
            Step::Open => {}
        }
        match Owned::new(&app.control, &app.tenant, cell).backup_access(&holder).await {
            Ok(access) => next = access.target,
            Err(failure) if failure.code() == Code::NoBackups => return Ok(()),
            Err(failure) => {
                say::warning(format!("cannot check that {holder} is not backed up into {name}: {}", failure.what));
                return Ok(());
            }
        }
    }
}

/// Apps, each of which is backed up into the next.
struct Circle(Vec<String>);

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Open,
    /// The backups have returned to the first app.
    Closed,
    /// They have entered a circle of other apps.
    Elsewhere,
}

impl Circle {
    fn new(first: &str) -> Self {
        Self(vec![first.into()])
    }

    fn add(&mut self, holder: &str) -> Step {
        match self.0.iter().position(|app| app == holder) {
            Some(0) => Step::Closed,
            Some(_) => Step::Elsewhere,
            None => {
                self.0.push(holder.into());
                Step::Open
            }
        }
    }

    fn refusal(&self, target: &Target) -> Failure {
        let (name, others) = self.0.split_first().expect("it starts with one app");
        let path =
            others.iter().chain([name]).map(String::as_str).collect::<Vec<_>>().join(", which is backed up into ");
        let what = format!(
            "{target} is inside {path}, so each backup of {name} would contain all earlier ones; nothing was changed"
        );
        Failure::new(Exit::Usage, "target", what).next("choose a bucket at an S3 service outside this mesh")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backups_must_not_return_to_their_app() {
        let target = Target::from_env("s3://vault/all", |_| Some("a".into())).unwrap();
        for (holders, expected) in [
            (&["s3"][..], "s3://vault/all is inside s3, so each backup of s3 "),
            (&["vault", "s3"], "s3://vault/all is inside vault, which is backed up into s3, so each backup of s3 "),
        ] {
            let mut circle = Circle::new("s3");
            assert_eq!(holders.iter().map(|holder| circle.add(holder)).last(), Some(Step::Closed));
            assert!(circle.refusal(&target).what.starts_with(expected), "{}", circle.refusal(&target).what);
        }

        let mut circle = Circle::new("s3");
        assert_eq!(["a", "b", "a"].map(|holder| circle.add(holder)), [Step::Open, Step::Open, Step::Elsewhere]);
    }
}
