//! The rows of the comparison.
use clap::ValueEnum;

use super::s3::S3_CLIENTS;

pub(super) const VALUE_BYTES: usize = 256;
pub(super) const FILE_BYTES: usize = 4 << 10;
/// The page of the nginx image.
pub(super) const PAGE_BYTES: usize = 1 << 10;
pub(super) const WEB_CLIENTS: usize = 32;

pub(super) const CASES: [Case; 17] = [
    case("hello", "hello, local instance", Route::Hello, WEB_CLIENTS, Some(0.4)),
    case("hello-remote", "hello, through another node", Route::HelloRemote, WEB_CLIENTS, Some(0.8)),
    case("put-1", "put", Route::Put, 1, Some(1.0)),
    case("put-48", "put", Route::Put, 48, Some(1.0)),
    case("put-500", "put", Route::Put, 500, Some(1.0)),
    case("get", "linearizable get", Route::Get, 48, Some(0.8)),
    case("put-spread", "put with four instances", Route::PutSpread, 48, Some(1.0)),
    case("file", "4 KiB file", Route::File, WEB_CLIENTS, Some(1.2)),
    case("file-https", "4 KiB file over HTTPS", Route::FileHttps, WEB_CLIENTS, Some(1.0)),
    case("container", "container, local edge", Route::Container, WEB_CLIENTS, Some(1.5)),
    case("container-remote", "container, through another node", Route::ContainerRemote, WEB_CLIENTS, Some(1.0)),
    case("container-volume", "container with a volume", Route::ContainerVolume, WEB_CLIENTS, Some(1.8)),
    case("cache-hit", "cached page of a container", Route::CacheHit, WEB_CLIENTS, Some(1.0)),
    case("s3-put-4k", "S3 PUT of 4 KiB", Route::S3Put(4 << 10), S3_CLIENTS, Some(1.0)),
    case("s3-get-4k", "S3 GET of 4 KiB", Route::S3Get(4 << 10), S3_CLIENTS, Some(1.0)),
    case("s3-put-1m", "S3 PUT of 1 MiB", Route::S3Put(1 << 20), S3_CLIENTS, Some(1.0)),
    case("s3-get-1m", "S3 GET of 1 MiB", Route::S3Get(1 << 20), S3_CLIENTS, Some(1.0)),
];

pub(super) struct Case {
    pub(super) id: &'static str,
    title: &'static str,
    pub(super) route: Route,
    pub(super) clients: usize,
    /// The highest ratio of CPU per operation.
    pub(super) target: Option<f64>,
}

/// A request's path through the mesh. Unless it is remote, it enters at the instance's node.
#[derive(Clone, Copy)]
pub(crate) enum Route {
    Hello,
    HelloRemote,
    Put,
    PutSpread,
    Get,
    File,
    FileHttps,
    Container,
    ContainerRemote,
    ContainerVolume,
    CacheHit,
    /// With the object's size in bytes.
    S3Put(usize),
    S3Get(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Suite {
    Components,
    Keys,
    Sites,
    Containers,
    Buckets,
}

const fn case(id: &'static str, title: &'static str, route: Route, clients: usize, target: Option<f64>) -> Case {
    Case { id, title, route, clients, target }
}

impl Case {
    pub(super) fn name(&self) -> String {
        format!("{}, {} client{}", self.title, self.clients, if self.clients == 1 { "" } else { "s" })
    }
}

impl Route {
    pub(super) fn suite(self) -> Suite {
        match self {
            Self::Hello | Self::HelloRemote => Suite::Components,
            Self::Put | Self::PutSpread | Self::Get => Suite::Keys,
            Self::File | Self::FileHttps => Suite::Sites,
            Self::Container | Self::ContainerRemote | Self::ContainerVolume | Self::CacheHit => Suite::Containers,
            Self::S3Put(_) | Self::S3Get(_) => Suite::Buckets,
        }
    }

    /// The smallest body of a success.
    pub(crate) fn body_bytes(self) -> usize {
        match self {
            Self::Hello | Self::HelloRemote => "hello\n".len(),
            Self::Put | Self::PutSpread => "ok".len(),
            Self::Get => VALUE_BYTES,
            Self::File | Self::FileHttps => FILE_BYTES,
            Self::Container | Self::ContainerRemote | Self::ContainerVolume | Self::CacheHit => PAGE_BYTES,
            Self::S3Put(_) => 0,
            Self::S3Get(bytes) => bytes,
        }
    }
}
