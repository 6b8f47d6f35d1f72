//! The digest by which a retry of a transaction is distinguished from a different request with the same token.

use breakwater_aws::{AwsError, json as aws_json};
use breakwater_types::formats::RECOVERY;
use serde_json::Value;
use sha2::{Digest, Sha256};

/// Covers everything in a request except its token. The default is for requests without a token.
#[derive(Debug, Default)]
pub struct RequestDigest {
    /// This digest doesn't depend on the order of map members or set elements.
    canonical: String,
    /// This digest covers the members in the order in which they were sent. Nodes before format [`RECOVERY`] store
    /// and compare only this one.
    as_sent: String,
}

impl RequestDigest {
    pub fn of(body: &[u8], has_token: bool) -> Result<Self, AwsError> {
        if !has_token {
            return Ok(Self::default());
        }
        let mut request: Value = serde_json::from_slice(body).map_err(|e| aws_json::decode_error(&e))?;
        if let Some(members) = request.as_object_mut() {
            members.remove("ClientRequestToken");
        }
        let as_sent = sha256_hex(&request.to_string());
        canonicalize(&mut request);
        Ok(RequestDigest { canonical: sha256_hex(&request.to_string()), as_sent })
    }

    /// Returns the digest to store in the ledger. During an upgrade, an older node may receive the retry.
    pub fn to_store(&self, active_format: u32) -> &str {
        if active_format >= RECOVERY { &self.canonical } else { &self.as_sent }
    }

    pub fn matches(&self, stored: &str) -> bool {
        stored == self.canonical || stored == self.as_sent
    }
}

/// Sorts map members and set elements. The JSON parser's nesting limit bounds the recursion.
fn canonicalize(value: &mut Value) {
    match value {
        Value::Array(elements) => elements.iter_mut().for_each(canonicalize),
        Value::Object(members) => {
            members.sort_keys();
            for (name, member) in members {
                match (name.as_str(), member) {
                    ("SS" | "NS" | "BS", Value::Array(set)) => set.sort_by(|a, b| a.as_str().cmp(&b.as_str())),
                    (_, member) => canonicalize(member),
                }
            }
        }
        _ => {}
    }
}

pub fn sha256_hex(text: &str) -> String {
    Sha256::digest(text).iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUEST: &str = r#"{"ClientRequestToken":"t","TransactItems":[{"Put":{"TableName":"t","Item":{"b":{"SS":["y","x"]},"a":{"N":"1"}}}}]}"#;
    const REORDERED: &str = r#"{"TransactItems":[{"Put":{"Item":{"a":{"N":"1"},"b":{"SS":["x","y"]}},"TableName":"t"}}],"ClientRequestToken":"t"}"#;

    fn digest(body: &str) -> RequestDigest {
        RequestDigest::of(body.as_bytes(), true).unwrap()
    }

    #[test]
    fn a_reordered_request_matches_and_a_changed_one_does_not() {
        let first = digest(REQUEST);
        assert!(digest(REORDERED).matches(first.to_store(RECOVERY)));
        assert!(!digest(&REQUEST.replace('1', "2")).matches(first.to_store(RECOVERY)));
    }

    #[test]
    fn old_and_new_nodes_agree_on_an_identical_retry() {
        let of_old_node = "13ef572874437466b7f35191c3f8ef7e0305a91228c218b0cd05ad4de89d05c5";
        assert!(digest(REQUEST).matches(of_old_node));
        assert_eq!(digest(REQUEST).to_store(RECOVERY - 1), of_old_node);
    }
}
