//! Object lock: a bucket's configuration, retention and legal holds. The gateway enforces them.

use s3s::{S3ErrorCode, S3Request, dto, s3_error};

use super::Api;
use crate::{
    Data, Result,
    error::{self, ensure},
    gateway::Change,
    model::{self, Attributes, Document, Retention},
    wire,
};

/// A default retention, as in S3.
const RETENTION_YEARS_MAX: i32 = 100;

pub(super) fn configuration(rule: Option<dto::ObjectLockRule>) -> Result<Data> {
    if let Some(dto::DefaultRetention { days, mode, years }) =
        rule.as_ref().and_then(|it| it.default_retention.as_ref())
    {
        is_compliance(mode.as_ref().map_or("", dto::ObjectLockRetentionMode::as_str))?;
        ensure!(days.is_some() != years.is_some(), MalformedXML, "Give either Days or Years.");
        if !(1..=RETENTION_YEARS_MAX * 365).contains(&days.unwrap_or(years.unwrap_or(0).saturating_mul(365))) {
            let message = format!("The period must be from 1 day to {RETENTION_YEARS_MAX} years.");
            return Err(error::custom(http::StatusCode::BAD_REQUEST, "InvalidRetentionPeriod", message));
        }
    }
    wire::to_xml(&dto::ObjectLockConfiguration {
        object_lock_enabled: Some(dto::ObjectLockEnabled::from_static("Enabled")),
        rule,
    })
}

pub(super) fn retention(mode: Option<&str>, until: Option<&dto::Timestamp>) -> Result<Option<Retention>> {
    ensure!(mode.is_some() == until.is_some(), InvalidArgument, "A retention needs both a mode and a date.");
    let Some((mode, until_ms)) = mode.zip(until.map(model::millis)) else { return Ok(None) };
    let is_compliance = is_compliance(mode)?;
    ensure!(until_ms > model::now_ms(), InvalidArgument, "The retention date must be in the future.");
    Ok(Some(Retention { until_ms, is_compliance }))
}

fn is_compliance(mode: &str) -> Result<bool> {
    ensure!(matches!(mode, "COMPLIANCE" | "GOVERNANCE"), MalformedXML, "The mode must be GOVERNANCE or COMPLIANCE.");
    Ok(mode == "COMPLIANCE")
}

pub(super) fn mode<T: From<String>>(retention: Retention) -> T {
    String::from(if retention.is_compliance { "COMPLIANCE" } else { "GOVERNANCE" }).into()
}

pub(super) fn is_held(status: &dto::ObjectLockLegalHoldStatus) -> Result<bool> {
    ensure!(matches!(status.as_str(), "ON" | "OFF"), MalformedXML, "A legal hold is ON or OFF.");
    Ok(status.as_str() == "ON")
}

pub(super) fn hold_status(is_held: bool) -> dto::ObjectLockLegalHoldStatus {
    dto::ObjectLockLegalHoldStatus::from_static(if is_held { "ON" } else { "OFF" })
}

fn read<T>(api: &Api, version: Option<&str>, field: fn(Attributes) -> Option<T>) -> Result<T> {
    let object = api.target().found(version)?;
    api.target().bucket.require_lock()?;
    field(object.attributes).ok_or_else(|| s3_error!(NoSuchObjectLockConfiguration, "The object has no such lock."))
}

pub(super) async fn put_object_lock_configuration(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutObjectLockConfigurationInput>,
) -> Result<dto::PutObjectLockConfigurationOutput> {
    let dto::ObjectLockConfiguration { object_lock_enabled, rule } =
        input.object_lock_configuration.unwrap_or_default();
    ensure!(
        object_lock_enabled.is_some_and(|it| it.as_str() == "Enabled"),
        MalformedXML,
        "ObjectLockEnabled must be Enabled."
    );
    api.set_document(&input.bucket, Document::Lock, Some(configuration(rule)?)).await
}

pub(super) async fn get_object_lock_configuration(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetObjectLockConfigurationInput>,
) -> Result<dto::GetObjectLockConfigurationOutput> {
    let configuration =
        api.document(&input.bucket, Document::Lock, S3ErrorCode::ObjectLockConfigurationNotFoundError).await?;
    Ok(dto::GetObjectLockConfigurationOutput { object_lock_configuration: Some(configuration) })
}

pub(super) async fn put_object_retention(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutObjectRetentionInput>,
) -> Result<dto::PutObjectRetentionOutput> {
    let dto::ObjectLockRetention { mode, retain_until_date } = input.retention.unwrap_or_default();
    let retention = retention(mode.as_ref().map(dto::ObjectLockRetentionMode::as_str), retain_until_date.as_ref())?;
    let bypass =
        input.bypass_governance_retention == Some(true) && api.may_bypass(&input.key, input.version_id.as_deref());
    let change = Change::Retention { retention, bypass };
    api.change(&input.bucket, input.key, input.version_id, change).await?;
    Ok(dto::PutObjectRetentionOutput::default())
}

pub(super) async fn get_object_retention(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetObjectRetentionInput>,
) -> Result<dto::GetObjectRetentionOutput> {
    let retention = read(api, input.version_id.as_deref(), |it| it.retention)?;
    let retention = dto::ObjectLockRetention {
        mode: Some(mode(retention)),
        retain_until_date: Some(model::timestamp(retention.until_ms)),
    };
    Ok(dto::GetObjectRetentionOutput { retention: Some(retention) })
}

pub(super) async fn put_object_legal_hold(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::PutObjectLegalHoldInput>,
) -> Result<dto::PutObjectLegalHoldOutput> {
    let status = input
        .legal_hold
        .and_then(|it| it.status)
        .ok_or_else(|| s3_error!(MalformedXML, "The request has no Status."))?;
    api.change(&input.bucket, input.key, input.version_id, Change::LegalHold(is_held(&status)?)).await?;
    Ok(dto::PutObjectLegalHoldOutput::default())
}

pub(super) async fn get_object_legal_hold(
    api: &Api,
    S3Request { input, .. }: S3Request<dto::GetObjectLegalHoldInput>,
) -> Result<dto::GetObjectLegalHoldOutput> {
    let is_held = read(api, input.version_id.as_deref(), |it| it.legal_hold)?;
    Ok(dto::GetObjectLegalHoldOutput {
        legal_hold: Some(dto::ObjectLockLegalHold { status: Some(hold_status(is_held)) }),
    })
}
