//! PEM files as people save and paste them.
//!
//! The reader in rustls works by lines, and silently skips a block that is indented, follows a byte order mark, or was
//! appended to a file without a final newline. It also skips the labels that explain a user's mistake.

use data_encoding::BASE64;
use rustls::pki_types::PrivateKeyDer;
use x509_parser::certificate::X509Certificate;

use crate::CertificateError;

/// The largest PEM file. A chain is about 6 KiB, and a system's bundle of roots about 220 KiB.
pub const PEM_BYTES_MAX: usize = 1 << 20;

pub(crate) const CERTIFICATE: &str = "CERTIFICATE";
const PKCS8: &str = "PRIVATE KEY";
const PKCS1: &str = "RSA PRIVATE KEY";
const SEC1: &str = "EC PRIVATE KEY";
const ENCRYPTED: &str = "ENCRYPTED PRIVATE KEY";

pub(crate) struct PemFile {
    blocks: Vec<Block>,
}

struct Block {
    label: String,
    der: Vec<u8>,
    line: usize,
}

impl PemFile {
    /// Ignores all text outside the blocks. `file` names the file in errors.
    pub(crate) fn parse(bytes: &[u8], file: &'static str) -> Result<Self, CertificateError> {
        if bytes.len() > PEM_BYTES_MAX {
            return Err(CertificateError::TooLarge { file });
        }
        let text = decode_text(bytes);
        let mut blocks = Vec::new();
        let mut line = 1;
        for (index, part) in text.split("-----BEGIN ").enumerate() {
            let damaged = CertificateError::Damaged { file, line };
            // A surplus END line belongs to a block that lost its BEGIN line.
            if part.matches("-----END ").count() > index.min(1) {
                return Err(damaged);
            }
            if index > 0 {
                blocks.push(Block::parse(part, line).ok_or(damaged)?);
            }
            line += part.matches('\n').count();
        }
        // Every DER certificate and key starts with a SEQUENCE tag.
        if blocks.is_empty() && bytes.first() == Some(&0x30) && !bytes.is_ascii() {
            return Err(CertificateError::Binary { file });
        }
        Ok(Self { blocks })
    }

    pub(crate) fn has_certificate(&self) -> bool {
        self.has(CERTIFICATE)
    }

    pub(crate) fn has_key(&self) -> bool {
        self.has(PKCS8)
    }

    fn has(&self, label_end: &str) -> bool {
        self.blocks.iter().any(|block| block.label.ends_with(label_end))
    }

    /// At least one certificate, in the file's order.
    pub(crate) fn certificates(&self) -> Result<Vec<X509Certificate<'_>>, CertificateError> {
        if self.has_certificate() {
            self.blocks.iter().filter(|block| block.label.ends_with(CERTIFICATE)).map(Block::certificate).collect()
        } else if self.has("CERTIFICATE REQUEST") {
            Err(CertificateError::SigningRequest)
        } else if self.has("PKCS7") {
            Err(CertificateError::Pkcs7)
        } else {
            Err(CertificateError::NoCertificate)
        }
    }

    /// The file's only private key, and its canonical PEM.
    pub(crate) fn key(&self) -> Result<(PrivateKeyDer<'static>, String), CertificateError> {
        let mut keys = self.blocks.iter().filter(|block| block.label.ends_with(PKCS8));
        let Block { label, der, .. } = keys.next().ok_or(CertificateError::NoKey)?;
        if keys.any(|other| other.der != *der) {
            return Err(CertificateError::SeveralKeys);
        }
        if label == ENCRYPTED {
            return Err(CertificateError::EncryptedKey);
        }
        // The contents decide the format, because people edit the label to satisfy other software.
        let key = PrivateKeyDer::try_from(der.clone()).map_err(|_| CertificateError::UnsupportedKey)?;
        let label = match key {
            PrivateKeyDer::Pkcs1(_) => PKCS1,
            PrivateKeyDer::Sec1(_) => SEC1,
            _ => PKCS8,
        };
        Ok((key, encode(label, der)))
    }
}

impl Block {
    /// `text` starts after `-----BEGIN `.
    fn parse(text: &str, line: usize) -> Option<Self> {
        let (label, rest) = text.split_once("-----")?;
        let (body, _) = rest.split_once("-----END ")?;
        if body.contains("Proc-Type:") {
            return Some(Self { label: ENCRYPTED.to_owned(), der: Vec::new(), line });
        }
        // Secrets copied from JSON or a CI variable have escaped line breaks.
        let base64: String = body.replace("\\n", "").replace("\\r", "").split_whitespace().collect();
        Some(Self { label: label.to_owned(), der: BASE64.decode(base64.as_bytes()).ok()?, line })
    }

    fn certificate(&self) -> Result<X509Certificate<'_>, CertificateError> {
        x509_parser::parse_x509_certificate(&self.der)
            .map(|(_, certificate)| certificate)
            .map_err(|_| CertificateError::Damaged { file: "certificate", line: self.line })
    }
}

/// Windows PowerShell redirects output as UTF-16.
fn decode_text(bytes: &[u8]) -> String {
    let unit = match bytes {
        [0xff, 0xfe, ..] => u16::from_le_bytes,
        [0xfe, 0xff, ..] => u16::from_be_bytes,
        _ => return String::from_utf8_lossy(bytes).into_owned(),
    };
    String::from_utf16_lossy(&bytes.as_chunks().0.iter().copied().map(unit).collect::<Vec<_>>())
}

pub(crate) fn encode(label: &str, der: &[u8]) -> String {
    let lines: Vec<_> = der.chunks(48).map(|chunk| BASE64.encode(chunk)).collect();
    format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", lines.join("\n"))
}
