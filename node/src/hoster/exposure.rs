//! Settings that are valid, but unwise on the internet.

use crate::settings::{Hosting, ListenSettings};

/// Each problem with its fix.
pub(super) fn warnings(listen: &ListenSettings, hosting: &Hosting) -> Vec<(&'static str, &'static str)> {
    let is_public = !hosting.public.addresses.is_empty();
    let checks = [
        (
            !listen.control.ip().to_canonical().is_loopback() && !hosting.control.invited_only,
            "the control port is exposed: anyone who can reach it can deploy apps",
            "set listen.control to 127.0.0.1:4080, or control.invited_only to true",
        ),
        (is_public && hosting.public.https.is_none(), "this public edge serves no HTTPS", "set public.https"),
        (
            is_public && hosting.acme.is_none() && hosting.public.local_ca.is_none(),
            "this public edge cannot order certificates",
            "set acme.directory to \"letsencrypt\", which accepts that CA's terms",
        ),
        (
            is_public && hosting.acme.is_some() && listen.edge.port() != 80,
            "the edge is not on port 80, where the CA validates hostnames",
            "change listen.edge, unless port 80 is forwarded to it",
        ),
    ];
    checks.into_iter().filter_map(|(applies, what, advice)| applies.then_some((what, advice))).collect()
}
