//! A request's body as a stream of data. Only one that ends without an error is complete and matches its signature.

mod chunked;

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use bytes::Bytes;
use data_encoding::HEXLOWER_PERMISSIVE;
use futures::{
    FutureExt as _, StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use http::StatusCode;
use http_body::Body as _;
use http_body_util::BodyExt as _;
use ring::digest::{Context, SHA256};
use s3s::s3_error;

use super::{
    Body,
    request::{Headers, Parsed},
    signature::v4::Chain,
};
use crate::{
    Error, Result,
    error::{self, ensure},
};

/// A body that sends nothing for this long gets `RequestTimeout`.
pub(super) const BODY_IDLE_MAX: Duration = Duration::from_mins(1);

pub(super) type Pieces = BoxStream<'static, Result<Bytes>>;

pub(super) struct Payload {
    pub(super) data: Pieces,
    /// As announced.
    pub(super) length: Option<u64>,
    /// Set once `data` has ended.
    pub(super) trailers: Arc<OnceLock<Headers>>,
}

impl Payload {
    pub(super) fn of(request: &Parsed, body: Body, chain: Option<Chain>) -> Result<Self> {
        let number = |name| request.header(name).and_then(|it| it.parse().ok());
        let (length, trailers) = (number("content-length"), Arc::<OnceLock<_>>::default());
        let mode = request.header("x-amz-content-sha256").unwrap_or("UNSIGNED-PAYLOAD");
        let chain = match mode {
            "STREAMING-UNSIGNED-PAYLOAD-TRAILER" => None,
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" | "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER" if chain.is_some() => {
                chain
            }
            "UNSIGNED-PAYLOAD" => {
                let needs_length =
                    request.is_upload() && !body.is_end_stream() && request.header("authorization").is_some();
                ensure!(
                    length.is_some() || !needs_length,
                    MissingContentLength,
                    "An unsigned body needs Content-Length."
                );
                return Ok(Self { data: pieces(body), length, trailers });
            }
            hash => return Ok(Self { data: hashed(pieces(body), hash)?, length, trailers }),
        };
        let data = chunked::decode(pieces(body), chain, trailers.clone());
        Ok(Self { data, length: number("x-amz-decoded-content-length"), trailers })
    }
}

pub(super) fn pieces(body: Body) -> Pieces {
    let pieces = stream::try_unfold(body, |mut body| async move {
        let frame = tokio::time::timeout(BODY_IDLE_MAX, body.frame()).await;
        let frame = frame.map_err(|_| s3_error!(RequestTimeout, "The body stalled."))?.transpose();
        Ok(frame.map_err(|_| incomplete())?.map(|frame| (frame.into_data().unwrap_or_default(), body)))
    });
    pieces.boxed()
}

fn hashed(input: Pieces, hex: &str) -> Result<Pieces> {
    let expected = HEXLOWER_PERMISSIVE.decode(hex.as_bytes()).ok().and_then(|it| <[u8; 32]>::try_from(it).ok());
    let expected = expected.ok_or_else(|| s3_error!(InvalidArgument, "This x-amz-content-sha256 is not supported."))?;
    let pieces = stream::try_unfold((input, Context::new(&SHA256)), move |(mut input, mut hash)| async move {
        if let Some(piece) = input.try_next().await? {
            hash.update(&piece);
            Ok(Some((piece, (input, hash))))
        } else if hash.finish().as_ref() == expected {
            Ok(None)
        } else {
            let message = "x-amz-content-sha256 does not match the body.";
            Err(error::custom(StatusCode::BAD_REQUEST, "XAmzContentSHA256Mismatch", message))
        }
    });
    Ok(pieces.boxed())
}

pub(super) fn incomplete() -> Error {
    s3_error!(IncompleteBody, "The body does not have the length that the request announced.")
}

/// Runs a decoder on bytes in memory, and asserts that its result does not depend on how they are split.
pub(super) fn decode_split(bytes: &[u8], decode: impl Fn(Pieces) -> Pieces) -> Option<Vec<u8>> {
    let [whole, single, odd] = [usize::MAX, 1, 7].map(|size| {
        let input: Vec<_> = bytes.chunks(size).map(Bytes::copy_from_slice).map(Ok).collect();
        Some(decode(stream::iter(input).boxed()).try_collect::<Vec<_>>().now_or_never()?.ok()?.concat())
    });
    assert!(whole == single && whole == odd, "a body decodes alike however it arrives");
    whole
}

pub(super) fn fuzz(bytes: &[u8]) -> bool {
    decode_split(bytes, |input| chunked::decode(input, None, Arc::default())).is_some()
}
