use std::convert::Infallible;
use std::fs;

use bocage_blob::{Local, Owner, Store};
use bocage_site::{Cache, Options, Site, pack};
use bytes::Bytes;
use http::{HeaderMap, Request};
use http_body_util::{BodyExt, Empty};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use tempfile::TempDir;

pub(crate) const OWNER: Owner = Owner([1; 32]);
pub(crate) const CACHE_BYTES: usize = 2 << 20;

pub(crate) fn noise(length: usize) -> Vec<u8> {
    let mut data = vec![0; length];
    blake3::Hasher::new().finalize_xof().fill(&mut data);
    data
}

pub(crate) fn directory(files: &[(&str, &[u8])]) -> TempDir {
    let dir = TempDir::new().unwrap();
    for (path, content) in files {
        let path = dir.path().join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    dir
}

/// Each file contains its own path.
pub(crate) fn named(paths: &[&str]) -> TempDir {
    directory(&paths.iter().map(|path| (*path, path.as_bytes())).collect::<Vec<_>>())
}

pub(crate) struct Hosted {
    pub(crate) site: Site,
    pub(crate) store: Store,
    pub(crate) local: Local,
    pub(crate) cache: Cache,
    pub(crate) data: TempDir,
}

pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Reply {
    /// Empty if absent.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    pub(crate) fn text(&self) -> &str {
        str::from_utf8(&self.body).unwrap()
    }
}

impl Hosted {
    pub(crate) fn new(dir: impl AsRef<std::path::Path>) -> Self {
        Self::with(dir, &Options::default())
    }

    pub(crate) fn with(dir: impl AsRef<std::path::Path>, options: &Options) -> Self {
        Self::of(pack(&dir, OWNER, options).unwrap().local)
    }

    pub(crate) fn of(local: Local) -> Self {
        let (data, cache) = (TempDir::new().unwrap(), Cache::new(CACHE_BYTES));
        let store = Store::open(data.path()).unwrap();
        let site = Site::open(store.clone(), store.import(&local).unwrap().root(), cache.clone()).unwrap();
        Self { site, store, local, cache, data }
    }

    pub(crate) async fn get(&self, path: &str, headers: &[(&str, &str)]) -> Reply {
        self.send("GET", path, headers).await.unwrap()
    }

    pub(crate) async fn send(&self, method: &str, path: &str, headers: &[(&str, &str)]) -> hyper::Result<Reply> {
        let ((near, far), site) = (tokio::io::duplex(64 << 10), self.site.clone());
        let service = hyper::service::service_fn(move |request: Request<Incoming>| {
            let site = site.clone();
            async move { Ok::<_, Infallible>(site.serve(&request.into_parts().0).await) }
        });
        let mut server = hyper::server::conn::http1::Builder::new();
        tokio::spawn(server.auto_date_header(false).serve_connection(TokioIo::new(far), service));
        let (mut client, connection) = hyper::client::conn::http1::handshake(TokioIo::new(near)).await?;
        tokio::spawn(connection);
        let request = Request::builder().method(method).uri(path).header("host", "site.test");
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let (head, body) = client.send_request(request.body(Empty::<Bytes>::new()).unwrap()).await?.into_parts();
        Ok(Reply { status: head.status.as_u16(), headers: head.headers, body: body.collect().await?.to_bytes() })
    }
}
