//! Serves a bucket as a website. Each page is an ordinary unsigned read, so a website publishes nothing by itself.

use http::{Method, StatusCode};
use s3s::{
    HttpResponse,
    dto::{Redirect, WebsiteConfiguration},
};

use super::{Api, request::Parsed, set, url_encode};
use crate::{Result, model::Document};

pub(super) const REDIRECT_HEADER: &str = "x-amz-website-redirect-location";
/// A request with one of these is from an S3 client.
const API_PARAMETERS: [&str; 7] =
    ["list-type", "prefix", "delimiter", "encoding-type", "versions", "versionId", "partNumber"];

impl Api {
    /// `None` if the request is not for a website.
    pub(super) async fn website(&self) -> Result<Option<WebsiteConfiguration>> {
        let request = &self.request;
        let is_visit = request.signer.is_none()
            && request.is_virtual_host
            && matches!(request.method, Method::GET | Method::HEAD)
            && !request.has_any(&API_PARAMETERS);
        if is_visit { self.client.bucket().await?.document(Document::Website) } else { Ok(None) }
    }

    pub(super) async fn visit(&self, site: WebsiteConfiguration) -> Result<HttpResponse> {
        let request @ Parsed { key, method, .. } = &self.request;
        if let Some(all) = site.redirect_all_requests_to {
            let to = Redirect { host_name: Some(all.host_name), protocol: all.protocol, ..Redirect::default() };
            return Ok(request.redirect(&to, key));
        }
        if let Some(redirect) = request.route(&site, None) {
            return Ok(redirect);
        }
        let (index, is_directory) =
            (site.index_document.as_ref().map_or("", |it| &it.suffix), key.is_empty() || key.ends_with('/'));
        let page = self.read(method, if is_directory { format!("{key}{index}") } else { key.clone() }, true).await?;
        if let Some(location) = page.headers().get(REDIRECT_HEADER) {
            return Ok(moved(StatusCode::MOVED_PERMANENTLY, &String::from_utf8_lossy(location.as_bytes())));
        }
        let status @ (StatusCode::FORBIDDEN | StatusCode::NOT_FOUND) = page.status() else { return Ok(page) };
        if !is_directory && self.read(&Method::HEAD, format!("{key}/{index}"), false).await?.status().is_success() {
            let to = Redirect { http_redirect_code: Some("302".into()), ..Redirect::default() };
            return Ok(request.redirect(&to, &format!("{key}/")));
        }
        if let Some(redirect) = request.route(&site, Some(status.as_str())) {
            return Ok(redirect);
        }
        let Some(document) = site.error_document else { return Ok(page) };
        let mut error_page = self.read(method, document.key, false).await?;
        Ok(if std::mem::replace(error_page.status_mut(), status).is_success() { error_page } else { page })
    }

    /// The request's range and conditions apply only to the page that it `is_for`.
    async fn read(&self, method: &Method, key: String, is_for: bool) -> Result<HttpResponse> {
        let mut request = Parsed { method: method.clone(), key, query: Vec::new(), ..self.request.clone() };
        request.headers.retain(|name, _| is_for || !(name == "range" || name.starts_with("if-")));
        Self { client: self.client.clone(), ..Self::new(self.endpoint.clone(), self.rights.clone(), request) }
            .call(None)
            .await
    }
}

impl Parsed {
    pub(super) fn has_basic_authorization(&self) -> bool {
        let scheme = self.header("authorization").and_then(|it| it.split(' ').next());
        scheme.is_some_and(|it| it.eq_ignore_ascii_case("basic"))
    }

    /// Applies the first routing rule for this key and error.
    fn route(&self, site: &WebsiteConfiguration, error: Option<&str>) -> Option<HttpResponse> {
        site.routing_rules.iter().flatten().find_map(|rule| {
            let (condition, to) = (rule.condition.clone().unwrap_or_default(), &rule.redirect);
            let rest = self.key.strip_prefix(&condition.key_prefix_equals.unwrap_or_default())?;
            let key = to.replace_key_prefix_with.clone().map(|prefix| prefix + rest).or(to.replace_key_with.clone());
            (condition.http_error_code_returned_equals.as_deref() == error)
                .then(|| self.redirect(to, key.as_ref().unwrap_or(&self.key)))
        })
    }

    /// The URL is absolute, so that a key that starts with a slash cannot name another host.
    fn redirect(&self, to: &Redirect, key: &str) -> HttpResponse {
        let scheme =
            to.protocol.as_ref().map(s3s::dto::Protocol::as_str).or(self.header("x-forwarded-proto")).unwrap_or("http");
        let host = to.host_name.as_deref().or(self.header("host")).unwrap_or_default();
        let query = self.uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let status = to.http_redirect_code.as_ref().and_then(|code| code.parse().ok());
        // Single-page apps redirect to a prefix such as `#!/`.
        let prefix = to.replace_key_prefix_with.as_deref().filter(|it| it.contains('#')).unwrap_or_default();
        let path = url_encode(key.strip_prefix(prefix).unwrap_or(key));
        moved(status.unwrap_or(StatusCode::MOVED_PERMANENTLY), &format!("{scheme}://{host}/{prefix}{path}{query}"))
    }
}

fn moved(status: StatusCode, location: &str) -> HttpResponse {
    let mut response = HttpResponse::default();
    *response.status_mut() = status;
    set(response.headers_mut(), "location", location);
    response
}
