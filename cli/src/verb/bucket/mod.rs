//! `bocage bucket`: S3 buckets and their keys.

mod create;
mod endpoint;
mod keys;
mod access;
mod retention;
mod snapshots;
mod status;

use bocage_client::{
    buckets::storage::Account,
    failure::{Exit, Failure},
    invocation::Invocation,
};
use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Bucket {
    /// Create a bucket, and print its endpoint and a key
    Create(create::Settings),
    /// List your buckets
    #[command(alias = "ls")]
    List,
    /// Show a bucket's size, settings and copies
    Status {
        /// The bucket's name
        name: String,
    },
    /// Move a bucket to other jurisdictions, or change its size limit or its coding
    Update(create::Settings),
    /// Create, list and revoke access keys
    #[command(subcommand)]
    Keys(keys::Keys),
    /// List the snapshots that a bucket's replicas keep
    Snapshots {
        /// The bucket's name
        name: String,
    },
    /// Have each replica take a snapshot now
    Snapshot {
        /// The bucket's name
        name: String,
    },
    /// Copy a snapshot into a new bucket
    Restore(snapshots::Restore),
    /// Show or set how long snapshots are kept, or delete them
    Retention(retention::Retention),
    /// Delete a bucket with all its objects, keeping them for 7 days
    Rm {
        /// The bucket's name
        name: String,
        /// Do not ask for confirmation
        #[arg(long, short)]
        yes: bool,
        /// Erase its objects now, even if it is already deleted
        #[arg(long)]
        purge: bool,
    },
}

impl Bucket {
    pub(crate) async fn run(self, at: &Invocation) -> Result<(), Failure> {
        let creates = matches!(self, Self::Create(_) | Self::Keys(keys::Keys::Create(_)));
        let tenant = if creates { at.tenant_at_first_use() } else { at.tenant() }?;
        let account = Account { control: &at.control(&tenant)?, tenant: &tenant };
        match self {
            Self::Create(settings) => Box::pin(settings.create(account)).await,
            Self::Update(settings) => Box::pin(settings.update(account)).await,
            Self::List => status::list(account).await,
            Self::Status { name } => status::show(account, &name).await,
            Self::Keys(keys) => Box::pin(keys.run(account)).await,
            Self::Snapshots { name } => snapshots::list(account, &name).await,
            Self::Snapshot { name } => snapshots::take(account, &name).await,
            Self::Restore(restore) => Box::pin(restore.run(account)).await,
            Self::Retention(retention) => Box::pin(retention.run(account)).await,
            Self::Rm { name, yes, purge } => match account.bucket(&name).await {
                Ok(storage) if storage.app != name => {
                    Err(Failure::new(Exit::Usage, "bucket", format!("{name} was made with CreateBucket"))
                        .next(format!("delete it with a tenant-wide key: aws s3 rb --force s3://{name}")))
                }
                Err(failure) if !purge || failure.exit != Exit::NotFound => Err(failure),
                _ => Box::pin(super::rm::Rm { app: name, yes, purge }.remove(at, true)).await,
            },
        }
    }
}
