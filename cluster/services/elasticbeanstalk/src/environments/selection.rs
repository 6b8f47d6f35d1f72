//! How requests name an environment, and how policies do.

use super::record::{self, Environment};
use crate::errors::{invalid, missing_parameter};
use crate::{Context, names};
use breakwater_aws::{Arn, AwsError, Call};
use breakwater_meta::Op;
use breakwater_resources::{Change, Location, Record, ResourceKind, ServiceContext, Tagged, Tags, Versioned};
use serde::Deserialize;
use serde_json::Value;

/// It takes an environment's name, or `APPLICATION/NAME` for one that needn't exist.
pub const ENVIRONMENT: ResourceKind = ResourceKind {
    key_prefix: |_, scope| record::prefix(scope),
    not_found: |name| invalid(format!("No Environment found for EnvironmentName = '{name}'.")),
    ..names::kind::<Environment>("environment")
};
pub const ENVIRONMENT_BY_ID: ResourceKind = ResourceKind {
    word: "environment by id",
    not_found: |id| invalid(format!("No Environment found for EnvironmentId = '{id}'.")),
    ..ENVIRONMENT
};

impl Record for Environment {
    const KIND: ResourceKind = ENVIRONMENT;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for Environment {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

impl Environment {
    pub fn arn(&self) -> Arn {
        ENVIRONMENT.arn(&self.scope, &names::nested(&self.application, &self.name))
    }
}

async fn find_by_name(ctx: &Context, call: &Call, name: &str) -> Result<Option<Versioned<Environment>>, AwsError> {
    ctx.store().find(call, record::key(&call.scope, name)).await
}

/// Finds an environment that isn't terminated.
pub async fn find_by_id(ctx: &Context, call: &Call, id: &str) -> Result<Option<Versioned<Environment>>, AwsError> {
    let Some(found) = ctx.all::<Environment>(call).await?.into_iter().find(|one| one.id == id) else { return Ok(None) };
    Ok(find_by_name(ctx, call, &found.name).await?.filter(|stored| stored.record.id == id))
}

pub async fn locate(ctx: &Context, call: &Call, kind: ResourceKind, name: &str) -> Result<Location, AwsError> {
    let found = if kind == ENVIRONMENT {
        let (application, own) =
            name.split_once('/').map_or((None, name), |(application, own)| (Some(application), own));
        let found = find_by_name(ctx, call, own).await?;
        found.filter(|stored| application.is_none_or(|application| stored.record.application == application))
    } else {
        match find_by_id(ctx, call, name).await? {
            None => ctx.store().find(call, record::terminated_key(&call.scope, name)).await?,
            live => live,
        }
    };
    Ok(match found {
        Some(Versioned { key, record, .. }) => Location { key, arn: record.arn() },
        None => {
            let path =
                if kind == ENVIRONMENT && name.contains('/') { name.to_owned() } else { names::nested("*", name) };
            // No record is stored under the prefix itself.
            Location { key: record::prefix(&call.scope), arn: ENVIRONMENT.arn(&call.scope, &path) }
        }
    })
}

/// Changes an environment, and returns further writes and the response.
type Edit<'e> = &'e (dyn Fn(&mut Environment) -> Result<(Vec<Op>, Value), AwsError> + Sync);

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Selection {
    pub environment_id: Option<String>,
    pub environment_name: Option<String>,
}

impl Selection {
    pub fn resources(&self) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        match (&self.environment_id, &self.environment_name) {
            (Some(id), _) => Ok(vec![(ENVIRONMENT_BY_ID, id)]),
            (None, Some(name)) => Ok(vec![(ENVIRONMENT, name)]),
            (None, None) => Err(missing_parameter("Specify either EnvironmentId or EnvironmentName.".to_owned())),
        }
    }

    /// If the request has both an id and a name, they must be of the same environment.
    pub async fn get(&self, ctx: &Context, call: &Call) -> Result<Versioned<Environment>, AwsError> {
        let name = self.environment_name.as_deref();
        let Some(id) = &self.environment_id else {
            let name = name.unwrap_or_default();
            return find_by_name(ctx, call, name).await?.ok_or_else(|| (ENVIRONMENT.not_found)(name));
        };
        let found =
            find_by_id(ctx, call, id).await?.filter(|stored| name.is_none_or(|name| stored.record.name == name));
        found.ok_or_else(|| (ENVIRONMENT_BY_ID.not_found)(id))
    }

    pub async fn update(&self, ctx: &Context, call: &Call, change: Edit<'_>) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let mut stored = self.get(ctx, call).await?;
            let (mut ops, response) = change(&mut stored.record)?;
            ops.push(stored.put()?);
            Ok(Change { compares: vec![stored.unchanged()], ops, response })
        })
        .await
    }
}
