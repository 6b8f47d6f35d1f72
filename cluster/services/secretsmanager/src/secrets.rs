//! CreateSecret, DescribeSecret, UpdateSecret, ListSecrets.

use crate::on_secret::{CONDITION_KEYS, KEY_ACTIONS, right};
use crate::prelude::*;
use crate::record::{RotationRecord, rotations_prefix, secret_key, secrets_prefix};
use crate::tags::{add_tags, shown_tags};
use crate::versions::{Given, version_id};
use breakwater_aws::Part;
use breakwater_kms_contract::Key;
use breakwater_meta::Compare;
use breakwater_resources::{Page, request_tags, tagging};
use std::collections::BTreeMap;
use uuid::Uuid;

const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";

pub fn suffix() -> String {
    (0..6).map(|_| char::from(LETTERS[rand::random_range(0..LETTERS.len())])).collect()
}

fn must_be_name(name: &str) -> Result<(), AwsError> {
    let is_plain = |b: u8| b.is_ascii_alphanumeric() || b"-/_+=.@!".contains(&b);
    match name.bytes().all(is_plain) && !name.is_empty() {
        true => Ok(()),
        false => Err(AwsError::validation(
            "Invalid name. Must be a valid name containing alphanumeric characters, or any of the following: -/_+=.@!",
        )),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    name: String,
    client_request_token: Option<String>,
    description: Option<String>,
    kms_key_id: Option<String>,
    secret_binary: Option<Blob>,
    secret_string: Option<String>,
    tags: Option<Vec<Tag>>,
    add_replica_regions: Option<Vec<Value>>,
    /// Of `kms_key_id`.
    #[serde(skip)]
    key: Option<Arc<Key>>,
}

pub struct CreateSecret;

impl Operation for CreateSecret {
    type Context = Context;
    type Request = CreateRequest;
    type Response = Value;
    const NAME: &'static str = "CreateSecret";
    const ACTION: &'static str = "secretsmanager:CreateSecret";
    const ACCESS: Access = Access::Write;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "secret";
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;
    const FURTHER_ACTIONS: &'static [&'static str] =
        &["kms:Decrypt", "kms:GenerateDataKey", "secretsmanager:TagResource"];

    fn validate(_call: &Call, request: &CreateRequest) -> Result<(), AwsError> {
        must_be_name(&request.name)?;
        if request.add_replica_regions.as_ref().is_some_and(|regions| !regions.is_empty()) {
            return Err(invalid_parameter("Replicas in other Regions are not available in this region yet."));
        }
        add_tags(&mut BTreeMap::new(), request.tags.as_deref().unwrap_or_default())
    }

    fn conditions(_ctx: &Context, _call: &Call, request: &CreateRequest, keys: &mut ConditionKeys) {
        request_tags(keys, request.tags.as_deref());
        keys.set("secretsmanager:Name", request.name.as_str());
        if let Some(description) = &request.description {
            keys.set("secretsmanager:Description", description.as_str());
        }
        if let Some(key) = &request.kms_key_id {
            keys.set("secretsmanager:KmsKeyId", key.as_str());
        }
    }

    fn further_actions(request: &CreateRequest) -> Vec<&'static str> {
        tagging("secretsmanager:TagResource", request.tags.as_deref())
    }

    async fn prepare(ctx: &Arc<Context>, call: &Call, request: &mut CreateRequest) -> Result<(), AwsError> {
        request.key = ctx.customers_key(call, &call.principal.account, request.kms_key_id.as_deref()).await?;
        Ok(())
    }

    fn parts<'r>(_ctx: &Context, call: &Call, request: &'r CreateRequest) -> Vec<Part<'r>> {
        let Some(key) = &request.key else { return vec![] };
        KEY_ACTIONS.iter().filter_map(|action| right(key, action, call, None)).collect()
    }

    /// The six characters behind the name aren't known yet.
    fn resources(_ctx: &Context, call: &Call, request: &CreateRequest) -> Vec<Arn> {
        vec![Arn::raw(call.scope.arn("secretsmanager", &format!("secret:{}-??????", request.name)))]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let now = ctx.clock.unix_ms();
        let (scope, at) = (&*call.scope, secret_key(&call.scope, &request.name));
        let mut record = SecretRecord {
            id: Uuid::new_v4(),
            name: request.name,
            suffix: suffix(),
            description: request.description,
            kms_key: request.kms_key_id,
            created_unix_ms: now,
            changed_unix_ms: now,
            accessed_unix_s: None,
            deleted_unix_ms: None,
            due_unix_s: 0,
            tags: BTreeMap::new(),
            policy: None,
            versions: vec![],
            owner: None,
        };
        add_tags(&mut record.tags, request.tags.as_deref().unwrap_or_default())?;
        let arn = record.arn(scope);
        let mut response = json!({"ARN": arn, "Name": record.name});
        let plain = Given { text: request.secret_string, binary: request.secret_binary }.encoded()?;
        // A repeated request finds what it made.
        if let Some(known) = ctx.store().find::<SecretRecord>(call, at.clone()).await? {
            let secret = Secret { scope: scope.clone(), arn: known.record.arn(scope), record: known.record };
            if let (Some(plain), Some(token), None) =
                (&plain, &request.client_request_token, secret.record.deleted_unix_ms)
                && ctx.is_repeated(call, &secret, token, plain).await?
            {
                return Ok(json!({"ARN": secret.arn, "Name": secret.record.name, "VersionId": token}));
            }
        }
        let mut ops = Vec::new();
        if let Some(plain) = &plain {
            let version = version_id(request.client_request_token);
            response["VersionId"] = version.as_str().into();
            let of = (scope, &record.id, arn.as_str());
            let sealed = ctx.seal(call, of, record.kms_key.as_deref(), version, plain).await?;
            ops = record.add(scope, &sealed, &[])?;
        }
        ops.push(put(at.clone(), &record)?);
        ctx.commit(call, || async {
            if let Some(known) = ctx.store().find::<SecretRecord>(call, at.clone()).await? {
                return Err(match known.record.deleted_unix_ms {
                    Some(_) => invalid_request(
                        "You can't create this secret because a secret with this name is already scheduled for deletion.",
                    ),
                    None => {
                        let message = format!(
                            "The operation failed because the secret {} already exists.",
                            known.record.name
                        );
                        AwsError::client("ResourceExistsException", message)
                    }
                });
            }
            Ok(Change { compares: vec![Compare::Absent(at.clone())], ops: ops.clone(), response: response.clone() })
        })
        .await
    }
}

fn day(unix_s: i64) -> i64 {
    unix_s.div_euclid(86_400) * 86_400
}

impl SecretRecord {
    /// Whether it was read today already.
    pub fn is_read_today(&self, now: i64) -> bool {
        self.accessed_unix_s == Some(day(now))
    }

    pub fn read_today(&mut self, now: i64) {
        self.accessed_unix_s = Some(day(now));
    }
}

/// `stages` is how the response calls the labels by version.
fn described(secret: &Secret, stages: &str) -> Value {
    let record = &secret.record;
    let mut shown = json!({
        "ARN": secret.arn,
        "Name": record.name,
        "CreatedDate": seconds(record.created_unix_ms),
        "LastChangedDate": seconds(record.changed_unix_ms),
    });
    if let Some(description) = &record.description {
        shown["Description"] = description.as_str().into();
    }
    if let Some(owner) = &record.owner {
        shown["OwningService"] = owner.as_str().into();
    }
    if let Some(key) = &record.kms_key {
        shown["KmsKeyId"] = key.as_str().into();
    }
    if let Some(accessed) = record.accessed_unix_s {
        shown["LastAccessedDate"] = accessed.into();
    }
    if let Some(deleted) = record.deleted_unix_ms {
        shown["DeletedDate"] = seconds(deleted);
    }
    if !record.tags.is_empty() {
        shown["Tags"] = shown_tags(&record.tags);
    }
    let staged = record.versions.iter().filter(|version| !version.stages.is_empty());
    let labels: BTreeMap<&String, &Vec<String>> = staged.map(|version| (&version.id, &version.stages)).collect();
    if !labels.is_empty() {
        shown[stages] = json!(labels);
    }
    shown
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SecretRequest {
    pub secret_id: String,
}

pub struct DescribeSecret;

impl OnSecret for DescribeSecret {
    type Request = SecretRequest;
    const NAME: &'static str = "DescribeSecret";
    const ACTION: &'static str = "secretsmanager:DescribeSecret";
    const ACCESS: Access = Access::Read;

    fn id(request: &SecretRequest) -> &str {
        &request.secret_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, secret: Secret, _: SecretRequest) -> Result<Value, AwsError> {
        let mut shown = described(&secret, "VersionIdsToStages");
        if let Some(rotation) = ctx.rotation(call, &secret).await? {
            rotation.record.show(&mut shown);
        }
        Ok(shown)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateRequest {
    secret_id: String,
    client_request_token: Option<String>,
    description: Option<String>,
    kms_key_id: Option<String>,
    secret_binary: Option<Blob>,
    secret_string: Option<String>,
}

pub struct UpdateSecret;

impl OnSecret for UpdateSecret {
    type Request = UpdateRequest;
    const NAME: &'static str = "UpdateSecret";
    const ACTION: &'static str = "secretsmanager:UpdateSecret";
    const ACCESS: Access = Access::Write;
    const USES_KEY: UsesKey = UsesKey::Seals;

    fn id(request: &UpdateRequest) -> &str {
        &request.secret_id
    }

    fn kms_key(request: &UpdateRequest) -> Option<&str> {
        request.kms_key_id.as_deref()
    }

    fn conditions(request: &UpdateRequest, keys: &mut ConditionKeys) {
        if let Some(description) = &request.description {
            keys.set("secretsmanager:Description", description.as_str());
        }
        if let Some(key) = &request.kms_key_id {
            keys.set("secretsmanager:KmsKeyId", key.as_str());
        }
    }

    async fn handle(
        ctx: &Arc<Context>,
        call: &Call,
        secret: Secret,
        request: UpdateRequest,
    ) -> Result<Value, AwsError> {
        secret.must_not_be_deleted()?;
        secret.must_be_customers()?;
        let key = request.kms_key_id.as_deref().or(secret.record.kms_key.as_deref());
        let mut response = named(&secret);
        let plain = Given { text: request.secret_string, binary: request.secret_binary }.encoded()?;
        let mut sealed = None;
        if let Some(plain) = &plain {
            let version = version_id(request.client_request_token);
            response["VersionId"] = version.as_str().into();
            if !ctx.is_repeated(call, &secret, &version, plain).await? {
                let of = (&secret.scope, &secret.record.id, secret.arn.as_str());
                sealed = Some(ctx.seal(call, of, key, version, plain).await?);
            }
        }
        let now = ctx.clock.unix_ms();
        ctx.change(call, &secret, |record| {
            if let Some(description) = &request.description {
                record.description = Some(description.clone());
            }
            if let Some(key) = &request.kms_key_id {
                record.kms_key = Some(key.clone()).filter(|key| key != "alias/aws/secretsmanager");
            }
            record.changed_unix_ms = now;
            let ops = match &sealed {
                Some(sealed) => record.add(&secret.scope, sealed, &[crate::versions::CURRENT.to_owned()])?,
                None => vec![],
            };
            Ok((response.clone(), ops))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Filter {
    key: Option<String>,
    values: Option<Vec<String>>,
}

impl Filter {
    /// Any of its values is enough; one behind `!` must not be there.
    pub fn matches(&self, secret: &SecretRecord) -> bool {
        let words = |text: &str, value: &str| {
            let value = value.to_lowercase();
            let begins = |text: &str| text.to_lowercase().starts_with(&value);
            text.split(|c: char| !c.is_alphanumeric()).any(begins) || begins(text)
        };
        let has = |value: &str| {
            let description = secret.description.as_deref().unwrap_or_default();
            let tag_key = || secret.tags.keys().any(|key| key.starts_with(value));
            let tag_value = || secret.tags.values().any(|tag| tag.starts_with(value));
            match self.key.as_deref() {
                Some("name") => secret.name.starts_with(value),
                Some("description") => words(description, value),
                Some("tag-key") => tag_key(),
                Some("tag-value") => tag_value(),
                Some("all") => words(&secret.name, value) || words(description, value) || tag_key() || tag_value(),
                _ => false,
            }
        };
        let values = self.values.as_deref().unwrap_or_default();
        values.iter().any(|value| match value.strip_prefix('!') {
            Some(value) => !has(value),
            None => has(value),
        })
    }
}

impl Context {
    /// All secrets of the account that fit, in the order of their names.
    pub async fn all(&self, call: &Call, filters: &[Filter]) -> Result<Vec<Secret>, AwsError> {
        let scope = &*call.scope;
        let all = self.store().all::<SecretRecord>(call, &secrets_prefix(scope)).await?;
        let fits = |record: &SecretRecord| filters.iter().all(|filter| filter.matches(record));
        let found = all.into_iter().filter(fits);
        Ok(found.map(|record| Secret { scope: scope.clone(), arn: record.arn(scope), record }).collect())
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    include_planned_deletion: Option<bool>,
    max_results: Option<usize>,
    next_token: Option<String>,
    filters: Option<Vec<Filter>>,
    sort_order: Option<String>,
}

pub struct ListSecrets;

pub fn invalid_token() -> AwsError {
    AwsError::client("InvalidNextTokenException", "The NextToken value is not valid.")
}

impl Operation for ListSecrets {
    type Context = Context;
    type Request = ListRequest;
    type Response = Value;
    const NAME: &'static str = "ListSecrets";
    const ACTION: &'static str = "secretsmanager:ListSecrets";
    const ACCESS: Access = Access::List;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "*";

    fn resources(_ctx: &Context, _call: &Call, _request: &ListRequest) -> Vec<Arn> {
        vec![Arn::raw("*".to_owned())]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let all = ctx.all(call, request.filters.as_deref().unwrap_or_default()).await?;
        let with_deleted = request.include_planned_deletion.unwrap_or(false);
        let mut shown: Vec<&Secret> =
            all.iter().filter(|secret| with_deleted || secret.record.deleted_unix_ms.is_none()).collect();
        // By when they were made, the newest first; the token has the place.
        shown.sort_by_key(|secret| (secret.record.created_unix_ms, secret.record.name.clone()));
        if request.sort_order.as_deref() != Some("asc") {
            shown.reverse();
        }
        let rotations = ctx.store().all::<RotationRecord>(call, &rotations_prefix(&call.scope)).await?;
        let numbered = shown.into_iter().enumerate().map(|(n, secret)| (format!("{n:08}"), secret));
        let page = Page::of(numbered.collect(), request.next_token.as_deref(), request.max_results.unwrap_or(100));
        let page = page.ok_or_else(invalid_token)?;
        let describe = |secret: &&Secret| {
            let mut description = described(secret, "SecretVersionsToStages");
            if let Some(rotation) = rotations.iter().find(|rotation| rotation.secret == secret.record.id) {
                rotation.show(&mut description);
            }
            description
        };
        let mut response = json!({"SecretList": page.items.iter().map(describe).collect::<Value>()});
        if let Some(next) = page.next {
            response["NextToken"] = next.into();
        }
        Ok(response)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_checked_in_awss_words() {
        assert!(must_be_name("Valid/_+=.@-Name!").is_ok());
        for bad in ["", "Inv Name", "ü", "a:b"] {
            assert!(must_be_name(bad).is_err(), "{bad}");
        }
        assert!((suffix().len(), suffix()) != (6, suffix()));
    }
}
