//! TagResource, UntagResource, ListTagsForResource: of alarms and dashboards.

use super::record::{Alarm, key, name_of};
use crate::dashboards::{self, Dashboard};
use crate::prelude::*;
use breakwater_aws::ConditionKeys;
use breakwater_resources::request_tags;
use breakwater_resources::{add_tags, listed};

type Tags = BTreeMap<String, String>;

#[derive(Deserialize)]
pub struct Request {
    #[serde(rename = "ResourceARN")]
    resource_arn: String,
    #[serde(default, rename = "Tags")]
    tags: Vec<Tag>,
    #[serde(default, rename = "TagKeys")]
    tag_keys: Vec<String>,
}

fn not_found(arn: &str) -> AwsError {
    AwsError::new("ResourceNotFoundException", 404, format!("{arn} does not exist"))
}

async fn tags(ctx: &Context, call: &Call, arn: &str) -> Result<Option<Tags>, AwsError> {
    if let Some(name) = dashboards::name_of(&call.scope, arn) {
        let found = ctx.store().find::<Dashboard>(call, dashboards::key(&call.scope, name)).await?;
        return Ok(found.map(|found| found.record.tags));
    }
    let Some(name) = name_of(&call.scope, arn).filter(|_| arn.starts_with("arn:")) else { return Ok(None) };
    Ok(ctx.store().find::<Alarm>(call, key(&call.scope, name)).await?.map(|found| found.record.tags))
}

async fn edit(
    ctx: &Arc<Context>,
    call: &Call,
    arn: &str,
    change: &(dyn Fn(&mut Tags) -> Result<(), AwsError> + Sync),
) -> Result<Value, AwsError> {
    ctx.commit(call, || async {
        let (compare, op) = if let Some(name) = dashboards::name_of(&call.scope, arn) {
            let found = ctx.store().find::<Dashboard>(call, dashboards::key(&call.scope, name)).await?;
            let mut found = found.ok_or_else(|| not_found(arn))?;
            change(&mut found.record.tags)?;
            (found.unchanged(), found.put()?)
        } else {
            let name = name_of(&call.scope, arn).filter(|_| arn.starts_with("arn:")).ok_or_else(|| not_found(arn))?;
            let found = ctx.store().find::<Alarm>(call, key(&call.scope, name)).await?;
            let mut found = found.ok_or_else(|| not_found(arn))?;
            change(&mut found.record.tags)?;
            (found.unchanged(), found.put()?)
        };
        Ok(Change { compares: vec![compare], ops: vec![op], response: json!({}) })
    })
    .await
}

async fn add(ctx: &Arc<Context>, call: &Call, request: &Request) -> Result<Value, AwsError> {
    edit(ctx, call, &request.resource_arn, &|tags| add_tags(tags, &request.tags)).await
}

async fn remove(ctx: &Arc<Context>, call: &Call, request: &Request) -> Result<Value, AwsError> {
    let without = |tags: &mut Tags| {
        tags.retain(|key, _| !request.tag_keys.contains(key));
        Ok(())
    };
    edit(ctx, call, &request.resource_arn, &without).await
}

async fn list(ctx: &Arc<Context>, call: &Call, request: &Request) -> Result<Value, AwsError> {
    // Of what is gone there are none.
    Ok(json!({"Tags": listed(&tags(ctx, call, &request.resource_arn).await?.unwrap_or_default())}))
}

macro_rules! tags {
    ($name:ident, $access:expr, $handle:ident) => {
        pub struct $name;

        impl Operation for $name {
            about!($name, Request, $access, "alarm");
            const PLANE: Plane = Plane::Control;
            const CONDITION_KEYS: &'static [&'static str] = &["aws:RequestTag/${TagKey}", "aws:TagKeys"];

            fn resources(_ctx: &Context, _call: &Call, request: &Request) -> Vec<Arn> {
                vec![Arn::raw(request.resource_arn.as_str())]
            }

            fn conditions(_ctx: &Context, _call: &Call, request: &Request, keys: &mut ConditionKeys) {
                request_tags(keys, Some(&request.tags));
                if !request.tag_keys.is_empty() {
                    keys.set_many("aws:TagKeys", request.tag_keys.clone());
                }
            }

            async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
                $handle(ctx, call, &request).await
            }
        }
    };
}

tags!(TagResource, Access::Tagging, add);
tags!(UntagResource, Access::Tagging, remove);
tags!(ListTagsForResource, Access::Read, list);
