//! Expiry rules, and the clean-up after multipart uploads.

use std::collections::BTreeSet;

use s3s::dto::{BucketLifecycleConfiguration, ExpirationStatus, LifecycleRule, TimestampFormat};

use crate::{
    Result, Row,
    client::Client,
    error::{self, ensure},
    gateway::{Condition, Mutation},
    model::{self, Bucket, Content, DAY_MS, Document, Head, Object, Upload, Version},
};

/// An upload that is neither completed nor aborted in this many days is aborted, with or without a rule.
const UPLOAD_DAYS_MAX: i32 = 30;

/// The enabled rules of a bucket.
pub(crate) struct Rules(Vec<LifecycleRule>);

/// Also names the rules that have no id.
pub(crate) fn validate(rules: &mut [LifecycleRule]) -> Result {
    let mut ids = BTreeSet::new();
    for (number, rule) in rules.iter_mut().enumerate() {
        let id = rule.id.get_or_insert_with(|| format!("unnamed-{number}")).clone();
        ensure!(id.len() <= 255 && ids.insert(id), InvalidArgument, "Rule ids must be unique, of at most 255 bytes.");
        ensure!(
            matches!(rule.status.as_str(), "Enabled" | "Disabled"),
            MalformedXML,
            "Status must be Enabled or Disabled."
        );
        let expiration = rule.expiration.clone().unwrap_or_default();
        let is_midnight = expiration.date.as_ref().is_none_or(|date| model::millis(date).is_multiple_of(DAY_MS));
        ensure!(is_midnight, InvalidArgument, "Date must be at midnight UTC.");
        let moves = rule.transitions.is_some() || rule.noncurrent_version_transitions.is_some();
        ensure!(!moves, NotImplemented, "All storage classes are stored alike, so transitions are not supported.");
        let days = [
            expiration.days,
            rule.noncurrent_version_expiration.as_ref().map(|it| it.noncurrent_days.unwrap_or(0)),
            rule.abort_incomplete_multipart_upload.as_ref().map(|it| it.days_after_initiation.unwrap_or(0)),
        ];
        ensure!(days.iter().flatten().all(|days| *days > 0), InvalidArgument, "Days must be a positive integer.");
        ensure!(rule.expiration.is_some() || days != [None; 3], InvalidRequest, "A rule needs an action.");
        ensure!(expiration.days.is_none() || expiration.date.is_none(), MalformedXML, "Give either Days or Date.");
    }
    Ok(())
}

/// S3 rounds up to the next midnight UTC.
fn after(since_ms: u64, days: i32) -> u64 {
    (since_ms.div_ceil(DAY_MS) + u64::from(days.unsigned_abs())).saturating_mul(DAY_MS)
}

fn applies(rule: &LifecycleRule, key: &str, object: &Object) -> bool {
    let filter = rule.filter.clone().unwrap_or_default();
    let (and, size) = (filter.and.unwrap_or_default(), object.content.size());
    let mut tags = filter.tag.into_iter().chain(and.tags.unwrap_or_default());
    [&rule.prefix, &filter.prefix, &and.prefix].into_iter().flatten().all(|prefix| key.starts_with(prefix))
        && [filter.object_size_greater_than, and.object_size_greater_than].into_iter().flatten().all(|it| size > it)
        && [filter.object_size_less_than, and.object_size_less_than].into_iter().flatten().all(|it| size < it)
        && tags
            .all(|tag| object.attributes.tags.get(&tag.key.unwrap_or_default()) == Some(&tag.value.unwrap_or_default()))
}

impl Rules {
    pub(crate) fn of(bucket: &Bucket) -> Result<Self> {
        let mut rules = bucket.document::<BucketLifecycleConfiguration>(Document::Lifecycle)?.unwrap_or_default().rules;
        rules.retain(|rule| rule.status.as_str() == ExpirationStatus::ENABLED);
        Ok(Self(rules))
    }

    fn matching(&self, key: &str, object: &Object) -> Vec<&LifecycleRule> {
        self.0.iter().filter(|rule| applies(rule, key, object)).collect()
    }

    /// When a current version expires, and by which rule.
    fn expiry(&self, key: &str, object: &Object) -> Option<(u64, &str)> {
        let times = self.matching(key, object).into_iter().filter_map(|rule| {
            let expiration = rule.expiration.as_ref()?;
            let at_once = (object.is_marker && expiration.expired_object_delete_marker == Some(true)).then_some(0);
            let by_age = expiration.days.map(|days| after(object.content.modified_ms, days));
            Some((at_once.or(by_age).or(expiration.date.as_ref().map(model::millis))?, rule.id.as_deref()?))
        });
        times.min()
    }

    /// The value of `x-amz-expiration`.
    pub(crate) fn header(&self, key: &str, object: &Object) -> Option<String> {
        let ((at, id), mut date) = (self.expiry(key, object)?, Vec::new());
        model::timestamp(at).format(TimestampFormat::HttpDate, &mut date).ok()?;
        Some(format!("expiry-date=\"{}\", rule-id=\"{}\"", String::from_utf8_lossy(&date), crate::api::url_encode(id)))
    }

    async fn expire_key(&self, client: &Client, key: &str, head: &Object, now_ms: u64) -> Result {
        let (mut replaced_ms, mut newer, mut is_alone) = (head.content.modified_ms, 0, true);
        let mut older = client.older_versions(key, head.sequence);
        while let Some((_, object)) = older.next::<Object>().await? {
            let is_due =
                self.matching(key, &object).iter().flat_map(|rule| &rule.noncurrent_version_expiration).any(|it| {
                    newer >= it.newer_noncurrent_versions.unwrap_or(0)
                        && it.noncurrent_days.is_some_and(|days| after(replaced_ms, days) <= now_ms)
                });
            is_alone &= is_due && delete(client, key, head, Version::Numbered(object.sequence)).await?;
            (replaced_ms, newer) = (object.content.modified_ms, newer + 1);
        }
        if self.expiry(key, head).is_some_and(|(at, _)| at <= now_ms) && (is_alone || !head.is_marker) {
            delete(client, key, head, if head.is_marker { Version::Numbered(head.sequence) } else { Version::Current })
                .await?;
        }
        Ok(())
    }
}

async fn delete(client: &Client, key: &str, head: &Object, version: Version) -> Result<bool> {
    let condition = Condition { head: Some(head.sequence), ..Condition::default() };
    attempt(client, Mutation::Delete { key: key.into(), version, condition, bypass: false }).await
}

/// False if the target is locked or has changed meanwhile.
async fn attempt(client: &Client, mutation: Mutation) -> Result<bool> {
    match client.mutate(mutation).await {
        Err(error) if error::status(&error).is_client_error() => Ok(false),
        result => result.map(|_| true),
    }
}

/// Applies the rules of all buckets in a cell.
pub(crate) async fn expire(cell: &Client, now_ms: u64) -> Result {
    let mut buckets = cell.scan(Row::bucket(""), None);
    while let Some((name, bucket)) = buckets.next::<Bucket>().await? {
        let (rules, client) = (Rules::of(&bucket)?, cell.for_bucket(&name));
        let mut heads = client.scan(Row::head(&name, ""), None);
        while !rules.0.is_empty()
            && let Some((key, head)) = heads.next::<Head>().await?
        {
            if bucket.versioning.is_some() || rules.expiry(&key, &head.object).is_some_and(|(at, _)| at <= now_ms) {
                rules.expire_key(&client, &key, &head.object, now_ms).await?;
            }
        }
    }
    abort_uploads(cell, now_ms).await?;
    purge_parts(cell).await
}

async fn abort_uploads(cell: &Client, now_ms: u64) -> Result {
    let mut uploads = cell.scan(Row::upload(0).all(), None);
    while let Some((id, Upload { bucket, key, created_ms, .. })) = uploads.next().await? {
        let client = cell.for_bucket(&bucket);
        let days = (Rules::of(&client.bucket().await?)?.matching(&key, &Object::default()).iter())
            .filter_map(|rule| rule.abort_incomplete_multipart_upload.as_ref()?.days_after_initiation)
            .fold(UPLOAD_DAYS_MAX, i32::min);
        if let Some(upload) = model::parse_id(&id).filter(|_| after(created_ms, days) <= now_ms) {
            attempt(&client, Mutation::Abort { key, upload }).await?;
        }
    }
    Ok(())
}

/// Deletes the rows of parts whose upload has ended. They may be too many for the commit that ended it.
pub(crate) async fn purge_parts(cell: &Client) -> Result {
    let mut parts = cell.scan(Row::parts(0).all(), None);
    while let Some((key, _)) = parts.next::<Content>().await? {
        let (upload, _) = model::parse_part(&key)?;
        parts.skip(&model::id(upload));
        let has_ended = cell.get::<Upload>(Row::upload(upload)).await?.is_none();
        while has_ended && cell.scan(Row::parts(upload), None).next::<Content>().await?.is_some() {
            cell.mutate(Mutation::Purge { upload }).await?;
        }
    }
    Ok(())
}
