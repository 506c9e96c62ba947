//! HTTPS, DNS, domains, invites and deploy tokens.

pub(crate) mod demo;
mod endpoint;
mod workflows;
mod guide;
mod limits;
mod slow;

use serde_json::Value;

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is not text"))
}

/// The entry for a hostname in the output of `status` or `domains`.
fn domain(listed: &Value, name: &str) -> Value {
    listed["domains"].as_array().and_then(|all| all.iter().find(|it| it["name"] == name)).cloned().unwrap_or_default()
}
