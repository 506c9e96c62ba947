//! Why a guest's request came to nothing: one line in the app's log for people, one code of `wasi:http` for the guest.
use std::{error::Error as _, io, net::IpAddr};

use wasmtime_wasi_http::Error as HttpError;

#[derive(Debug, thiserror::Error)]
pub(super) enum Refused {
    /// The manifest does not name it.
    #[error("the manifest does not allow this host")]
    NotAllowed,
    /// No manifest can.
    #[error("the destination is {address}, {kind}; apps can only connect to public addresses")]
    Prohibited { address: IpAddr, kind: &'static str },
    #[error("it is malformed: {0}")]
    Malformed(&'static str),
    #[error("the limit of {max} concurrent requests {whose} is reached: wait for some to finish")]
    Crowded { max: usize, whose: &'static str },
    #[error("cannot resolve the hostname: {0}")]
    Unresolved(#[source] io::Error),
    #[error("the host cannot be reached: {0}")]
    Unreachable(#[source] io::Error),
    #[error("the host took too long to {0}")]
    TooSlow(&'static str),
    #[error("the TLS handshake failed: {0}")]
    Tls(#[source] io::Error),
    #[error("the connection was interrupted: {0}")]
    Broken(#[source] hyper::Error),
}

impl Refused {
    /// What the app's log says of a request to `target`.
    pub(super) fn line(&self, target: &str) -> String {
        match self {
            Self::NotAllowed => format!(
                "bocage: refused the request to {target}: {self}. To allow it, set [component] \
                 allowed_outbound_hosts = [\"{target}\"] and deploy again"
            ),
            Self::Prohibited { .. } | Self::Malformed(_) | Self::Crowded { .. } => {
                format!("bocage: refused the request to {target}: {self}")
            }
            Self::Unresolved(_) | Self::Unreachable(_) | Self::TooSlow(_) | Self::Tls(_) | Self::Broken(_) => {
                format!("bocage: the request to {target} failed: {self}")
            }
        }
    }
}

impl From<Refused> for HttpError {
    fn from(refused: Refused) -> Self {
        match refused {
            Refused::NotAllowed | Refused::Prohibited { .. } => Self::HttpRequestDenied,
            Refused::Malformed(_) => Self::HttpRequestUriInvalid,
            Refused::Crowded { .. } => Self::ConnectionLimitReached,
            Refused::Unresolved(_) => Self::DnsError { rcode: None, info_code: None },
            Refused::Unreachable(_) => Self::ConnectionRefused,
            Refused::TooSlow("answer") => Self::HttpResponseTimeout,
            Refused::TooSlow(_) => Self::ConnectionTimeout,
            Refused::Tls(_) => Self::TlsCertificateError,
            Refused::Broken(error) => match error.source().and_then(|cause| cause.downcast_ref::<Self>()) {
                Some(Self::HttpRequestBodySize(bytes)) => Self::HttpRequestBodySize(*bytes),
                _ => Self::Hyper(error),
            },
        }
    }
}
