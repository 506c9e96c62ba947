//! Starting, listing, completing and aborting a multipart upload.

use std::collections::BTreeMap;

use data_encoding::HEXLOWER;
use s3s::{
    S3ErrorCode, S3Request,
    crypto::{Checksum as _, Md5},
    dto, s3_error,
};

use super::{Api, attributes::attributes, list};
use crate::{
    Result, Row,
    checksum::{self, Algorithm, Checksum, fields},
    client::Client,
    error::{self, ensure},
    gateway::Mutation,
    lifecycle::Rules,
    model::{self, Content, Object, Upload, Version},
};

/// Parts of one object, as in S3.
const PARTS_MAX: u16 = 10_000;
const PART_BYTES_MIN: u64 = 5 << 20;

pub(super) fn part_number(number: i32) -> Result<u16> {
    let valid = u16::try_from(number).ok().filter(|number| (1..=PARTS_MAX).contains(number));
    valid.ok_or_else(|| s3_error!(InvalidArgument, "A part number is from 1 to {PARTS_MAX}."))
}

pub(super) async fn create_multipart_upload(
    api: &Api,
    S3Request { mut input, .. }: S3Request<dto::CreateMultipartUploadInput>,
) -> Result<dto::CreateMultipartUploadOutput> {
    let algorithm = input.checksum_algorithm.as_ref().map(|it| Algorithm::parse(it.as_str())).transpose()?;
    let is_composite =
        input.checksum_type.as_ref().map_or(algorithm != Some(Algorithm::Crc64), |it| *it == checksum::kind(true));
    ensure!(
        is_composite || algorithm.and_then(Algorithm::polynomial).is_some(),
        InvalidRequest,
        "A FULL_OBJECT checksum must be a CRC."
    );
    let mut attributes = attributes!(api, input);
    api.encrypt(&mut attributes).await?;
    let upload = Upload { key: input.key.clone(), attributes, algorithm, is_composite, ..Upload::default() };
    Ok(dto::CreateMultipartUploadOutput {
        upload_id: Some(model::id(api.client(&input.bucket).commit(Mutation::Initiate(upload)).await?.sequence)),
        bucket: Some(input.bucket),
        key: Some(input.key),
        checksum_algorithm: input.checksum_algorithm,
        checksum_type: algorithm.map(|_| checksum::kind(is_composite)),
        ..Default::default()
    })
}

pub(super) async fn complete_multipart_upload(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::CompleteMultipartUploadInput>,
) -> Result<dto::CompleteMultipartUploadOutput> {
    let (client, key, id) = (api.client(&input.bucket), input.key.clone(), model::parse_id(&input.upload_id));
    let (rules, md5) = (Rules::of(&api.target().bucket)?, named_md5(&input));
    let object = match complete(api, input).await {
        // A client repeats the request if it lost the response.
        Err(error) if matches!(error.code(), S3ErrorCode::NoSuchUpload | S3ErrorCode::InvalidPart) => {
            let (_, current) = api.endpoint.client(&client.name).object(&key, Version::Current).await?;
            current
                .filter(|it| {
                    it.content.md5 == md5 && it.content.multipart.is_some_and(|(upload, _)| Some(upload) == id)
                })
                .ok_or(error)?
        }
        result => result?,
    };
    let mut output = dto::CompleteMultipartUploadOutput {
        location: api.request.uri.to_string().split('?').next().map(Into::into),
        expiration: rules.header(&key, &object),
        bucket: Some(client.name),
        key: Some(key),
        e_tag: Some(object.content.etag()),
        version_id: object.new_version_id(),
        ..Default::default()
    };
    output.checksum_type = api.coding(&object.attributes)?.mask(object.content).show_checksum(fields!(output));
    Ok(output)
}

/// The digest in the `ETag` of an object with the parts that the request names.
fn named_md5(input: &dto::CompleteMultipartUploadInput) -> [u8; 16] {
    let parts = input.multipart_upload.iter().flat_map(|it| it.parts.iter().flatten());
    let digests = parts.map(|part| HEXLOWER.decode(part.e_tag.as_ref()?.value().as_bytes()).ok());
    Md5::checksum(&digests.collect::<Option<Vec<_>>>().unwrap_or_default().concat())
}

async fn complete(api: &Api, mut input: dto::CompleteMultipartUploadInput) -> Result<Object> {
    let (upload, Upload { revision, algorithm, is_composite, attributes, .. }) =
        api.client.upload(&input.key, &input.upload_id).await?;
    // As in S3, only checksums need the customer's key here.
    let client =
        &if algorithm.is_some() { api.unlock(&attributes)? } else { api.client.with(api.coding(&attributes)?) };
    let named = input.multipart_upload.take().and_then(|it| it.parts).unwrap_or_default();
    let parts = choose(named, stored_parts(client, upload, 0, PARTS_MAX.into()).await?)?;
    let claimed = Checksum::take(fields!(input))?;
    // An upload that named no algorithm can still end with a CRC of the whole.
    let kind =
        algorithm.map(|it| (it, is_composite)).or(claimed.as_ref().map(|it| (it.algorithm, it.value.contains('-'))));
    let checksum = kind.and_then(|(algorithm, is_composite)| Checksum::of_parts(algorithm, is_composite, &parts));
    let is_comparable =
        claimed.as_ref().is_none_or(|it| Some(it.algorithm) == checksum.as_ref().map(|it| it.algorithm))
            && input.checksum_type.as_ref().zip(kind).is_none_or(|(named, kind)| *named == checksum::kind(kind.1));
    ensure!(is_comparable, InvalidRequest, "The upload was not created with this checksum algorithm and type.");
    let md5 = Md5::checksum(&parts.iter().flat_map(|part| part.md5).collect::<Vec<_>>());
    let listed = |(number, part): (u32, Content)| {
        let own = checksum.as_ref().and(part.checksum);
        part.extent.part(own.and_then(|it| client.coding.mask_value(it.value, md5, number)))
    };
    let parts: Vec<_> = (1..).zip(parts).map(listed).collect();
    let content = Content {
        extent: client.join(&parts).await?,
        md5,
        checksum,
        multipart: Some((upload, parts.len().try_into().unwrap_or(PARTS_MAX))),
        ..Content::default()
    };
    content.verify(None, claimed.as_ref())?;
    ensure!(
        input.mpu_object_size.is_none_or(|size| size == content.size()),
        InvalidRequest,
        "The parts have {} bytes.",
        content.size()
    );
    let (content, condition) = (client.coding.mask(content), api.request.condition()?);
    client.commit(Mutation::Complete { key: input.key, upload, revision, content, condition }).await
}

fn choose(named: Vec<dto::CompletedPart>, mut stored: BTreeMap<i32, Content>) -> Result<Vec<Content>> {
    ensure!(!named.is_empty(), MalformedXML, "Name at least one part.");
    ensure!(
        named.is_sorted_by(|a, b| a.part_number < b.part_number),
        InvalidPartOrder,
        "The parts are not in ascending order."
    );
    let mut parts = Vec::new();
    for mut part in named {
        let (number, checksum) = (part.part_number.unwrap_or(0), Checksum::take(fields!(part))?);
        let is_same = |it: &Content| {
            part.e_tag.is_some_and(|etag| etag.weak_cmp(&it.etag())) && it.verify(None, checksum.as_ref()).is_ok()
        };
        let missing = || s3_error!(InvalidPart, "Part {number} is missing, or has another ETag or checksum.");
        parts.push(stored.remove(&number).filter(is_same).ok_or_else(missing)?);
    }
    let are_large = parts.iter().rev().skip(1).all(|part| part.extent.size >= PART_BYTES_MIN);
    ensure!(are_large, EntityTooSmall, "Each part but the last must have at least 5 MiB.");
    Ok(parts)
}

async fn stored_parts(client: &Client, upload: u64, after: u16, limit: usize) -> Result<BTreeMap<i32, Content>> {
    let (mut rows, mut parts) = (client.scan(Row::parts(upload), Some(Row::part(upload, after).key)), BTreeMap::new());
    while parts.len() < limit
        && let Some((key, content)) = rows.next().await?
    {
        parts.insert(model::parse_part(&key)?.1.into(), client.coding.mask(content));
    }
    Ok(parts)
}

pub(super) async fn abort_multipart_upload(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::AbortMultipartUploadInput>,
) -> Result<dto::AbortMultipartUploadOutput> {
    let client = api.client(&input.bucket);
    let (upload, details) = client.upload(&input.key, &input.upload_id).await?;
    if input.if_match_initiated_time.is_some_and(|at| model::millis(&at) / 1_000 != details.created_ms / 1_000) {
        return Err(error::precondition());
    }
    client.mutate(Mutation::Abort { key: input.key, upload }).await?;
    Ok(dto::AbortMultipartUploadOutput::default())
}

pub(super) async fn list_parts(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::ListPartsInput>,
) -> Result<dto::ListPartsOutput> {
    let (client, limit, after) =
        (api.client(&input.bucket), list::page_size(input.max_parts)?, input.part_number_marker.unwrap_or(0));
    let (upload, details) = client.upload(&input.key, &input.upload_id).await?;
    let client = client.with(api.coding(&details.attributes)?);
    let stored = stored_parts(&client, upload, after.max(0).try_into().unwrap_or(PARTS_MAX), limit + 1).await?;
    let show = |(number, content): (&i32, &Content)| {
        let mut part = dto::Part {
            part_number: Some(*number),
            e_tag: Some(content.etag()),
            last_modified: Some(content.modified()),
            size: Some(content.size()),
            ..Default::default()
        };
        content.show_checksum(fields!(part));
        part
    };
    Ok(dto::ListPartsOutput {
        parts: Some(stored.iter().take(limit).map(show).collect()),
        is_truncated: Some(stored.len() > limit),
        max_parts: limit.try_into().ok(),
        part_number_marker: Some(after),
        next_part_number_marker: stored.keys().take(limit).next_back().copied(),
        checksum_algorithm: details.algorithm.map(|it| dto::ChecksumAlgorithm::from_static(it.name())),
        checksum_type: details.algorithm.map(|_| checksum::kind(details.is_composite)),
        bucket: Some(input.bucket),
        key: Some(input.key),
        upload_id: Some(input.upload_id),
        initiator: Some(api.initiator()),
        owner: Some(api.owner()),
        storage_class: Some(details.attributes.class()),
        ..Default::default()
    })
}

impl Api {
    pub(super) fn initiator(&self) -> dto::Initiator {
        let dto::Owner { display_name, id } = self.owner();
        dto::Initiator { display_name, id }
    }
}
