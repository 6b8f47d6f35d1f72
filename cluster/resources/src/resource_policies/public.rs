//! Whether a policy is public: it is, unless fixed values restrict every statement that allows everyone.
//!
//! <https://docs.aws.amazon.com/AmazonS3/latest/userguide/access-control-block-public-access.html>, "The meaning of
//! public".

use serde_json::Value;
use std::net::IpAddr;

/// Keys that identify an account, an organization or a network.
const ID_KEYS: &[&str] = &[
    "aws:principalaccount",
    "aws:principalorgid",
    "aws:sourceaccount",
    "aws:sourceorgid",
    "aws:sourceowner",
    "aws:sourcevpc",
    "aws:sourcevpce",
    "s3:dataaccesspointaccount",
];
const ARN_KEYS: &[&str] = &["aws:principalarn", "aws:sourcearn", "s3:dataaccesspointarn"];
/// A network with a shorter prefix counts as everyone.
const IPV4_PREFIX_BITS_MIN: u8 = 8;
const IPV6_PREFIX_BITS_MIN: u8 = 32;

fn one_or_many(value: &Value) -> &[Value] {
    match value {
        Value::Array(many) => many,
        Value::Null => &[],
        one => std::slice::from_ref(one),
    }
}

fn is_fixed(value: &str) -> bool {
    !value.contains(['*', '?']) && !value.contains("${")
}

/// Whether a pattern matches only ARNs of one account. A wildcard of `StringLike` matches colons too, so there the
/// fields before the account must be fixed as well.
fn has_fixed_account(arn: &str, is_arn_operator: bool) -> bool {
    let parts: Vec<&str> = arn.splitn(6, ':').collect();
    let [before @ .., account, _] = &parts[..] else { return false };
    let is_account = account.len() == 12 && account.bytes().all(|b| b.is_ascii_digit());
    let is_anchored = |part: &&str| is_fixed(part) || is_arn_operator && !part.contains("${");
    before.len() == 4 && is_account && before.iter().all(is_anchored)
}

fn is_small_network(network: &str) -> bool {
    let Some((address, bits)) = network.split_once('/') else { return true };
    match (address.parse(), bits.parse::<u8>()) {
        (Ok(IpAddr::V4(_)), Ok(bits)) => bits >= IPV4_PREFIX_BITS_MIN,
        (Ok(IpAddr::V6(address)), Ok(bits)) => bits >= IPV6_PREFIX_BITS_MIN || address.is_unique_local() && bits >= 7,
        _ => false,
    }
}

/// Negations, `…IfExists` and `ForAllValues:` restrict nothing: they hold for a request that lacks the key.
fn restricts(operator: &str, key: &str, value: &str) -> bool {
    let operator = operator.strip_prefix("ForAnyValue:").unwrap_or(operator);
    let is_arn_operator = matches!(operator, "ArnEquals" | "ArnLike");
    let compares = is_arn_operator || matches!(operator, "StringEquals" | "StringEqualsIgnoreCase" | "StringLike");
    match key.to_ascii_lowercase().as_str() {
        "aws:sourceip" if operator == "IpAddress" => is_small_network(value),
        _ if !compares => false,
        "aws:sourceip" => is_fixed(value),
        // `AROA…:*` stands for the sessions of one role.
        "aws:userid" => is_fixed(value.strip_suffix(":*").unwrap_or(value)),
        key if ARN_KEYS.contains(&key) => is_fixed(value) || has_fixed_account(value, is_arn_operator),
        key => ID_KEYS.contains(&key) && is_fixed(value),
    }
}

fn is_restricted(statement: &Value) -> bool {
    statement["Condition"].as_object().into_iter().flatten().any(|(operator, keys)| {
        keys.as_object().into_iter().flatten().any(|(key, values)| {
            one_or_many(values).iter().all(|value| match value {
                Value::String(text) => restricts(operator, key, text),
                other => restricts(operator, key, &other.to_string()),
            })
        })
    })
}

/// Whether a valid policy allows something to everyone.
pub fn is_public(document: &str) -> bool {
    let policy: Value = serde_json::from_str(document).unwrap_or_default();
    one_or_many(&policy["Statement"]).iter().any(|statement| {
        let principal = &statement["Principal"];
        let names_everyone = principal == "*" || one_or_many(&principal["AWS"]).iter().any(|one| one == "*");
        let is_open = names_everyone || !statement["NotPrincipal"].is_null();
        statement["Effect"] == "Allow" && is_open && !is_restricted(statement)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_fixed_values_restrict_a_statement_for_everyone() {
        for (operator, key, values, expected) in [
            ("IpAddress", "aws:SourceIp", json!(["10.0.0.0/8", "192.0.2.1", "fc00::/7"]), false),
            ("IpAddress", "aws:SourceIp", json!(["10.0.0.0/8", "0.0.0.0/1"]), true),
            ("IpAddress", "aws:SourceIp", json!("::/0"), true),
            ("NotIpAddress", "aws:SourceIp", json!("10.0.0.0/8"), true),
            ("StringEquals", "AWS:SourceAccount", json!(111_122_223_333_u64), false),
            ("StringEqualsIfExists", "aws:SourceAccount", json!("111122223333"), true),
            ("ForAllValues:StringEquals", "aws:SourceAccount", json!("111122223333"), true),
            ("StringNotEquals", "aws:PrincipalAccount", json!("111122223333"), true),
            ("StringEquals", "aws:PrincipalAccount", json!("${aws:PrincipalAccount}"), true),
            ("StringLike", "aws:SourceVpc", json!("vpc-*"), true),
            ("StringLike", "aws:userid", json!("AROAEXAMPLE:*"), false),
            ("StringLike", "aws:userid", json!("*:*"), true),
            ("ArnLike", "aws:SourceArn", json!(["arn:aws:s3:::logs", "arn:aws:sns:*:111122223333:*"]), false),
            ("ArnLike", "aws:PrincipalArn", json!("arn:aws:iam::*:role/app"), true),
            ("StringLike", "aws:SourceArn", json!("arn:aws:sns:*:111122223333:*"), true),
            ("Null", "aws:PrincipalArn", json!("false"), true),
            ("StringEquals", "aws:Referer", json!("example.com"), true),
        ] {
            let statement = json!({"Effect": "Allow", "Principal": "*", "Condition": {operator: {key: values}}});
            assert_eq!(is_public(&json!({"Statement": statement}).to_string()), expected, "{statement}");
        }
        for (effect, principal, expected) in
            [("Allow", "*", true), ("Deny", "*", false), ("Allow", "111122223333", false)]
        {
            let policy = json!({"Statement": [{"Effect": effect, "Principal": {"AWS": [principal]}}]});
            assert_eq!(is_public(&policy.to_string()), expected, "{policy}");
        }
    }
}
