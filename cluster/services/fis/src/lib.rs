//! AWS Fault Injection Service: experiment templates, and the experiments that run them.
//!
//! Operations only store what should happen. The leader's [`tasks::run`] moves each experiment through its states, and
//! stores each step before the next, so that another leader can continue. Start reading there.
//!
//! Invariants:
//! - An experiment ends only after each of its [`actions`] has been undone, or has failed to be.
//! - Undoing doesn't depend on the experiment's role.
//! - Only faults of hosts, which are for the region's first account, can affect another account.

mod actions;
mod bus_events;
mod catalog;
mod definition;
mod experiment;
mod experiments;
mod logging;
mod parameters;
mod resource_types;
mod safety_lever;
mod store;
mod targets;
mod tasks;
mod templates;
#[cfg(test)]
mod tests;
mod validation;

pub use parameters::fuzz_action_parameter;
pub use resource_types::DESCRIPTION;

use breakwater_aws::{AwsError, OperationEntry, Protocol, Service};
use breakwater_faults_contract::hosts::FaultController;
use breakwater_meta::{MetaClient, Mirror};
use breakwater_resources::{
    AddTags, Api, Client, ListTags, Outbox, Paging, Platform, RemoveTags, ResourceKind, RoleRequest, ServiceContext,
    Tagging, count_operations, join_operations, resource_entry,
};
use breakwater_types::{AccountId, Scope, formats};
use futures::future::BoxFuture;
use std::sync::Arc;
use tokio::time::Instant;

/// The imports that most files need.
mod prelude {
    pub(crate) use crate::{API, Context, invalid};
    pub use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys, OperationEntry};
    pub use breakwater_meta::{Compare, Op};
    pub use breakwater_resources::{
        Change, Record, RequestTags, ResourceKind, ResourceOperation, ServiceContext, Tag, Tagged, Tags, Versioned,
        list_or_map, name_in, operation, put, resource_entry, seconds,
    };
    pub use breakwater_types::Scope;
    pub use serde::{Deserialize, Serialize};
    pub use serde_json::{Value, json};
    pub use std::collections::BTreeMap;
    pub use std::sync::Arc;
}

const PRINCIPAL: &str = "fis.amazonaws.com";

fn invalid(message: impl Into<String>) -> AwsError {
    AwsError::client("ValidationException", message.into())
}

fn not_found(message: String) -> AwsError {
    AwsError::new("ResourceNotFoundException", 404, message)
}

fn conflict(message: &'static str) -> AwsError {
    AwsError::new("ConflictException", 409, message)
}

fn quota_exceeded(message: String) -> AwsError {
    AwsError::new("ServiceQuotaExceededException", 402, message)
}

fn is_transient(error: &AwsError) -> bool {
    error.status >= 500 || error.code.contains("Throttl") || error.code == "RequestLimitExceeded"
}

const API: Api = Api {
    invalid: |message| invalid(message),
    conflict: AwsError::throttling,
    tagging: Tagging { member: "tags", is_map: true, ..Tagging::DEFAULT },
    paging: Paging { token: "nextToken", ..Paging::DEFAULT },
    ..Api::new("fis")
};

/// Returns the state of the alarm with a name, as `OK`, or None if there is no such alarm.
pub type AlarmState =
    Box<dyn Fn(Scope, String, Instant) -> BoxFuture<'static, Result<Option<&'static str>, AwsError>> + Send + Sync>;

/// What FIS needs beyond the platform.
pub struct Parts {
    /// The account that owns the region's hosts.
    pub first_account: AccountId,
    pub alarm_state: AlarmState,
    pub fault_controller: Arc<dyn FaultController>,
}

pub struct Context {
    platform: Arc<Platform>,
    parts: Parts,
    /// A mirror of [`store::ACCOUNTS`].
    accounts: Arc<Mirror>,
}

impl Context {
    fn now_ms(&self) -> i64 {
        self.platform.clock.unix_ms()
    }

    /// Fails while a node of the region could not read the records of experiments and faults.
    fn require_current_format(&self) -> Result<(), AwsError> {
        if self.platform.formats.active() < formats::RECOVERY {
            return Err(AwsError::unavailable("this operation is available once all nodes have been upgraded"));
        }
        Ok(())
    }

    /// Acts as the experiment's role.
    async fn role(&self, scope: &Scope, experiment: &experiment::Experiment) -> Result<Client, AwsError> {
        self.assume(scope, experiment, experiment.definition.role_arn.clone(), false).await
    }

    /// Acts as the service-linked role, which is created if it is missing.
    async fn linked_role(&self, scope: &Scope, experiment: &experiment::Experiment) -> Result<Client, AwsError> {
        let arn = format!("arn:aws:iam::{}:role/aws-service-role/{PRINCIPAL}/AWSServiceRoleForFIS", scope.account);
        self.assume(scope, experiment, arn, true).await
    }

    async fn assume(
        &self,
        scope: &Scope,
        experiment: &experiment::Experiment,
        role_arn: String,
        is_service_linked: bool,
    ) -> Result<Client, AwsError> {
        let (source_arn, session_name) = (experiment.arn(scope), experiment.id.clone());
        let request = RoleRequest { scope: scope.clone(), role_arn, session_name, source_arn, is_service_linked };
        self.platform.clients(PRINCIPAL).as_role(request).await
    }
}

impl ServiceContext for Context {
    const API: &'static Api = &API;
    const TAGGED_KINDS: &'static [ResourceKind] = &[templates::TEMPLATE, experiment::EXPERIMENT];

    fn meta(&self) -> &MetaClient {
        &self.platform.meta
    }
}

#[inline(never)]
pub fn service() -> &'static Service<Context> {
    &SERVICE
}

const SERVICE: Service<Context> = Service {
    name: "fis",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("fis"),
    operations: OPERATIONS,
    missing: &[],
};

const TAG_OPERATIONS: &[OperationEntry<Context>] = &[
    resource_entry::<AddTags<Context>>(),
    resource_entry::<RemoveTags<Context>>(),
    resource_entry::<ListTags<Context>>(),
];

const PARTS: &[&[OperationEntry<Context>]] =
    &[catalog::OPERATIONS, experiments::OPERATIONS, safety_lever::OPERATIONS, TAG_OPERATIONS, templates::OPERATIONS];

const OPERATIONS: &[OperationEntry<Context>] = &join_operations::<_, { count_operations(PARTS) }>(PARTS);

pub fn start(platform: &Arc<Platform>, parts: Parts) -> Arc<Context> {
    let accounts = platform.mirror(store::ACCOUNTS.as_bytes());
    let ctx = Arc::new(Context { platform: platform.clone(), parts, accounts });
    platform.tasks.spawn(tasks::RunExperiments(ctx.clone()));
    platform.tasks.spawn(tasks::ExpireExperiments::new(platform.clock.clone()));
    let logs = platform.mirror(logging::OUTBOX.as_bytes());
    platform.tasks.spawn(Outbox::new(platform, logs, tasks::DeliverLogs(ctx.clone())));
    platform.mount(&SERVICE, &ctx);
    ctx
}
