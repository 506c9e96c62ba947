//! A bucket's website configuration, which `visit` applies.

use s3s::{S3ErrorCode, S3Request, dto};

use super::Api;
use crate::{Result, error::ensure, model::Document, wire};

pub(super) async fn put_bucket_website(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutBucketWebsiteInput>,
) -> Result<dto::PutBucketWebsiteOutput> {
    validate(&input.website_configuration)?;
    api.set_document(&input.bucket, Document::Website, Some(wire::to_xml(&input.website_configuration)?)).await
}

pub(super) async fn get_bucket_website(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetBucketWebsiteInput>,
) -> Result<dto::GetBucketWebsiteOutput> {
    let dto::WebsiteConfiguration { error_document, index_document, redirect_all_requests_to, routing_rules } =
        api.document(&input.bucket, Document::Website, S3ErrorCode::NoSuchWebsiteConfiguration).await?;
    Ok(dto::GetBucketWebsiteOutput { error_document, index_document, redirect_all_requests_to, routing_rules })
}

pub(super) async fn delete_bucket_website(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::DeleteBucketWebsiteInput>,
) -> Result<dto::DeleteBucketWebsiteOutput> {
    api.set_document(&input.bucket, Document::Website, None).await
}

fn validate(site: &dto::WebsiteConfiguration) -> Result {
    if let Some(all) = &site.redirect_all_requests_to {
        let is_alone = site.index_document.is_none() && site.error_document.is_none() && site.routing_rules.is_none();
        ensure!(is_alone, InvalidArgument, "RedirectAllRequestsTo excludes all other settings.");
        return validate_origin(all.protocol.as_ref(), Some(&all.host_name));
    }
    let has_index = site.index_document.as_ref().is_some_and(|it| !it.suffix.is_empty() && !it.suffix.contains('/'));
    ensure!(has_index, InvalidArgument, "A website needs an IndexDocument whose suffix has no slash.");
    ensure!(
        site.error_document.as_ref().is_none_or(|it| !it.key.is_empty()),
        InvalidArgument,
        "The ErrorDocument needs a key."
    );
    for dto::RoutingRule { condition, redirect } in site.routing_rules.iter().flatten() {
        let error = condition.as_ref().and_then(|it| it.http_error_code_returned_equals.as_deref());
        ensure!(matches!(error, None | Some("403" | "404")), NotImplemented, "A rule can match only 403 and 404.");
        let is_redirect =
            matches!(redirect.http_redirect_code.as_deref(), None | Some("301" | "302" | "303" | "307" | "308"));
        ensure!(is_redirect, InvalidArgument, "HttpRedirectCode must be 301, 302, 303, 307 or 308.");
        let replaces_both = redirect.replace_key_with.is_some() && redirect.replace_key_prefix_with.is_some();
        ensure!(!replaces_both, InvalidArgument, "Give either ReplaceKeyWith or ReplaceKeyPrefixWith.");
        validate_origin(redirect.protocol.as_ref(), redirect.host_name.as_deref())?;
    }
    Ok(())
}

fn validate_origin(protocol: Option<&dto::Protocol>, host: Option<&str>) -> Result {
    let is_valid = protocol.is_none_or(|it| matches!(it.as_str(), "http" | "https"))
        && host.is_none_or(|it| it.parse::<http::uri::Authority>().is_ok());
    ensure!(is_valid, InvalidArgument, "A redirect takes a hostname, and the protocol http or https.");
    Ok(())
}
