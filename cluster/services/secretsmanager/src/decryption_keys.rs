//! The keys of a version. A caller that may decrypt with any of them can read its value.

use crate::errors::decryption_failure;
use crate::prelude::*;
use crate::secret::key_permission;

/// The ARN of each key, newest first, with the key itself if the caller needs a permission on it.
#[derive(Default)]
pub struct DecryptionKeys(Vec<(String, Option<Arc<Key>>)>);

impl DecryptionKeys {
    pub fn parts<'r>(&self, call: &Call, secret: &Secret) -> Vec<Part<'r>> {
        let keys = self.0.iter().filter_map(|(_, key)| key.as_ref());
        keys.filter_map(|key| key_permission(call, "kms:Decrypt", key, Some(&secret.arn))).collect()
    }

    /// Consumes the decisions about its parts. Returns the ARNs of the allowed keys, and fails if all are denied.
    pub fn decided(&self, decisions: &mut impl Iterator<Item = Result<(), AwsError>>) -> Result<Vec<String>, AwsError> {
        let (mut allowed, mut denial) = (Vec::new(), None);
        for (arn, key) in &self.0 {
            match key.as_ref().map_or(Ok(()), |_| next_decision(decisions)) {
                Ok(()) => allowed.push(arn.clone()),
                Err(e) => denial = denial.or(Some(e)),
            }
        }
        match denial {
            Some(e) if allowed.is_empty() => Err(e),
            _ => Ok(allowed),
        }
    }
}

pub fn next_decision(decisions: &mut impl Iterator<Item = Result<(), AwsError>>) -> Result<(), AwsError> {
    decisions.next().unwrap_or_else(|| Err(AwsError::internal("a permission has not been evaluated")))
}

impl Context {
    /// Fails if all keys of the version have been deleted.
    pub async fn decryption_keys(
        &self,
        call: &Call,
        secret: &Secret,
        version: Option<&VersionRecord>,
    ) -> Result<DecryptionKeys, AwsError> {
        let Some(version) = version else { return Ok(DecryptionKeys::default()) };
        let (mut keys, mut error) = (Vec::new(), None);
        for key in version.keys().into_iter().rev() {
            if key.is_default {
                keys.push((key.arn, None));
                continue;
            }
            match self.keys.find(&secret.scope.account, &key.arn, call.deadline).await {
                Ok(found) => {
                    let needs_permission = key_permission(call, "kms:Decrypt", &found, Some(&secret.arn)).is_some();
                    keys.push((key.arn, needs_permission.then_some(found)));
                }
                Err(e) if e.status == 400 => error = Some(decryption_failure(e)),
                Err(e) => return Err(e),
            }
        }
        // The default key never serves another account, and must not hide that the other keys are denied.
        if call.principal.account != secret.scope.account && keys.iter().any(|(_, key)| key.is_some()) {
            keys.retain(|(_, key)| key.is_some());
        }
        match error {
            Some(e) if keys.is_empty() => Err(e),
            _ => Ok(DecryptionKeys(keys)),
        }
    }
}
