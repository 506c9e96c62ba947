use serde_json::json;

use super::*;

fn with(field: &str, value: Value) -> Result<Policy> {
    let mut statement = json!({"Effect": "Allow", "Principal": "*", "Action": "s3:Get*", "Resource": "*"});
    statement[field] = value;
    let policy = Policy::parse("b", json!({"Statement": statement}).to_string().as_bytes())?;
    policy.validate("owner").map(|()| policy)
}

fn effect(operator: &str, wanted: &str, value: Option<&str>) -> Option<Effect> {
    let policy = with("Condition", json!({operator: {"aws:Referer": wanted}})).unwrap();
    policy.decide(None, Action::GetObject, "key", &|_| Fact::Is(value.map(Into::into)))
}

#[test]
fn operators_tell_values_apart() {
    for (operator, wanted, good, bad, holds_if_missing) in [
        ("StringEquals", "a*", "a*", "ab", false),
        ("StringEqualsIfExists", "a", "a", "A", true),
        ("StringNotEqualsIgnoreCase", "A", "b", "a", true),
        ("StringLike", "*a?c*d", "aaécdd", "aacd.", false),
        ("StringNotLike", "a**", "ba", "a", true),
        ("NumericLessThanEquals", "10", "9", "11", false),
        ("DateGreaterThan", "1970-01-01T00:01:00Z", "61", "60", false),
        ("Bool", "False", "false", "true", false),
        ("IpAddress", "10.0.0.0/8", "10.1.1.1", "::1", false),
        ("NotIpAddress", "2001:db8::1", "2001:db8::2", "2001:db8::1", true),
    ] {
        let holds = [Some(good), Some(bad), None].map(|value| effect(operator, wanted, value) == Some(Effect::Allow));
        assert_eq!(holds, [true, false, holds_if_missing], "{operator}");
    }
}

#[test]
fn a_request_that_takes_too_much_work_is_denied() {
    let pattern = format!("*{}b", "a".repeat(1_000));
    assert_eq!(effect("StringNotLike", &pattern, Some(&"a".repeat(60_000))), Some(Effect::Deny));
}

#[test]
fn what_would_have_no_effect_is_rejected() {
    for (field, value) in [
        ("Conditions", json!({})),
        ("NotAction", json!("*")),
        ("Action", json!("s3:GetObjects")),
        ("Resource", json!("arn:aws:s3:::bb/*")),
        ("Resource", json!("arn:aws:s3:::b/${aws:username}")),
        ("Principal", json!({"AWS": "arn:aws:iam::other:root"})),
        ("Principal", json!({"AWS": "arn:aws:iam:::user/KEY"})),
        ("Principal", json!({"Service": "logging"})),
        ("Condition", json!({"StringEquals": {"aws:SourceVpc": "a"}})),
        ("Condition", json!({"ForAllValues:StringEquals": {"s3:prefix": "a"}})),
        ("Condition", json!({"IpAddress": {"aws:SourceIp": "10.0.0"}})),
    ] {
        assert!(with(field, value.clone()).is_err(), "{field}: {value}");
    }
}
