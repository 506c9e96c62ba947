//! Requests to gateways and replicas, which may be on other nodes.

use bytes::Bytes;
use futures::future::BoxFuture;
use http::StatusCode;
use minicbor::{Decode, Decoder, Encode, Encoder, encode::Write};
use s3s::s3_error;

use crate::{
    Error, Health, Result, Row, error,
    gateway::Mutation,
    model::{Extent, Object},
};

/// An encoded request or reply between a bucket's nodes.
pub const MESSAGE_BYTES_MAX: usize = 8 << 20;

/// A gateway, or a connection to one.
pub trait Backend: Send + Sync + 'static {
    fn call(&self, call: Call) -> BoxFuture<'_, Result<Reply>>;
}

/// From an endpoint to a gateway. A session protects one request's chunks from garbage collection.
#[derive(Clone, Debug, Encode, Decode)]
pub enum Call {
    #[n(0)]
    Query {
        #[n(0)]
        seen: Option<u64>,
        #[n(1)]
        query: Query,
    },
    /// Fails unless the session still has all of its `pins`.
    #[n(1)]
    Mutate {
        #[n(0)]
        session: u64,
        #[n(1)]
        pins: usize,
        #[n(2)]
        bucket: String,
        #[n(3)]
        mutation: Box<Mutation>,
    },
    /// Pins a chunk and stores it on a quorum.
    #[n(2)]
    Store {
        #[n(0)]
        session: u64,
        #[n(1)]
        data: Data,
    },
    #[n(3)]
    Load {
        #[n(0)]
        session: u64,
        #[n(1)]
        extent: Extent,
    },
    #[n(4)]
    Pin {
        #[n(0)]
        session: u64,
        #[n(1)]
        extent: Extent,
    },
    #[n(5)]
    Release {
        #[n(0)]
        session: u64,
    },
}

#[derive(Clone, Debug, Encode, Decode)]
pub enum Query {
    #[n(0)]
    Get(#[n(0)] Vec<Row>),
    #[n(1)]
    Scan {
        #[n(0)]
        prefix: Row,
        #[n(1)]
        after: Option<String>,
        #[n(2)]
        limit: u32,
    },
}

/// Between the nodes of one cell. `Pins` is for a gateway, and the others for a replica.
#[derive(Clone, Debug, Encode, Decode)]
pub enum Message {
    #[n(0)]
    Put(#[n(0)] Data),
    #[n(1)]
    Get(#[n(0)] Extent),
    /// The replica may lack chunks or hold garbage.
    #[n(2)]
    Check {
        #[n(0)]
        is_behind: bool,
    },
    #[n(3)]
    Health,
    #[n(4)]
    Pins,
}

#[derive(Clone, Debug, Encode, Decode)]
pub enum Reply {
    #[n(0)]
    Done,
    #[n(1)]
    Failed {
        #[n(0)]
        status: u16,
        #[n(1)]
        code: String,
        #[n(2)]
        message: String,
    },
    #[n(2)]
    Data(#[n(0)] Data),
    #[n(3)]
    Values(#[n(0)] u64, #[n(1)] Vec<Option<Data>>),
    #[n(4)]
    Page {
        #[n(0)]
        index: u64,
        #[n(1)]
        rows: Vec<(String, Data)>,
        #[n(2)]
        next: Option<String>,
    },
    #[n(5)]
    Stored(#[n(0)] Extent),
    /// The version that a mutation made, changed or deleted.
    #[n(6)]
    Mutated(#[n(0)] Option<Box<Object>>),
    #[n(7)]
    Pins(#[n(0)] Vec<Extent>),
    #[n(8)]
    Health(#[n(0)] Health),
}

/// A CBOR byte string.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Data(pub Bytes);

impl Call {
    #[must_use]
    pub const fn writes(&self) -> bool {
        match self {
            Self::Mutate { .. } | Self::Store { .. } => true,
            Self::Query { .. } | Self::Load { .. } | Self::Pin { .. } | Self::Release { .. } => false,
        }
    }
}

impl Reply {
    pub fn into_result(self) -> Result<Self> {
        let Self::Failed { status, code, message } = self else { return Ok(self) };
        let status = StatusCode::from_u16(status.max(400)).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        Err(error::custom(status, &code, message))
    }
}

impl From<Error> for Reply {
    fn from(error: Error) -> Self {
        let message = error.message().unwrap_or_default().into();
        Self::Failed { status: error::status(&error).as_u16(), code: error.code().as_str().into(), message }
    }
}

impl<C> Encode<C> for Data {
    fn encode<W: Write>(
        &self,
        e: &mut Encoder<W>,
        _: &mut C,
    ) -> std::result::Result<(), minicbor::encode::Error<W::Error>> {
        e.bytes(&self.0)?.ok()
    }
}

impl<C> Decode<'_, C> for Data {
    fn decode(d: &mut Decoder<'_>, _: &mut C) -> std::result::Result<Self, minicbor::decode::Error> {
        d.bytes().map(Bytes::copy_from_slice).map(Self)
    }
}

pub(crate) fn encode(value: &impl Encode<()>) -> Bytes {
    minicbor::to_vec(value).expect("writing to memory does not fail").into_boxed_slice().into()
}

pub(crate) trait Stored: for<'b> Decode<'b, ()> + Send {}

impl<T: for<'b> Decode<'b, ()> + Send> Stored for T {}

pub(crate) fn decode<T: Stored>(bytes: &[u8]) -> Result<T> {
    minicbor::decode(bytes).map_err(|error| s3_error!(InternalError, "Cannot decode the bucket's index: {error}."))
}

pub(crate) fn to_xml(value: &impl s3s::xml::Serialize) -> Result<Data> {
    let mut bytes = Vec::new();
    value.serialize(&mut s3s::xml::Serializer::new(&mut bytes)).map_err(Error::internal_error)?;
    Ok(Data(bytes.into()))
}

pub(crate) fn from_xml<T: for<'x> s3s::xml::Deserialize<'x>>(data: &Data) -> Result<T> {
    T::deserialize(&mut s3s::xml::Deserializer::new(&data.0)).map_err(Error::internal_error)
}
