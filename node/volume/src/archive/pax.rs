//! Pax records, and extended attributes in them as GNU tar writes those.
use std::{collections::BTreeMap, io};

use super::reject;
use crate::fs::xattrs::{self, Xattrs};

const XATTR: &[u8] = b"SCHILY.xattr.";

#[derive(Default)]
pub(super) struct Records(BTreeMap<Vec<u8>, Vec<u8>>);

impl Records {
    /// Each is `LENGTH KEY=VALUE\n`, and a value can hold any byte.
    pub(super) fn parse(mut bytes: &[u8]) -> io::Result<Self> {
        let mut records = Self::default();
        while !matches!(bytes, [] | [0, ..]) {
            let Some(rest) = records.add(bytes) else { return reject("it has a malformed pax record") };
            bytes = rest;
        }
        Ok(records)
    }

    fn add<'a>(&mut self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        let space = bytes.iter().position(|byte| *byte == b' ')?;
        let (record, rest) = bytes.split_at_checked(decimal(&bytes[..space]).ok()?.try_into().ok()?)?;
        let mut parts = record.get(space + 1..)?.strip_suffix(b"\n")?.splitn(2, |byte| *byte == b'=');
        self.0.insert(parts.next()?.into(), parts.next()?.into());
        Some(rest)
    }

    pub(super) fn get(&self, key: &str) -> Option<&[u8]> {
        self.0.get(key.as_bytes()).map(Vec::as_slice).filter(|value| !value.is_empty())
    }

    pub(super) fn number(&self, key: &str) -> io::Result<Option<u64>> {
        self.get(key).map(decimal).transpose()
    }

    pub(super) fn is_sparse(&self) -> bool {
        self.0.keys().any(|key| key.starts_with(b"GNU.sparse."))
    }

    /// Those that a volume can hold.
    pub(super) fn xattrs(&self) -> Xattrs {
        let name = |key: &[u8]| xattrs::check_name(&unescape(key.strip_prefix(XATTR)?)).ok();
        self.0.iter().filter_map(|(key, value)| Some((name(key)?, value.clone().into()))).collect()
    }
}

pub(super) fn decimal(digits: &[u8]) -> io::Result<u64> {
    String::from_utf8_lossy(digits).parse().or_else(|_| reject("it has a malformed number"))
}

pub(super) fn encode(xattrs: &Xattrs) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (name, value) in xattrs {
        let rest = [b" ", XATTR, &escape(name), b"=", value, b"\n"].concat();
        // The length counts its own digits.
        let with_digits = |length: usize| rest.len() + length.to_string().len();
        bytes.extend(with_digits(with_digits(rest.len())).to_string().bytes().chain(rest));
    }
    bytes
}

fn escape(name: &[u8]) -> Vec<u8> {
    let escaped = name.chunks(1).flat_map(|byte| match byte {
        b"%" => b"%25",
        b"=" => b"%3D",
        _ => byte,
    });
    escaped.copied().collect()
}

fn unescape(mut key: &[u8]) -> Vec<u8> {
    let mut name = Vec::new();
    loop {
        let (byte, rest) = match key {
            [] => return name,
            [b'%', b'2', b'5', rest @ ..] => (b'%', rest),
            [b'%', b'3', b'D', rest @ ..] => (b'=', rest),
            [byte, rest @ ..] => (*byte, rest),
        };
        name.push(byte);
        key = rest;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_of_any_length_are_read_back() {
        for length in 0..1_100 {
            let xattrs = [(b"user.a=%3D".to_vec().into(), vec![b'\n'; length].into())].into();
            assert_eq!(Records::parse(&encode(&xattrs)).unwrap().xattrs(), xattrs);
        }
        for malformed in ["0 a=b\n", "7 a=b\n", "5 ab\n", "6 a=bc", "x a=b\n"] {
            assert!(Records::parse(malformed.as_bytes()).is_err(), "{malformed:?}");
        }
    }
}
