//! GetKeyRotationStatus, EnableKeyRotation, DisableKeyRotation, RotateKeyOnDemand, ListKeyRotations.
//! [`crate::tasks::RotateKeys`] performs automatic rotations.

use crate::keys::{KeyRequest, must_be_customer_managed};
use crate::prelude::*;
use crate::shapes::material_id;
use breakwater_kms_contract::record::MaterialRecord;

const DEFAULT_PERIOD_DAYS: u32 = 365;
/// AWS's quota for one key.
const ON_DEMAND_MAX: usize = 25;

/// Only symmetric keys rotate.
fn must_support_rotation(key: &Key) -> Result<(), AwsError> {
    match key.record.spec {
        KeySpec::SymmetricDefault => Ok(()),
        _ => Err(AwsError::client("UnsupportedOperationException", "")),
    }
}

pub struct GetKeyRotationStatus;

impl OnKey for GetKeyRotationStatus {
    key_operation!(GetKeyRotationStatus, KeyRequest, Access::Read);
    const CROSS_ACCOUNT: bool = true;

    async fn handle(_: &Arc<Context>, _: &Call, key: Arc<Key>, _: KeyRequest) -> Result<Value, AwsError> {
        must_support_rotation(&key)?;
        let record = &key.record;
        let is_enabled = record.rotation_days > 0 && record.deletion_unix_s.is_none();
        let mut response = json!({"KeyId": record.id, "KeyRotationEnabled": is_enabled});
        if is_enabled {
            response["RotationPeriodInDays"] = record.rotation_days.into();
            response["NextRotationDate"] = record.next_rotation_unix_s.into();
        }
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct EnableRequest {
    key_id: String,
    rotation_period_in_days: Option<u32>,
}

pub struct EnableKeyRotation;

impl OnKey for EnableKeyRotation {
    key_operation!(EnableKeyRotation, EnableRequest, Access::Write);
    const CONDITION_KEYS: &'static [&'static str] = &["kms:RotationPeriodInDays"];

    fn conditions(request: &EnableRequest, keys: &mut ConditionKeys) {
        if let Some(days) = request.rotation_period_in_days {
            keys.set("kms:RotationPeriodInDays", days.to_string().as_str());
        }
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: EnableRequest) -> Result<Value, AwsError> {
        must_support_rotation(&key)?;
        must_be_customer_managed(&key)?;
        key.must_be_enabled()?;
        let now = ctx.clock.unix_s();
        ctx.change_key(call, &key, |record| {
            let days = request.rotation_period_in_days.unwrap_or(match record.rotation_days {
                0 => DEFAULT_PERIOD_DAYS,
                days => days,
            });
            if record.rotation_days != days {
                record.rotation_days = days;
                record.next_rotation_unix_s = now + i64::from(days) * 86_400;
            }
            Ok(json!({}))
        })
        .await
    }
}

pub struct DisableKeyRotation;

impl OnKey for DisableKeyRotation {
    key_operation!(DisableKeyRotation, KeyRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, _: KeyRequest) -> Result<Value, AwsError> {
        must_support_rotation(&key)?;
        must_be_customer_managed(&key)?;
        key.must_be_enabled()?;
        ctx.change_key(call, &key, |record| {
            record.rotation_days = 0;
            Ok(json!({}))
        })
        .await
    }
}

pub struct RotateKeyOnDemand;

impl OnKey for RotateKeyOnDemand {
    key_operation!(RotateKeyOnDemand, KeyRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, _: KeyRequest) -> Result<Value, AwsError> {
        must_support_rotation(&key)?;
        must_be_customer_managed(&key)?;
        key.must_be_enabled()?;
        if key.record.materials.iter().filter(|material| material.on_demand).count() >= ON_DEMAND_MAX {
            let message = format!("{} was rotated on demand {ON_DEMAND_MAX} times, which is the limit.", key.arn);
            return Err(AwsError::client("LimitExceededException", message));
        }
        let number = key.record.materials.len() as u32;
        let (sealed, _) = ctx.keys.generate(key.record.id, number, key.record.spec, call.deadline).await?;
        let material = MaterialRecord { sealed, since_unix_s: ctx.clock.unix_s(), on_demand: true };
        ctx.change_key(call, &key, |record| {
            // The material is sealed for this number, and is unusable under any other.
            if record.materials.len() != number as usize {
                let message = format!("{} is being rotated.", key.arn);
                return Err(AwsError::client("ConflictException", message));
            }
            record.materials.push(material.clone());
            Ok(json!({"KeyId": key.record.id}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    key_id: String,
    include_key_material: Option<String>,
    limit: Option<usize>,
    marker: Option<String>,
}

pub struct ListKeyRotations;

impl OnKey for ListKeyRotations {
    key_operation!(ListKeyRotations, ListRequest, Access::Read);

    async fn handle(_: &Arc<Context>, _: &Call, key: Arc<Key>, request: ListRequest) -> Result<Value, AwsError> {
        must_support_rotation(&key)?;
        let with_first = request.include_key_material.as_deref() == Some("ALL_KEY_MATERIAL");
        let newest = key.record.materials.len().saturating_sub(1);
        let all = key.record.materials.iter().enumerate().filter(|(number, _)| with_first || *number > 0);
        let items = all.map(|(number, material)| {
            let mut description = json!({
                "KeyId": key.record.id,
                "KeyMaterialId": material_id(material),
                "KeyMaterialState": if number == newest { "CURRENT" } else { "NON_CURRENT" },
            });
            if number > 0 {
                description["RotationDate"] = material.since_unix_s.into();
                description["RotationType"] = if material.on_demand { "ON_DEMAND" } else { "AUTOMATIC" }.into();
            }
            (format!("{number:08}"), description)
        });
        page("Rotations", items.collect(), request.marker.as_deref(), request.limit)
    }
}
