//! What the operations on applications, versions, saved configurations and tags need from environments.

use crate::Context;
use crate::tags::{TagChange, not_found};
use breakwater_aws::{AwsError, Call};
use breakwater_beanstalk_configuration::{Settings, SolutionStack};
use breakwater_resources::Tags;
use serde_json::Value;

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
pub async fn live(_ctx: &Context, _call: &Call) -> Result<Vec<EnvironmentSummary>, AwsError> {
    Ok(Vec::new())
}

pub async fn update_tags(_ctx: &Context, _call: &Call, id: &str, _change: &TagChange) -> Result<Value, AwsError> {
    Err(not_found(id))
}
