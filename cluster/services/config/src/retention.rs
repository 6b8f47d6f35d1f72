//! The retention configuration: how long configuration items are stored. An account has one in each Region.

use crate::prelude::*;
use crate::recorder::DEFAULT_NAME;
use breakwater_meta::MetaError;
use breakwater_types::Scope;
use serde::Serialize;

const DAY_MS: i64 = 86_400_000;

#[derive(Serialize, Deserialize)]
struct Retention {
    days: u32,
}

impl Retention {
    fn describe(&self) -> Value {
        json!({"Name": DEFAULT_NAME, "RetentionPeriodInDays": self.days})
    }
}

fn key(scope: &Scope) -> Vec<u8> {
    format!("{}/config/retention", scope.key_prefix()).into_bytes()
}

pub async fn period_ms(ctx: &Context, scope: &Scope) -> Result<Option<i64>, MetaError> {
    Ok(ctx.read::<Retention>(key(scope)).await?.map(|stored| i64::from(stored.record.days) * DAY_MS))
}

/// Returns the account's configuration. It fails if one of the names isn't its name.
async fn find(ctx: &Context, call: &Call, names: &[String]) -> Result<Option<Versioned<Retention>>, AwsError> {
    let stored = ctx.store().find(call, key(&call.scope)).await?;
    match names.iter().find(|name| stored.is_none() || *name != DEFAULT_NAME) {
        Some(name) => {
            let message = format!("Cannot find retention configuration with the specified name '{name}'.");
            Err(error("NoSuchRetentionConfigurationException", message))
        }
        None => Ok(stored),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRequest {
    retention_period_in_days: u32,
}

pub struct PutRetentionConfiguration;

impl ResourceOperation for PutRetentionConfiguration {
    operation!(PutRetentionConfiguration, PutRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PutRequest) -> Result<Value, AwsError> {
        if !ctx.has_recovery_format() {
            let message = "Retention configurations are available once the Region's upgrade is complete.";
            return Err(error("InvalidParameterValueException", message));
        }
        let retention = Retention { days: request.retention_period_in_days };
        let plan = || async {
            let response = json!({"RetentionConfiguration": retention.describe()});
            Ok(Change { compares: vec![], ops: vec![put(key(&call.scope), &retention)?], response })
        };
        ctx.commit(call, plan).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(default)]
    retention_configuration_names: Vec<String>,
    next_token: Option<String>,
}

pub struct DescribeRetentionConfigurations;

impl ResourceOperation for DescribeRetentionConfigurations {
    operation!(DescribeRetentionConfigurations, DescribeRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        // There is never a second page.
        if request.next_token.is_some_and(|token| !token.is_empty()) {
            return Err(API.invalid_token());
        }
        let stored = find(ctx, call, &request.retention_configuration_names).await?;
        Ok(json!({"RetentionConfigurations": Vec::from_iter(stored.map(|stored| stored.record.describe()))}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    retention_configuration_name: String,
}

pub struct DeleteRetentionConfiguration;

impl ResourceOperation for DeleteRetentionConfiguration {
    operation!(DeleteRetentionConfiguration, DeleteRequest, Access::Write);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let names = [request.retention_configuration_name];
        let plan = || async {
            let stored = find(ctx, call, &names).await?;
            let (compares, ops) = stored.iter().map(|stored| (stored.unchanged(), stored.delete())).unzip();
            Ok(Change { compares, ops, response: json!({}) })
        };
        ctx.commit(call, plan).await
    }
}
