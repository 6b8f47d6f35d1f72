//! Resets and deletions on a control store of one node.

use crate::tasks::ExpireTombstones;
use crate::{Context, Parts, audit, deadline};
use breakwater_accounts_contract::records::{self, Phase, TOMBSTONES};
use breakwater_accounts_contract::{AccountFence, SyncHandler, SyncRequest};
use breakwater_aws::{About, Arn, Authorizer, Call, Identity, Principal};
use breakwater_faults_contract::hosts::NoController;
use breakwater_iam::{IamCleanup, credentials};
use breakwater_meta::records::{from_message, to_stored};
use breakwater_meta::{RangeRequest, prefix_end};
use breakwater_region_api::accounts::AccountState;
use breakwater_resources::{Pass, Task, TaskError};
use breakwater_service_testkit::TestNode;
use breakwater_transport::Kind;
use breakwater_types::{AccountId, NodeKind};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const OWN: &str = "444455556666";
const TIMEOUT: Duration = Duration::from_secs(60);

struct Region {
    node: TestNode,
    ctx: Arc<Context>,
    account: AccountId,
}

impl Region {
    /// It has the account [`OWN`], and no leader yet.
    async fn start() -> Region {
        let node = TestNode::start().await.unwrap();
        node.platform.clean_accounts_with(IamCleanup(node.platform.clock.clone()));
        let parts = Parts {
            first_account: node.scope.account.clone(),
            identities: node.platform.mirror(b"iam/"),
            fault_controller: Arc::new(NoController),
        };
        let ctx = crate::start(&node.platform, parts);
        let (account, _) = ctx.create(Some(OWN.parse().unwrap()), false, deadline()).await.unwrap();
        Region { node, ctx, account }
    }

    fn call(&self) -> Call {
        audit::operator_call(&self.node.platform, &self.account, "ResetAccount", Instant::now() + TIMEOUT)
    }

    async fn request(&self, phase: Phase, wait: Duration) -> AccountState {
        self.ctx.request(&self.call(), &self.account, phase, Instant::now() + wait).await.unwrap()
    }

    async fn put(&self, keys: impl IntoIterator<Item = impl Into<Vec<u8>>>) {
        let puts: Vec<_> = keys.into_iter().map(|key| breakwater_meta::Op::put(key, Vec::new())).collect();
        self.ctx.write(Vec::new(), puts, deadline()).await.unwrap();
    }

    async fn keys(&self) -> BTreeSet<String> {
        let all = RangeRequest { start: Vec::new(), end: prefix_end(b""), limit: usize::MAX };
        let entries = self.node.platform.meta.range(all, deadline()).await.unwrap().entries;
        let keys = entries.iter().map(|entry| String::from_utf8_lossy(&entry.key).into_owned());
        keys.filter(|key| !key.starts_with("audit/")).collect()
    }
}

#[tokio::test]
async fn a_reset_deletes_the_keys_of_its_account_in_any_folder_and_no_others() {
    let region = Region::start().await;
    let mut retained = vec![
        format!("aws/111122223333/us-east-1/sns/topic/{OWN}"),
        format!("aws/{OWN}-x/a"),
        "aws/999988887777/us-east-1/sns/topic/a".to_owned(),
        format!("control/login/{OWN}/root"),
        format!("control/mfa-seed/{OWN}/of-root"),
        format!("control/root-user/{OWN}"),
        format!("iam/alias/{OWN}"),
        format!("iam/aws/{OWN}/mfa/of-root"),
        format!("iam/aws/{OWN}/user-mfa/aws root user/of-root"),
        format!("s3/bucket/.{OWN}"),
    ];
    retained.extend((0..9).map(|number| format!("new-service/regional-{number}")));
    region.put(retained).await;
    let before = region.keys().await;
    region.put((0..700).map(|number| format!("s3/{OWN}/object/b/{number}"))).await;
    let folders = ["aws", "control/blobs/blob/objects", "new-service/z", "ssm/expiry/00000000001", "ssm/expiry/2"];
    region.put(folders.map(|folder| format!("{folder}/{OWN}/a"))).await;
    region.put([format!("control/mfa-seed/{OWN}/of-user"), format!("control/sts-preferences/{OWN}")]).await;

    // The request outlives its caller, and whichever node leads next completes it.
    assert_eq!(region.request(Phase::Resetting, Duration::ZERO).await, AccountState::Resetting);
    region.node.set_term(Some(1));
    assert_eq!(region.request(Phase::Resetting, TIMEOUT).await, AccountState::Active);
    assert_eq!(region.keys().await, before);
}

#[tokio::test]
async fn a_deletion_replaces_a_reset_and_leaves_nothing_once_its_tombstone_expires() {
    let region = Region::start().await;
    region.request(Phase::Resetting, Duration::ZERO).await;
    assert_eq!(region.request(Phase::Deleting, Duration::ZERO).await, AccountState::Deleting);
    let refused = region.ctx.request(&region.call(), &region.account, Phase::Resetting, Instant::now()).await;
    assert_eq!(refused.unwrap_err().code, "ConflictException");
    region.node.set_term(Some(1));
    let request = records::key(records::REQUESTS, &region.account);
    let revision = region.node.platform.meta.revision(deadline()).await.unwrap();
    assert!(region.ctx.wait(&request, revision, Instant::now() + TIMEOUT).await);

    region.put([format!("control/used/key/{OWN}/late")]).await;
    let expire = ExpireTombstones(region.ctx.clone());
    region.node.run_once(&expire).await.unwrap();
    assert!(region.keys().await.contains(&format!("{TOMBSTONES}{OWN}")));
    region.node.clock.advance_ms(70 * 60_000);
    region.node.run_once(&expire).await.unwrap();
    let left = region.keys().await;
    assert!(left.iter().all(|key| !key.contains(OWN) && !key.contains("access-key")), "{left:?}");
}

#[tokio::test]
async fn a_purge_whose_request_is_over_deletes_nothing() {
    let region = Region::start().await;
    region.put([format!("aws/{OWN}/us-east-1/sns/topic/new")]).await;
    let before = region.keys().await;
    let mark = credentials::mark(&region.account);
    assert!(!region.ctx.purge(&region.account, true, (&mark, u64::MAX)).await.unwrap());
    assert_eq!(region.keys().await, before);
}

/// Starts a worker that never ends, and that holds the sender until it is cancelled.
struct EndlessWorker(tokio::sync::mpsc::Sender<()>);

impl Task for EndlessWorker {
    const NAME: &'static str = "test.endless";
    const INTERVAL: Duration = Duration::from_secs(3_600);
    const LEADER_ONLY: bool = false;
    type State = ();

    async fn run_once(&self, pass: &Pass, (): &mut ()) -> Result<(), TaskError> {
        let sender = self.0.clone();
        pass.spawn_worker("task.test", (format!("stack/{OWN}/a").as_bytes(), 1), async move {
            sender.send(()).await.map_err(TaskError::other)?;
            std::future::pending().await
        });
        Ok(())
    }
}

#[tokio::test]
async fn a_reset_cancels_the_workers_of_the_records_that_it_deletes() {
    let region = Region::start().await;
    region.put([format!("stack/{OWN}/a")]).await;
    let (sender, mut receiver) = tokio::sync::mpsc::channel(1);
    region.node.platform.tasks.spawn(EndlessWorker(sender));
    receiver.recv().await.unwrap();
    assert_eq!(receiver.sender_strong_count(), 2);
    region.node.set_term(Some(1));
    assert_eq!(region.request(Phase::Resetting, TIMEOUT).await, AccountState::Active);
    assert_eq!(receiver.sender_strong_count(), 1);
}

#[tokio::test]
async fn a_front_door_refuses_new_calls_and_reports_those_that_still_run() {
    let region = Region::start().await;
    let platform = &region.node.platform;
    let fence = AccountFence::new(platform.authorizer.clone(), region.ctx.identities.clone());
    let handler = SyncHandler {
        fence: fence.clone(),
        credentials: platform.secret_keys.clone(),
        region: platform.region.clone(),
        clock: platform.clock.clone(),
    };
    platform.transport.register(Kind::Keys, &[NodeKind::Control], Arc::new(handler));
    let call_of = |account: &AccountId| {
        let principal = Principal { identity: Identity::Root, ..Principal::anonymous(account.clone()) };
        Call { principal: Arc::new(principal), ..region.call() }
    };
    let is_allowed = |call: &Call, action, resource: &str| {
        let about = About { conditions: &|_| {}, policy: None, caller: None, owner: None };
        fence.authorize(call, action, &Arn::raw(resource), &about).is_ok()
    };
    let is_drained = async || {
        let request = to_stored(&SyncRequest { drained: Some(region.account.clone()), ..SyncRequest::default() });
        let response =
            platform.transport.call(platform.transport.name(), Kind::Keys, 0, request.unwrap().into(), deadline());
        from_message::<bool>(&response.await.unwrap()).unwrap()
    };
    let running = call_of(&region.account);
    assert!(is_allowed(&running, "sns:CreateTopic", "*"));

    region.request(Phase::Resetting, Duration::ZERO).await;
    region.node.sync(&region.ctx.identities).await.unwrap();
    let other = &region.node.scope.account;
    assert!(!is_allowed(&call_of(&region.account), "sns:CreateTopic", "*"));
    assert!(!is_allowed(&call_of(other), "sns:Publish", &format!("arn:aws:sns:us-east-1:{OWN}:a")));
    assert!(is_allowed(&call_of(other), "sns:CreateTopic", "*"));
    assert!(is_allowed(&call_of(&region.account), "breakwater:ListAccounts", "*"));
    assert!(!is_drained().await);
    drop(running);
    assert!(is_drained().await);
}
