//! Validates bucket policies, and decides which policy applies to a caller.

use crate::acl::{AclAccess, Reach};
use crate::conditions;
use crate::delivery::LogWriter;
use crate::encryption::EncryptionMembers;
use crate::errors::denied;
use crate::prelude::*;
use crate::settings::PUBLIC_ACCESS;
use breakwater_aws::OperationEntry;
use breakwater_aws::{Identity, Principal, ResourcePolicy};
use breakwater_policy::{Caller, CallerKind, Named, Policy, Question, Sources, Use, decide};
use breakwater_resources::resource_policies::{self, for_authorization};
use breakwater_types::AccountId;

const POLICY_BYTES_MAX: usize = 20 << 10;

/// Returns the values of a policy element, which may be a single value or a list.
fn one_or_many(value: &Value) -> Vec<&Value> {
    match value {
        Value::Array(all) => all.iter().collect(),
        Value::Null => Vec::new(),
        one => vec![one],
    }
}

/// The settings of Block Public Access, with AWS's names.
#[derive(Clone, Copy, Debug)]
pub enum PublicAccess {
    BlockPublicAcls,
    BlockPublicPolicy,
    IgnorePublicAcls,
    RestrictPublicBuckets,
}

/// Whether the bucket or its account has the setting.
pub fn blocks(bucket: &Bucket, setting: PublicAccess) -> bool {
    let settings = bucket.settings.get(PUBLIC_ACCESS).and_then(|text| serde_json::from_str::<Value>(text).ok());
    let name = format!("{setting:?}");
    bucket.account_blocks.contains(&name) || settings.is_some_and(|settings| settings[&name] == true)
}

/// Whether a valid policy allows something to everyone. A condition that names `anonymous` restricts nothing, because
/// that is the account and the user id of every unsigned request.
pub fn is_public(document: &str) -> bool {
    fn widen(value: &mut Value) {
        match value {
            Value::String(text) if text.to_uppercase() == "ANONYMOUS" => text.push('*'),
            Value::Array(items) => items.iter_mut().for_each(widen),
            Value::Object(members) => members.values_mut().for_each(widen),
            _ => {}
        }
    }
    let mut policy: Value = serde_json::from_str(document).unwrap_or_default();
    widen(&mut policy);
    resource_policies::is_public(&policy.to_string())
}

/// Whether Block Public Access keeps the bucket's policy from allowing anything to other accounts.
pub fn restricts_to_owner(bucket: &Bucket) -> bool {
    blocks(bucket, PublicAccess::RestrictPublicBuckets) && bucket.policy.as_deref().is_some_and(is_public)
}

fn manages_policy(operation: &str) -> bool {
    ["DeleteBucketPolicy", "GetBucketPolicy", "PutBucketPolicy"].contains(&operation)
}

/// The principal of an unsigned request has the bucket's account.
fn is_owner(principal: &Principal, bucket: &Bucket) -> bool {
    principal.account == bucket.account && principal.identity != Identity::Anonymous
}

/// As at AWS, only the owner's account can read or change the policy, whatever the policy allows.
pub fn check_manager(principal: &Principal, bucket: &Bucket, operation: &str) -> Result<(), AwsError> {
    if manages_policy(operation) && !is_owner(principal, bucket) {
        let error =
            AwsError::new("MethodNotAllowed", 405, "The specified method is not allowed against this resource.");
        return Err(error.with_extra("ResourceType", json!("BUCKETPOLICY")));
    }
    Ok(())
}

/// Validates a new policy for a bucket.
pub fn check(
    document: &str,
    bucket: &Bucket,
    operations: &[OperationEntry<Context>],
    is_upgraded: bool,
) -> Result<(), AwsError> {
    let malformed = |message: String| AwsError::client("MalformedPolicy", message);
    if document.len() > POLICY_BYTES_MAX {
        let message =
            format!("Normalized policy document exceeds the maximum allowed size of {POLICY_BYTES_MAX} bytes");
        return Err(malformed(message));
    }
    // Older nodes can't parse a policy with a repeated Sid, and would deny everything.
    let rules = if is_upgraded { Use::Bucket } else { Use::Resource };
    let policy = Policy::parse_new(document, rules).map_err(|e| malformed(e.to_string()))?;
    let is_unknown = |key: &&str| {
        let is_own = key.get(..3).is_some_and(|service| service.eq_ignore_ascii_case("s3:"));
        is_own && !conditions::is_supported(operations, key, is_upgraded)
    };
    // A key that no request sets would make a Deny ineffective.
    if let Some(key) = policy.keys().find(is_unknown) {
        return Err(malformed(format!("The condition key {key} is not available in this region yet")));
    }
    let parsed: Value = serde_json::from_str(document).map_err(|e| malformed(e.to_string()))?;
    let own = bucket.arn(None);
    let is_own = |resource: &Value| {
        let rest = resource.as_str().and_then(|resource| resource.strip_prefix(&own));
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '*']))
    };
    if !one_or_many(&parsed["Statement"])
        .into_iter()
        .flat_map(|statement| one_or_many(&statement["Resource"]))
        .all(is_own)
    {
        return Err(malformed("Policy has invalid resource".to_owned()));
    }
    if blocks(bucket, PublicAccess::BlockPublicPolicy) && is_public(document) {
        let message = "public policies are prevented by the BlockPublicPolicy setting in S3 Block Public Access.";
        return Err(AwsError { message: message.into(), ..denied() });
    }
    Ok(())
}

/// Whether a writer may put an object for an account. `members` request its encryption. With `has_grant`, the bucket's
/// ACL allows it, so the policy only has to not deny it.
pub fn allows_delivery(
    (writer, account): (LogWriter<'_>, &AccountId),
    (bucket, key): (&Bucket, &str),
    members: &EncryptionMembers,
    has_grant: bool,
) -> bool {
    let document =
        if has_grant { Some(combine(bucket.policy.as_deref(), true, Some("*"))) } else { bucket.policy.clone() };
    let stored = document.and_then(|document| for_authorization(&document, &bucket.principal_ids));
    let Some(ResourcePolicy { policy, .. }) = stored else { return false };
    let mut keys = ConditionKeys::default();
    conditions::set_request_keys(&mut keys, None, 0, &bucket.account);
    conditions::set_bucket_tags(&mut keys, bucket);
    conditions::set_encryption_keys(&mut keys, &members.policy_members());
    keys.set("s3:ObjectCreationOperation", "true");
    keys.set("aws:SecureTransport", "true");
    keys.set("s3:x-amz-acl", "bucket-owner-full-control");
    let caller = match writer {
        LogWriter::Service { name, source_arn } => {
            keys.set("aws:PrincipalIsAWSService", "true");
            keys.set("aws:PrincipalServiceName", name);
            keys.set("aws:SourceAccount", account.as_str());
            keys.set("aws:SourceArn", source_arn);
            Caller { arn: name.to_owned(), account: String::new(), kind: CallerKind::Service { name: name.to_owned() } }
        }
        LogWriter::Account(id) => {
            keys.set("aws:PrincipalIsAWSService", "false");
            keys.set("aws:PrincipalAccount", id);
            Caller { arn: format!("arn:aws:iam::{id}:root"), account: id.to_owned(), kind: CallerKind::Root }
        }
    };
    let arn = bucket.arn(Some(key));
    let (action, account) = ("s3:PutObject", bucket.account.as_str());
    let question = Question { caller: &caller, action, resource: &arn, account, context: &keys };
    let named = Named { name: "bucket policy", policy: &policy };
    let sources = Sources { resource: Some(named), resource_must_allow: true, ..Sources::default() };
    decide(&question, &sources).is_allowed()
}

/// Returns the policy that decides one action of a caller: the bucket's, with an ACL's grant as another statement.
pub fn for_caller(call: &Call, bucket: &Bucket, operation: &str, acl: AclAccess) -> Option<ResourcePolicy> {
    let is_owner = is_owner(&call.principal, bucket);
    // The root user can always replace a policy that denies everyone.
    if manages_policy(operation) && is_owner && call.principal.identity == Identity::Root {
        return None;
    }
    let document = bucket.policy.as_deref();
    let is_restricted = !is_owner && restricts_to_owner(bucket);
    let only_denies = is_restricted || acl.is_foreign_object;
    let grantee = match acl.grant {
        Some(Reach::Everyone) => Some("*"),
        Some(Reach::Account) if only_denies || !is_owner => Some(call.principal.account.as_str()),
        // The owner's IAM policies suffice.
        Some(Reach::Account) | None => None,
    };
    if grantee.is_none() && !only_denies {
        return for_authorization(document?, &bucket.principal_ids);
    }
    let policy = for_authorization(&combine(document, only_denies, grantee), &bucket.principal_ids)?;
    Some(ResourcePolicy { must_allow: acl.is_foreign_object, ..policy })
}

/// Returns a document that allows `grantee` everything, besides the statements of the bucket's.
fn combine(document: Option<&str>, only_denies: bool, grantee: Option<&str>) -> String {
    // An empty document can't be parsed, and so denies everything.
    let Ok(mut policy) = serde_json::from_str::<Map<String, Value>>(document.unwrap_or("{}")) else {
        return String::new();
    };
    let stored = policy.get("Statement").map(one_or_many).unwrap_or_default();
    let mut statements: Vec<Value> =
        stored.into_iter().filter(|statement| !only_denies || statement["Effect"] != "Allow").cloned().collect();
    // A policy needs a statement, so without a grantee there is one that matches no caller.
    let principal = grantee.map_or_else(|| json!({"CanonicalUser": "none"}), |grantee| json!({"AWS": grantee}));
    statements.push(json!({"Effect": "Allow", "Principal": principal, "Action": "s3:*", "Resource": "*"}));
    policy.insert("Statement".to_owned(), statements.into());
    Value::Object(policy).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::block_all_public_access;

    fn bucket(settings: Value) -> Bucket {
        Bucket {
            id: String::new(),
            name: "b".to_owned(),
            account: "111122223333".parse().unwrap(),
            created_unix_ms: 0,
            versioning: Versioning::Never,
            tags: BTreeMap::new(),
            policy: None,
            settings: BTreeMap::from([(PUBLIC_ACCESS.to_owned(), settings.to_string())]),
            principal_ids: BTreeMap::new(),
            revision: 0,
            account_blocks: Vec::new(),
        }
    }

    fn code(overrides: Value, settings: Value) -> String {
        let mut statement = json!({"Effect": "Allow", "Principal": {"AWS": "444455556666"}, "Action": "s3:GetObject",
            "Resource": "arn:aws:s3:::b/*"});
        for (name, value) in overrides.as_object().unwrap() {
            statement[name] = value.clone();
        }
        let document = json!({"Version": "2012-10-17", "Statement": statement}).to_string();
        check(&document, &bucket(settings), crate::object_operations(), true)
            .err()
            .map(|e| e.code.into_owned())
            .unwrap_or_default()
    }

    #[test]
    fn a_policy_can_name_only_its_bucket_and_supported_keys() {
        for (overrides, expected) in [
            (json!({"Resource": ["arn:aws:s3:::b", "arn:aws:s3:::b/x"]}), ""),
            (json!({"Resource": "arn:aws:s3:::bc/*"}), "MalformedPolicy"),
            (json!({"Resource": ["arn:aws:s3:::b", "*"]}), "MalformedPolicy"),
            (json!({"Condition": {"StringEquals": {"s3:Prefix": "a"}}}), ""),
            (json!({"Condition": {"StringEquals": {"s3:ExistingObjectTag/a": "b"}}}), ""),
            (json!({"Condition": {"StringEquals": {"s3:AccessPointNetworkOrigin": "b"}}}), "MalformedPolicy"),
        ] {
            assert_eq!(code(overrides.clone(), block_all_public_access()), expected, "{overrides}");
        }
        assert!(check("{", &bucket(block_all_public_access()), crate::object_operations(), true).is_err());
    }

    #[test]
    fn only_the_owners_account_manages_the_policy() {
        let bucket = bucket(json!({}));
        let anonymous = || Principal::anonymous(bucket.account.clone());
        let root =
            |account: &str| Principal { account: account.parse().unwrap(), identity: Identity::Root, ..anonymous() };
        for (principal, status) in [(root("111122223333"), 200), (root("444455556666"), 405), (anonymous(), 405)] {
            assert_eq!(check_manager(&principal, &bucket, "PutBucketPolicy").err().map_or(200, |e| e.status), status);
            assert!(check_manager(&principal, &bucket, "GetObject").is_ok());
        }
    }

    #[test]
    fn public_policies_are_blocked_until_the_bucket_allows_them() {
        let narrow = json!({"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}});
        let unsigned =
            |operator: &str, key: &str, value: Value| json!({"Principal": "*", "Condition": {operator: {key: value}}});
        for (overrides, is_blocked) in [
            (unsigned("StringEquals", "aws:userid", json!("anonymous")), true),
            (unsigned("StringEqualsIgnoreCase", "aws:PrincipalAccount", json!(["444455556666", "Anonymous"])), true),
            (json!({"Principal": "*"}), true),
            (json!({"Principal": {"AWS": ["444455556666", "*"]}}), true),
            (json!({"Principal": "*", "Effect": "Deny"}), false),
            (json!({"Principal": "*", "Condition": narrow}), false),
            (json!({}), false),
        ] {
            assert_eq!(
                code(overrides.clone(), block_all_public_access()),
                if is_blocked { "AccessDenied" } else { "" },
                "{overrides}"
            );
            assert_eq!(code(overrides.clone(), json!({})), "", "{overrides}");
        }
    }
}
