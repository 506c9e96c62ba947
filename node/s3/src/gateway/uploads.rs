//! The rules for multipart uploads.

use super::transaction::Transaction;
use crate::{
    Result, Row,
    cell::ROWS_MAX,
    error::{self, ensure},
    model::{self, Content, Upload},
};

/// Open multipart uploads to one key.
const UPLOADS_PER_KEY_MAX: usize = 1_000;

impl Transaction<'_> {
    pub(super) async fn initiate(&mut self, name: &str, upload: Upload) -> Result<u64> {
        self.bucket(name).await?.admit(&upload.attributes)?;
        let (row, id) = (Row::uploads(name, &upload.key), self.next_sequence());
        let mut open: Vec<u64> = self.get(&row).await?.unwrap_or_default();
        ensure!(
            open.len() < UPLOADS_PER_KEY_MAX,
            InvalidRequest,
            "The key has {UPLOADS_PER_KEY_MAX} open uploads. Abort some."
        );
        open.push(id);
        self.set(row, &open).await?;
        self.set(Row::upload(id), &Upload { bucket: name.into(), created_ms: model::now_ms(), bytes: 0, ..upload })
            .await?;
        Ok(id)
    }

    pub(super) async fn put_part(&mut self, name: &str, key: &str, id: u64, number: u16, content: &Content) -> Result {
        let (mut upload, row) = (self.upload(name, key, id).await?, Row::part(id, number));
        let mut growth = content.size();
        if let Some(before) = self.get::<Content>(&row).await? {
            (growth, upload.revision) = (growth.saturating_sub(before.size()), upload.revision.wrapping_add(1));
        }
        upload.bytes = upload.bytes.saturating_add_signed(growth);
        self.count(name, 0, growth).await?;
        self.set(Row::upload(id), &upload).await?;
        self.set(row, content).await
    }

    pub(super) async fn end_upload(&mut self, name: &str, key: &str, id: u64) -> Result<Upload> {
        let (upload, row) = (self.upload(name, key, id).await?, Row::uploads(name, key));
        let mut open: Vec<u64> = self.get(&row).await?.unwrap_or_default();
        open.retain(|other| *other != id);
        if open.is_empty() { self.remove(row).await } else { self.set(row, &open).await }?;
        self.count(name, 0, upload.bytes.cast_signed().saturating_neg()).await?;
        self.remove(Row::upload(id)).await?;
        Ok(upload)
    }

    pub(super) async fn purge(&mut self, id: u64) -> Result {
        ensure!(self.get::<Upload>(&Row::upload(id)).await?.is_none(), InvalidRequest, "The upload is still open.");
        for part in self.list(Row::parts(id), ROWS_MAX / 2).await? {
            self.remove(part).await?;
        }
        self.has_garbage = true;
        Ok(())
    }

    async fn upload(&mut self, name: &str, key: &str, id: u64) -> Result<Upload> {
        self.get::<Upload>(&Row::upload(id))
            .await?
            .filter(|it| it.bucket == name && it.key == key)
            .ok_or_else(error::no_upload)
    }
}
