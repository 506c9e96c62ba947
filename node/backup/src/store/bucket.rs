//! Requests to the bucket itself, as opposed to one of its objects: its listing and its settings.
use bytes::Bytes;
use object_store::{
    aws::{AwsAuthorizer, AwsCredential},
    client::HttpRequestBody,
};
use reqwest::Url;

use super::{
    documents::{Lifecycle, ObjectList, Rule, Versioning},
    failure::Failure,
    transport::Transport,
};
use crate::{Error, Result, Target};

/// Each field is `None` if the service or the key does not reveal it.
#[derive(Default)]
pub(crate) struct Settings {
    pub keeps_versions: Option<bool>,
    pub lifecycle: Option<Vec<Rule>>,
}

pub(super) struct Bucket {
    url: Url,
    region: String,
    credential: AwsCredential,
    transport: Transport,
}

impl Bucket {
    pub(super) fn new(target: &Target, transport: Transport) -> Result<Self> {
        let url = Url::parse(&target.bucket_url()).map_err(|error| Error::Target(error.to_string()))?;
        let credential = AwsCredential {
            key_id: target.key_id.clone(),
            secret_key: target.secret.clone(),
            token: target.token.clone(),
        };
        Ok(Self { url, region: target.region.clone(), credential, transport })
    }

    /// `options` are further parameters of `ListObjectsV2`.
    pub(super) async fn list(&self, prefix: &str, options: &[(&str, &str)]) -> Result<ObjectList, Failure> {
        let query = [&[("delimiter", "/"), ("list-type", "2"), ("prefix", prefix)], options].concat();
        match self.get(&query).await {
            // The service took the bucket's name for an object's, so the endpoint already leads into a bucket.
            Err(failure) if failure.has_code("NoSuchKey") => Err(Failure::NotABucket),
            response => ObjectList::parse(&response?),
        }
    }

    /// It does not retry, because only warnings depend on it.
    pub(super) async fn settings(&self) -> Settings {
        let (versioning, lifecycle) = tokio::join!(self.get(&[("versioning", "")]), self.get(&[("lifecycle", "")]));
        let keeps_versions = match versioning.ok().and_then(|xml| Versioning::parse(&xml)) {
            Some(versioning) => Some(versioning.is_enabled()),
            // A version id would prove nothing: Garage sends one, and keeps no versions.
            None => self.transport.has_seen_delete_marker().then_some(true),
        };
        let lifecycle = match lifecycle {
            Ok(xml) => Lifecycle::parse(&xml).map(|lifecycle| lifecycle.rules),
            Err(failure) => failure.has_code("NoSuchLifecycleConfiguration").then(Vec::new),
        };
        Settings { keeps_versions, lifecycle }
    }

    async fn get(&self, query: &[(&str, &str)]) -> Result<Bytes, Failure> {
        let mut url = self.url.clone();
        url.query_pairs_mut().extend_pairs(query);
        let request = http::Request::get(url.as_str()).body(HttpRequestBody::empty());
        let mut request = request.map_err(|_| Failure::Malformed)?;
        AwsAuthorizer::new(&self.credential, "s3", &self.region).try_authorize(&mut request, None)?;
        let response = self.transport.exchange(request).await?;
        response.into_body().bytes().await.map_err(|_| Failure::Malformed)
    }
}
