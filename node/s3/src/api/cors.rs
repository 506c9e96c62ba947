//! Cross-origin rules, and their application to requests.

use http::{HeaderMap, Method, StatusCode};
use s3s::{S3ErrorCode, S3Request, dto, s3_error};

use super::{Api, request::Parsed, set};
use crate::{
    Result,
    error::{self, ensure},
    model::Document,
    wire,
};

/// What a browser asks for.
struct Origin {
    name: String,
    method: String,
    headers: String,
}

impl Origin {
    fn of(request: &Parsed) -> Option<Self> {
        let header = |name| request.header(name);
        let own = (request.method != Method::OPTIONS).then(|| request.method.as_str());
        Some(Self {
            name: header("origin")?.into(),
            method: header("access-control-request-method").or(own)?.into(),
            headers: header("access-control-request-headers").unwrap_or_default().to_ascii_lowercase(),
        })
    }

    fn is_allowed_by(&self, rule: &dto::CORSRule) -> bool {
        let allows = |header| rule.allowed_headers.iter().flatten().any(|it| matches(&it.to_ascii_lowercase(), header));
        rule.allowed_methods.contains(&self.method)
            && rule.allowed_origins.iter().any(|pattern| matches(pattern, &self.name))
            && self.headers.split(',').map(str::trim).filter(|header| !header.is_empty()).all(allows)
    }
}

/// A pattern has at most one `*`.
fn matches(pattern: &str, text: &str) -> bool {
    pattern
        .split_once('*')
        .map_or(pattern == text, |(start, end)| text.strip_prefix(start).is_some_and(|rest| rest.ends_with(end)))
}

impl Api {
    /// The headers of the first matching rule. An error is the answer to a preflight request.
    pub(super) async fn cors(&self) -> Result<HeaderMap> {
        let origin = Origin::of(&self.request)
            .ok_or_else(|| s3_error!(InvalidRequest, "A preflight request needs an origin and a method."))?;
        let rules = self
            .client
            .bucket()
            .await?
            .document::<dto::CORSConfiguration>(Document::Cors)?
            .unwrap_or_default()
            .cors_rules;
        let forbidden = || error::custom(StatusCode::FORBIDDEN, "AccessForbidden", "No CORS rule allows this request.");
        let rule = rules.into_iter().find(|rule| origin.is_allowed_by(rule)).ok_or_else(forbidden)?;
        let (is_open, mut headers) = (rule.allowed_origins.iter().any(|it| it == "*"), HeaderMap::new());
        for (name, value) in [
            ("access-control-allow-origin", if is_open { "*" } else { &origin.name }),
            ("access-control-allow-credentials", if is_open { "" } else { "true" }),
            ("access-control-allow-methods", &rule.allowed_methods.join(", ")),
            ("access-control-allow-headers", &origin.headers),
            ("access-control-expose-headers", &rule.expose_headers.unwrap_or_default().join(", ")),
            ("access-control-max-age", &rule.max_age_seconds.map(|it| it.to_string()).unwrap_or_default()),
            ("vary", "Origin, Access-Control-Request-Headers, Access-Control-Request-Method"),
        ] {
            if !value.is_empty() {
                set(&mut headers, name, value);
            }
        }
        Ok(headers)
    }
}

pub(super) async fn put_bucket_cors(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutBucketCorsInput>,
) -> Result<dto::PutBucketCorsOutput> {
    for rule in &input.cors_configuration.cors_rules {
        let is_known = |method: &String| ["GET", "HEAD", "PUT", "POST", "DELETE"].contains(&method.as_str());
        ensure!(
            rule.allowed_methods.iter().all(is_known),
            InvalidRequest,
            "CORS allows GET, HEAD, PUT, POST and DELETE."
        );
        let mut patterns = rule.allowed_origins.iter().chain(rule.allowed_headers.iter().flatten());
        ensure!(patterns.all(|it| it.matches('*').count() <= 1), InvalidRequest, "A pattern has at most one wildcard.");
    }
    api.set_document(&input.bucket, Document::Cors, Some(wire::to_xml(&input.cors_configuration)?)).await
}

pub(super) async fn get_bucket_cors(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetBucketCorsInput>,
) -> Result<dto::GetBucketCorsOutput> {
    let dto::CORSConfiguration { cors_rules } =
        api.document(&input.bucket, Document::Cors, S3ErrorCode::NoSuchCORSConfiguration).await?;
    Ok(dto::GetBucketCorsOutput { cors_rules: Some(cors_rules) })
}

pub(super) async fn delete_bucket_cors(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::DeleteBucketCorsInput>,
) -> Result<dto::DeleteBucketCorsOutput> {
    api.set_document(&input.bucket, Document::Cors, None).await
}
