//! Secrets that RDS owns, with the passwords of master users. It makes and removes them; clients read and rotate them.

use crate::logins::NAME;
use crate::passwords::random;
use crate::prelude::*;
use crate::record::{RotationRecord, rotation_key, secret_key, value_key};
use crate::secrets::suffix;
use crate::versions::{CURRENT, Given};
use breakwater_build::boxed;
use breakwater_meta::records::from_stored;
use breakwater_meta::{MetaError, Op};
use breakwater_types::Scope;
use std::collections::BTreeMap;
use tokio::time::Instant;
use uuid::Uuid;

const OWNER: &str = "rds";
/// As AWS.
const ROTATED_DAYS: u32 = 7;
const DAY_S: i64 = 86_400;

/// A secret that waits to be written with what it is for.
pub struct Owned {
    pub arn: String,
    pub password: String,
    pub ops: Vec<Op>,
}

/// Its name, from its ARN.
fn name_of(arn: &str) -> Option<&str> {
    arn.splitn(7, ':').nth(6)?.rsplit_once('-').map(|(name, _)| name)
}

impl Context {
    /// For the master user of an instance.
    #[boxed]
    pub async fn create_managed(&self, call: &Call, user: &str, instance_arn: &str) -> Result<Owned, AwsError> {
        let (now, scope) = (self.clock.unix_ms(), &*call.scope);
        let mut record = SecretRecord {
            id: Uuid::new_v4(),
            name: format!("rds!db-{}", Uuid::new_v4()),
            suffix: suffix(),
            description: Some("The secret associated with the primary RDS DB instance".to_owned()),
            kms_key: None,
            created_unix_ms: now,
            changed_unix_ms: now,
            accessed_unix_s: None,
            deleted_unix_ms: None,
            due_unix_s: 0,
            tags: BTreeMap::from([("aws:rds:primaryDBInstanceArn".to_owned(), instance_arn.to_owned())]),
            policy: None,
            versions: vec![],
            owner: Some(OWNER.to_owned()),
        };
        let (arn, password) = (record.arn(scope), random());
        let text = json!({"username": user, "password": password}).to_string();
        let plain = Given { text: Some(text), binary: None }.encoded()?;
        let plain = plain.ok_or_else(|| AwsError::internal("a secret without a value"))?;
        let version = Uuid::new_v4().to_string();
        let sealed = self.seal(call, (scope, &record.id, &arn), None, version, &plain).await?;
        let mut ops = record.add(scope, &sealed, &[CURRENT.to_owned()])?;
        let rotation = RotationRecord {
            secret: record.id,
            arn: arn.clone(),
            function: scope.arn("lambda", &format!("function:{NAME}")),
            after_days: Some(ROTATED_DAYS),
            is_enabled: true,
            next_unix_s: now / 1_000 + i64::from(ROTATED_DAYS) * DAY_S,
            ..RotationRecord::default()
        };
        ops.extend([
            put(secret_key(scope, &record.name), &record)?,
            put(rotation_key(scope, &record.name), &rotation)?,
        ]);
        Ok(Owned { arn, password, ops })
    }

    /// What removes it with everything that belongs to it.
    #[boxed]
    pub async fn delete_managed(&self, scope: &Scope, arn: &str, deadline: Instant) -> Result<Vec<Op>, MetaError> {
        let Some(key) = name_of(arn).map(|name| secret_key(scope, name)) else { return Ok(vec![]) };
        let Some(found) = self.meta.get(&key, deadline).await? else { return Ok(vec![]) };
        let record: SecretRecord = from_stored(&found.value).map_err(MetaError::Invalid)?;
        let values = record.versions.iter().map(|version| value_key(scope, &record.id, &version.id));
        Ok(values.chain([rotation_key(scope, &record.name), key]).map(|key| Op::Delete { key }).collect())
    }

    /// What has it rotated now.
    #[boxed]
    pub async fn rotate_now(&self, call: &Call, arn: &str) -> Result<Vec<Op>, AwsError> {
        let at = name_of(arn).map(|name| rotation_key(&call.scope, name)).ok_or_else(not_found)?;
        let mut found = self.store().find::<RotationRecord>(call, at).await?.ok_or_else(not_found)?;
        if found.record.running.is_some() {
            return Ok(vec![]);
        }
        found.record.next_unix_s = self.clock.unix_s();
        Ok(vec![found.put()?])
    }
}

impl Secret {
    /// Refuses changes of what another service owns.
    pub fn must_be_customers(&self) -> Result<(), AwsError> {
        match &self.record.owner {
            None => Ok(()),
            Some(owner) => Err(invalid_request(format!(
                "You can't modify or delete a secret that is managed by another service: this one is {owner}'s."
            ))),
        }
    }
}
