//! Delivers messages to their subscribers. Each delivery has its own worker, so that a slow subscriber delays no other.
//! A finished delivery is deleted from the control store, and the next leader continues with the rest.
//!
//! The messages of one group in a FIFO topic form a lane for each subscription, and are sent one after another.

use crate::attributes;
use crate::context::Context;
use crate::duplicates::{self, Schedule};
use crate::encryption::MessageKey;
use crate::http::{SendError, Sender};
use crate::keyed_limit::KeyedLimit;
use crate::protocols::Protocols;
use crate::record::{DELIVERIES, Delivery, Message, MessageKind, Namespace, Subscription, Topic, message_key};
use crate::retry_policy::RetryPolicy;
use crate::undelivered::{self, Undelivered};
use breakwater_meta::records::from_stored;
use breakwater_meta::{Compare, MetaError, Mirror, Op, Txn};
use breakwater_resources::{Leadership, Pass, Task, TaskError, crash_guard};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The limits on concurrent attempts: to all subscribers, and to one endpoint.
const CONCURRENCY_MAX: usize = 256;
const ENDPOINT_CONCURRENCY_MAX: usize = 8;
const RETRY_DELAY: Duration = Duration::from_secs(1);
const STORE_TIMEOUT: Duration = Duration::from_secs(5);
const DEAD_LETTER_ATTEMPTS: usize = 5;
/// How long after publishing an encrypted message waits for its key: as long as deliveries to queues are retried.
const KEY_WAIT_MS_MAX: i64 = 23 * 86_400_000;
const KEY_RETRY_DELAY_MAX: Duration = Duration::from_secs(10);
/// How often a delivery that waits for its key checks that its subscription still exists.
const SUBSCRIPTION_CHECK_INTERVAL: Duration = Duration::from_secs(300);

struct Job {
    key: Vec<u8>,
    /// All deliveries of a message share it.
    message: Arc<Message>,
    subscription: Subscription,
}

/// The ids of a subscription and of a message group in a FIFO topic.
type Lane = (String, String);

/// The deliveries of a lane, by sequence number.
#[derive(Default)]
struct LaneQueue {
    jobs: BTreeMap<u64, Job>,
    has_worker: bool,
}

enum Outcome {
    Delivered,
    Failed(String),
    /// The subscription was deleted.
    Unsubscribed,
    /// The next leader makes the delivery.
    LostLeadership,
}

struct Dispatcher {
    protocols: Protocols,
    leadership: Leadership,
    permits: Semaphore,
    endpoint_permits: KeyedLimit,
    /// The keys of the deliveries that have a worker or are queued in a lane.
    in_flight: Mutex<BTreeSet<Vec<u8>>>,
    lanes: Mutex<HashMap<Lane, LaneQueue>>,
}

pub struct Deliver(Arc<Dispatcher>);

impl Deliver {
    pub fn new(ctx: Arc<Context>, sender: Sender, leadership: Leadership) -> Deliver {
        Deliver(Arc::new(Dispatcher {
            protocols: Protocols { ctx, sender },
            leadership,
            permits: Semaphore::new(CONCURRENCY_MAX),
            endpoint_permits: KeyedLimit::new(ENDPOINT_CONCURRENCY_MAX),
            in_flight: Mutex::default(),
            lanes: Mutex::default(),
        }))
    }
}

impl Task for Deliver {
    const NAME: &'static str = "sns.deliver";
    const INTERVAL: Duration = Duration::from_secs(1);
    const RECORDS: &'static [&'static [u8]] = &[DELIVERIES];
    type State = ();

    fn wakes_on(&self) -> Option<&Mirror> {
        Some(&self.0.ctx().pending)
    }

    async fn run_once(&self, pass: &Pass, _state: &mut ()) -> Result<(), TaskError> {
        // Attempts without the key would use up the retries of a delivery.
        if self.0.ctx().signer.get().is_some() {
            self.0.dispatch(pass);
        }
        Ok(())
    }
}

/// Returns the id of the message from the key of a delivery.
fn message_id(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.strip_prefix(DELIVERIES)?).ok()?.split('/').next()
}

impl Dispatcher {
    fn ctx(&self) -> &Context {
        &self.protocols.ctx
    }

    /// Starts a worker for each new delivery, or queues it in its lane.
    fn dispatch(self: &Arc<Self>, pass: &Pass) {
        let (pending, mut lanes) = (&self.ctx().pending, self.lanes.lock());
        // Keys begin with the message's id, so the deliveries of one message are adjacent.
        let mut last: Option<(Vec<u8>, Arc<Message>)> = None;
        for entry in pending.scan_prefix(DELIVERIES) {
            // The second test skips a delivery that has finished since the scan.
            if self.in_flight.lock().contains(&entry.key[..]) || pending.get(&entry.key).is_none() {
                continue;
            }
            let key = message_id(&entry.key).map(message_key).unwrap_or_default();
            if last.as_ref().is_none_or(|(last_key, _)| *last_key != key) {
                let message = pending.get(&key).and_then(|entry| pass.decode::<Message>(&entry));
                last = message.map(|message| (key, Arc::new(message.record)));
            }
            let Some((_, message)) = &last else { continue };
            let Some(Delivery { subscription }) = pass.decode(&entry).map(|stored| stored.record) else { continue };
            self.in_flight.lock().insert(entry.key.to_vec());
            let job = Job { key: entry.key.to_vec(), message: message.clone(), subscription };
            if let Some(order) = &job.message.order {
                let lane = (job.subscription.id.clone(), order.group.clone());
                lanes.entry(lane).or_default().jobs.insert(order.sequence, job);
                continue;
            }
            let dispatcher = self.clone();
            tokio::spawn(async move { dispatcher.run(&job).await });
        }
        // Lanes start after the scan, because keys aren't in the order of sequence numbers.
        for (lane, queue) in lanes.iter_mut().filter(|(_, queue)| !queue.has_worker) {
            queue.has_worker = true;
            let (dispatcher, lane) = (self.clone(), lane.clone());
            tokio::spawn(async move {
                while let Some(job) = dispatcher.next(&lane) {
                    if !dispatcher.run(&job).await {
                        dispatcher.drop_lane(&lane);
                        return;
                    }
                }
            });
        }
    }

    /// Takes the lane's first delivery. An empty lane is removed.
    fn next(&self, lane: &Lane) -> Option<Job> {
        let mut lanes = self.lanes.lock();
        let first = lanes.get_mut(lane)?.jobs.pop_first();
        if first.is_none() {
            lanes.remove(lane);
        }
        first.map(|(_, job)| job)
    }

    /// Drops a lane when another node leads. The new leader starts with the lane's first delivery that is left.
    fn drop_lane(&self, lane: &Lane) {
        let remaining = self.lanes.lock().remove(lane).unwrap_or_default();
        let mut in_flight = self.in_flight.lock();
        for job in remaining.jobs.values() {
            in_flight.remove(&job.key);
        }
    }

    /// Returns false if this node has lost the leadership.
    async fn run(&self, job: &Job) -> bool {
        // A delivery never changes, so its revision doesn't matter.
        let outcome = match crash_guard::run("task.delivery", &job.key, 0, self.deliver_as_scheduled(job)).await {
            Some(outcome) => outcome,
            None if crash_guard::is_set_aside(&job.key) => Outcome::Failed("the delivery crashed twice".to_owned()),
            None => Outcome::LostLeadership,
        };
        let is_finished = match outcome {
            Outcome::LostLeadership => false,
            Outcome::Delivered | Outcome::Unsubscribed => self.finish(job, None).await,
            Outcome::Failed(_) if job.message.kind != MessageKind::Notification => self.finish(job, None).await,
            Outcome::Failed(reason) => self.give_up(job, reason).await,
        };
        self.in_flight.lock().remove(&job.key);
        is_finished
    }

    /// Moves a failed delivery to the dead-letter queue, or else retains it. Returns false if this node has lost the
    /// leadership.
    async fn give_up(&self, job: &Job, reason: String) -> bool {
        let key = match self.wait_for_key(job).await {
            Ok(key) => key,
            Err(Outcome::LostLeadership) => return false,
            Err(_) => None,
        };
        if let Ok(message) = job.message.open(key.as_ref())
            && self.send_to_dead_letter_queue(&message, &job.subscription).await
        {
            return self.finish(job, None).await;
        }
        let now_ms = self.ctx().clock.unix_ms();
        self.finish(job, Some(Undelivered::new(&job.message, key.as_ref(), &job.subscription, reason, now_ms))).await
    }

    /// Returns the data key of an encrypted message. It waits while the KMS key is unusable or KMS is unreachable, and
    /// that uses up none of the delivery's retries.
    async fn wait_for_key(&self, job: &Job) -> Result<Option<MessageKey>, Outcome> {
        let (ctx, message) = (self.ctx(), &job.message);
        let (mut delay, mut last_check) = (RETRY_DELAY, None::<Instant>);
        loop {
            let error = match ctx.delivery_key(message, Instant::now() + STORE_TIMEOUT).await {
                Ok(_) if last_check.is_some() && !self.is_subscribed(job).await => return Err(Outcome::Unsubscribed),
                Ok(key) => return Ok(key),
                Err(error) => error,
            };
            if !self.leadership.is_leader() {
                return Err(Outcome::LostLeadership);
            }
            if ctx.clock.unix_ms() - message.unix_ms > KEY_WAIT_MS_MAX {
                tracing::warn!(message = message.id, %error, "failed to decrypt message, giving up");
                return Err(Outcome::Failed(format!("the message's KMS key is unusable: {}", error.message)));
            }
            if last_check.is_none() {
                tracing::info!(message = message.id, %error, "failed to decrypt message, will retry");
            }
            if last_check.is_none_or(|at| at.elapsed() > SUBSCRIPTION_CHECK_INTERVAL) {
                if !self.is_subscribed(job).await {
                    return Err(Outcome::Unsubscribed);
                }
                last_check = Some(Instant::now());
            }
            tokio::time::sleep(delay).await;
            delay = (delay * 2).min(KEY_RETRY_DELAY_MAX);
        }
    }

    /// In rehearsal mode a delivery waits, and may be repeated.
    async fn deliver_as_scheduled(&self, job: &Job) -> Outcome {
        let rehearsals = &self.ctx().rehearsals;
        let Some(schedule) = Schedule::draw(rehearsals, &job.message) else { return self.deliver(job, true).await };
        let account = &job.message.scope.account;
        duplicates::wait(rehearsals, account, schedule.first_delay).await;
        let outcome = self.deliver(job, true).await;
        if let (Outcome::Delivered, Some(delay)) = (&outcome, schedule.repeat_delay)
            && duplicates::wait(rehearsals, account, delay).await
            && self.is_subscribed(job).await
        {
            // The message has been delivered, whatever becomes of its duplicate.
            self.deliver(job, false).await;
        }
        outcome
    }

    async fn deliver(&self, job: &Job, may_retry: bool) -> Outcome {
        let Job { message, subscription, .. } = job;
        let topic = self.topic(message).await;
        let (retries, content_type) = attributes::delivery(topic.as_ref(), subscription);
        let retries = match subscription.protocol.as_str() {
            "email" | "email-json" => RetryPolicy::for_mail(),
            "sqs" | "lambda" => RetryPolicy::for_queues(),
            _ => retries,
        };
        let endpoint = self.endpoint_permits.of(&subscription.endpoint);
        let arn = Namespace(&message.scope).subscription_arn(&message.topic, &subscription.id);
        for retry in 0.. {
            let key = match self.wait_for_key(job).await {
                Ok(key) => key,
                Err(outcome) => return outcome,
            };
            // The endpoint's own permit comes first, so that an unresponsive endpoint can't use up the shared permits.
            let (Ok(own), Ok(shared)) = (endpoint.acquire().await, self.permits.acquire().await) else { break };
            if !self.leadership.is_leader() {
                break;
            }
            if retry > 0 && message.kind == MessageKind::Notification && !self.is_subscribed(job).await {
                return Outcome::Unsubscribed;
            }
            // Only deliveries that hold a permit have a decrypted copy of their message.
            let sent = match message.open(key.as_ref()) {
                Ok(message) => self.protocols.send(&message, subscription, topic.as_ref(), &content_type).await,
                Err(_) => Err(SendError::Permanent("the encrypted message is damaged".to_owned())),
            };
            let reason = match sent {
                Ok(()) => return Outcome::Delivered,
                Err(SendError::Permanent(reason)) => {
                    tracing::warn!(
                        subscription = arn,
                        message = message.id,
                        reason,
                        "failed to deliver message, giving up"
                    );
                    return Outcome::Failed(reason);
                }
                Err(SendError::Transient(reason)) => reason,
            };
            let Some(delay) = retries.delay(retry).filter(|_| may_retry) else {
                let id = &message.id;
                tracing::warn!(
                    subscription = arn,
                    message = id,
                    reason,
                    "failed to deliver message, no retries are left"
                );
                return Outcome::Failed(reason);
            };
            let delay_s = delay.as_secs();
            tracing::info!(
                subscription = arn,
                message = message.id,
                reason,
                delay_s,
                "failed to deliver message, will retry"
            );
            drop((own, shared, key));
            tokio::time::sleep(delay).await;
        }
        Outcome::LostLeadership
    }

    /// Also returns true if the control store is unavailable.
    async fn is_subscribed(&self, job: &Job) -> bool {
        let key = Namespace(&job.message.scope).subscription(&job.message.topic, &job.subscription.id);
        !matches!(self.ctx().meta.get(&key, Instant::now() + STORE_TIMEOUT).await, Ok(None))
    }

    /// Sends an undeliverable message to the subscription's dead-letter queue. Returns whether that succeeded.
    async fn send_to_dead_letter_queue(&self, message: &Message, subscription: &Subscription) -> bool {
        let policy = subscription.attributes.get("RedrivePolicy");
        let Some(endpoint) = policy.and_then(|policy| undelivered::target(policy)) else { return false };
        let queue = Subscription { protocol: "sqs".to_owned(), endpoint, ..subscription.clone() };
        for _ in 0..DEAD_LETTER_ATTEMPTS {
            match self.protocols.send(message, &queue, None, "").await {
                Ok(()) => return true,
                Err(SendError::Transient(reason)) => {
                    tracing::info!(message = message.id, reason, "failed to reach dead-letter queue, will retry");
                }
                Err(SendError::Permanent(reason)) => {
                    tracing::warn!(message = message.id, reason, "dead-letter queue rejected message, retaining it");
                    return false;
                }
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        false
    }

    /// Deletes a delivery. With a `failure`, the same transaction stores the message as undelivered, unless its topic
    /// was deleted. Returns false if this node loses the leadership first.
    async fn finish(&self, job: &Job, failure: Option<Undelivered>) -> bool {
        while self.leadership.is_leader() {
            if self.remove(job, failure.as_ref()).await.is_ok() {
                // `dispatch` would start the delivery again until the mirror has the deletion.
                let mut changed = self.ctx().pending.changed();
                let until = Instant::now() + STORE_TIMEOUT;
                while self.ctx().pending.get(&job.key).is_some() && Instant::now() < until {
                    let _ = tokio::time::timeout(RETRY_DELAY, changed.changed()).await;
                }
                return true;
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
        false
    }

    async fn remove(&self, job: &Job, failure: Option<&Undelivered>) -> Result<(), MetaError> {
        let delete = Op::Delete { key: job.key.clone() };
        let Some(record) = failure else { return self.write(vec![delete]).await };
        let (meta, deadline) = (&self.ctx().meta, Instant::now() + STORE_TIMEOUT);
        let mut ops = undelivered::retain(meta, &job.message, &job.subscription, record, deadline).await?;
        ops.push(delete.clone());
        let topic = Namespace(&job.message.scope).topic(&job.message.topic);
        let txn = Txn { compares: vec![Compare::Exists(topic)], success: ops, failure: vec![delete] };
        meta.txn(txn, Instant::now() + STORE_TIMEOUT).await.map(|_| ())
    }

    async fn topic(&self, message: &Message) -> Option<Topic> {
        let key = Namespace(&message.scope).topic(&message.topic);
        let entry = self.ctx().meta.get(&key, Instant::now() + STORE_TIMEOUT).await.ok()??;
        from_stored(&entry.value).ok()
    }

    async fn write(&self, success: Vec<Op>) -> Result<(), MetaError> {
        let txn = Txn { compares: vec![], success, failure: vec![] };
        self.ctx().meta.txn(txn, Instant::now() + STORE_TIMEOUT).await.map(|_| ())
    }
}
