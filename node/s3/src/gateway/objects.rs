//! The rules for objects: conditions, versions and locks.

use s3s::{
    dto::{ObjectLockConfiguration, ObjectLockRetentionMode},
    s3_error,
};

use super::{Change, Condition, transaction::Transaction};
use crate::{
    Result, Row,
    error::{self, ensure},
    model::{self, Attributes, Bucket, Content, DAY_MS, Document, Head, Object, Retention, Version},
};

impl Transaction<'_> {
    pub(super) async fn put(
        &mut self,
        name: &str,
        key: &str,
        content: Content,
        mut attributes: Attributes,
        condition: &Condition,
    ) -> Result<Object> {
        let bucket = self.bucket(name).await?;
        bucket.admit(&attributes)?;
        attributes.retention = attributes.retention.or(default_retention(&bucket)?);
        let current = self.find(name, key, Version::Current).await?.map(|(_, object)| object);
        condition.check_write(current.as_ref())?;
        self.push(name, &bucket, key, Object { content, attributes, ..Object::default() }).await
    }

    pub(super) async fn delete(
        &mut self,
        name: &str,
        key: &str,
        version: Version,
        condition: &Condition,
        bypass: bool,
    ) -> Result<Option<Object>> {
        let (bucket, found) = (self.bucket(name).await?, self.find(name, key, version).await?);
        if condition
            .head
            .is_some_and(|sequence| found.as_ref().is_none_or(|(head, _)| head.object.sequence != sequence))
        {
            return Err(error::precondition());
        }
        match &found {
            // The object does not exist, so it has neither a tag nor a size.
            Some((_, object)) if object.is_marker && version == Version::Current && condition.describes_object() => {
                return Err(error::precondition());
            }
            Some((_, object)) => condition.check(object)?,
            None if version == Version::Current && condition.matches.is_some() => return Err(error::no_key()),
            None if condition.describes_object() => return Ok(None),
            None => {}
        }
        if version == Version::Current && bucket.versioning.is_some() {
            return self.push(name, &bucket, key, Object { is_marker: true, ..Object::default() }).await.map(Some);
        }
        let Some((head, object)) = found else { return Ok(None) };
        ensure!(object.attributes.legal_hold != Some(true), AccessDenied, "The object is under a legal hold.");
        check_retention(&object, None, bypass)?;
        self.erase(name, &bucket, key, head, &object).await?;
        Ok(Some(object))
    }

    pub(super) async fn change(&mut self, name: &str, key: &str, version: Version, change: Change) -> Result<Object> {
        let bucket = self.bucket(name).await?;
        let missing = || if version == Version::Current { error::no_key() } else { s3_error!(NoSuchVersion) };
        let (head, mut object) = self.find(name, key, version).await?.ok_or_else(missing)?;
        ensure!(!object.is_marker, MethodNotAllowed, "The version is a delete marker.");
        match change {
            Change::Tags(tags) => object.attributes.tags = tags,
            Change::Public(is_public) => object.attributes.is_public = is_public,
            Change::LegalHold(is_on) => object.attributes.legal_hold = Some(is_on),
            Change::Retention { retention, bypass } => {
                check_retention(&object, retention, bypass)?;
                object.attributes.retention = retention;
            }
        }
        bucket.admit(&object.attributes)?;
        let is_newest = head.object.sequence == object.sequence;
        if head.is_archived || !is_newest {
            self.set(Row::version(name, key, object.sequence), &object).await?;
        }
        if is_newest {
            self.set(Row::head(name, key), &Head { object: object.clone(), ..head }).await?;
        } else if object.attributes.retention.is_some_and(|it| it.is_compliance) {
            // Apply guards a locked version through its head, so that must be in the cell too.
            self.set(Row::head(name, key), &head).await?;
        }
        Ok(object)
    }

    async fn find(&mut self, name: &str, key: &str, version: Version) -> Result<Option<(Head, Object)>> {
        let Some(head) = self.get::<Head>(&Row::head(name, key)).await? else { return Ok(None) };
        let object = match head.sequence_of(version) {
            Some(sequence) if sequence == head.object.sequence => Some(head.object.clone()),
            Some(sequence) => self.get(&Row::version(name, key, sequence)).await?,
            None => None,
        };
        Ok(object.map(|object| (head, object)))
    }

    /// Makes `object` the key's newest version. Unless versioning is enabled, it replaces the `null` version.
    async fn push(&mut self, name: &str, bucket: &Bucket, key: &str, mut object: Object) -> Result<Object> {
        (object.sequence, object.is_versioned) = (self.next_sequence(), bucket.versioning == Some(true));
        object.content.modified_ms = model::now_ms();
        if !object.is_versioned
            && let Some((head, null)) = self.find(name, key, Version::Null).await?
        {
            self.erase(name, bucket, key, head, &null).await?;
        }
        self.stack(name, key, object).await
    }

    pub(super) async fn restore(&mut self, name: &str, key: &str, object: Object) -> Result {
        self.bucket(name).await?;
        if self.get::<Head>(&Row::head(name, key)).await?.is_none_or(|head| head.object.sequence < object.sequence) {
            self.root.sequence = self.root.sequence.max(object.sequence);
            self.stack(name, key, object).await?;
        }
        Ok(())
    }

    /// Puts `object` on top of the key's versions.
    async fn stack(&mut self, name: &str, key: &str, object: Object) -> Result<Object> {
        let (row, mut null) = (Row::head(name, key), (!object.is_versioned).then_some(object.sequence));
        if let Some(before) = self.get::<Head>(&row).await? {
            null = null.or(before.null);
            self.set(Row::version(name, key, before.object.sequence), &before.object).await?;
        }
        self.count(name, 1, object.content.size()).await?;
        let head = Head { object, is_archived: false, null };
        self.set(row, &head).await?;
        Ok(head.object)
    }

    async fn erase(&mut self, name: &str, bucket: &Bucket, key: &str, mut head: Head, object: &Object) -> Result {
        self.count(name, -1, object.content.size().saturating_neg()).await?;
        let row = Row::head(name, key);
        if bucket.versioning.is_none() {
            return self.remove(row).await;
        }
        self.remove(Row::version(name, key, object.sequence)).await?;
        head.null.take_if(|null| *null == object.sequence);
        if head.object.sequence == object.sequence {
            let Some(next) = self.list(Row::versions(name, key), 1).await?.pop() else { return self.remove(row).await };
            (head.object, head.is_archived) = (self.get(&next).await?.ok_or_else(error::unexpected)?, true);
        }
        self.set(row, &head).await
    }
}

impl Condition {
    /// Whether `matches` or `none_match` names this content.
    pub(crate) fn lists(tags: &str, content: &Content) -> bool {
        let own = content.etag();
        tags == "*" || tags.split(',').any(|tag| tag == own.value())
    }

    fn describes_object(&self) -> bool {
        self.matches.is_some() || self.size.is_some() || self.modified_ms.is_some()
    }

    fn check_write(&self, current: Option<&Object>) -> Result {
        match current.filter(|object| !object.is_marker) {
            Some(object) => self.check(object),
            None if self.matches.is_some() => Err(error::no_key()),
            None => Ok(()),
        }
    }

    fn check(&self, Object { content, .. }: &Object) -> Result {
        let is = |tags: &String| Self::lists(tags, content);
        let holds = self.matches.as_ref().is_none_or(is)
            && !self.none_match.as_ref().is_some_and(is)
            && self.size.is_none_or(|size| size == content.size())
            && self.modified_ms.is_none_or(|ms| ms / 1_000 == content.modified_ms / 1_000);
        if holds { Ok(()) } else { Err(error::precondition()) }
    }
}

impl Bucket {
    pub(super) fn admit(&self, attributes: &Attributes) -> Result {
        let is_marked = attributes.encryption.is_none() || self.is_upgraded();
        ensure!(is_marked, OperationAborted, "The bucket was replaced meanwhile. Try again.");
        if attributes.retention.is_some() || attributes.legal_hold.is_some() { self.require_lock() } else { Ok(()) }
    }
}

/// A retention in force can only be extended, unless it is in governance mode and bypassed.
fn check_retention(object: &Object, new: Option<Retention>, bypass: bool) -> Result {
    let Some(old) = object.attributes.retention.filter(|it| it.until_ms > model::passed_ms()) else { return Ok(()) };
    let extends = new.is_some_and(|new| new.until_ms >= old.until_ms && new.is_compliance == old.is_compliance);
    ensure!(extends || (bypass && !old.is_compliance), AccessDenied, "The object is protected by object lock.");
    Ok(())
}

fn default_retention(bucket: &Bucket) -> Result<Option<Retention>> {
    let default = bucket.document::<ObjectLockConfiguration>(Document::Lock)?.and_then(|it| it.rule?.default_retention);
    Ok(default.map(|it| {
        let [days, years] = [it.days, it.years].map(|count| u64::from(count.unwrap_or(0).unsigned_abs()));
        Retention {
            until_ms: (days + years * 365 + years.div_ceil(4)).saturating_mul(DAY_MS).saturating_add(model::now_ms()),
            is_compliance: it.mode.is_some_and(|mode| mode.as_str() == ObjectLockRetentionMode::COMPLIANCE),
        }
    }))
}
