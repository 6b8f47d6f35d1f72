//! The state that the operations and tasks share.

use crate::errors::{conflict, invalid, no_function};
use crate::hosts::Hosts;
use crate::invoke::PayloadQuota;
use crate::layers::{LAYER, LayerAddress};
use crate::mappings::MAPPING;
use crate::names::Address;
use crate::record::{FUNCTION, Function, PREFIX};
use breakwater_aws::{
    About, Arn, Authorizer, AwsError, Call, ConditionKeys, Principal, Provenance, Recorder, RequestId,
};
use breakwater_blobs::Blobs;
use breakwater_meta::records::from_stored;
use breakwater_meta::{MetaClient, Mirror};
use breakwater_metrics::{MetricName, MetricSender, Minute, Unit, publish};
use breakwater_rehearsal::Rehearsals;
use breakwater_resources::internal_queues::InternalQueues;
use breakwater_resources::queues::Queues;
use breakwater_resources::resource_policies::for_authorization;
use breakwater_resources::vpcs::Vpcs;
use breakwater_resources::{
    Api, Change, Client, Clients, DirectReads, Location, Paging, Platform, ResourceKind, RoleRequest, ServiceContext,
    Tagging, Versioned, resource_tags,
};
use breakwater_service_keys::{DataKeyCache, Keys, ServiceKeys};
use breakwater_types::{AccountId, Formats, Region, Scope, SharedClock, formats};
use futures::future::BoxFuture;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

pub const PRINCIPAL: &str = "lambda.amazonaws.com";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
const MIRROR_TIMEOUT: Duration = Duration::from_secs(1);
/// Each may hold 250 MB in memory.
const CODE_READS_MAX: usize = 2;

pub const API: Api = Api {
    invalid: |message| invalid(message),
    conflict: || conflict("The function could not be updated due to a concurrent update operation."),
    tagging: Tagging { list: "ListTags", is_map: true, ..Tagging::DEFAULT },
    paging: Paging { token: "NextMarker", size_max: 50, ..Paging::DEFAULT },
    ..Api::new("lambda")
};

/// AWS accepts a larger `MaxItems` than it returns.
pub fn page_size(max_items: Option<usize>) -> Option<usize> {
    max_items.map(|size| size.min(API.paging.size_max))
}

/// For a request to a store that no client waits for.
pub fn request_deadline() -> Instant {
    Instant::now() + REQUEST_TIMEOUT
}

pub struct Context {
    pub(crate) meta: MetaClient,
    pub(crate) mirror: Arc<Mirror>,
    pub(crate) blobs: Arc<Blobs>,
    pub(crate) hosts: Arc<Hosts>,
    pub(crate) region: Region,
    pub(crate) clock: SharedClock,
    pub(crate) formats: Arc<Formats>,
    pub(crate) authorizer: Arc<dyn Authorizer>,
    pub(crate) recorder: Arc<dyn Recorder>,
    pub(crate) clients: Clients,
    pub(crate) direct_reads: Arc<DirectReads>,
    pub(crate) internal_queues: Arc<InternalQueues>,
    pub(crate) queues: Arc<Queues>,
    pub(crate) rehearsals: Arc<Rehearsals>,
    pub(crate) keys: ServiceKeys,
    pub(crate) data_keys: DataKeyCache,
    pub(crate) metrics: Arc<Minute>,
    pub(crate) code_reads: Semaphore,
    pub(crate) payloads: PayloadQuota,
    pub(crate) vpcs: Arc<Vpcs>,
    /// The region's address for clients.
    pub(crate) url: String,
}

impl ServiceContext for Context {
    const API: &'static Api = &API;
    const TAGGED_KINDS: &'static [ResourceKind] = &[FUNCTION, MAPPING];

    fn meta(&self) -> &MetaClient {
        &self.meta
    }

    fn data_plane_mirror(&self) -> Option<&Mirror> {
        Some(&self.mirror)
    }

    fn kind_of(arn: &str) -> Result<ResourceKind, AwsError> {
        if FUNCTION.matches(arn) && arn.split(':').count() > 7 {
            return Err(invalid(
                "Tags on function aliases and versions are not supported. Please specify a function ARN.",
            ));
        }
        let kind = Self::TAGGED_KINDS.iter().find(|kind| kind.matches(arn));
        kind.copied().ok_or_else(|| invalid("The ARN names no resource that can have tags."))
    }

    /// A version or an alias has its own ARN, but the tags and the policy in its function's record.
    fn locate<'c>(
        &'c self,
        call: &'c Call,
        kind: ResourceKind,
        name: &'c str,
    ) -> BoxFuture<'c, Result<Location, AwsError>> {
        let scope = &call.scope;
        let location = if kind == FUNCTION && name != "*" {
            Address::parse(scope, name).map(|address| Location { key: address.key(), arn: Arn::raw(address.arn()) })
        } else if kind == LAYER {
            LayerAddress::parse(scope, name).map(|layer| Location { key: layer.key(), arn: Arn::raw(layer.arn()) })
        } else {
            Ok(Location { key: kind.key(scope, name), arn: kind.arn(scope, name) })
        };
        Box::pin(std::future::ready(location))
    }
}

/// For the operations that no policy can allow to another account.
pub fn check_owner(call: &Call, owner: &Scope) -> Result<(), AwsError> {
    if owner.account == call.scope.account {
        return Ok(());
    }
    Err(AwsError::access_denied("Only the account that owns the resource can perform this action."))
}

impl Context {
    pub(crate) fn start(platform: &Platform, url: String, keys: Arc<Keys>) -> Context {
        let metrics = Arc::<Minute>::default();
        let sender = MetricSender::new(platform.transport.clone(), platform.control_nodes.clone());
        publish(sender, platform.clock.clone(), metrics.clone());
        let keys = ServiceKeys::new(platform, keys, PRINCIPAL);
        Context {
            meta: platform.meta.clone(),
            mirror: platform.mirror(PREFIX.as_bytes()),
            blobs: platform.blobs.clone(),
            hosts: Arc::new(Hosts::new(platform)),
            region: platform.region.clone(),
            clock: platform.clock.clone(),
            formats: platform.formats.clone(),
            authorizer: platform.authorizer.clone(),
            recorder: platform.recorder.clone(),
            clients: platform.clients(PRINCIPAL),
            direct_reads: platform.direct_reads.clone(),
            internal_queues: platform.internal_queues.clone(),
            queues: platform.queues.clone(),
            rehearsals: platform.rehearsals.clone(),
            data_keys: DataKeyCache::new(keys.clone()),
            keys,
            metrics,
            code_reads: Semaphore::new(CODE_READS_MAX),
            payloads: PayloadQuota::default(),
            vpcs: platform.vpcs.clone(),
            url,
        }
    }

    pub(crate) fn scope_of(&self, account: &AccountId) -> Scope {
        Scope::new(account.clone(), self.region.clone())
    }

    pub(crate) fn check_format(&self) -> Result<(), AwsError> {
        if self.formats.active() < formats::FUNCTIONS {
            return Err(AwsError::unavailable("the region still has nodes of an older build"));
        }
        Ok(())
    }

    /// Reads the control store. It doesn't check the qualifier: see [`Context::version`].
    pub(crate) async fn function(&self, call: &Call, address: &Address) -> Result<Versioned<Function>, AwsError> {
        self.store().find(call, address.key()).await?.ok_or_else(|| no_function(address.arn()))
    }

    /// Like [`Context::function`], for a name that must have no qualifier.
    pub(crate) async fn function_named(&self, call: &Call, name: &str) -> Result<Versioned<Function>, AwsError> {
        self.function(call, &Address::parse_unqualified(&call.scope, name)?).await
    }

    /// Like [`ServiceContext::update`], for a name that must have no qualifier.
    pub(crate) async fn update_function(
        &self,
        call: &Call,
        name: &str,
        change: &(dyn Fn(&mut Function) -> Value + Sync),
    ) -> Result<Value, AwsError> {
        let plan = || async {
            let mut stored = self.function_named(call, name).await?;
            let response = change(&mut stored.record);
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?], response })
        };
        self.commit_and_mirror(call, plan).await
    }

    /// Like [`ServiceContext::commit`]. It also waits for the mirror, so that the next invocation on this node sees
    /// the change.
    pub(crate) async fn commit_and_mirror<'p, F>(
        &self,
        call: &Call,
        plan: impl FnMut() -> F + Send,
    ) -> Result<Value, AwsError>
    where
        F: Future<Output = Result<Change<Value>, AwsError>> + Send + 'p,
    {
        let (response, revision) = self.store().commit(call, plan).await?;
        self.mirror.wait_for(revision, Instant::now() + MIRROR_TIMEOUT).await;
        Ok(response)
    }

    /// Returns the mirror's readable records under a prefix.
    pub(crate) fn mirrored<T: DeserializeOwned>(&self, prefix: &[u8]) -> Vec<T> {
        self.mirror.scan_prefix(prefix).iter().filter_map(|entry| from_stored(&entry.value).ok()).collect()
    }

    /// Assumes a function's execution role. As at AWS, the session has the function's name.
    pub(crate) async fn assume(&self, scope: &Scope, function: &str, role_arn: &str) -> Result<Client, AwsError> {
        let role = RoleRequest {
            scope: scope.clone(),
            role_arn: role_arn.to_owned(),
            session_name: function.to_owned(),
            source_arn: crate::names::function_arn(scope, function),
            is_service_linked: false,
        };
        self.clients.as_role(role).await.map_err(|error| match error.status {
            500.. => error,
            _ => AwsError::access_denied("The role defined for the function cannot be assumed by Lambda."),
        })
    }

    /// Returns a call of a principal that comes from within the region, for authorization.
    pub(crate) fn internal_call(&self, principal: Arc<Principal>, deadline: Instant) -> Call {
        Call {
            request_id: RequestId::uuid(),
            scope: Arc::new(self.scope_of(&principal.account)),
            principal,
            deadline,
            source: ([127, 0, 0, 1], 0).into(),
            secure: true,
            user_agent: None,
            provenance: Provenance::default(),
            received_unix_ms: self.clock.unix_ms(),
            clock: self.clock.clone(),
            span: tracing::Span::none(),
            audit: None,
            content: None,
        }
    }

    /// Whether a role's own policies allow an action. Only another account can decide about its resources, so they pass.
    pub(crate) fn role_may(&self, role: &Client, action: &'static str, arn: &str) -> bool {
        let call = self.internal_call(role.principal().clone(), Instant::now());
        let is_foreign = arn.split(':').nth(4).is_some_and(|id| !id.is_empty() && id != call.scope.account.as_str());
        // A bucket's ARN has no account, so this assumes the role's. S3 checks the real owner at each delivery.
        let conditions = |keys: &mut ConditionKeys| {
            if action.starts_with("s3:") {
                keys.set("s3:ResourceAccount", call.scope.account.as_str());
            }
        };
        let about = About { conditions: &conditions, policy: None, caller: None, owner: None };
        is_foreign || self.authorizer.authorize(&call, action, &Arn::raw(arn), &about).is_ok()
    }

    /// Authorizes an action on a function, with its tags and its policy if it exists.
    pub(crate) fn authorize(
        &self,
        call: &Call,
        action: &'static str,
        arn: String,
        function: Option<&Function>,
    ) -> Result<(), AwsError> {
        let conditions = |keys: &mut ConditionKeys| {
            if let Some(function) = function {
                resource_tags(keys, &function.tags, None);
            }
        };
        let policy =
            function.and_then(|function| for_authorization(function.policy.as_ref()?, &function.principal_ids));
        let about = About { conditions: &conditions, policy, caller: None, owner: None };
        self.authorizer.authorize(call, action, &Arn::raw(arn), &about)
    }

    pub(crate) fn time_since(&self, unix_ms: i64) -> Duration {
        Duration::from_millis((self.clock.unix_ms() - unix_ms).try_into().unwrap_or(0))
    }

    pub(crate) fn count(&self, address: &Address, name: &str) {
        self.measure(address, name, Unit::COUNT, 1.0);
    }

    /// Publishes a value for the account, the function, and the version or alias that was invoked.
    pub(crate) fn measure(&self, address: &Address, name: &str, unit: Unit, value: f64) {
        let dimensions = [("FunctionName", address.name.as_str()), ("Resource", &address.resource())];
        for count in 0..=dimensions.len() {
            let metric = MetricName::new(&address.scope.account, "AWS/Lambda", name, &dimensions[..count]);
            self.metrics.add(metric, unit, value);
        }
    }
}
