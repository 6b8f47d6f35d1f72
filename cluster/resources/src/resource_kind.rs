//! A kind of resource: how it is named, where it is stored, and how its tags are read.

use crate::api::Api;
use crate::resource_policies::PrincipalIds;
use crate::store::put;
use crate::tags::Tags;
use breakwater_aws::{Arn, AwsError};
use breakwater_meta::Op;
use breakwater_meta::records::from_stored;
use breakwater_types::Scope;
use serde::Serialize;
use serde::de::DeserializeOwned;

/// The stored record of a resource.
pub trait Record: Serialize + DeserializeOwned + Send + Sync {
    const KIND: ResourceKind;

    fn name(&self) -> &str;
}

/// The record of a resource that has tags.
pub trait Tagged: Record {
    fn tags(&mut self) -> &mut Tags;

    /// The resource's own policy, if the service has such.
    fn policy(&self) -> Option<&str> {
        None
    }

    /// The ids that were stored with that policy.
    fn principal_ids(&self) -> PrincipalIds {
        PrincipalIds::new()
    }

    /// The values of [`ResourceKind::attribute_keys`].
    fn attributes(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }
}

pub(crate) type EditTags<'e> = &'e (dyn Fn(&mut Tags) -> Result<(), AwsError> + Sync);

/// The parts of a record that authorization depends on.
#[derive(Default)]
pub(crate) struct TagsAndPolicy {
    pub tags: Tags,
    pub policy: Option<String>,
    pub principal_ids: PrincipalIds,
    pub attributes: Vec<(&'static str, String)>,
}

/// Reads and changes the tags in a stored record without naming its type.
#[derive(Clone, Copy, Debug)]
pub struct TagAccess {
    pub(crate) read: fn(&[u8]) -> Result<TagsAndPolicy, AwsError>,
    pub(crate) edit: EditStored,
}

/// Takes the key and the stored bytes, and returns the write and the resulting tags.
type EditStored = fn(Vec<u8>, &[u8], EditTags<'_>) -> Result<(Op, Tags), AwsError>;

/// Start from [`ResourceKind::tagged`] or [`ResourceKind::untagged`] and override what differs.
#[derive(Clone, Copy, Debug)]
pub struct ResourceKind {
    pub api: &'static Api,
    /// The resource type in ARNs and policies, as `db`.
    pub word: &'static str,
    /// Returns the name under which a resource is stored, from a name or an ARN. The default is [`name_in`].
    pub canonical_name: fn(&str) -> String,
    /// The default is `aws/ACCOUNT/REGION/SERVICE/WORD/`. The name follows it.
    pub key_prefix: fn(&ResourceKind, &Scope) -> Vec<u8>,
    /// Takes the canonical name. The default is `arn:aws:SERVICE:REGION:ACCOUNT:WORD:NAME`.
    pub format_arn: fn(&ResourceKind, &Scope, &str) -> Arn,
    pub not_found: fn(&str) -> AwsError,
    pub already_exists: fn(&str) -> AwsError,
    pub tag_access: Option<TagAccess>,
    /// Replaces [`crate::Tagging::condition_key`] if each kind has its own, as `rds:db-tag/${TagKey}`.
    pub tag_key: Option<&'static str>,
    /// Condition keys that describe the stored resource, as `rds:DatabaseClass`. An operation may override them.
    pub attribute_keys: &'static [&'static str],
}

impl PartialEq for ResourceKind {
    fn eq(&self, other: &ResourceKind) -> bool {
        (self.api.name, self.word) == (other.api.name, other.word)
    }
}

impl ResourceKind {
    pub const fn untagged(api: &'static Api, word: &'static str) -> ResourceKind {
        ResourceKind {
            api,
            word,
            canonical_name: |name| name_in(name).to_owned(),
            key_prefix: |kind, scope| format!("{}/{}/{}/", scope.key_prefix(), kind.api.name, kind.word).into_bytes(),
            format_arn: |kind, scope, name| Arn::new(scope, kind.api.name, &format!("{}:{name}", kind.word)),
            not_found: |name| AwsError::client("ResourceNotFoundException", format!("{name} does not exist.")),
            already_exists: |name| {
                AwsError::client("ResourceAlreadyExistsException", format!("{name} already exists."))
            },
            tag_access: None,
            tag_key: None,
            attribute_keys: &[],
        }
    }

    pub const fn tagged<R: Tagged>(api: &'static Api, word: &'static str) -> ResourceKind {
        let access = TagAccess { read: read_tags::<R>, edit: edit_tags::<R> };
        ResourceKind { tag_access: Some(access), ..ResourceKind::untagged(api, word) }
    }

    pub fn prefix(&self, scope: &Scope) -> Vec<u8> {
        (self.key_prefix)(self, scope)
    }

    /// Takes a name or an ARN.
    pub fn key(&self, scope: &Scope, name: &str) -> Vec<u8> {
        [self.prefix(scope), (self.canonical_name)(name).into_bytes()].concat()
    }

    /// Takes a name or an ARN.
    pub fn arn(&self, scope: &Scope, name: &str) -> Arn {
        (self.format_arn)(self, scope, &(self.canonical_name)(name))
    }

    /// The condition keys that a stored resource gives to a request: its tags and attributes.
    pub fn condition_keys(&self, stored: &[u8]) -> Result<Vec<(String, String)>, AwsError> {
        let Some(access) = self.tag_access else { return Ok(Vec::new()) };
        let TagsAndPolicy { tags, attributes, .. } = (access.read)(stored)?;
        let mut keys: Vec<_> = attributes.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        for pattern in ["aws:ResourceTag/${TagKey}"].into_iter().chain(self.tag_key.or(self.api.tagging.condition_key))
        {
            keys.extend(tags.iter().map(|(name, value)| (pattern.replace("${TagKey}", name), value.clone())));
        }
        Ok(keys)
    }

    /// Whether an ARN names a resource of this kind, in any account and Region.
    pub fn matches(&self, arn: &str) -> bool {
        let Some(["arn", _, service, _, _, resource]) = arn_parts(arn) else { return false };
        service == self.api.name && resource.split_once([':', '/']).is_some_and(|(word, _)| word == self.word)
    }
}

fn arn_parts(arn: &str) -> Option<[&str; 6]> {
    arn.splitn(6, ':').collect::<Vec<_>>().try_into().ok()
}

/// Returns what follows the resource type in an ARN. Any other text is a name already.
pub fn name_in(name_or_arn: &str) -> &str {
    match arn_parts(name_or_arn) {
        Some(["arn", .., resource]) => resource.split_once([':', '/']).map_or(resource, |(_, name)| name),
        _ => name_or_arn,
    }
}

fn read_tags<R: Tagged>(stored: &[u8]) -> Result<TagsAndPolicy, AwsError> {
    let mut record: R = from_stored(stored).map_err(AwsError::internal)?;
    let (policy, principal_ids) = (record.policy().map(str::to_owned), record.principal_ids());
    Ok(TagsAndPolicy { policy, principal_ids, attributes: record.attributes(), tags: std::mem::take(record.tags()) })
}

fn edit_tags<R: Tagged>(key: Vec<u8>, stored: &[u8], edit: EditTags<'_>) -> Result<(Op, Tags), AwsError> {
    let mut record: R = from_stored(stored).map_err(AwsError::internal)?;
    edit(record.tags())?;
    Ok((put(key, &record)?, std::mem::take(record.tags())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_arn_gives_the_kind_and_the_name() {
        const SNAPSHOT: ResourceKind = ResourceKind::untagged(&Api::new("rds"), "snapshot");
        let arn = "arn:aws:rds:us-east-1:111122223333:snapshot:rds:Orders-2026";
        assert_eq!((SNAPSHOT.matches(arn), name_in(arn)), (true, "rds:Orders-2026"));
        assert_eq!((SNAPSHOT.matches("snapshot:a"), name_in("Orders")), (false, "Orders"));
        assert!(!SNAPSHOT.matches("arn:aws:dax:us-east-1:111122223333:snapshot:orders"));
        assert_eq!(name_in("arn:aws:dax:us-east-1:111122223333:cache/a/b"), "a/b");
        assert_eq!(name_in("arn:aws:sns:us-east-1:111122223333:orders"), "orders");
    }
}
