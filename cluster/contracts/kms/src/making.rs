//! New keys, and those that AWS's services have for themselves.

use crate::keys::{Key, Keys, unexpected};
use crate::message::{KmsRequest, KmsResponse};
use crate::record::{AliasRecord, KeyRecord, MaterialRecord, alias_key, key_key};
use crate::spec::{KeySpec, KeyUsage};
use breakwater_aws::AwsError;
use breakwater_build::boxed;
use breakwater_meta::records::to_stored;
use breakwater_meta::{Compare, Op, Txn};
use breakwater_types::AccountId;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

/// The services that have keys of their own here, each as `alias/aws/SERVICE`.
pub const SERVICES: &[&str] = &["dynamodb", "ebs", "elasticache", "rds", "s3", "secretsmanager", "sns", "ssm"];

const ROTATION_DAYS: u32 = 365;
/// How long this node waits to hear of a key that was just made.
const HEARD: Duration = Duration::from_secs(2);

/// As AWS makes it: the account's IAM policies decide.
pub fn default_policy(account: &AccountId) -> String {
    let statement = json!({
        "Sid": "Enable IAM User Permissions",
        "Effect": "Allow",
        "Principal": {"AWS": format!("arn:aws:iam::{account}:root")},
        "Action": "kms:*",
        "Resource": "*",
    });
    json!({"Version": "2012-10-17", "Id": "key-default-1", "Statement": [statement]}).to_string()
}

/// Only the service itself uses its key; others may look at it.
fn policy_of_service(account: &AccountId, service: &str) -> String {
    let statement = json!({
        "Sid": "Allow direct access to key metadata to the account",
        "Effect": "Allow",
        "Principal": {"AWS": format!("arn:aws:iam::{account}:root")},
        "Action": ["kms:Describe*", "kms:Get*", "kms:List*", "kms:RevokeGrant"],
        "Resource": "*",
    });
    json!({"Version": "2012-10-17", "Id": format!("auto-{service}-2"), "Statement": [statement]}).to_string()
}

impl Keys {
    /// New material for a key: sealed, and its public half.
    #[boxed]
    pub async fn generate(
        &self,
        id: Uuid,
        number: u32,
        spec: KeySpec,
        deadline: Instant,
    ) -> Result<(Vec<u8>, Vec<u8>), AwsError> {
        match self.nodes.ask(&KmsRequest::Generate { key: *id.as_bytes(), number, spec }, deadline).await? {
            KmsResponse::Generated { sealed, public } => Ok((sealed, public)),
            other => Err(unexpected(&other)),
        }
    }

    /// A record with its first material, and without a policy.
    #[boxed]
    pub async fn new_key(&self, spec: KeySpec, usage: KeyUsage, deadline: Instant) -> Result<KeyRecord, AwsError> {
        let id = Uuid::new_v4();
        let (sealed, public) = self.generate(id, 0, spec, deadline).await?;
        Ok(KeyRecord {
            id,
            created_unix_ms: self.clock.unix_ms(),
            spec,
            usage,
            description: String::new(),
            policy: String::new(),
            is_enabled: true,
            deletion_unix_s: None,
            service: None,
            tags: BTreeMap::new(),
            materials: vec![MaterialRecord { sealed, since_unix_s: self.clock.unix_s(), on_demand: false }],
            public,
            rotation_days: 0,
            next_rotation_unix_s: 0,
        })
    }

    /// The key that an AWS service has in an account, made when it is first needed.
    #[boxed]
    pub async fn of_service(
        &self,
        account: &AccountId,
        service: &str,
        deadline: Instant,
    ) -> Result<Arc<Key>, AwsError> {
        let name = format!("aws/{service}");
        let known = || self.alias(account, &name).and_then(|alias| self.get(account, &alias.key));
        if let Some(key) = known() {
            return Ok(key);
        }
        let mut key = self.new_key(KeySpec::SymmetricDefault, KeyUsage::EncryptDecrypt, deadline).await?;
        key.service = Some(service.to_owned());
        key.description = format!("Default key that protects my {service} data when no other key is defined");
        key.policy = policy_of_service(account, service);
        key.rotation_days = ROTATION_DAYS;
        key.next_rotation_unix_s = self.clock.unix_s() + i64::from(ROTATION_DAYS) * 86_400;
        let now = self.clock.unix_ms();
        let alias = AliasRecord { key: key.id, created_unix_ms: now, updated_unix_ms: now };
        let at = alias_key(account, &name);
        let success = vec![
            Op::put(at.clone(), to_stored(&alias).map_err(AwsError::internal)?),
            Op::put(key_key(account, &key.id), to_stored(&key).map_err(AwsError::internal)?),
        ];
        // Where another node was faster, its key is the service's.
        let txn = Txn { compares: vec![Compare::Absent(at)], success, failure: vec![] };
        let written = self.meta.txn(txn, deadline).await.map_err(AwsError::unavailable)?;
        self.mirror.wait_for(written.revision, deadline.min(Instant::now() + HEARD)).await;
        known().ok_or_else(|| AwsError::unavailable("this node hasn't heard of a key that was just made"))
    }
}
