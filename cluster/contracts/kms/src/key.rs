//! A key as authorization sees it: its record, its effective policy and its condition keys.

use crate::context::EncryptionContext;
use crate::record::{AliasRecord, KeyRecord, aliases_prefix};
use crate::spec::{Algorithm, KeyUsage};
use breakwater_aws::{Arn, AwsError, ConditionKeys, Part, ResourcePolicy};
use breakwater_meta::Mirror;
use breakwater_meta::records::from_stored;
use breakwater_policy::Policy;
use breakwater_types::AccountId;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

pub struct Key {
    pub account: AccountId,
    pub arn: String,
    pub record: KeyRecord,
    /// The key policy, followed by the statements of the key's grants.
    pub policy: Arc<Policy>,
    pub(crate) mirror: Arc<Mirror>,
    /// The revisions of the key's record and of its grants.
    pub(crate) revisions: (u64, Vec<u64>),
    /// The last revision of the mirror at which those were current.
    pub(crate) checked_at: AtomicU64,
}

impl std::fmt::Debug for Key {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Key").field("arn", &self.arn).finish_non_exhaustive()
    }
}

/// Returns an account's aliases in order, with their names without `alias/`.
pub(crate) fn aliases(mirror: &Mirror, account: &AccountId) -> Vec<(String, AliasRecord)> {
    let prefix = aliases_prefix(account);
    let entries = mirror.scan_prefix(&prefix);
    let aliases = entries.iter().filter_map(|entry| {
        let name = String::from_utf8(entry.key.get(prefix.len()..)?.to_vec()).ok()?;
        Some((name, from_stored(&entry.value).ok()?))
    });
    aliases.collect()
}

impl Key {
    /// The key policy must allow every action on the key. It may delegate to the account's IAM policies.
    pub fn resource_policy(&self) -> ResourcePolicy {
        ResourcePolicy { policy: self.policy.clone(), must_allow: true }
    }

    /// Returns the names of the key's aliases, without `alias/`.
    pub fn alias_names(&self) -> impl Iterator<Item = String> {
        let aliases = aliases(&self.mirror, &self.account).into_iter();
        aliases.filter(|(_, alias)| alias.key == self.record.id).map(|(name, _)| name)
    }

    /// Sets the condition keys that every action on the key has. `via` is the service that acts for the caller, as
    /// `ssm`.
    pub fn set_conditions(&self, caller: &AccountId, via: Option<&str>, keys: &mut ConditionKeys) {
        self.record.spec.set_conditions(self.record.usage, keys);
        keys.set("kms:CallerAccount", caller.as_str());
        if let Some(service) = via {
            let region = self.arn.split(':').nth(3).unwrap_or_default();
            keys.set("kms:ViaService", format!("{service}.{region}.amazonaws.com"));
        }
        if keys.wants("kms:ResourceAliases") {
            keys.set_many("kms:ResourceAliases", self.alias_names().map(|name| format!("alias/{name}")).collect());
        }
        for (name, value) in &self.record.tags {
            keys.set(format!("aws:ResourceTag/{name}"), value.as_str());
        }
    }

    /// Returns the permission that a caller needs when a service uses this key on its behalf. Callers need none for an
    /// AWS managed key of their own account.
    pub fn permission<'r>(
        self: &Arc<Key>,
        action: &'static str,
        service: &'static str,
        caller: &AccountId,
        context: EncryptionContext,
    ) -> Option<Part<'r>> {
        if self.record.service.is_some() && self.account == *caller {
            return None;
        }
        let (key, caller) = (self.clone(), caller.clone());
        Some(Part {
            action,
            resource: Arn::raw(self.arn.clone()),
            conditions: Box::new(move |keys| {
                key.set_conditions(&caller, Some(service), keys);
                keys.set("kms:EncryptionAlgorithm", Algorithm::SymmetricDefault.name());
                context.set_conditions(keys);
            }),
            policy: Some(self.resource_policy()),
            owner: None,
        })
    }

    /// Fails if the key is disabled, is pending deletion, or has another usage.
    pub fn must_be_usable(&self, usage: KeyUsage, operation: &str) -> Result<(), AwsError> {
        self.must_be_enabled()?;
        if self.record.usage != usage {
            let message =
                format!("{} key usage is {} which is not valid for {operation}.", self.arn, self.record.usage.name());
            return Err(AwsError::client("InvalidKeyUsageException", message));
        }
        Ok(())
    }

    pub fn must_be_enabled(&self) -> Result<(), AwsError> {
        self.must_not_be_pending()?;
        match self.record.is_enabled {
            true => Ok(()),
            false => Err(AwsError::client("DisabledException", format!("{} is disabled.", self.arn))),
        }
    }

    pub fn must_not_be_pending(&self) -> Result<(), AwsError> {
        match self.record.deletion_unix_s {
            None => Ok(()),
            Some(_) => Err(AwsError::client("KMSInvalidStateException", format!("{} is pending deletion.", self.arn))),
        }
    }
}
