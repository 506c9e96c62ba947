//! The headers of server-side encryption, and a bucket's default.

use data_encoding::BASE64;
use http::StatusCode;
use s3s::{
    S3Request,
    crypto::{Checksum as _, Md5},
    dto, s3_error,
};

use super::Api;
use crate::{
    Result,
    cipher::{self, Coding, CustomerKey},
    client::Client,
    error::{self, ensure},
    model::{Attributes, Document},
    wire,
};

const HEADER: &str = "x-amz-server-side-encryption";
const SOURCE_HEADER: &str = "x-amz-copy-source-server-side-encryption";
const AES: &str = "AES256";

impl Api {
    /// Gives a new object its key, if the request or the bucket asks for one. Returns the client that writes it.
    pub(super) async fn encrypt(&self, attributes: &mut Attributes) -> Result<Client> {
        let (bucket, customer, named) =
            (&self.target().bucket, self.customer_key(HEADER)?, self.request.header(HEADER));
        ensure!(customer.is_none() || named.is_none(), InvalidArgument, "Give either {HEADER} or a customer's key.");
        let has_kms =
            ["aws-kms-key-id", "context"].iter().any(|it| self.request.header(&format!("{HEADER}-{it}")).is_some());
        check_algorithm(named.unwrap_or(AES), has_kms)?;
        let is_wanted = customer.is_some() || named.is_some() || bucket.documents.contains_key(&Document::Encryption);
        if is_wanted {
            self.client.upgrade(bucket).await?;
        }
        attributes.encryption = is_wanted.then(|| cipher::new_envelope(customer.as_ref()));
        self.unlock(attributes)
    }

    /// The client that reads or adds to an object's content.
    pub(super) fn unlock(&self, attributes: &Attributes) -> Result<Client> {
        Ok(self.client.with(self.coding(attributes)?.require_key()?))
    }

    /// Also names the encryption in the response.
    pub(super) fn coding(&self, attributes: &Attributes) -> Result<Coding> {
        let header = |name| self.request.header(name);
        ensure!(
            !self.request.method.is_safe() || header(HEADER).is_none(),
            InvalidArgument,
            "A read takes no {HEADER}."
        );
        let coding = Coding::of(attributes.encryption.as_deref(), self.customer_key(HEADER)?.as_ref())?;
        self.reply_header(HEADER, matches!(coding, Coding::Managed(_)).then_some(AES));
        for name in ["x-amz-server-side-encryption-customer-algorithm", "x-amz-server-side-encryption-customer-key-md5"]
        {
            self.reply_header(name, header(name));
        }
        Ok(coding)
    }

    pub(super) fn source_coding(&self, attributes: &Attributes) -> Result<Coding> {
        Coding::of(attributes.encryption.as_deref(), self.customer_key(SOURCE_HEADER)?.as_ref())?.require_key()
    }

    fn customer_key(&self, prefix: &str) -> Result<Option<CustomerKey>> {
        let [algorithm, key, md5] =
            ["algorithm", "key", "key-md5"].map(|it| self.request.header(&format!("{prefix}-customer-{it}")));
        if algorithm.or(key).or(md5).is_none() {
            return Ok(None);
        }
        let key = key.and_then(|it| CustomerKey::try_from(BASE64.decode(it.as_bytes()).ok()?).ok());
        let is_valid = algorithm == Some(AES) && key.is_some_and(|it| md5 == Some(&BASE64.encode(&Md5::checksum(&it))));
        ensure!(is_valid, InvalidArgument, "SSE-C needs the algorithm {AES}, a key of 32 bytes, and the key's MD5.");
        Ok(key)
    }
}

fn check_algorithm(name: &str, has_kms_settings: bool) -> Result {
    ensure!(!name.starts_with("aws:kms"), NotImplemented, "There is no KMS. Use {AES} or SSE-C.");
    ensure!(name == AES && !has_kms_settings, InvalidArgument, "The only algorithm is {AES}, which takes no KMS key.");
    Ok(())
}

pub(super) async fn put_bucket_encryption(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutBucketEncryptionInput>,
) -> Result<dto::PutBucketEncryptionOutput> {
    let configuration = input.server_side_encryption_configuration;
    let [dto::ServerSideEncryptionRule { apply_server_side_encryption_by_default: Some(rule), .. }] =
        &configuration.rules[..]
    else {
        return Err(s3_error!(MalformedXML, "Give one rule, with a default algorithm."));
    };
    check_algorithm(rule.sse_algorithm.as_str(), rule.kms_master_key_id.as_ref().is_some_and(|id| !id.is_empty()))?;
    api.set_document(&input.bucket, Document::Encryption, Some(wire::to_xml(&configuration)?)).await
}

pub(super) async fn get_bucket_encryption(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetBucketEncryptionInput>,
) -> Result<dto::GetBucketEncryptionOutput> {
    let configuration = api.client(&input.bucket).bucket().await?.document(Document::Encryption)?;
    let code = "ServerSideEncryptionConfigurationNotFoundError";
    let missing = || error::custom(StatusCode::NOT_FOUND, code, "The bucket does not encrypt by default.");
    Ok(dto::GetBucketEncryptionOutput {
        server_side_encryption_configuration: Some(configuration.ok_or_else(missing)?),
    })
}

pub(super) async fn delete_bucket_encryption(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::DeleteBucketEncryptionInput>,
) -> Result<dto::DeleteBucketEncryptionOutput> {
    api.set_document(&input.bucket, Document::Encryption, None).await
}
