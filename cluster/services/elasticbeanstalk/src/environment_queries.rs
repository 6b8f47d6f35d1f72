//! What the operations on applications, versions, saved configurations and tags need from environments.

use crate::Context;
use crate::environments::{self, Environment};
use crate::events::Severity;
use crate::tags::{TagChange, not_found};
use breakwater_aws::{AwsError, Call};
use breakwater_beanstalk_configuration::{Settings, SolutionStack};
use breakwater_resources::{Change, ServiceContext, Tags};
use serde_json::{Value, json};

pub struct EnvironmentSummary {
    pub id: String,
    pub name: String,
    pub application: String,
    pub is_terminating: bool,
    /// The version that it runs, and the one that it is deploying.
    pub version_labels: Vec<String>,
    pub solution_stack: SolutionStack,
    /// All layers, merged.
    pub settings: Settings,
    pub tags: Tags,
}

/// Returns the account's environments that aren't terminated.
pub async fn live(ctx: &Context, call: &Call) -> Result<Vec<EnvironmentSummary>, AwsError> {
    let summary = |environment: Environment| {
        Ok(EnvironmentSummary {
            is_terminating: environment.is_terminating(),
            version_labels: environment.version_labels(),
            settings: environment.release.merged_settings()?,
            id: environment.id,
            name: environment.name,
            application: environment.application,
            solution_stack: environment.release.solution_stack,
            tags: environment.tags,
        })
    };
    ctx.all(call).await?.into_iter().map(summary).collect()
}

/// The environment's stack gets the tags with the next update.
pub async fn update_tags(ctx: &Context, call: &Call, id: &str, change: &TagChange) -> Result<Value, AwsError> {
    ctx.commit(call, || async {
        let mut stored = environments::find_by_id(ctx, call, id).await?.ok_or_else(|| not_found(id))?;
        change.apply(&mut stored.record.tags)?;
        let message = "Environment tag update completed successfully.";
        let event = stored.record.event(ctx, Some(call.request_id.as_str()), Severity::Info, message)?;
        Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?, event], response: json!({}) })
    })
    .await
}
