//! Uploads from browsers. A POST form that meets its signed policy runs as the PUT that it describes.

mod parse;

use std::{ops::RangeInclusive, sync::Arc};

use http::{HeaderValue, Method, StatusCode};
use s3s::{
    HttpResponse,
    post_policy::{PostPolicy, PostPolicyCondition},
    s3_error,
};

pub(super) use self::parse::Form;
pub use self::parse::peek_form;
use super::{
    Api, Body,
    payload::{self, Payload},
    query_string, reply,
    request::{CONTENT_HEADERS, Headers, is_among},
    set,
    signature::{Keys, v2, v4::SigningKey},
    tagging, text, url_encode,
};
use crate::{Data, Result, error::ensure, model, wire};

/// The fields that a policy need not mention, besides `x-ignore-*` and checksums.
const EXEMPT: [&str; 5] = ["x-amz-signature", "signature", "awsaccesskeyid", "policy", "submit"];
/// A form's own headers are not signed. These describe only the client.
const KEPT_HEADERS: [&str; 4] = ["referer", "user-agent", "x-forwarded-for", "x-forwarded-proto"];

pub(super) async fn answer(mut api: Api, mut form: Form, body: Body) -> Result<HttpResponse> {
    let (request, malformed) = (&mut api.request, "The form needs a field named file, after at most 64 KiB of others.");
    ensure!(!request.bucket.is_empty() && request.key.is_empty(), MethodNotAllowed, "Post the form to a bucket.");
    let file = form.file.take().ok_or_else(|| s3_error!(MalformedPOSTRequest, "{malformed}"))?;
    request.signer = form.signer(&api.endpoint.keys)?;
    let expand = |text: &str| text.replace("${filename}", &file.name);
    form.fields.values_mut().for_each(|value| *value = expand(value));
    form.fields.insert("bucket".into(), request.bucket.clone());
    (request.method, request.key, request.query) =
        (Method::PUT, form.field("key").unwrap_or_default().into(), Vec::new());
    ensure!(!request.key.is_empty(), InvalidArgument, "The form needs a field named key.");
    let sizes = form.field("policy").map_or(Ok(0..=u64::MAX), |policy| form.check(policy, expand))?;
    request.headers.retain(|name, _| KEPT_HEADERS.contains(&name.as_str()));
    request.headers.extend(form.headers()?);
    let url = request.uri.to_string();
    let location =
        format!("{}/{}", url.split('?').next().unwrap_or_default().trim_end_matches('/'), url_encode(&request.key));
    let data = file.content(payload::pieces(body), sizes);
    let response = api.call(Some(Payload { data, length: None, trailers: Arc::default() })).await?;
    if response.status().is_success() { form.acknowledge(response, location) } else { Ok(response) }
}

impl Form {
    fn signer(&self, keys: &Keys) -> Result<Option<String>> {
        let Some(credential) = self.credential() else { return Ok(None) };
        let field =
            |name| self.field(name).ok_or_else(|| s3_error!(InvalidArgument, "The form needs a field named {name}."));
        if self.field("x-amz-credential").is_none() {
            return v2::check(keys, credential, field("policy")?, field("signature")?)
                .map(|()| Some(credential.into()));
        }
        let key = SigningKey::derive(keys, self.field("x-amz-algorithm"), credential, field("x-amz-date")?)?;
        key.check(field("policy")?, field("x-amz-signature")?).map(|()| Some(key.id))
    }

    /// Returns the sizes that the policy allows.
    fn check(&self, policy: &str, expand: impl Fn(&str) -> String) -> Result<RangeInclusive<u64>> {
        let policy = PostPolicy::from_base64(policy).map_err(|error| s3_error!(InvalidPolicyDocument, "{error}"))?;
        ensure!(model::now_ms() < model::millis(&policy.expiration), AccessDenied, "The form's policy has expired.");
        let (mut sizes, mut covered) = (0..=u64::MAX, EXEMPT.to_vec());
        for condition in &policy.conditions {
            let sent = |name| self.field(name).unwrap_or_default();
            let (name, holds) = match condition {
                PostPolicyCondition::Eq { field, value } => (field, sent(field) == expand(value)),
                // A browser takes the last of several types.
                PostPolicyCondition::StartsWith { field, prefix } if field == "content-type" => {
                    (field, sent(field).split(',').all(|it| it.trim().starts_with(prefix)))
                }
                PostPolicyCondition::StartsWith { field, prefix } => (field, sent(field).starts_with(prefix)),
                PostPolicyCondition::ContentLengthRange { min, max } => {
                    sizes = *min.max(sizes.start())..=*max.min(sizes.end());
                    continue;
                }
            };
            ensure!(holds, AccessDenied, "The field {name} does not meet the form's policy.");
            covered.push(name);
        }
        for name in self.fields.keys().filter(|name| !name.starts_with("x-ignore-") && !is_among(name, &["checksum-"]))
        {
            ensure!(covered.contains(&name.as_str()), AccessDenied, "The form's policy does not mention {name}.");
        }
        Ok(sizes)
    }

    fn headers(&self) -> Result<Headers> {
        let mut headers = self.fields.clone();
        headers.retain(|name, _| {
            (name.starts_with("x-amz-") && !is_among(name, &["copy-source"]))
                || CONTENT_HEADERS.iter().chain(&["content-md5", "if-match", "if-none-match"]).any(|it| it == name)
        });
        headers.extend(self.field("acl").map(|acl| ("x-amz-acl".into(), acl.into())));
        if let Some(xml) = self.field("tagging") {
            let tags = wire::from_xml(&Data(xml.to_owned().into())).map_err(|_| s3_error!(MalformedXML))?;
            headers.insert("x-amz-tagging".into(), query_string(tagging::of_object(tags)?));
        }
        Ok(headers)
    }

    fn acknowledge(&self, mut response: HttpResponse, mut location: String) -> Result<HttpResponse> {
        let etag = text(response.headers(), "etag").unwrap_or_default().to_owned();
        let stored = [("Bucket", &self.fields["bucket"]), ("Key", &self.fields["key"]), ("ETag", &etag)];
        let redirect = self.field("success_action_redirect").or(self.field("redirect"));
        let redirect = redirect.filter(|url| url.contains("://") && HeaderValue::from_str(url).is_ok());
        *response.status_mut() = match (redirect, self.field("success_action_status")) {
            (Some(url), _) => {
                let (url, fragment) = url.split_at(url.find('#').unwrap_or(url.len()));
                let query = query_string(stored.map(|(name, value)| (name.to_ascii_lowercase(), value)));
                location = format!("{url}{}{query}{fragment}", if url.contains('?') { '&' } else { '?' });
                StatusCode::SEE_OTHER
            }
            (None, Some("201")) => {
                let mut fields = [("Location", &location)].into_iter().chain(stored);
                *response.body_mut() = reply::xml(|xml| {
                    xml.element("PostResponse", |xml| fields.try_for_each(|(name, value)| xml.content(name, value)))
                })?;
                set(response.headers_mut(), "content-type", "application/xml");
                StatusCode::CREATED
            }
            (None, Some("200")) => StatusCode::OK,
            (None, _) => StatusCode::NO_CONTENT,
        };
        set(response.headers_mut(), "location", &location);
        Ok(response)
    }
}

pub(super) fn fuzz(bytes: &[u8]) -> bool {
    let form = Form::parse(bytes);
    let _ = (form.headers(), form.field("policy").map(|policy| form.check(policy, str::to_owned)));
    form.file
        .inspect(|file| drop(payload::decode_split(bytes, |body| file.clone().content(body, 0..=u64::MAX))))
        .is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_ends_only_at_its_delimiter() {
        let body = b"--end\r\nContent-Disposition: form-data; name=Key\r\n\r\na\r\nb\r\n--end\r\n\
            content-disposition: form-data; filename=\"C:\\a; name=b\"; name=\"file\"\r\n\r\n\r\n--en\r\r\n--end--\r\n";
        let form = Form::parse(body);
        let file = form.file.as_ref().unwrap();
        assert_eq!((form.field("key"), file.name.as_str()), (Some("a\r\nb"), "a; name=b"));
        let read = |body, least, most| payload::decode_split(body, |body| file.clone().content(body, least..=most));
        assert_eq!(read(body, 7, 7).unwrap(), b"\r\n--en\r");
        assert_eq!([read(body, 8, 9), read(body, 0, 6), read(&body[..body.len() - 5], 0, 99)], [None, None, None]);
    }
}
