//! Encryption contexts: what a ciphertext is bound to beside its key.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Names and values, which aren't secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct EncryptionContext(pub BTreeMap<String, String>);

impl EncryptionContext {
    pub fn of(pairs: &[(&str, &str)]) -> Self {
        EncryptionContext(pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect())
    }

    /// The same bytes for the same pairs, in whatever order they came, and for no others.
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
