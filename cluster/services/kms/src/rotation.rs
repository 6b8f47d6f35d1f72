//! GetKeyRotationStatus, EnableKeyRotation, DisableKeyRotation, RotateKeyOnDemand, ListKeyRotations. What is due is rotated
//! by [`crate::upkeep`].

use crate::keys::{KeyRequest, must_be_the_customers};
use crate::prelude::*;
use crate::shapes::material_id;
use breakwater_kms_contract::record::MaterialRecord;

const DAYS: u32 = 365;
/// AWS's, for one key.
const ON_DEMAND_MAX: usize = 25;

/// Only symmetric keys rotate.
fn must_rotate(key: &Key) -> Result<(), AwsError> {
    match key.record.spec {
        KeySpec::SymmetricDefault => Ok(()),
        _ => Err(AwsError::client("UnsupportedOperationException", "")),
    }
}

pub struct GetKeyRotationStatus;

impl OnKey for GetKeyRotationStatus {
    type Request = KeyRequest;
    const NAME: &'static str = "GetKeyRotationStatus";
    const ACTION: &'static str = "kms:GetKeyRotationStatus";
    const ACCESS: Access = Access::Read;

    fn key(request: &KeyRequest) -> &str {
        &request.key_id
    }

    async fn handle(_: &Arc<Context>, _: &Call, key: Arc<Key>, _: KeyRequest) -> Result<Value, AwsError> {
        must_rotate(&key)?;
        let record = &key.record;
        let is_on = record.rotation_days > 0 && record.deletion_unix_s.is_none();
        let mut answer = json!({"KeyId": record.id, "KeyRotationEnabled": is_on});
        if is_on {
            answer["RotationPeriodInDays"] = record.rotation_days.into();
            answer["NextRotationDate"] = record.next_rotation_unix_s.into();
        }
        Ok(answer)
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
    type Request = EnableRequest;
    const NAME: &'static str = "EnableKeyRotation";
    const ACTION: &'static str = "kms:EnableKeyRotation";
    const ACCESS: Access = Access::Write;

    fn key(request: &EnableRequest) -> &str {
        &request.key_id
    }

    fn conditions(request: &EnableRequest, keys: &mut ConditionKeys) {
        if let Some(days) = request.rotation_period_in_days {
            keys.set("kms:RotationPeriodInDays", days.to_string().as_str());
        }
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, request: EnableRequest) -> Result<Value, AwsError> {
        must_rotate(&key)?;
        must_be_the_customers(&key)?;
        key.must_be_enabled()?;
        let now = ctx.clock.unix_s();
        ctx.change_key(call, &key, |record| {
            let days = request.rotation_period_in_days.unwrap_or(match record.rotation_days {
                0 => DAYS,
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
    type Request = KeyRequest;
    const NAME: &'static str = "DisableKeyRotation";
    const ACTION: &'static str = "kms:DisableKeyRotation";
    const ACCESS: Access = Access::Write;

    fn key(request: &KeyRequest) -> &str {
        &request.key_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, _: KeyRequest) -> Result<Value, AwsError> {
        must_rotate(&key)?;
        must_be_the_customers(&key)?;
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
    type Request = KeyRequest;
    const NAME: &'static str = "RotateKeyOnDemand";
    const ACTION: &'static str = "kms:RotateKeyOnDemand";
    const ACCESS: Access = Access::Write;

    fn key(request: &KeyRequest) -> &str {
        &request.key_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, key: Arc<Key>, _: KeyRequest) -> Result<Value, AwsError> {
        must_rotate(&key)?;
        must_be_the_customers(&key)?;
        key.must_be_enabled()?;
        if key.record.materials.iter().filter(|material| material.on_demand).count() >= ON_DEMAND_MAX {
            let message = format!("{} was rotated on demand {ON_DEMAND_MAX} times, which is the limit.", key.arn);
            return Err(AwsError::client("LimitExceededException", message));
        }
        let number = key.record.materials.len() as u32;
        let (sealed, _) = ctx.keys.generate(key.record.id, number, key.record.spec, call.deadline).await?;
        let material = MaterialRecord { sealed, since_unix_s: ctx.clock.unix_s(), on_demand: true };
        ctx.change_key(call, &key, |record| {
            // It is sealed for this number alone.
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
    type Request = ListRequest;
    const NAME: &'static str = "ListKeyRotations";
    const ACTION: &'static str = "kms:ListKeyRotations";
    const ACCESS: Access = Access::Read;

    fn key(request: &ListRequest) -> &str {
        &request.key_id
    }

    async fn handle(_: &Arc<Context>, _: &Call, key: Arc<Key>, request: ListRequest) -> Result<Value, AwsError> {
        must_rotate(&key)?;
        let with_first = request.include_key_material.as_deref() == Some("ALL_KEY_MATERIAL");
        let newest = key.record.materials.len().saturating_sub(1);
        let all = key.record.materials.iter().enumerate().filter(|(number, _)| with_first || *number > 0);
        let shown = all.map(|(number, material)| {
            let mut shown = json!({
                "KeyId": key.record.id,
                "KeyMaterialId": material_id(material),
                "KeyMaterialState": if number == newest { "CURRENT" } else { "NON_CURRENT" },
            });
            if number > 0 {
                shown["RotationDate"] = material.since_unix_s.into();
                shown["RotationType"] = if material.on_demand { "ON_DEMAND" } else { "AUTOMATIC" }.into();
            }
            (format!("{number:08}"), shown)
        });
        page("Rotations", shown.collect(), request.marker.as_deref(), request.limit)
    }
}
