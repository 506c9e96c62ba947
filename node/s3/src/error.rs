//! Every failure is an S3 error, so that it reaches the client with its code.

use std::fmt::Display;

use http::StatusCode;
use s3s::{S3ErrorCode, s3_error};

pub type Error = s3s::S3Error;
pub type Result<T = ()> = s3s::S3Result<T>;

/// An error with any code, including those that `s3s` does not list.
pub fn custom(status: StatusCode, code: &str, message: impl Display) -> Error {
    let code = S3ErrorCode::from_bytes(code.as_bytes()).unwrap_or(S3ErrorCode::InternalError);
    let mut error = Error::with_message(code, message.to_string());
    error.set_status_code(status);
    error
}

/// Clients retry this. A write may or may not have been applied.
pub fn unavailable(message: impl Display) -> Error {
    s3_error!(ServiceUnavailable, "{message}")
}

pub fn denied(message: impl Display) -> Error {
    s3_error!(AccessDenied, "{message}")
}

#[must_use]
pub fn unknown_key() -> Error {
    s3_error!(InvalidAccessKeyId, "The key was revoked, or is not for this endpoint. See `bocage bucket keys list`.")
}

#[must_use]
pub fn no_bucket() -> Error {
    s3_error!(NoSuchBucket, "The specified bucket does not exist.")
}

pub(crate) fn no_key() -> Error {
    s3_error!(NoSuchKey, "The specified key does not exist.")
}

pub(crate) fn no_upload() -> Error {
    s3_error!(NoSuchUpload, "The upload does not exist. It may have been completed or aborted.")
}

pub(crate) fn precondition() -> Error {
    s3_error!(PreconditionFailed, "At least one of the preconditions did not hold.")
}

pub(crate) fn quota(message: impl Display) -> Error {
    custom(StatusCode::FORBIDDEN, "QuotaExceeded", message)
}

pub(crate) fn unexpected() -> Error {
    s3_error!(InternalError, "A node sent a reply of the wrong type.")
}

const TOO_FEW_SHARDS: &str = "Too few shards";

pub(crate) fn too_few_shards(found: usize, needed: usize) -> Error {
    unavailable(format_args!(
        "{TOO_FEW_SHARDS} of this object are available: {found} of the {needed} needed. See `bocage bucket status`."
    ))
}

const NO_COPY: &str = "No reachable node has an intact copy of this object.";
const NO_OTHER_HOLDER: &str = "The holders that do not answer cannot make up the rest.";

/// A quorum of the voters has answered.
pub(crate) fn no_copy() -> Error {
    s3_error!(InternalError, "{NO_COPY}")
}

pub(crate) fn lost_shards(found: usize, needed: usize) -> Error {
    unavailable(format_args!("{} {NO_OTHER_HOLDER}", too_few_shards(found, needed).message().unwrap_or_default()))
}

/// Whether content is gone, as opposed to out of reach.
pub(crate) fn is_lost(error: &Error) -> bool {
    error.message().is_some_and(|message| message == NO_COPY || message.ends_with(NO_OTHER_HOLDER))
}

/// Its code is the usual one, because clients retry by the code.
pub(crate) fn is_too_few_shards(error: &Error) -> bool {
    error.message().is_some_and(|it| it.starts_with(TOO_FEW_SHARDS))
}

pub(crate) fn is_full(error: &Error) -> bool {
    matches!(error.code().as_str(), "QuotaExceeded" | "InsufficientStorage")
}

pub(crate) fn copy(error: &Error) -> Error {
    custom(status(error), error.code().as_str(), error.message().unwrap_or_default())
}

pub(crate) fn status(error: &Error) -> StatusCode {
    error.status_code().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

/// Returns the S3 error with this code and message unless the condition holds.
macro_rules! ensure {
    ($holds:expr, $code:ident, $($message:tt)+) => {
        if !$holds {
            return Err(s3s::s3_error!($code, $($message)+));
        }
    };
}
pub(crate) use ensure;
