//! Reads what the statements of a policy could allow. Unlike authorization, this concerns no request in particular.

use super::subject::scalar_text;
use super::wildcards::{covers, overlaps};
use serde_json::{Value, json};

pub struct Statement(pub Value);

fn one_or_many(value: &Value) -> &[Value] {
    match value {
        Value::Array(all) => all,
        Value::Null => &[],
        one => std::slice::from_ref(one),
    }
}

fn strings(value: &Value) -> Vec<String> {
    one_or_many(value).iter().filter_map(scalar_text).collect()
}

fn percent_decode(text: &str) -> Vec<u8> {
    let mut parts = text.split('%');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let (digits, rest) = part.as_bytes().split_at_checked(2).unwrap_or_default();
        bytes.extend(hex::decode(digits).unwrap_or_default().iter().chain(rest));
    }
    bytes
}

/// Reads a document that is an object, its text, or the URL-encoded text that IAM returns.
pub fn parse(document: &Value) -> Vec<Statement> {
    let policy: Value = match document.as_str() {
        Some(text) if text.starts_with('%') => serde_json::from_slice(&percent_decode(text)).unwrap_or_default(),
        Some(text) => serde_json::from_str(text).unwrap_or_default(),
        None => document.clone(),
    };
    one_or_many(&policy["Statement"]).iter().cloned().map(Statement).collect()
}

/// Returns the account of a principal that is an account's id or an ARN.
pub fn account_of(principal: &str) -> &str {
    principal.split(':').nth(4).unwrap_or(principal)
}

/// Whether an `AWS` principal includes another. An account includes its identities.
pub fn includes_principal(principal: &str, other: &str) -> bool {
    let is_account = !principal.contains(':') || principal.ends_with(":root");
    principal == "*" || principal == other || is_account && account_of(principal) == account_of(other)
}

impl Statement {
    pub fn is_allow(&self) -> bool {
        self.0["Effect"] == "Allow"
    }

    pub fn has(&self, element: &str) -> bool {
        !self.0[element].is_null()
    }

    /// Returns the patterns of `Action`, `Resource` or their negations. Those of actions are in lower case.
    pub fn patterns(&self, element: &str) -> Vec<String> {
        let fold = |pattern: String| if element.ends_with("Action") { pattern.to_lowercase() } else { pattern };
        strings(&self.0[element]).into_iter().map(fold).collect()
    }

    /// Whether it applies to at least one action that matches a pattern.
    pub fn has_any_action(&self, pattern: &str) -> bool {
        let pattern = pattern.to_lowercase();
        match self.has("NotAction") {
            true => !self.patterns("NotAction").iter().any(|excluded| covers(excluded, &pattern)),
            false => self.patterns("Action").iter().any(|action| overlaps(action, &pattern)),
        }
    }

    /// Whether it applies to every action or resource that matches a pattern. `element` is `Action` or `Resource`.
    pub fn has_every(&self, element: &str, pattern: &str) -> bool {
        let negation = format!("Not{element}");
        match self.has(&negation) {
            true => !self.patterns(&negation).iter().any(|excluded| overlaps(excluded, pattern)),
            false => self.patterns(element).iter().any(|own| covers(own, pattern)),
        }
    }

    /// Returns the principals with their types. `NotPrincipal` counts as everyone.
    pub fn principals(&self) -> Vec<(&str, String)> {
        let Some(types) = self.0["Principal"].as_object() else { return vec![("AWS", "*".to_owned())] };
        types.iter().flat_map(|(kind, names)| strings(names).into_iter().map(|name| (kind.as_str(), name))).collect()
    }

    /// Returns the `AWS` principals that aren't limited to this account.
    pub fn foreign_principals(&self, account: &str) -> Vec<String> {
        let foreign =
            self.principals().into_iter().filter(|(kind, name)| *kind == "AWS" && account_of(name) != account);
        foreign.map(|(_, name)| name).collect()
    }

    /// Returns the operator, the key in lower case, and the values of each condition.
    pub fn conditions(&self) -> Vec<(&str, String, Vec<String>)> {
        let mut all = Vec::new();
        for (operator, keys) in self.0["Condition"].as_object().into_iter().flatten() {
            let keys = keys.as_object().into_iter().flatten();
            all.extend(keys.map(|(key, values)| (operator.as_str(), key.to_lowercase(), strings(values))));
        }
        all
    }

    /// Whether it allows something to everyone, by the definition of S3's Block Public Access.
    pub fn is_public(&self) -> bool {
        breakwater_resources::resource_policies::is_public(&json!({"Statement": self.0}).to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_are_read_in_each_form() {
        let document = json!({"Statement": {"Action": "S3:Get*"}});
        let encoded = json!("%7B%22Statement%22%3A%7B%22Action%22%3A%22S3%3AGet%2A%22%7D%7D");
        for form in [json!(document.to_string()), encoded, document] {
            assert_eq!(parse(&form)[0].patterns("Action"), ["s3:get*"]);
        }
        for broken in ["%", "%7", "%é", "%zz{", "1024"] {
            assert!(parse(&json!(broken)).is_empty());
        }
    }

    #[test]
    fn not_action_applies_to_what_it_leaves() {
        let statement = Statement(json!({"NotAction": "kms:De*"}));
        assert!(statement.has_any_action("kms:*") && !statement.has_any_action("kms:Decrypt"));
        assert!(statement.has_every("Action", "s3:*") && !statement.has_every("Action", "kms:*"));
    }
}
