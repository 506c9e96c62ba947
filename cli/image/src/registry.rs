//! Pulling from a registry into the cache.

use std::{
    fs::{self, File},
    io::Write,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    time::Duration,
};

use bocage_workload::Digest;
use futures::TryStreamExt;
use oci_client::{
    Client, Reference, RegistryOperation,
    client::{BlobResponse, ClientConfig, ClientProtocol},
    errors::{DigestError, OciDistributionError as Failure, OciErrorCode as Code},
    manifest as media,
};

use crate::{
    Error, Event, Job, blocking,
    credentials::{self, Login},
    layer::{Checked, Region},
    manifest::{Descriptor, check_json_size, verified},
};

/// Without a byte from the registry. `BOCAGE_REGISTRY_TIMEOUT` overrides it.
const IDLE_SECONDS: u32 = 30;
/// Consecutive attempts at a layer that get no further.
const STALLS_MAX: u32 = 3;
const RETRY_DELAY: Duration = Duration::from_millis(250);
const UNREACHABLE: &str = "registry-unreachable";
const MEDIA_TYPES: [&str; 4] = [
    media::OCI_IMAGE_INDEX_MEDIA_TYPE,
    media::OCI_IMAGE_MEDIA_TYPE,
    media::IMAGE_MANIFEST_LIST_MEDIA_TYPE,
    media::IMAGE_MANIFEST_MEDIA_TYPE,
];

pub(crate) struct Registry {
    client: Client,
    name: Reference,
    login: Login,
    idle: Duration,
}

impl Registry {
    pub(crate) async fn connect(name: Reference, job: &Job<'_>) -> Result<Self, Error> {
        #[expect(deprecated, reason = "the client does not link aws-lc")]
        let provider = rustls::crypto::ring::default_provider();
        // This fails only if the process already has a provider.
        _ = provider.install_default();
        let (name, protocol) =
            route(name, job.variable("BOCAGE_REGISTRY_MIRROR"), job.variable("BOCAGE_INSECURE_REGISTRIES"));
        let seconds =
            job.variable("BOCAGE_REGISTRY_TIMEOUT").map_or(Ok(IDLE_SECONDS), |it| it.trim_end_matches('s').parse());
        let seconds = seconds.map_err(|_| {
            Error::new(UNREACHABLE, "invalid BOCAGE_REGISTRY_TIMEOUT", "Set it to a number of seconds.")
        })?;
        let idle = Duration::from_secs(seconds.into());
        let mut config = ClientConfig {
            protocol,
            read_timeout: Some(idle),
            connect_timeout: Some(idle),
            user_agent: concat!("bocage/", env!("CARGO_PKG_VERSION")),
            ..ClientConfig::default()
        };
        if is_loopback(name.registry()) {
            // The client ignores HTTP_PROXY only when given a proxy, so give it one that applies to nothing.
            config.http_proxy = Some(format!("http://{}", name.registry()));
            config.no_proxy = Some("*,0.0.0.0/0,::/0".into());
        }
        let client = Client::try_from(config).map_err(|error| {
            Error::new(
                UNREACHABLE,
                format!("cannot set up TLS: {}", cause(&error)),
                "Install ca-certificates, or set SSL_CERT_FILE.",
            )
        })?;
        let registry = Self { client, login: credentials::find(&name, job).await, name, idle };
        registry.request(registry.client.auth(&registry.name, &registry.login.auth, RegistryOperation::Pull)).await?;
        Ok(registry)
    }

    /// The client verifies a manifest that is requested by digest.
    pub(crate) async fn manifest(&self, digest: Option<&Digest>) -> Result<Vec<u8>, Error> {
        let name = digest.map_or_else(|| self.name.clone(), |digest| self.name.clone_with_digest(digest.to_string()));
        Ok(self.request(self.client.pull_manifest_raw(&name, &self.login.auth, &MEDIA_TYPES)).await?.0.into())
    }

    pub(crate) async fn config(&self, digest: &Digest) -> Result<Vec<u8>, Error> {
        let mut stream = self.request(self.client.pull_blob_stream(&self.name, digest.to_string().as_str())).await?;
        let mut bytes = Vec::new();
        while let Some(chunk) = stream.try_next().await.map_err(|error| self.explain(error.into()))? {
            bytes.extend_from_slice(&chunk);
            check_json_size(bytes.len() as u64, "configuration")?;
        }
        verified(bytes, digest)
    }

    /// The file's length is the progress of its download, and nothing uses it before it is verified.
    pub(crate) async fn layer(&self, descriptor: &Descriptor, job: &Job<'_>) -> Result<(Checked, PathBuf), Error> {
        let _lock = job.cache.lock(&descriptor.digest).await?;
        let path = job.cache.blob(&descriptor.digest);
        loop {
            let reused = length(&path) > 0;
            let attempt = async {
                self.download(descriptor, &path, job).await?;
                let (region, digest, cache) = (Region::open(&path)?, descriptor.digest.clone(), job.cache.clone());
                blocking(move || region.check(Some(&digest), &cache)).await
            };
            match attempt.await {
                Err(error) if error.code == "image-digest" => {
                    fs::remove_file(&path).map_err(Error::io(&path))?;
                    if !reused {
                        return Err(error);
                    }
                }
                result => return Ok((result?, path)),
            }
        }
    }

    async fn download(&self, descriptor: &Descriptor, path: &Path, job: &Job<'_>) -> Result<(), Error> {
        let (mut furthest, mut stalls) = (length(path), 0);
        loop {
            match self.append(descriptor, path, job).await {
                Err(error) if error.code == UNREACHABLE => {
                    stalls = if length(path) > furthest { 0 } else { stalls + 1 };
                    furthest = furthest.max(length(path));
                    if stalls == STALLS_MAX {
                        return Err(error);
                    }
                    tokio::time::sleep(RETRY_DELAY * (1 << stalls)).await;
                }
                result => return result,
            }
        }
    }

    async fn append(&self, descriptor: &Descriptor, path: &Path, job: &Job<'_>) -> Result<(), Error> {
        let mut file = File::options().create(true).append(true).open(path).map_err(Error::io(path))?;
        let (mut done_bytes, total_bytes) = (length(path), descriptor.size);
        if done_bytes >= total_bytes {
            return Ok(());
        }
        // Passing only the digest keeps the client from following URLs that the manifest names.
        let digest = descriptor.digest.to_string();
        let response = self.client.pull_blob_stream_partial(&self.name, digest.as_str(), done_bytes, None);
        let mut stream = match self.request(response).await? {
            BlobResponse::Partial(stream) => stream,
            BlobResponse::Full(stream) => {
                file.set_len(0).map_err(Error::io(path))?;
                done_bytes = 0;
                stream
            }
        };
        loop {
            (job.options.progress)(Event::Downloading { digest: descriptor.digest.clone(), done_bytes, total_bytes });
            let Some(chunk) = stream.try_next().await.map_err(|error| self.explain(error.into()))? else {
                return Ok(());
            };
            done_bytes += chunk.len() as u64;
            if done_bytes > total_bytes {
                return Err(Error::corrupt(format!("{digest} is longer than the declared {total_bytes} bytes")));
            }
            // A synchronous write cannot outlive the lock when this future is dropped.
            file.write_all(&chunk).map_err(Error::io(path))?;
        }
    }

    /// The client buffers these small responses whole, so they get a deadline.
    async fn request<T>(&self, request: impl Future<Output = Result<T, Failure>>) -> Result<T, Error> {
        let result = tokio::time::timeout(self.idle * 2, Box::pin(request)).await;
        result.map_err(|_| self.unreachable("timed out"))?.map_err(|failure| self.explain(failure))
    }

    fn explain(&self, failure: Failure) -> Error {
        let status = match &failure {
            Failure::AuthenticationFailure(_) | Failure::UnauthorizedError { .. } => 401,
            Failure::ServerError { code, .. } => *code,
            Failure::RegistryError { envelope, .. } => match envelope.errors.first().map(|error| &error.code) {
                Some(Code::Unauthorized | Code::Denied) => 401,
                Some(Code::ManifestUnknown | Code::NameUnknown | Code::NotFound) => 404,
                Some(Code::Toomanyrequests) => 429,
                Some(Code::BlobUnknown) => return Error::invalid("the registry lacks one of its blobs"),
                _ => 400,
            },
            _ => 0,
        };
        let (host, repository) = (self.name.registry(), self.name.repository());
        let local = "For a local image, write docker-daemon:NAME or containers-storage:NAME.";
        match (status, failure) {
            (401 | 403, _) => Error::new(
                "registry-auth",
                format!("{host} denied access to {repository} {}", self.login.origin),
                format!("Check the name, and run `docker login {host}` or `podman login {host}`. {local}"),
            ),
            (404, _) => {
                let tag = format!("tag {}", self.name.tag().unwrap_or("latest"));
                let version = self.name.digest().map_or(tag, |digest| format!("digest {digest}"));
                let help = format!("Correct the name, tag or digest, or push the image. {local}");
                Error::new("image-not-found", format!("{host} has no {repository} with {version}"), help)
            }
            (429, _) => Error::new(
                "registry-rate-limit",
                format!("the pull rate limit of {host} is exceeded"),
                format!("Try again later, or run `docker login {host}` for a higher limit."),
            ),
            (_, Failure::DigestError(error)) => Error::corrupt(error),
            (_, Failure::IoError(error)) => {
                error.downcast::<DigestError>().map_or_else(|error| self.unreachable(&cause(&error)), Error::corrupt)
            }
            (_, other) => self.unreachable(&cause(&other)),
        }
    }

    fn unreachable(&self, cause: &str) -> Error {
        let help = "Check the registry's address and your network, then try again: downloads resume. For plain HTTP, \
            list the registry in BOCAGE_INSECURE_REGISTRIES. For a private CA, set SSL_CERT_FILE.";
        Error::new(UNREACHABLE, format!("cannot pull from registry {}: {cause}", self.name.registry()), help)
    }
}

/// Applies the mirror, `[SCHEME://]HOST[/PREFIX]`, and chooses between HTTP and HTTPS.
fn route(mut name: Reference, mirror: Option<&str>, insecure: Option<&str>) -> (Reference, ClientProtocol) {
    let mut scheme = "";
    if let Some(mirror) = mirror.filter(|_| name.registry() == "docker.io") {
        let address;
        (scheme, address) = mirror.split_once("://").unwrap_or(("", mirror));
        let whole = format!("{}/{}", address.trim_end_matches('/'), name.repository());
        let (host, repository) = whole.split_once('/').expect("it was joined with a slash");
        name = match name.digest() {
            Some(digest) => Reference::with_digest(host.into(), repository.into(), digest.into()),
            None => Reference::with_tag(host.into(), repository.into(), name.tag().unwrap_or("latest").into()),
        };
    }
    let mut listed = insecure.unwrap_or_default().split([',', ' ']);
    let listed =
        listed.any(|it| it.trim_start_matches("http://").trim_end_matches('/').eq_ignore_ascii_case(name.registry()));
    let plain = scheme == "http" || (scheme.is_empty() && (listed || is_loopback(name.registry())));
    (name, if plain { ClientProtocol::Http } else { ClientProtocol::Https })
}

fn is_loopback(registry: &str) -> bool {
    let host = registry.split(':').next().unwrap_or_default();
    host == "localhost" || host.parse().is_ok_and(|address: Ipv4Addr| address.is_loopback())
}

fn length(path: &Path) -> u64 {
    fs::metadata(path).map_or(0, |metadata| metadata.len())
}

fn cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), cause)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_and_listed_registries_use_plain_http() {
        for (name, mirror, expected) in [
            ("nginx", None, "Https docker.io/library/nginx:latest"),
            ("nginx:1", Some("hub.test/cache/"), "Https hub.test/cache/library/nginx:1"),
            ("a/b", Some("http://hub.test"), "Http hub.test/a/b:latest"),
            ("other.test/a", Some("http://hub.test"), "Https other.test/a:latest"),
            ("localhost:5000/a", None, "Http localhost:5000/a:latest"),
            ("127.0.0.1.test/a", None, "Https 127.0.0.1.test/a:latest"),
            ("lan.test:5000/a", None, "Http lan.test:5000/a:latest"),
            ("lan.test/a", None, "Https lan.test/a:latest"),
        ] {
            let (name, protocol) = route(name.parse().unwrap(), mirror, Some("x.test, http://lan.test:5000/"));
            assert_eq!(format!("{protocol:?} {name}"), expected);
        }
    }
}
