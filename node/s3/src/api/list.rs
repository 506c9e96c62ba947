//! The listings of objects, versions and uploads.

use data_encoding::BASE64URL_NOPAD;
use s3s::{S3Request, dto, s3_error, xml::SerializeContent as _};

use super::{Api, url_encode};
use crate::{
    Result, Row,
    client::{Client, Cursor},
    error::ensure,
    model::{self, Head, Object, Upload, Version},
    wire::Stored,
};

/// Entries in one response, as in S3.
const PAGE_MAX: usize = 1_000;

/// Walks keys in order, rolls them up at the delimiter, and counts the entries of one response.
struct Listing {
    cursor: Cursor,
    prefix: String,
    delimiter: Option<String>,
    is_encoded: bool,
    limit: usize,
    count: usize,
    prefixes: Vec<dto::CommonPrefix>,
    /// The last entry's key, and its version or upload id.
    last: Option<(String, Option<String>)>,
    is_truncated: bool,
}

pub(super) fn page_size(wanted: Option<i32>) -> Result<usize> {
    let wanted = wanted.map_or(Ok(PAGE_MAX), usize::try_from);
    Ok(wanted.map_err(|_| s3_error!(InvalidArgument, "The page size is negative."))?.min(PAGE_MAX))
}

impl Listing {
    fn open(
        client: &Client,
        rows: Row,
        delimiter: Option<String>,
        after: Option<&str>,
        limit: Option<i32>,
        encoding: Option<&dto::EncodingType>,
    ) -> Result<Self> {
        ensure!(encoding.is_none_or(|it| it.as_str() == "url"), InvalidArgument, "The only encoding type is url.");
        let mut listing = Self {
            prefix: rows.key.clone(),
            cursor: client.scan(rows, after.map(Into::into)),
            delimiter: delimiter.filter(|it| !it.is_empty()),
            is_encoded: encoding.is_some(),
            limit: page_size(limit)?,
            count: 0,
            prefixes: Vec::new(),
            last: None,
            is_truncated: false,
        };
        if let Some(group) = after.and_then(|after| listing.group(after)) {
            listing.cursor.skip(group);
        }
        Ok(listing)
    }

    /// The common prefix that stands for this key.
    fn group<'a>(&self, key: &'a str) -> Option<&'a str> {
        let (_, rest) = key.strip_prefix(&self.prefix)?.split_once(self.delimiter.as_ref()?)?;
        Some(&key[..key.len() - rest.len()])
    }

    fn shows(&self, key: &str) -> bool {
        key.starts_with(&self.prefix) && self.group(key).is_none()
    }

    /// The next visible row that is not rolled up.
    async fn next<T: Stored>(&mut self, is_visible: fn(&T) -> bool) -> Result<Option<(String, T)>> {
        while !self.is_truncated
            && self.limit > 0
            && let Some((key, row)) = self.cursor.next().await?
        {
            if !is_visible(&row) {
                continue;
            }
            let Some(group) = self.group(&key) else { return Ok(Some((key, row))) };
            if self.admit(group, None) {
                self.prefixes.push(dto::CommonPrefix { prefix: Some(self.encode(group)) });
                self.cursor.skip(group);
            }
        }
        Ok(None)
    }

    /// Whether the response has room for this entry.
    fn admit(&mut self, key: &str, id: Option<String>) -> bool {
        self.is_truncated = self.count == self.limit;
        if !self.is_truncated {
            (self.count, self.last) = (self.count + 1, Some((key.into(), id)));
        }
        !self.is_truncated
    }

    fn encode(&self, text: &str) -> String {
        if self.is_encoded { url_encode(text) } else { text.into() }
    }

    fn echo(&self, text: Option<&str>) -> Option<String> {
        text.map(|text| self.encode(text))
    }

    fn next_key(&self) -> Option<&str> {
        self.last.as_ref().filter(|_| self.is_truncated).map(|(key, _)| key.as_str())
    }

    fn next_id(&self) -> Option<String> {
        self.last.clone().filter(|_| self.is_truncated)?.1
    }

    async fn objects(&mut self, owner: Option<dto::Owner>) -> Result<Vec<dto::Object>> {
        let mut objects = Vec::new();
        while let Some((key, head)) = self.next(|head: &Head| !head.object.is_marker).await?
            && self.admit(&key, None)
        {
            let content = head.object.content;
            objects.push(dto::Object {
                key: Some(self.encode(&key)),
                e_tag: Some(content.etag()),
                last_modified: Some(content.modified()),
                size: Some(content.size()),
                storage_class: Some(head.object.attributes.class()),
                owner: owner.clone(),
                ..Default::default()
            });
        }
        Ok(objects)
    }

    /// A key's versions with a sequence number `below` this one, and whether each is the newest.
    async fn versions(
        &mut self,
        client: &Client,
        key: &str,
        head: Head,
        below: u64,
        has_history: bool,
    ) -> Result<Vec<(String, Object, bool)>> {
        let (mut older, mut found) = (client.older_versions(key, below.min(head.object.sequence)), Vec::new());
        if head.object.sequence < below && self.admit(key, Some(head.object.version_id())) {
            found.push((self.encode(key), head.object, true));
        }
        while has_history
            && let Some((_, object)) = older.next::<Object>().await?
            && self.admit(key, Some(object.version_id()))
        {
            found.push((self.encode(key), object, false));
        }
        Ok(found)
    }
}

pub(super) async fn list_objects(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::ListObjectsInput>,
) -> Result<dto::ListObjectsOutput> {
    let (client, rows) = (api.client(&input.bucket), Row::head(&input.bucket, &input.prefix.unwrap_or_default()));
    let marker = input.marker.unwrap_or_default();
    let mut listing =
        Listing::open(&client, rows, input.delimiter, Some(&marker), input.max_keys, input.encoding_type.as_ref())?;
    Ok(dto::ListObjectsOutput {
        contents: Some(listing.objects(Some(api.owner())).await?),
        name: Some(input.bucket),
        marker: Some(listing.encode(&marker)),
        next_marker: listing.echo(listing.next_key()),
        delimiter: listing.echo(listing.delimiter.as_deref()),
        // boto3 does not decode this field in this version of the listing, but XML cannot carry most control characters.
        prefix: Some(if listing.prefix.contains(|it: char| it.is_control() && it != '\n') {
            listing.encode(&listing.prefix)
        } else {
            listing.prefix
        }),
        max_keys: listing.limit.try_into().ok(),
        is_truncated: Some(listing.is_truncated),
        common_prefixes: Some(listing.prefixes),
        encoding_type: input.encoding_type,
        ..Default::default()
    })
}

pub(super) async fn list_objects_v2(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::ListObjectsV2Input>,
) -> Result<dto::ListObjectsV2Output> {
    let (client, rows) = (api.client(&input.bucket), Row::head(&input.bucket, &input.prefix.unwrap_or_default()));
    let decode = |token: &String| {
        let key = BASE64URL_NOPAD.decode(token.as_bytes()).ok().and_then(|bytes| String::from_utf8(bytes).ok());
        key.ok_or_else(|| s3_error!(InvalidArgument, "The continuation token is not valid."))
    };
    let after = input.continuation_token.as_ref().map(decode).transpose()?.max(input.start_after.clone());
    let mut listing =
        Listing::open(&client, rows, input.delimiter, after.as_deref(), input.max_keys, input.encoding_type.as_ref())?;
    Ok(dto::ListObjectsV2Output {
        contents: Some(listing.objects((input.fetch_owner == Some(true)).then(|| api.owner())).await?),
        name: Some(input.bucket),
        continuation_token: input.continuation_token,
        next_continuation_token: listing.next_key().map(|key| BASE64URL_NOPAD.encode(key.as_bytes())),
        start_after: listing.echo(input.start_after.as_deref()),
        delimiter: listing.echo(listing.delimiter.as_deref()),
        prefix: Some(listing.encode(&listing.prefix)),
        max_keys: listing.limit.try_into().ok(),
        key_count: listing.count.try_into().ok(),
        is_truncated: Some(listing.is_truncated),
        common_prefixes: Some(listing.prefixes),
        encoding_type: input.encoding_type,
        ..Default::default()
    })
}

pub(super) async fn list_object_versions(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::ListObjectVersionsInput>,
) -> Result<dto::ListObjectVersionsOutput> {
    let (client, rows) = (api.client(&input.bucket), Row::head(&input.bucket, &input.prefix.unwrap_or_default()));
    let (marker, id) = (input.key_marker.unwrap_or_default(), input.version_id_marker.unwrap_or_default());
    let mut listing =
        Listing::open(&client, rows, input.delimiter, Some(&marker), input.max_keys, input.encoding_type.as_ref())?;
    let (has_history, mut found) = (api.target().bucket.versioning.is_some(), Vec::new());
    if !id.is_empty()
        && listing.shows(&marker)
        && let Some(head) = client.get::<Head>(Row::head(&input.bucket, &marker)).await?
    {
        // If the marker was a `null` version that is gone, repeating versions is better than skipping some.
        let below = head.sequence_of(Version::parse(Some(&id))?).unwrap_or(u64::MAX);
        found = listing.versions(&client, &marker, head, below, has_history).await?;
    }
    while let Some((key, head)) = listing.next(|_| true).await? {
        found.extend(listing.versions(&client, &key, head, u64::MAX, has_history).await?);
    }
    let output = dto::ListObjectVersionsOutput {
        name: Some(input.bucket),
        key_marker: Some(listing.encode(&marker)),
        version_id_marker: Some(id),
        next_key_marker: listing.echo(listing.next_key()),
        next_version_id_marker: listing.next_id(),
        delimiter: listing.echo(listing.delimiter.as_deref()),
        prefix: Some(listing.encode(&listing.prefix)),
        max_keys: listing.limit.try_into().ok(),
        is_truncated: Some(listing.is_truncated),
        common_prefixes: Some(listing.prefixes),
        encoding_type: input.encoding_type,
        ..Default::default()
    };
    // `s3s` would list all delete markers before all versions.
    api.reply_xml("ListVersionsResult", |xml| {
        output.serialize_content(xml)?;
        found.into_iter().try_for_each(|(key, object, is_latest)| {
            let (key, is_latest, owner) = (Some(key), Some(is_latest), Some(api.owner()));
            let (version_id, last_modified) = (Some(object.version_id()), Some(object.content.modified()));
            if object.is_marker {
                return xml.content(
                    "DeleteMarker",
                    &dto::DeleteMarkerEntry { is_latest, key, last_modified, owner, version_id },
                );
            }
            let (e_tag, size, storage_class) =
                (Some(object.content.etag()), Some(object.content.size()), Some(object.attributes.class()));
            let version = dto::ObjectVersion {
                e_tag,
                is_latest,
                key,
                last_modified,
                owner,
                size,
                storage_class,
                version_id,
                ..Default::default()
            };
            xml.content("Version", &version)
        })
    })?;
    Ok(output)
}

pub(super) async fn list_multipart_uploads(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::ListMultipartUploadsInput>,
) -> Result<dto::ListMultipartUploadsOutput> {
    let (client, rows) = (api.client(&input.bucket), Row::uploads(&input.bucket, &input.prefix.unwrap_or_default()));
    let (marker, after) = (input.key_marker.unwrap_or_default(), input.upload_id_marker.unwrap_or_default());
    let mut listing =
        Listing::open(&client, rows, input.delimiter, Some(&marker), input.max_uploads, input.encoding_type.as_ref())?;
    let mut rest: Vec<u64> = client.get(Row::uploads(&input.bucket, &marker)).await?.unwrap_or_default();
    rest.retain(|id| !after.is_empty() && listing.shows(&marker) && model::id(*id) > after);
    let (mut next, mut uploads) = (Some((marker.clone(), rest)), Vec::new());
    while let Some((key, ids)) = next {
        for id in ids {
            if listing.admit(&key, Some(model::id(id)))
                && let Some(upload) = client.get::<Upload>(Row::upload(id)).await?
            {
                uploads.push(dto::MultipartUpload {
                    key: Some(listing.encode(&key)),
                    upload_id: Some(model::id(id)),
                    initiated: Some(model::timestamp(upload.created_ms)),
                    initiator: Some(api.initiator()),
                    owner: Some(api.owner()),
                    storage_class: Some(upload.attributes.class()),
                    ..Default::default()
                });
            }
        }
        next = listing.next(|_| true).await?;
    }
    Ok(dto::ListMultipartUploadsOutput {
        uploads: Some(uploads),
        bucket: Some(input.bucket),
        key_marker: Some(listing.encode(&marker)),
        upload_id_marker: Some(after),
        next_key_marker: listing.echo(listing.next_key()),
        next_upload_id_marker: listing.next_id(),
        delimiter: listing.echo(listing.delimiter.as_deref()),
        prefix: Some(listing.encode(&listing.prefix)),
        max_uploads: listing.limit.try_into().ok(),
        is_truncated: Some(listing.is_truncated),
        common_prefixes: Some(listing.prefixes),
        encoding_type: input.encoding_type,
        ..Default::default()
    })
}
