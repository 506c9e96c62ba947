//! CBOR, checksums and length-prefixed frames, shared by the stored and the wire formats.
use std::io::{self, Read, Write};

use bytes::Bytes;
use minicbor::{Decode, Decoder, Encode, Encoder};

/// A frame, a log entry or a message. Real ones stay under 2 MiB.
pub(crate) const FRAME_BYTES_MAX: usize = 8 << 20;

/// The first half of a BLAKE3 hash, which is enough to verify a block that a peer supplies.
pub(crate) type Sum = [u8; 16];

pub(crate) fn sum(bytes: &[u8]) -> Sum {
    *blake3::hash(bytes).as_bytes().first_chunk().expect("a hash has 32 bytes")
}

/// A CBOR byte string.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Data(pub Bytes);

impl Data {
    pub(crate) fn copy(bytes: &[u8]) -> Self {
        Self(Bytes::copy_from_slice(bytes))
    }

    pub(crate) fn of(value: &impl Encode<()>) -> Self {
        Self(encode(value))
    }
}

impl<C> Encode<C> for Data {
    fn encode<W: minicbor::encode::Write>(
        &self,
        encoder: &mut Encoder<W>,
        _: &mut C,
    ) -> Result<(), minicbor::encode::Error<W::Error>> {
        encoder.bytes(&self.0)?.ok()
    }
}

impl<'b, C> Decode<'b, C> for Data {
    fn decode(decoder: &mut Decoder<'b>, _: &mut C) -> Result<Self, minicbor::decode::Error> {
        decoder.bytes().map(Self::copy)
    }
}

pub(crate) fn encode(value: &impl Encode<()>) -> Bytes {
    minicbor::to_vec(value).expect("encoding to memory cannot fail").into()
}

pub(crate) fn decode<'b, T: Decode<'b, ()>>(bytes: &'b [u8]) -> io::Result<T> {
    minicbor::decode(bytes).map_err(|error| corrupt(error.to_string()))
}

/// The one kind of error after which a replica is rebuilt from its peers instead of reopened.
pub(crate) fn corrupt(what: impl Into<String>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what.into())
}

pub(crate) fn check_version(what: &str, found: u64, supported: u64) -> io::Result<()> {
    if (1..=supported).contains(&found) {
        return Ok(());
    }
    let text =
        format!("{what} has format version {found}, and this build reads up to version {supported}\nUpgrade Bocage.");
    Err(io::Error::new(io::ErrorKind::Unsupported, text))
}

/// The little-endian number at the start of `bytes`.
pub(crate) fn number(bytes: &[u8]) -> u64 {
    u64::from_le_bytes(*bytes.first_chunk().expect("the caller has checked the length"))
}

/// For offsets and lengths that are bounded by a buffer's size.
pub(crate) fn small(value: u64) -> usize {
    usize::try_from(value).expect("bounded by a buffer")
}

pub(crate) fn frame_prefix(frame: &[u8]) -> io::Result<[u8; 4]> {
    Ok(u32::try_from(frame.len()).map_err(io::Error::other)?.to_le_bytes())
}

pub(crate) fn frame_length(prefix: [u8; 4]) -> io::Result<usize> {
    match u32::from_le_bytes(prefix) as usize {
        length @ ..=FRAME_BYTES_MAX => Ok(length),
        length => Err(corrupt(format!("a frame of {length} bytes exceeds the limit of {FRAME_BYTES_MAX}"))),
    }
}

pub(crate) fn write_frame(output: &mut impl Write, frame: &[u8]) -> io::Result<()> {
    output.write_all(&frame_prefix(frame)?)?;
    output.write_all(frame)
}

pub(crate) fn read_frame(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut prefix = [0; 4];
    input.read_exact(&mut prefix)?;
    let mut frame = vec![0; frame_length(prefix)?];
    input.read_exact(&mut frame)?;
    Ok(frame)
}
