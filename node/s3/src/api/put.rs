//! `PutObject` and `UploadPart`.

use bocage_task::lock;
use s3s::{S3Request, dto};

use super::{
    Api,
    attributes::attributes,
    multipart,
    payload::{Payload, incomplete},
};
use crate::{
    Result,
    checksum::{Algorithm, Checksum, fields},
    client::{Client, OBJECT_BYTES_MAX},
    error::ensure,
    gateway::Mutation,
    lifecycle::Rules,
    model::Content,
};

pub(super) async fn put_object(
    api: &Api,
    S3Request { mut input, .. }: S3Request<dto::PutObjectInput>,
) -> Result<dto::PutObjectOutput> {
    let mut attributes = attributes!(api, input);
    let client = api.encrypt(&mut attributes).await?;
    let condition = api.request.condition()?;
    let rules = Rules::of(&api.target().bucket)?;
    let algorithm = input.checksum_algorithm.map(|it| Algorithm::parse(it.as_str())).transpose()?;
    let content = client.coding.mask(store(api, &client, Checksum::take(fields!(input))?, algorithm).await?);
    let object = client.commit(Mutation::Put { key: input.key, content, attributes, condition }).await?;
    let mut output = dto::PutObjectOutput {
        e_tag: Some(object.content.etag()),
        version_id: object.new_version_id(),
        expiration: rules.header(&api.request.key, &object),
        ..Default::default()
    };
    output.checksum_type = client.coding.mask(object.content).show_checksum(fields!(output));
    Ok(output)
}

pub(super) async fn upload_part(
    api: &Api,
    S3Request { mut input, .. }: S3Request<dto::UploadPartInput>,
) -> Result<dto::UploadPartOutput> {
    let number = multipart::part_number(input.part_number)?;
    let (upload, details) = api.client.upload(&input.key, &input.upload_id).await?;
    let (client, algorithm) = (api.unlock(&details.attributes)?, details.algorithm);
    let content = store(api, &client, Checksum::take(fields!(input))?, algorithm).await?;
    let fits = algorithm.is_none() || algorithm == content.checksum.as_ref().map(|it| it.algorithm);
    ensure!(fits, InvalidRequest, "The part's checksum algorithm differs from the upload's.");
    let mut output = dto::UploadPartOutput { e_tag: Some(content.etag()), ..Default::default() };
    content.show_checksum(fields!(output));
    client.mutate(Mutation::PutPart { key: input.key, upload, number, content: client.coding.mask(content) }).await?;
    Ok(output)
}

/// Stores the body and checks the client's claims about it. `algorithm` is computed if the client sends no checksum.
async fn store(
    api: &Api,
    client: &Client,
    checksum: Option<Checksum>,
    algorithm: Option<Algorithm>,
) -> Result<Content> {
    let Payload { data, length, trailers } = lock(&api.payload).take().ok_or_else(incomplete)?;
    let fits = length.is_none_or(|length| length <= OBJECT_BYTES_MAX);
    ensure!(fits, EntityTooLarge, "One request stores at most 5 GiB. Use a multipart upload.");
    let trailing = api.request.header("x-amz-trailer").map(str::to_ascii_lowercase);
    let trailing = trailing.map(|name| Algorithm::parse(name.trim_start_matches("x-amz-checksum-"))).transpose()?;
    let content = client.write(data, checksum.as_ref().map(|it| it.algorithm).or(trailing).or(algorithm)).await?;
    let trailer = trailers.get().and_then(Checksum::of_headers);
    if length.is_some_and(|length| length != content.extent.size) || (trailing.is_some() && trailer.is_none()) {
        return Err(incomplete());
    }
    content.verify(api.request.headers.get("content-md5").map(String::as_str), checksum.as_ref())?;
    content.verify(None, trailer.as_ref())?;
    Ok(content)
}
