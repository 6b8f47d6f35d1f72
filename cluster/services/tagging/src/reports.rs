//! The operations about tag policies. Those belong to an organization, and no account of the region is in one.

use crate::Context;
use breakwater_aws::{Access, AwsError, Call};
use breakwater_resources::{ResourceOperation, operation};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

pub const SUMMARY_MEMBERS: &[&str] = &[
    "GroupBy",
    "MaxResults",
    "PaginationToken",
    "RegionFilters",
    "ResourceTypeFilters",
    "TagKeyFilters",
    "TargetIdFilters",
];

#[derive(Deserialize)]
pub struct Request {}

fn no_organization() -> AwsError {
    let message = "This operation can be called only from the management account of an organization with tag policies.";
    AwsError::client("ConstraintViolationException", message)
}

pub struct DescribeReportCreation;

impl ResourceOperation for DescribeReportCreation {
    operation!(DescribeReportCreation, Request, Access::Read);

    async fn handle(_: &Arc<Context>, _: &Call, _: Request) -> Result<Value, AwsError> {
        Err(no_organization())
    }
}

pub struct GetComplianceSummary;

impl ResourceOperation for GetComplianceSummary {
    operation!(GetComplianceSummary, Request, Access::Read);

    async fn handle(_: &Arc<Context>, _: &Call, _: Request) -> Result<Value, AwsError> {
        Err(no_organization())
    }
}

pub struct StartReportCreation;

impl ResourceOperation for StartReportCreation {
    operation!(StartReportCreation, Request, Access::Write);

    async fn handle(_: &Arc<Context>, _: &Call, _: Request) -> Result<Value, AwsError> {
        Err(no_organization())
    }
}

pub struct ListRequiredTags;

impl ResourceOperation for ListRequiredTags {
    operation!(ListRequiredTags, Request, Access::List);

    async fn handle(_: &Arc<Context>, _: &Call, _: Request) -> Result<Value, AwsError> {
        Ok(json!({"RequiredTags": []}))
    }
}
