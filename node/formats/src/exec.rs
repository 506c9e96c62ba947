//! The stream of an `exec` session. A frame is a tag byte, a big-endian 32-bit length and a payload.

use std::io;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// One frame's payload. [`Frame::write`] splits longer data.
pub const PAYLOAD_BYTES_MAX: usize = 64 << 10;

/// The client sends the first three, and the runner the others. Closing the stream kills the command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Frame {
    Stdin(Vec<u8>),
    CloseStdin,
    /// Columns and rows.
    Resize(u16, u16),
    Stdout(Vec<u8>),
    Stderr(Vec<u8>),
    /// The last frame: the exit status, or 128 plus the signal.
    Exit(i32),
}

impl Frame {
    /// `None` at the end of the stream. Not cancellation safe.
    pub async fn read(from: &mut (impl AsyncRead + Unpin)) -> io::Result<Option<Self>> {
        let mut tag = [0];
        if from.read(&mut tag).await? == 0 {
            return Ok(None);
        }
        let length = from.read_u32().await? as usize;
        let invalid = || {
            io::Error::new(io::ErrorKind::InvalidData, format!("invalid exec frame: tag {}, {length} bytes", tag[0]))
        };
        if length > PAYLOAD_BYTES_MAX {
            return Err(invalid());
        }
        let mut payload = vec![0; length];
        from.read_exact(&mut payload).await?;
        Ok(Some(match (tag[0], &payload[..]) {
            (0, _) => Self::Stdin(payload),
            (1, []) => Self::CloseStdin,
            (2, &[a, b, c, d]) => Self::Resize(u16::from_be_bytes([a, b]), u16::from_be_bytes([c, d])),
            (3, _) => Self::Stdout(payload),
            (4, _) => Self::Stderr(payload),
            (5, &[a, b, c, d]) => Self::Exit(i32::from_be_bytes([a, b, c, d])),
            _ => return Err(invalid()),
        }))
    }

    /// Writes and flushes.
    pub async fn write(&self, to: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let (tag, mut rest): (u8, &[u8]) = match self {
            Self::Stdin(data) => (0, data),
            Self::CloseStdin => (1, &[]),
            Self::Resize(columns, rows) => (2, &[columns.to_be_bytes(), rows.to_be_bytes()].concat()),
            Self::Stdout(data) => (3, data),
            Self::Stderr(data) => (4, data),
            Self::Exit(status) => (5, &status.to_be_bytes()),
        };
        loop {
            let (payload, after) = rest.split_at(rest.len().min(PAYLOAD_BYTES_MAX));
            let length = u32::try_from(payload.len()).expect("the payload is bounded");
            to.write_all(&[&[tag][..], &length.to_be_bytes(), payload].concat()).await?;
            rest = after;
            if rest.is_empty() {
                return to.flush().await;
            }
        }
    }
}

/// A command to run in a running service.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Exec {
    /// `None`: the ingress service, or else the only one.
    pub service: Option<String>,
    pub command: Vec<String>,
    /// `None`: the service's.
    pub user: Option<String>,
    /// Allocates a terminal with these columns and rows.
    pub tty: Option<(u16, u16)>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn malformed_frames_are_errors() {
        for mut bytes in [&[0, 255, 255, 255, 255][..], &[9, 0, 0, 0, 0], &[2, 0, 0, 0, 1, 7], &[0, 0, 0, 0, 2, 7]] {
            assert!(Frame::read(&mut bytes).await.is_err());
        }
        assert_eq!(Frame::read(&mut &[][..]).await.unwrap(), None);
    }
}
