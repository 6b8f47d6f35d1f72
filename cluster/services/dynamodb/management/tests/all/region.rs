//! A region in one process: one control node, three data nodes in three zones, real Raft, real mTLS over loopback,
//! stores in memory and logs on disk. Operations are invoked as the front door does it, without HTTP and signatures.
#![allow(dead_code)]

use anyhow::{Context as _, Result};
use breakwater_aws::{AwsError, Call, Principal, RequestId, RootOnly};
use breakwater_consensus::{Groups, raft_id_of};
use breakwater_dynamodb::node::{Context, Front, FrontSettings, Replicas};
use breakwater_dynamodb_management::reconcile;
use breakwater_identity::{Ca, Credentials, PeerIdentity, new_request};
use breakwater_meta::records::{NodeRecord, node_key, to_stored};
use breakwater_meta::{MetaClient, MetaMachine, MetaService, Op, Txn};
use breakwater_net::Listener;
use breakwater_storage::{DevKeyFile, LogOptions, LogStore, MemoryEngine};
use breakwater_transport::Transport;
use breakwater_types::formats::NEWEST;
use breakwater_types::{
    AccountId, Formats, GroupId, NodeKind, NodeName, Region as RegionName, Scope, SharedClock, SystemClock, Zone,
};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;
use tokio::time::Instant;

const PATIENCE: Duration = Duration::from_secs(20);

pub struct Region {
    pub context: Arc<Context>,
    /// The control node's front door, to which data nodes relay imports and exports.
    pub control: Arc<Context>,
    scope: Arc<Scope>,
    clock: SharedClock,
    groups: Vec<Arc<Groups>>,
    /// Of the data nodes: their partitions feed indexes as long as these live.
    fronts: Vec<Front>,
    dir: PathBuf,
}

struct Member {
    transport: Arc<Transport>,
    groups: Arc<Groups>,
    record: NodeRecord,
}

pub fn patience() -> Instant {
    Instant::now() + PATIENCE
}

async fn member(
    ca: &Ca,
    clock: &SharedClock,
    dir: &std::path::Path,
    name: &str,
    kind: NodeKind,
    zone: &str,
) -> Result<Member> {
    let name: NodeName = name.parse()?;
    let zone: Zone = zone.parse()?;
    let identity =
        PeerIdentity { name: name.clone(), kind, zone: Some(zone.clone()), region: RegionName::new("us-east-1")? };
    let (key, request) = new_request()?;
    let address = std::net::IpAddr::from([127, 0, 0, 1]);
    let certificate = ca.sign(&request, &identity, address)?;
    let credentials = Credentials::new(ca.certificate_pem(), &certificate, &key, clock.clone())?;
    let transport = Transport::new(credentials, Default::default());
    let listener = Listener::bind((address, 0).into()).await?;
    let rpc = listener.local_addr()?;
    tokio::spawn(transport.clone().serve(listener, Box::pin(std::future::pending())));
    let data = dir.join(name.as_str());
    std::fs::create_dir_all(&data)?;
    let provider = Arc::new(DevKeyFile::open_or_create(data.join("dev.key"))?);
    let log = LogStore::open(&data.join("log"), LogOptions::new(provider))?;
    let raft_id = raft_id_of(&name, 1);
    let groups =
        Groups::open(raft_id, transport.clone(), log, Arc::new(MemoryEngine::new(1)), &[kind], Default::default());
    Ok(Member {
        transport,
        groups,
        record: NodeRecord { name, kind, zone: Some(zone), rpc, raft_id, is_draining: false },
    })
}

fn newest() -> Arc<Formats> {
    let formats = Arc::<Formats>::default();
    formats.raise_to(NEWEST);
    formats
}

/// The front door of a member, in the region's one account.
async fn front_of(member: &Member, clock: &SharedClock, partitions_min: u32, control: &NodeName) -> Result<Front> {
    let settings = FrontSettings {
        scope: Arc::new(Scope::new(AccountId::new("111122223333")?, RegionName::new("us-east-1")?)),
        zone: member.record.zone.clone(),
        partitions_min,
        scaling: Default::default(),
        expiry_delay: Duration::ZERO,
        clock: clock.clone(),
        formats: newest(),
        kept: None,
        rehearsals: Arc::default(),
    };
    let meta = MetaClient::new(member.transport.clone(), vec![control.clone()]);
    Ok(Front::start(settings, member.transport.clone(), meta).await)
}

impl Region {
    /// `partitions_min`: of every table.
    pub async fn start(partitions_min: u32) -> Result<Region> {
        Self::start_with_leftovers(partitions_min, &[]).await
    }

    /// Every data node has stored something of these groups before.
    pub async fn start_with_leftovers(partitions_min: u32, leftovers: &[GroupId]) -> Result<Region> {
        // RUST_LOG=debug shows what nodes do. A test may start several regions.
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        let _ = tracing_subscriber::fmt().with_env_filter(filter).with_test_writer().try_init();
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let number = NEXT.fetch_add(1, Ordering::Relaxed);
        let dir = std::env::temp_dir().join(format!("breakwater-region-{}-{number}", std::process::id()));
        let clock = SystemClock::shared();
        let ca = Ca::generate("us-east-1", clock.clone())?;
        let control = member(&ca, &clock, &dir, "control-node-a1", NodeKind::Control, "az-a").await?;
        let mut data = Vec::new();
        for zone in ["a", "b", "c"] {
            let name = format!("dynamo-node-{zone}1");
            data.push(member(&ca, &clock, &dir, &name, NodeKind::Dynamo, &format!("az-{zone}")).await?);
        }
        let all: Vec<NodeRecord> = std::iter::once(&control).chain(&data).map(|member| member.record.clone()).collect();
        for member in std::iter::once(&control).chain(&data) {
            for peer in all.iter().filter(|peer| peer.name != member.record.name) {
                member.transport.set_address(&peer.name, peer.rpc);
            }
        }
        let machine = Arc::new(MetaMachine::default());
        let founders = BTreeMap::from([(control.record.raft_id, control.record.name.clone())]);
        let meta_group = control.groups.start(GroupId::META, machine.clone(), founders).await?;
        MetaService::start(meta_group, machine, &control.transport, clock.clone());
        let client = |member: &Member| MetaClient::new(member.transport.clone(), vec![control.record.name.clone()]);

        let meta = client(&control);
        let mut txn = Txn::default();
        for record in &all {
            let value = to_stored(record).map_err(anyhow::Error::msg)?;
            txn.success.push(Op::put(node_key(&record.name), value));
        }
        meta.txn(txn, patience()).await?;

        let mut fronts = Vec::new();
        for member in &data {
            for id in leftovers {
                let machine = Arc::new(MetaMachine::default());
                let alone = BTreeMap::from([(member.record.raft_id, member.record.name.clone())]);
                let group = member.groups.start(*id, machine, alone).await?;
                let until = patience();
                while group.lead().await.is_err() {
                    anyhow::ensure!(Instant::now() < until, "{id} is led by nobody");
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                member.groups.stop(*id).await;
            }
            anyhow::ensure!(member.groups.stored()?.iter().eq(leftovers), "what is stored isn't found");
            let meta = client(member);
            let front = front_of(member, &clock, partitions_min, &control.record.name).await?;
            let context = front.context();
            let replicas =
                Replicas::start(member.groups.clone(), &member.transport, meta, &context, clock.clone(), newest());
            context.router.serve_locally(replicas);
            fronts.push(front);
        }
        let front = fronts.get(1).context("a data node")?.clone();
        let reconciler = front_of(&control, &clock, partitions_min, &control.record.name).await?;
        tokio::spawn(reconcile(|| true, reconciler.clone()));
        let scope = front.context().settings.scope.clone();
        let groups = std::iter::once(control.groups).chain(data.into_iter().map(|member| member.groups)).collect();
        Ok(Region { context: front.context(), control: reconciler.context(), scope, clock, groups, fronts, dir })
    }

    /// Makes the following calls in another account.
    pub fn use_account(&mut self, id: &str) {
        self.scope = Arc::new(Scope::new(AccountId::new(id).unwrap(), self.scope.region.clone()));
    }

    fn call_of(&self) -> Call {
        Call {
            request_id: RequestId::random(),
            scope: self.scope.clone(),
            principal: Arc::new(Principal {
                access_key_id: "AKIA".to_owned(),
                account: self.scope.account.clone(),
                arn: "arn:aws:iam::111122223333:user/administrator".to_owned(),
                identity: breakwater_aws::Identity::Root,
                session: None,
            }),
            deadline: Instant::now() + Duration::from_secs(10),
            source: ([127, 0, 0, 1], 1).into(),
            secure: false,
            user_agent: None,
            provenance: Default::default(),
            received_unix_ms: self.clock.unix_ms(),
            clock: self.clock.clone(),
            span: tracing::Span::none(),
            audit: None,
            content: None,
        }
    }

    pub async fn raw(&self, operation: &str, body: String) -> Result<Value, AwsError> {
        let all = breakwater_dynamodb_management::service()
            .operations
            .iter()
            .chain(breakwater_dynamodb::streams_service().operations);
        let entry =
            all.into_iter().find(|entry| entry.name == operation).unwrap_or_else(|| panic!("no operation {operation}"));
        let call = self.call_of();
        let is_relayed = operation.contains("Import") || operation.contains("Export");
        let context = if is_relayed { &self.control } else { &self.context };
        let answer = entry.invoke(context, &call, body.into_bytes().into(), &RootOnly).await?;
        if answer.is_empty() {
            return Ok(Value::Null);
        }
        Ok(serde_json::from_slice(&answer).unwrap_or_else(|e| panic!("{operation} answered no JSON: {e}")))
    }

    pub async fn ask(&self, operation: &str, body: Value) -> Result<Value, AwsError> {
        self.raw(operation, body.to_string()).await
    }

    /// What must succeed.
    pub async fn done(&self, operation: &str, body: Value) -> Value {
        match self.ask(operation, body.clone()).await {
            Ok(answer) => answer,
            Err(e) => panic!("{operation} {body}: {e} ({:?})", e.cause),
        }
    }

    /// Code and message of what must fail.
    pub async fn refused(&self, operation: &str, body: Value) -> (String, String) {
        match self.ask(operation, body.clone()).await {
            Ok(answer) => panic!("{operation} {body} was done: {answer}"),
            Err(e) => (e.code.into_owned(), e.message.into_owned()),
        }
    }

    pub async fn until_active(&self, table: &str) {
        let until = patience();
        loop {
            let described = self.done("DescribeTable", serde_json::json!({"TableName": table})).await;
            if described["Table"]["TableStatus"] == "ACTIVE" {
                return;
            }
            assert!(Instant::now() < until, "{table} doesn't become active: {described}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    pub async fn create(&self, body: Value) {
        self.done("CreateTable", body.clone()).await;
        self.until_active(body["TableName"].as_str().unwrap_or_default()).await;
    }

    pub async fn until_gone(&self, table: &str) {
        let until = patience();
        while self.ask("DescribeTable", serde_json::json!({"TableName": table})).await.is_ok() {
            assert!(Instant::now() < until, "{table} doesn't go");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Until the data nodes lead so many groups.
    pub async fn until_led(&self, counts: &[usize]) {
        let until = patience() + PATIENCE;
        loop {
            let led = |groups: &Arc<Groups>| groups.all().iter().filter(|group| group.is_leader()).count();
            let mut led: Vec<usize> = self.groups[1..].iter().map(led).collect();
            led.sort_unstable();
            if led == counts {
                return;
            }
            assert!(Instant::now() < until, "leaders stay as {led:?}");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Until every data node stores these groups and no others.
    pub async fn until_stored(&self, groups: &[u64]) {
        let until = patience() + PATIENCE;
        loop {
            let stored: Vec<Vec<u64>> =
                self.groups[1..].iter().map(|g| g.stored().unwrap().iter().map(|id| id.0).collect()).collect();
            if stored.iter().all(|s| s == groups) {
                return;
            }
            assert!(Instant::now() < until, "{stored:?} stay stored");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Until the front door knows only of these groups and of their tables.
    pub async fn until_forgotten(&self, groups: &[u64]) {
        let until = patience();
        loop {
            let known: Vec<u64> = self.context.router.learnt().iter().map(|id| id.0).collect();
            if known.iter().all(|id| groups.contains(id)) && self.context.decoded_tables() == 1 {
                return;
            }
            assert!(Instant::now() < until, "{known:?} stay known");
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// All replicas of the data node that leads most partitions end. Says how many it led.
    pub async fn lose_leader(&self) -> usize {
        let led = |groups: &Groups| groups.all().iter().filter(|group| group.is_leader()).count();
        let (_, data) = self.groups.split_first().expect("the control node's come first");
        let most = data.iter().max_by_key(|groups| led(groups)).expect("data nodes");
        let lost = led(most);
        most.shutdown().await;
        lost
    }

    /// Stops the replicas of all data nodes but one, so that no partition has a majority.
    pub async fn lose_majority(&self) {
        for groups in &self.groups[2..] {
            groups.shutdown().await;
        }
    }

    pub async fn stop(self) {
        for groups in &self.groups {
            groups.shutdown().await;
        }
        // Kept after a failed test, which doesn't come here.
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}
