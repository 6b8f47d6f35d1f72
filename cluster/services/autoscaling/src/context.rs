//! The state, the errors and the request members that the operations share.

use crate::capacity::{LinkedRole, RDS_ROLE};
use crate::prelude::*;
use breakwater_aws::Arn;
use breakwater_meta::{MetaClient, Mirror, Txn};
use breakwater_resources::{
    Api, Clients, ListQuery, Location, Page, Paging, ResourceKind, RoleRequest, SortedListings, Tagging, TaskError,
    Versioned, list,
};
use breakwater_types::{Scope, SharedClock};
use futures::future::BoxFuture;
use std::time::Duration;
use tokio::time::Instant;

const WRITE_TIMEOUT: Duration = Duration::from_secs(5);

pub const API: Api = Api {
    conflict: || {
        let message = "The scalable target was modified concurrently. Retry the request.";
        AwsError::client("ConcurrentUpdateException", message)
    },
    tagging: Tagging { is_map: true, too_many_code: Some("TooManyTagsException"), ..Tagging::DEFAULT },
    paging: Paging { size_max: 50, invalid_token_code: Some("InvalidNextTokenException"), ..Paging::DEFAULT },
    ..Api::new("application-autoscaling")
};

/// The keys that [`TargetName::set_conditions`] sets.
pub const CONDITION_KEYS: &[&str] =
    &["application-autoscaling:scalable-dimension", "application-autoscaling:service-namespace"];

/// Returns the revision of the named alarm if it is in the state ALARM, without calling CloudWatch. It only decides when
/// to poll: every call leaves an audit event.
pub type FiringAlarms = Box<dyn Fn(&Scope, &str) -> Option<u64> + Send + Sync>;

pub struct Context {
    pub meta: MetaClient,
    pub clock: SharedClock,
    pub formats: Arc<breakwater_types::Formats>,
    /// A mirror of the records of all accounts.
    pub records: Arc<Mirror>,
    /// Scaling has one service principal for each service that it scales.
    pub dynamodb: Clients,
    pub rds: Clients,
    pub firing_alarms: FiringAlarms,
    pub listings: SortedListings,
}

pub fn invalid(message: impl Into<String>) -> AwsError {
    AwsError::validation(message.into())
}

pub fn not_found(kind: &str, resource: &ScalableResource) -> AwsError {
    let message = format!(
        "No {kind} found for service namespace: {}, resource ID: {}, scalable dimension: {}",
        resource.service_namespace, resource.resource_id, resource.scalable_dimension
    );
    AwsError::client("ObjectNotFoundException", message)
}

/// The three members of a request that name a scalable target.
#[derive(Deserialize)]
#[serde(from = "ScalableResource")]
pub struct TargetName {
    pub resource: ScalableResource,
    /// The name under which the target is stored.
    pub name: String,
}

impl From<ScalableResource> for TargetName {
    fn from(resource: ScalableResource) -> TargetName {
        TargetName { name: resource.record_name(""), resource }
    }
}

impl TargetName {
    pub fn set_conditions(&self, keys: &mut ConditionKeys) {
        keys.set(CONDITION_KEYS[0], self.resource.scalable_dimension.as_str());
        keys.set(CONDITION_KEYS[1], self.resource.service_namespace.as_str());
    }
}

/// The members that all Describe operations have.
pub struct ListFilter<'r> {
    pub service_namespace: &'r str,
    pub resource_id: Option<&'r str>,
    pub scalable_dimension: Option<&'r str>,
    pub max_results: Option<usize>,
    pub next_token: Option<&'r str>,
}

impl ListFilter<'_> {
    pub fn matches(&self, resource: &ScalableResource) -> bool {
        self.resource_id.is_none_or(|id| id == resource.resource_id)
            && self.scalable_dimension.is_none_or(|dimension| dimension == resource.scalable_dimension)
    }

    /// The common beginning of the names of all records that match.
    pub fn name_prefix(&self) -> String {
        let resource = self.resource_id.map(|id| format!("{id}|"));
        format!("{}|{}", self.service_namespace, resource.unwrap_or_default())
    }

    pub fn page_size(&self) -> usize {
        self.max_results.unwrap_or(usize::MAX).clamp(1, API.paging.size_max)
    }
}

impl ServiceContext for Context {
    const API: &'static Api = &API;
    const TAGGED_KINDS: &'static [ResourceKind] = &[TARGET];

    fn meta(&self) -> &MetaClient {
        &self.meta
    }

    fn kind_of(_arn: &str) -> Result<ResourceKind, AwsError> {
        Ok(TARGET)
    }

    /// A target's key has its resource and its ARN has its id, so either takes a look-up to find the other.
    fn locate<'c>(
        &'c self,
        call: &'c Call,
        kind: ResourceKind,
        name: &'c str,
    ) -> BoxFuture<'c, Result<Location, AwsError>> {
        Box::pin(async move {
            let key = kind.key(&call.scope, name);
            let target = match kind == TARGET {
                true if name.starts_with("arn:") => {
                    self.all::<Target>(call).await?.into_iter().find(|target| target.arn() == name)
                }
                true => self.store().find(call, key.clone()).await?.map(|stored| stored.record),
                false => None,
            };
            Ok(match target {
                Some(target) => Location { key: target.key(), arn: Arn::raw(target.arn()) },
                None => Location { key, arn: Arn::new(&call.scope, API.name, "scalable-target/*") },
            })
        })
    }
}

impl Context {
    pub async fn target(&self, call: &Call, target: &TargetName) -> Result<Versioned<Target>, AwsError> {
        let stored = self.store().find(call, TARGET.key(&call.scope, &target.name)).await?;
        stored.ok_or_else(|| not_found("scalable target", &target.resource))
    }

    pub async fn list<R: Record>(
        &self,
        call: &Call,
        filter: &ListFilter<'_>,
        accepts: impl Fn(&R) -> bool,
    ) -> Result<Page<R>, AwsError> {
        let (prefix, name_prefix) = (&R::KIND.prefix(&call.scope), &filter.name_prefix());
        let query = ListQuery { prefix, name_prefix, token: filter.next_token, limit: filter.page_size() };
        list(self.store(), call, query, accepts).await?.ok_or_else(|| API.invalid_token())
    }

    fn clients(&self, resource: &ScalableResource) -> &Clients {
        if *LinkedRole::of(resource) == RDS_ROLE { &self.rds } else { &self.dynamodb }
    }

    pub fn as_caller(&self, call: &Call, resource: &ScalableResource) -> Client {
        self.clients(resource).as_caller(call)
    }

    /// Assumes the service-linked role, and creates it first if the account lacks it.
    pub async fn as_linked_role(&self, target: &Target) -> Result<Client, AwsError> {
        let role = RoleRequest {
            scope: target.scope.clone(),
            role_arn: LinkedRole::of(&target.resource).arn(&target.scope),
            session_name: "AutoScaling".to_owned(),
            source_arn: target.arn(),
            is_service_linked: true,
        };
        self.clients(&target.resource).as_role(role).await
    }

    /// Writes for a task. If a comparison fails nothing is written, and the next pass reads the newer records.
    pub async fn write(&self, compares: Vec<Compare>, success: Vec<Op>) -> Result<(), TaskError> {
        self.meta.txn(Txn { compares, success, failure: vec![] }, Instant::now() + WRITE_TIMEOUT).await?;
        Ok(())
    }
}
