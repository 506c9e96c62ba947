//! The checksums that clients send with their data, and their combination over parts.

use std::collections::BTreeMap;

use data_encoding::BASE64;
use minicbor::{Decode, Encode};
use s3s::{
    checksum::ChecksumHasher,
    crypto::{Checksum as Digest, Md5},
    dto::ChecksumType,
    s3_error,
};
use serde::{Deserialize, Serialize};

use crate::{Result, error::ensure, model::Content};

#[derive(Clone, Debug, Copy, PartialEq, Eq, Encode, Decode, Serialize, Deserialize)]
#[cbor(index_only)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Algorithm {
    #[n(0)]
    Crc32,
    #[n(1)]
    Crc32c,
    #[n(2)]
    Crc64,
    #[n(3)]
    Sha1,
    #[n(4)]
    Sha256,
}

#[derive(Clone, Debug, Encode, Decode, Serialize, Deserialize)]
pub(crate) struct Checksum {
    #[n(0)]
    pub(crate) algorithm: Algorithm,
    /// In base64. A checksum of parts' checksums ends in `-` and their number.
    #[n(1)]
    pub(crate) value: String,
}

/// The checksum fields of an `s3s` input or output, in the order of [`Algorithm`].
macro_rules! fields {
    ($of:expr) => {
        [
            &mut $of.checksum_crc32,
            &mut $of.checksum_crc32c,
            &mut $of.checksum_crc64nvme,
            &mut $of.checksum_sha1,
            &mut $of.checksum_sha256,
        ]
    };
}
pub(crate) use fields;

type Fields<'a> = [&'a mut Option<String>; 5];

impl Algorithm {
    const ALL: [Self; 5] = [Self::Crc32, Self::Crc32c, Self::Crc64, Self::Sha1, Self::Sha256];

    pub(crate) const fn name(self) -> &'static str {
        ["CRC32", "CRC32C", "CRC64NVME", "SHA1", "SHA256"][self as usize]
    }

    pub(crate) fn parse(name: &str) -> Result<Self> {
        let known = Self::ALL.into_iter().find(|it| it.name().eq_ignore_ascii_case(name));
        known.ok_or_else(|| s3_error!(NotImplemented, "The checksum algorithm {name:?} is not supported."))
    }

    /// A CRC's reflected polynomial, and its width in bytes.
    pub(crate) const fn polynomial(self) -> Option<(u64, usize)> {
        match self {
            Self::Crc32 => Some((0xedb8_8320, 4)),
            Self::Crc32c => Some((0x82f6_3b78, 4)),
            Self::Crc64 => Some((0x9a6c_9329_ac4b_c9b5, 8)),
            Self::Sha1 | Self::Sha256 => None,
        }
    }
}

impl Checksum {
    pub(crate) fn take(fields: Fields<'_>) -> Result<Option<Self>> {
        let mut given = Algorithm::ALL
            .into_iter()
            .zip(fields)
            .filter_map(|(algorithm, field)| Some(Self { algorithm, value: field.take()? }));
        let first = given.next();
        ensure!(given.next().is_none(), InvalidRequest, "Expecting a single x-amz-checksum- header.");
        Ok(first)
    }

    pub(crate) fn of_headers(headers: &BTreeMap<String, String>) -> Option<Self> {
        Algorithm::ALL.into_iter().find_map(|algorithm| {
            let value = headers.get(&format!("x-amz-checksum-{}", algorithm.name().to_ascii_lowercase()))?;
            Some(Self { algorithm, value: value.clone() })
        })
    }

    pub(crate) fn show(&self, fields: Fields<'_>) {
        if let Some(field) = fields.into_iter().nth(self.algorithm as usize) {
            *field = Some(self.value.clone());
        }
    }

    /// A client may leave out the number of parts.
    pub(crate) fn verify(&self, actual: Option<&Self>) -> Result {
        let is_same = |it: &Self| it.value == self.value || it.value.split('-').next() == Some(&self.value);
        let matches = actual.is_some_and(|it| it.algorithm == self.algorithm && is_same(it));
        ensure!(
            matches,
            BadDigest,
            "The {} you specified did not match the calculated checksum.",
            self.algorithm.name()
        );
        Ok(())
    }

    pub(crate) fn of_parts(algorithm: Algorithm, is_composite: bool, parts: &[Content]) -> Option<Self> {
        let digest = |part: &Content| {
            BASE64.decode(part.checksum.as_ref().filter(|it| it.algorithm == algorithm)?.value.as_bytes()).ok()
        };
        let digests = parts.iter().map(digest).collect::<Option<Vec<_>>>()?;
        if is_composite {
            let mut hasher = Hasher::new(Some(algorithm));
            hasher.update(&digests.concat());
            return Some(Self { algorithm, value: format!("{}-{}", hasher.finish().checksum?.value, parts.len()) });
        }
        let (polynomial, width) = algorithm.polynomial()?;
        let crc = digests.iter().zip(parts).fold(0, |crc, (digest, part)| {
            shift(crc, part.extent.size, polynomial, width)
                ^ digest.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
        });
        Some(Self { algorithm, value: BASE64.encode(&crc.to_be_bytes()[8 - width..]) })
    }
}

/// Multiplies a CRC by x^(8 × `bytes`) over GF(2), which moves it in front of that much data.
fn shift(mut crc: u64, mut bytes: u64, polynomial: u64, width: usize) -> u64 {
    let multiply = |a: u64, b: u64| {
        (0..width * 8).fold(0, |sum: u64, bit| (sum >> 1) ^ ((sum & 1) * polynomial) ^ ((a >> bit & 1) * b))
    };
    let mut power = 1 << (width * 8 - 9);
    while bytes > 0 {
        if bytes & 1 == 1 {
            crc = multiply(crc, power);
        }
        (power, bytes) = (multiply(power, power), bytes >> 1);
    }
    crc
}

pub(crate) fn kind(is_composite: bool) -> ChecksumType {
    ChecksumType::from_static(if is_composite { ChecksumType::COMPOSITE } else { ChecksumType::FULL_OBJECT })
}

impl Content {
    /// Fills in an output's checksum, and returns its type.
    pub(crate) fn show_checksum(&self, fields: Fields<'_>) -> Option<ChecksumType> {
        let checksum = self.checksum.as_ref()?;
        checksum.show(fields);
        Some(kind(checksum.value.contains('-')))
    }

    pub(crate) fn verify(&self, md5: Option<&str>, checksum: Option<&Checksum>) -> Result {
        if let Some(md5) = md5 {
            let md5 = BASE64.decode(md5.as_bytes()).unwrap_or_default();
            ensure!(md5.len() == 16, InvalidDigest, "The Content-MD5 you specified is not valid.");
            ensure!(
                md5 == self.plain_md5.unwrap_or(self.md5),
                BadDigest,
                "The Content-MD5 you specified did not match what was received."
            );
        }
        checksum.map_or(Ok(()), |it| it.verify(self.checksum.as_ref()))
    }
}

/// MD5, for the `ETag`, and one optional checksum.
pub(crate) struct Hasher(Md5, Box<ChecksumHasher>);

impl Hasher {
    pub(crate) fn new(algorithm: Option<Algorithm>) -> Self {
        let is = |wanted| algorithm == Some(wanted);
        let other = ChecksumHasher {
            crc32: is(Algorithm::Crc32).then(Digest::new),
            crc32c: is(Algorithm::Crc32c).then(Digest::new),
            crc64nvme: is(Algorithm::Crc64).then(Digest::new),
            sha1: is(Algorithm::Sha1).then(Digest::new),
            sha256: is(Algorithm::Sha256).then(Digest::new),
        };
        Self(Md5::new(), Box::new(other))
    }

    pub(crate) fn update(&mut self, data: &[u8]) {
        self.0.update(data);
        self.1.update(data);
    }

    /// Content with only its hashes set.
    pub(crate) fn finish(self) -> Content {
        let mut all = self.1.finalize();
        Content { md5: self.0.finalize(), checksum: Checksum::take(fields!(all)).ok().flatten(), ..Content::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_crcs_of_parts_combine_to_that_of_the_whole() {
        let data: Vec<u8> = (0..=250).cycle().take(70_001).collect();
        for algorithm in [Algorithm::Crc32, Algorithm::Crc32c, Algorithm::Crc64] {
            let content = |data: &[u8]| {
                let mut hasher = Hasher::new(Some(algorithm));
                hasher.update(data);
                let mut content = hasher.finish();
                content.extent.size = data.len() as u64;
                content
            };
            let parts: Vec<_> = data.chunks(9_999).chain([&[][..]]).map(content).collect();
            assert_eq!(
                Checksum::of_parts(algorithm, false, &parts).unwrap().value,
                content(&data).checksum.unwrap().value
            );
        }
    }
}
