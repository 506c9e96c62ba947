//! Bucket policies. One with anything unsupported is rejected, never partly applied.

mod condition;
mod pattern;
#[cfg(test)]
mod tests;

use s3s::{dto::PublicAccessBlockConfiguration, s3_error};
use serde_json::Value;

pub(crate) use self::condition::{Fact, Variable};
use self::{condition::Condition, pattern::Budget};
use crate::{
    Result,
    action::Action,
    error::ensure,
    model::{Bucket, Document},
};

const FIELDS: [&str; 9] =
    ["Sid", "Effect", "Principal", "NotPrincipal", "Action", "NotAction", "Resource", "NotResource", "Condition"];

/// As one request sees it.
#[derive(Default)]
pub(crate) struct Policy {
    statements: Vec<Statement>,
    pub(crate) block: PublicAccessBlockConfiguration,
    budget: Budget,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Effect {
    Allow,
    Deny,
}

struct Statement {
    effect: Effect,
    principals: Set<Principal>,
    /// Patterns in lower case.
    actions: Set<String>,
    /// Patterns for what follows the bucket's name: nothing, or a slash and a key.
    resources: Set<String>,
    conditions: Vec<Condition>,
}

/// A field such as `Action`, or its inverse `NotAction`.
struct Set<T> {
    members: Vec<T>,
    is_inverse: bool,
}

#[derive(PartialEq)]
enum Principal {
    Everyone,
    Tenant(String),
    Key(String),
}

impl Policy {
    pub(crate) fn of(name: &str, bucket: &Bucket) -> Result<Self> {
        // A newer version may have stored a Deny that this one cannot read.
        let closed = |_| Self { budget: Budget::exhausted(), ..Self::default() };
        let stored = bucket.documents.get(&Document::Policy).map(|it| Self::parse(name, &it.0).unwrap_or_else(closed));
        let block = bucket.document(Document::PublicAccessBlock)?.unwrap_or_default();
        let mut policy = Self { block, ..stored.unwrap_or_default() };
        if policy.block.restrict_public_buckets == Some(true) && policy.is_public() {
            policy.statements.retain(|it| it.effect == Effect::Deny);
        }
        Ok(policy)
    }

    pub(crate) fn parse(bucket: &str, text: &[u8]) -> Result<Self> {
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text);
        let document: Value =
            serde_json::from_slice(text).map_err(|error| s3_error!(MalformedPolicy, "Invalid JSON: {error}."))?;
        let statements =
            each(&document["Statement"]).iter().map(|it| Statement::parse(bucket, it)).collect::<Result<_>>()?;
        Ok(Self { statements, ..Self::default() })
    }

    /// Rejects a new policy whose actions or principals would have no effect.
    pub(crate) fn validate(&self, owner: &str) -> Result {
        for Statement { effect, principals, actions, .. } in &self.statements {
            for pattern in &actions.members {
                let is_known = Action::NAMED.iter().any(|it| self.budget.matches(pattern, &it.1.to_ascii_lowercase()));
                ensure!(is_known, MalformedPolicy, "The action {pattern} does not exist here.");
            }
            for principal in &principals.members {
                match principal {
                    Principal::Everyone => {}
                    Principal::Tenant(id) => ensure!(id == owner, MalformedPolicy, "{id} is not the bucket's tenant."),
                    Principal::Key(_) => ensure!(
                        *effect == Effect::Deny,
                        NotImplemented,
                        "A policy cannot add to a key's rights. See `bocage bucket keys create --allow`."
                    ),
                }
            }
        }
        Ok(())
    }

    /// `None` if no statement applies. `key` is empty for the bucket itself.
    pub(crate) fn decide(
        &self,
        signer: Option<&str>,
        action: Action,
        key: &str,
        facts: &dyn Fn(&Variable) -> Fact,
    ) -> Option<Effect> {
        let (action, budget) = (Action::NAMED[action as usize].1.to_ascii_lowercase(), &self.budget);
        let resource = if key.is_empty() { String::new() } else { format!("/{key}") };
        let is_caller = |principal: &Principal| match principal {
            Principal::Everyone => true,
            Principal::Tenant(_) => signer.is_some(),
            Principal::Key(id) => signer == Some(id),
        };
        let applying = self.statements.iter().filter(|it| {
            it.principals.has(is_caller)
                && it.actions.has(|pattern| budget.matches(pattern, &action))
                && it.resources.has(|pattern| budget.matches(pattern, &resource))
                && it
                    .conditions
                    .iter()
                    .all(|condition| condition.holds(facts, budget).unwrap_or(it.effect == Effect::Allow))
        });
        let effect = applying.map(|it| it.effect).max();
        if budget.spend(0) { effect } else { Some(Effect::Deny) }
    }

    pub(crate) fn denies_anything(&self) -> bool {
        self.statements.iter().any(|it| it.effect == Effect::Deny)
    }

    /// As in S3, access from fixed networks is not public.
    pub(crate) fn is_public(&self) -> bool {
        let mut open = self.statements.iter().filter(|it| it.principals.members.contains(&Principal::Everyone));
        open.any(|it| it.effect == Effect::Allow && !it.conditions.iter().any(Condition::names_networks))
    }

    pub(crate) fn honours_acls(&self) -> bool {
        self.block.ignore_public_acls != Some(true)
    }

    /// By this policy or its ACL.
    pub(crate) fn exposes(&self, bucket: &Bucket) -> bool {
        self.is_public() || (bucket.is_public && self.honours_acls())
    }
}

impl Statement {
    fn parse(bucket: &str, statement: &Value) -> Result<Self> {
        for name in object(statement)?.keys() {
            ensure!(FIELDS.contains(&name.as_str()), MalformedPolicy, "A statement has no field {name}.");
        }
        let principals = Set::parse(statement, "Principal", |text| Ok(Principal::parse(text)))?;
        let effect = match statement["Effect"].as_str() {
            Some("Allow") if !principals.is_inverse => Effect::Allow,
            Some("Deny") => Effect::Deny,
            _ => return Err(s3_error!(MalformedPolicy, "Effect must be Deny, or Allow without NotPrincipal.")),
        };
        let resource = |text: &str| match text.strip_prefix("arn:aws:s3:::").and_then(|it| it.strip_prefix(bucket)) {
            Some(rest) if matches!(rest, "" | "*") || rest.starts_with('/') => Ok(rest.into()),
            _ if matches!(text, "*" | "arn:aws:s3:::*") => Ok("*".into()),
            _ => Err(s3_error!(MalformedPolicy, "The resource {text} is not in arn:aws:s3:::{bucket}.")),
        };
        let mut conditions = Vec::new();
        for (operator, tests) in statement.get("Condition").map(object).transpose()?.into_iter().flatten() {
            for (variable, values) in object(tests)? {
                conditions.push(Condition::parse(operator, variable, &texts(values)?)?);
            }
        }
        let actions = Set::parse(statement, "Action", |text| Ok(text.to_ascii_lowercase()))?;
        Ok(Self { effect, principals, actions, resources: Set::parse(statement, "Resource", resource)?, conditions })
    }
}

impl<T> Set<T> {
    fn parse(statement: &Value, name: &str, member: impl Fn(&str) -> Result<T>) -> Result<Self> {
        let inverse = statement.get(format!("Not{name}"));
        let value = (statement.get(name).xor(inverse))
            .ok_or_else(|| s3_error!(MalformedPolicy, "A statement needs either {name} or Not{name}."))?;
        let wrapped = value.as_object().filter(|it| name == "Principal" && it.len() == 1).and_then(|it| it.get("AWS"));
        let members = texts(wrapped.unwrap_or(value))?.iter().map(|text| member(text)).collect::<Result<_>>()?;
        Ok(Self { members, is_inverse: inverse.is_some() })
    }

    fn has(&self, matches: impl Fn(&T) -> bool) -> bool {
        self.members.iter().any(matches) != self.is_inverse
    }
}

impl Principal {
    fn parse(text: &str) -> Self {
        let (account, name) = text.strip_prefix("arn:aws:iam::").and_then(|it| it.split_once(':')).unwrap_or_default();
        match name.strip_prefix("user/") {
            Some(id) if !id.contains(['*', '?']) => Self::Key(id.into()),
            _ if text == "*" => Self::Everyone,
            _ => Self::Tenant(if name == "root" { account } else { text }.into()),
        }
    }
}

fn object(value: &Value) -> Result<&serde_json::Map<String, Value>> {
    value.as_object().ok_or_else(|| s3_error!(MalformedPolicy, "Expected a statement or a condition, not {value}."))
}

fn texts(values: &Value) -> Result<Vec<String>> {
    let text = |value: &Value| match value {
        Value::String(text) if text.contains("${") => Err(s3_error!(NotImplemented, "Variables are not supported.")),
        Value::String(text) => Ok(text.clone()),
        Value::Bool(_) | Value::Number(_) => Ok(value.to_string()),
        _ => Err(s3_error!(MalformedPolicy, "Expected text, not {value}.")),
    };
    each(values).iter().map(text).collect()
}

/// A policy may give one value where a list is expected.
fn each(value: &Value) -> &[Value] {
    value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice)
}

pub(crate) fn fuzz(bytes: &[u8]) -> bool {
    let Ok(policy) = Policy::parse("bucket", bytes) else { return false };
    for text in ["a/é", "10", "10.0.0.1"] {
        policy.decide(None, Action::GetObject, text, &|_| Fact::Is(Some(text.into())));
    }
    policy.validate("owner").is_ok()
}
