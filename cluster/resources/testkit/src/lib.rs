//! Runs a service's handlers and tasks in the test's process: on a real control store of one node, behind a real front door, with
//! a manual clock, and with scripted responses of other services.
//!
//! Start a [`TestNode`], pass its `platform` to the service's `start`, then use [`TestNode::invoke`] and [`TestNode::run_once`].
//!
//! This crate must not: be a dependency of anything but tests.

mod gateway;
mod permissions;
mod store;

pub use gateway::{FakeGateway, assert_response_members};

use anyhow::Result;
use breakwater_aws::{AwsError, Identity, Principal, RequestId, Unrecorded};
use breakwater_faults_contract::api;
use breakwater_front::{Front, FrontBuilder, Origin};
use breakwater_meta::records::{NODES, from_stored};
use breakwater_meta::{Mirror, Op, Txn};
use breakwater_rehearsal::{Behaviours, DelayLog, Rehearsal, Rehearsals};
use breakwater_resources::{Leadership, Platform, Task, TaskError, TaskStatus, Tasks};
use breakwater_signatures::SecretKeys;
use breakwater_types::formats::NEWEST;
use breakwater_types::{AccountId, Formats, ManualClock, Region, Scope};
use parking_lot::Mutex;
use permissions::Permissions;
use prometheus_client::registry::Registry;
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use store::ControlStore;
use tokio::time::Instant;

/// 2026-01-01.
const START_UNIX_MS: i64 = 1_767_225_600_000;
const TIMEOUT: Duration = Duration::from_secs(60);

fn deadline() -> Instant {
    Instant::now() + TIMEOUT
}

/// A control node without services. It doesn't lead until [`TestNode::set_term`], so spawned tasks don't run by themselves.
pub struct TestNode {
    pub platform: Arc<Platform>,
    pub clock: Arc<ManualClock>,
    pub gateway: Arc<FakeGateway>,
    /// The caller's account and Region.
    pub scope: Scope,
    permissions: Arc<Permissions>,
    term: Arc<Mutex<Option<u64>>>,
    front: OnceLock<Arc<Front>>,
    _store: ControlStore,
}

impl TestNode {
    pub async fn start() -> Result<TestNode> {
        let scope = Scope::new(AccountId::new("111122223333")?, Region::new("us-east-1")?);
        let (store, clock) = (ControlStore::start(&scope.region).await?, ManualClock::new(START_UNIX_MS));
        let formats = Arc::new(Formats::default());
        formats.raise_to(NEWEST);
        let nodes = Mirror::start(store.meta.clone(), NODES.to_vec());
        let (gateway, permissions) = (Arc::new(FakeGateway::default()), Arc::new(Permissions::default()));
        let term: Arc<Mutex<Option<u64>>> = Arc::default();
        let current = term.clone();
        let rehearsals = Rehearsals::follow(store.meta.clone());
        let platform = Platform {
            region: scope.region.clone(),
            clock: clock.clone(),
            meta: store.meta.clone(),
            blobs: store.blobs(nodes.clone(), formats.clone(), clock.clone()).await?,
            formats,
            transport: store.transport.clone(),
            nodes,
            control_nodes: vec![store.transport.name().clone()],
            groups: store.groups.clone(),
            secret_keys: Arc::new(SecretKeys::default()),
            authorizer: permissions.clone(),
            recorder: Arc::new(Unrecorded),
            tasks: Tasks::start(store.meta.clone(), Leadership(Arc::new(move || *current.lock()))),
            gateway: gateway.clone(),
            direct_reads: Arc::default(),
            flows: Default::default(),
            vpcs: Arc::default(),
            queues: Arc::default(),
            internal_queues: Arc::default(),
            functions: Arc::default(),
            events: Arc::default(),
            drops: Arc::default(),
            api_faults: Mirror::start(store.meta.clone(), api::PREFIX.into()),
            delays: DelayLog::start(store.meta.clone(), rehearsals.clone()),
            rehearsals,
            flushes: Arc::default(),
            mounts: Mutex::default(),
            account_cleanups: Mutex::default(),
        };
        let platform = Arc::new(platform);
        Ok(TestNode { platform, clock, gateway, scope, permissions, term, front: OnceLock::new(), _store: store })
    }

    /// Switches rehearsal mode on for the node's account, at scale 1 and with a fixed seed. An empty set switches it off.
    pub fn rehearse(&self, behaviours: impl Into<Behaviours>) {
        self.platform.rehearsals.replace(vec![Rehearsal {
            account: Some(self.scope.account.clone()),
            behaviours: behaviours.into(),
            scale: 1.0,
            seed: 7,
            started_unix_ms: START_UNIX_MS,
            changed_unix_ms: START_UNIX_MS,
            source: "test".to_owned(),
        }]);
    }

    /// Calls an operation of a service that was mounted before the first call. `service` is as requests are signed.
    pub async fn invoke(&self, service: &str, operation: &str, request: Value) -> Result<Value, AwsError> {
        let front = self.front.get_or_init(|| {
            let Platform { secret_keys, authorizer, recorder, clock, mounts, .. } = &*self.platform;
            let (keys, registry) = (secret_keys.clone(), &mut Registry::default());
            let builder = FrontBuilder::new(
                self.scope.clone(),
                keys,
                authorizer.clone(),
                recorder.clone(),
                clock.clone(),
                registry,
            );
            builder.mount_all(std::mem::take(&mut *mounts.lock())).build()
        });
        let account = self.scope.account.clone();
        let (arn, identity) = (format!("arn:aws:iam::{account}:user/test"), Identity::User("test".to_owned()));
        let caller = Arc::new(Principal { access_key_id: String::new(), account, arn, identity, session: None });
        let origin = Origin {
            request_id: RequestId::random(),
            source: ([127, 0, 0, 1], 0).into(),
            tls: None,
            host: None,
            user_agent: None,
            provenance: Default::default(),
        };
        let response = front.clone().call(service, operation, caller, request.to_string().into(), origin).await?;
        serde_json::from_slice(&response).map_err(AwsError::internal)
    }

    /// Replaces the caller's identity policy by these statements. Until then, everything is allowed.
    pub fn set_policy(&self, statements: &Value) -> Result<()> {
        self.permissions.set(statements)
    }

    /// Runs one pass of a task as the leader, with fresh state.
    pub async fn run_once<T: Task>(&self, task: &T) -> Result<TaskStatus, TaskError> {
        self.run_once_with(task, &mut T::State::default()).await
    }

    pub async fn run_once_with<T: Task>(&self, task: &T, state: &mut T::State) -> Result<TaskStatus, TaskError> {
        Tasks::start(self.platform.meta.clone(), Leadership(Arc::new(|| Some(1)))).run_once(task, state).await
    }

    /// Makes the node the leader in a term, or with None a follower.
    pub fn set_term(&self, term: Option<u64>) {
        *self.term.lock() = term;
    }

    /// Stores raw bytes, as for an unreadable record.
    pub async fn put(&self, key: Vec<u8>, value: Vec<u8>) -> Result<()> {
        self.platform.meta.txn(Txn { success: vec![Op::put(key, value)], ..Txn::default() }, deadline()).await?;
        Ok(())
    }

    pub async fn get<T: DeserializeOwned>(&self, key: &[u8]) -> Result<Option<T>> {
        let entry = self.platform.meta.get(key, deadline()).await?;
        entry.map(|entry| from_stored(&entry.value)).transpose().map_err(anyhow::Error::msg)
    }

    /// Waits until a mirror has every write so far.
    pub async fn sync(&self, mirror: &Mirror) -> Result<()> {
        let revision = self.platform.meta.revision(deadline()).await?;
        anyhow::ensure!(mirror.wait_for(revision, deadline()).await, "the mirror didn't catch up");
        Ok(())
    }
}
