//! An account's quotas, which are AWS's defaults, and DescribeAccountAttributes.

use crate::Context;
use breakwater_aws::{Access, AwsError, Call};
use breakwater_resources::{ResourceOperation, operation};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

pub const APPLICATIONS_MAX: usize = 75;
pub const VERSIONS_MAX: usize = 1_000;
pub const TEMPLATES_MAX: usize = 2_000;
pub const ENVIRONMENTS_MAX: usize = 200;

#[derive(Deserialize)]
pub struct EmptyRequest {}

pub struct DescribeAccountAttributes;

impl ResourceOperation for DescribeAccountAttributes {
    operation!(DescribeAccountAttributes, EmptyRequest, Access::Read);

    async fn handle(_ctx: &Arc<Context>, _call: &Call, _request: EmptyRequest) -> Result<Value, AwsError> {
        Ok(json!({"ResourceQuotas": {
            "ApplicationQuota": {"Maximum": APPLICATIONS_MAX},
            "ApplicationVersionQuota": {"Maximum": VERSIONS_MAX},
            "ConfigurationTemplateQuota": {"Maximum": TEMPLATES_MAX},
            "CustomPlatformQuota": {"Maximum": 0},
            "EnvironmentQuota": {"Maximum": ENVIRONMENTS_MAX},
        }}))
    }
}
