//! Encryption contexts: the pairs that a ciphertext is bound to in addition to its key.

use breakwater_aws::ConditionKeys;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Names and values, which aren't secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptionContext(pub BTreeMap<String, String>);

impl EncryptionContext {
    pub fn of(pairs: &[(&str, &str)]) -> Self {
        EncryptionContext(pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
    }

    /// Sets `kms:EncryptionContextKeys` and `kms:EncryptionContext:KEY`.
    pub fn set_conditions(&self, keys: &mut ConditionKeys) {
        if !self.0.is_empty() {
            keys.set_many("kms:EncryptionContextKeys", self.0.keys().cloned().collect());
        }
        for (name, value) in &self.0 {
            keys.set(format!("kms:EncryptionContext:{name}"), value.as_str());
        }
    }

    /// Returns a canonical encoding: it doesn't depend on the order of the pairs, and no two contexts share one.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        for text in self.0.iter().flat_map(|(name, value)| [name, value]) {
            bytes.extend_from_slice(&(text.len() as u64).to_be_bytes());
            bytes.extend_from_slice(text.as_bytes());
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_contexts_have_the_same_bytes() {
        let bytes = |pairs: &[(&str, &str)]| EncryptionContext::of(pairs).to_bytes();
        assert_eq!(bytes(&[("a", "1"), ("b", "2")]), bytes(&[("b", "2"), ("a", "1")]));
        let others =
            [bytes(&[]), bytes(&[("a", "1")]), bytes(&[("a1", "")]), bytes(&[("", "a1")]), bytes(&[("1", "a")])];
        let distinct: std::collections::BTreeSet<_> = others.iter().collect();
        assert_eq!(distinct.len(), others.len());
    }
}
