//! Decodes `aws-chunked`. A chunk's data is passed on before its signature is checked, so its size needs no limit.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use ring::digest::{Context, SHA256};

use super::{Chain, Headers, Pieces, incomplete};
use crate::{Result, error::ensure};

/// A chunk's header, or a trailer.
const LINE_BYTES_MAX: usize = 1 << 10;
/// Lines after the last chunk.
const TRAILERS_MAX: usize = 16;

struct Decoder {
    input: Pieces,
    unread: Bytes,
    /// `None` if the chunks are not signed.
    chain: Option<Chain>,
    /// Of the current chunk, like the next two.
    left_bytes: usize,
    hash: Context,
    signature: String,
    trailers: Arc<OnceLock<Headers>>,
}

pub(super) fn decode(input: Pieces, chain: Option<Chain>, trailers: Arc<OnceLock<Headers>>) -> Pieces {
    let (unread, left_bytes, signature) = Default::default();
    let decoder = Decoder { input, unread, chain, left_bytes, hash: Context::new(&SHA256), signature, trailers };
    stream::try_unfold(decoder, |mut it| async move { Ok(it.next().await?.map(|piece| (piece, it))) }).boxed()
}

impl Decoder {
    async fn next(&mut self) -> Result<Option<Bytes>> {
        if self.left_bytes == 0 {
            let line = self.line().await?;
            let (size, signature) = line.split_once(";chunk-signature=").unwrap_or((&line, ""));
            self.left_bytes = usize::from_str_radix(size, 16).map_err(|_| incomplete())?;
            self.signature = signature.into();
            if self.left_bytes == 0 {
                self.end_chunk()?;
                return self.read_trailers().await.map(|()| None);
            }
        }
        if !self.fill().await? {
            return Err(incomplete());
        }
        let piece = self.unread.split_to(self.left_bytes.min(self.unread.len()));
        self.left_bytes -= piece.len();
        if self.chain.is_some() {
            self.hash.update(&piece);
        }
        if self.left_bytes == 0 {
            self.end_chunk()?;
            ensure!(self.line().await?.is_empty(), IncompleteBody, "A chunk is longer than its header says.");
        }
        Ok(Some(piece))
    }

    fn end_chunk(&mut self) -> Result {
        let hash = std::mem::replace(&mut self.hash, Context::new(&SHA256));
        self.chain.as_mut().map_or(Ok(()), |chain| chain.check_chunk(hash.finish(), &self.signature))
    }

    async fn read_trailers(&mut self) -> Result {
        let mut trailers = Headers::new();
        for _ in 0..TRAILERS_MAX {
            let line = self.line().await?;
            trailers.extend(line.split_once(':').map(|(name, value)| (name.to_ascii_lowercase(), value.trim().into())));
        }
        ensure!(!self.fill().await?, IncompleteBody, "Data follows the last chunk.");
        let signature = trailers.remove("x-amz-trailer-signature").unwrap_or_default();
        if let Some(chain) = self.chain.as_mut().filter(|_| !trailers.is_empty()) {
            let lines: String = trailers.iter().flat_map(|(name, value)| [name, ":", value, "\n"]).collect();
            chain.check_trailers(&lines, &signature)?;
        }
        self.trailers.get_or_init(|| trailers);
        Ok(())
    }

    /// Empty at the end of the body.
    async fn line(&mut self) -> Result<String> {
        let mut line = Vec::new();
        while !line.ends_with(b"\n") && self.fill().await? {
            let end = self.unread.iter().position(|byte| *byte == b'\n').map_or(self.unread.len(), |at| at + 1);
            ensure!(line.len() + end <= LINE_BYTES_MAX, IncompleteBody, "The body is not aws-chunked.");
            line.extend_from_slice(&self.unread.split_to(end));
        }
        Ok(String::from_utf8_lossy(&line).trim_end_matches(['\r', '\n']).into())
    }

    /// False at the end of the body.
    async fn fill(&mut self) -> Result<bool> {
        while self.unread.is_empty()
            && let Some(piece) = self.input.try_next().await?
        {
            self.unread = piece;
        }
        Ok(!self.unread.is_empty())
    }
}
