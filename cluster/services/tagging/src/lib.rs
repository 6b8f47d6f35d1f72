//! The Resource Groups Tagging API, derived from the descriptions of all services.
//!
//! It stores nothing. As at AWS, reads need only `tag:` permissions, so they bypass the front door. Changes call the
//! resource's own service with the caller's permissions.
//!
//! This crate must not: know a service's types. Start reading at [`scan`].

mod changes;
mod lookup;
mod position;
mod queries;
mod reports;
mod scan;
mod taggable;
#[cfg(test)]
mod tests;

use breakwater_aws::{AwsError, Call, Protocol, Service};
use breakwater_descriptions::{Caller, ServiceDescription};
use breakwater_meta::MetaClient;
use breakwater_resources::{Api, Clients, DirectReads, Paging, Platform, ResourceKind, ServiceContext, resource_entry};
use futures::future::BoxFuture;
use serde_json::Value;
use std::sync::Arc;

pub static DESCRIPTION: ServiceDescription = ServiceDescription::new("tag", "Amazon Resource Group Tagging API");

const API: Api = Api { invalid, paging: Paging { token: "PaginationToken", ..Paging::DEFAULT }, ..Api::new("tag") };

fn invalid(message: String) -> AwsError {
    AwsError::client("InvalidParameterException", message)
}

pub struct Context {
    meta: MetaClient,
    reads: Arc<DirectReads>,
    clients: Clients,
}

impl ServiceContext for Context {
    const API: &'static Api = &API;
    const TAGGED_KINDS: &'static [ResourceKind] = &[];

    fn meta(&self) -> &MetaClient {
        &self.meta
    }
}

/// Reads the resources of a call's account, whatever the caller's permissions.
struct Reader<'r> {
    ctx: &'r Context,
    call: &'r Call,
}

impl Caller for Reader<'_> {
    fn send(
        &self,
        service: &'static str,
        operation: &'static str,
        request: Value,
    ) -> BoxFuture<'_, Result<Value, AwsError>> {
        Box::pin(self.ctx.reads.read(self.call, service, operation, request))
    }
}

#[inline(never)]
pub fn service() -> &'static Service<Context> {
    &SERVICE
}

const SERVICE: Service<Context> = Service {
    name: "tagging",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("resourcegroupstaggingapi"),
    operations: &[
        resource_entry::<queries::GetResources>(),
        resource_entry::<queries::GetTagKeys>(),
        resource_entry::<queries::GetTagValues>(),
        resource_entry::<changes::TagResources>(),
        resource_entry::<changes::UntagResources>(),
        resource_entry::<reports::DescribeReportCreation>(),
        resource_entry::<reports::GetComplianceSummary>().ignores(reports::SUMMARY_MEMBERS),
        resource_entry::<reports::ListRequiredTags>().ignores(&["MaxResults", "NextToken"]),
        resource_entry::<reports::StartReportCreation>().ignores(&["S3Bucket"]),
    ],
    missing: &[],
};

pub fn start(platform: &Platform) {
    let context = Context {
        meta: platform.meta.clone(),
        reads: platform.direct_reads.clone(),
        clients: platform.clients("tagging.amazonaws.com"),
    };
    platform.mount(service(), &Arc::new(context));
}
