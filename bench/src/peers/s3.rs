//! S3 load. `h2load` would repeat one body, which both stores deduplicate.
use std::time::{Duration, Instant};

use bytes::Bytes;
use data_encoding::HEXLOWER;
use hmac::{Hmac, KeyInit as _, Mac as _};
use http::Method;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

use crate::{client::Client, h2load::Responses};

pub(crate) const S3_CLIENTS: usize = 8;
pub(crate) const BUCKET: &str = "bench";
pub(crate) const REGION: &str = "us-east-1";

#[derive(Clone, Deserialize)]
pub(crate) struct Key {
    pub(crate) access_key_id: String,
    pub(crate) secret_access_key: String,
}

/// Each client overwrites or reads an object of its own.
pub(crate) struct Transfers {
    address: String,
    key: Key,
    method: Method,
    bytes: usize,
}

impl Transfers {
    pub(crate) fn writes(address: &str, key: Key, bytes: usize) -> Self {
        Self { address: address.into(), key, method: Method::PUT, bytes }
    }

    /// Writes the objects first.
    pub(crate) async fn into_reads(self) -> anyhow::Result<Self> {
        self.run(S3_CLIENTS, 1).await?.successes(0)?;
        Ok(Self { method: Method::GET, ..self })
    }

    pub(crate) async fn run(&self, clients: usize, seconds: u32) -> anyhow::Result<Responses> {
        let end = Instant::now() + Duration::from_secs(seconds.into());
        let each = futures::future::try_join_all((0..clients).map(|number| self.client(number, end))).await?;
        let body_bytes = each.iter().map(|it| it.body_bytes).sum();
        Ok(Responses { all: each.into_iter().flat_map(|it| it.all).collect(), body_bytes, errors: 0 })
    }

    async fn client(&self, number: usize, end: Instant) -> anyhow::Result<Responses> {
        let (mut client, target) = (
            Client::new(&self.address, &self.address),
            self.key.presign(&self.method, &self.address, &number.to_string(), ""),
        );
        let mut noise = blake3::Hasher::new().update(&getrandom::u64()?.to_be_bytes()).finalize_xof();
        let mut responses = Responses::default();
        while Instant::now() < end {
            let mut body = vec![0; if self.method == Method::PUT { self.bytes } else { 0 }];
            noise.fill(&mut body);
            let began = Instant::now();
            let response = client.ask(self.method.clone(), &target, None, Bytes::from(body)).await?;
            responses.all.push((response.status().as_u16().cast_signed(), began.elapsed().as_micros().try_into()?));
            responses.body_bytes += response.body().len();
        }
        Ok(responses)
    }
}

impl Key {
    /// The request target, with a version 4 signature. `query` is empty, or sorted parameters that each follow an `&`.
    pub(crate) fn presign(&self, method: &Method, address: &str, object: &str, query: &str) -> String {
        let time = jiff::Timestamp::now().strftime("%Y%m%dT%H%M%SZ").to_string();
        let (path, scope) = (format!("/{BUCKET}/{object}"), format!("{time:.8}/{REGION}/s3/aws4_request"));
        let credential = format!("{}/{scope}", self.access_key_id).replace('/', "%2F");
        let query = format!(
            "X-Amz-Algorithm=AWS4-HMAC-SHA256&X-Amz-Credential={credential}&X-Amz-Date={time}\
             &X-Amz-Expires=86400&X-Amz-SignedHeaders=host{query}"
        );
        let request = format!("{method}\n{path}\n{query}\nhost:{address}\n\nhost\nUNSIGNED-PAYLOAD");
        let signed = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", HEXLOWER.encode(&Sha256::digest(request)));
        let secret = format!("AWS4{}", self.secret_access_key).into_bytes();
        let signature = scope.split('/').chain([&*signed]).fold(secret, |key, text| {
            let mac = Hmac::<Sha256>::new_from_slice(&key).expect("HMAC takes any key");
            mac.chain_update(text).finalize().into_bytes().to_vec()
        });
        format!("{path}?{query}&X-Amz-Signature={}", HEXLOWER.encode(&signature))
    }
}
