//! Amazon Inspector: the vulnerabilities of the packages that are installed on managed nodes.
//!
//! The leader's [`scanner`] compares each node's inventory with the imported [`feed`], or without one with the
//! advisories that the node's agent reports, and stores [`findings`]. Operations only read them; suppression is applied
//! while they do. Start reading at [`scanner`].
//!
//! This crate must not: reach a node or the Internet. It reads only what Systems Manager and EC2 have stored.

mod accounts;
mod coverage;
mod criteria;
mod exports;
mod feed;
mod filters;
mod findings;
mod resource_types;
mod scanner;
mod scans;
mod store;
mod vulnerabilities;

pub use criteria::fuzz_criteria;
pub use resource_types::DESCRIPTION;

use breakwater_aws::{AwsError, OperationEntry, Protocol, Service};
use breakwater_compute_contract::View;
use breakwater_meta::{MetaClient, Mirror};
use breakwater_node::Pages;
use breakwater_resources::{
    AddTags, Api, ListTags, Paging, Platform, RemoveTags, ResourceKind, ServiceContext, Tagging, count_operations,
    join_operations, resource_entry,
};
use breakwater_types::formats;
use std::sync::Arc;

/// The imports that most operations need.
mod prelude {
    pub(crate) use crate::{API, Context, invalid};
    pub use breakwater_aws::{Access, AwsError, Call, OperationEntry};
    pub use breakwater_meta::{Compare, Op};
    pub use breakwater_resources::{
        Change, ResourceOperation, ServiceContext, Tags, operation, put, resource_entry, seconds,
    };
    pub use breakwater_types::{AccountId, Scope};
    pub use serde::{Deserialize, Serialize};
    pub use serde_json::{Value, json};
    pub use std::sync::Arc;
}

fn invalid(message: impl Into<String>) -> AwsError {
    AwsError::client("ValidationException", message.into()).with_extra("reason", "FIELD_VALIDATION_FAILED".into())
}

fn not_found(message: impl Into<String>) -> AwsError {
    AwsError::new("ResourceNotFoundException", 404, message.into())
}

const API: Api = Api {
    invalid: |message| invalid(message),
    conflict: AwsError::throttling,
    tagging: Tagging { member: "tags", is_map: true, ..Tagging::DEFAULT },
    paging: Paging { token: "nextToken", ..Paging::DEFAULT },
    ..Api::new("inspector2")
};

pub struct Context {
    platform: Arc<Platform>,
    ec2: View,
    /// A mirror of [`store::STATE`].
    state: Arc<Mirror>,
}

impl Context {
    fn now_ms(&self) -> i64 {
        self.platform.clock.unix_ms()
    }

    /// Fails while a node of the region could not read Inspector's records.
    fn require_current_format(&self) -> Result<(), AwsError> {
        if self.platform.formats.active() < formats::RECOVERY {
            return Err(AwsError::unavailable("this operation is available once all nodes have been upgraded"));
        }
        Ok(())
    }
}

impl ServiceContext for Context {
    const API: &'static Api = &API;
    const TAGGED_KINDS: &'static [ResourceKind] = &[filters::FILTER];

    /// A filter's ARN begins with its owner, not with its kind.
    fn kind_of(_arn: &str) -> Result<ResourceKind, AwsError> {
        Ok(filters::FILTER)
    }

    fn meta(&self) -> &MetaClient {
        &self.platform.meta
    }
}

#[inline(never)]
pub fn service() -> &'static Service<Context> {
    &SERVICE
}

const SERVICE: Service<Context> = Service {
    name: "inspector2",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("inspector2"),
    operations: OPERATIONS,
    missing: &[],
};

const TAG_OPERATIONS: &[OperationEntry<Context>] = &[
    resource_entry::<AddTags<Context>>(),
    resource_entry::<RemoveTags<Context>>(),
    resource_entry::<ListTags<Context>>(),
];

const PARTS: &[&[OperationEntry<Context>]] = &[
    accounts::OPERATIONS,
    coverage::OPERATIONS,
    exports::OPERATIONS,
    filters::OPERATIONS,
    findings::OPERATIONS,
    TAG_OPERATIONS,
    vulnerabilities::OPERATIONS,
];

const OPERATIONS: &[OperationEntry<Context>] = &join_operations::<_, { count_operations(PARTS) }>(PARTS);

/// `ec2` is a mirror of EC2's records.
pub fn start(platform: &Arc<Platform>, ec2: Arc<Mirror>, pages: &Pages) {
    let state = platform.mirror(store::STATE.as_bytes());
    let ctx = Arc::new(Context { platform: platform.clone(), ec2: View { mirror: ec2 }, state });
    feed::serve_admin(&ctx, pages);
    platform.tasks.spawn(scanner::Scanner(ctx.clone()));
    platform.tasks.spawn(exports::RunExports(ctx.clone()));
    platform.mount(&SERVICE, &ctx);
}
