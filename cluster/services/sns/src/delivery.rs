//! Brings messages to their subscribers: on the control node that leads, each delivery in a task of its own, so that a slow subscriber
//! delays nobody else. A finished delivery is removed from the control store; the next leader makes the others.
//!
//! Messages of one group in a FIFO topic form a lane for each subscription: they are sent one after another.

use crate::attributes;
use crate::context::Context;
use crate::fifo::{DEDUPLICATION_MS, Known};
use crate::http::{Failed, Sender};
use crate::limits::KeyedLimit;
use crate::record::{
    DEDUPLICATION, DELIVERIES, Delivery, Kind, MESSAGES, Message, Place, Subscription, Topic, message_key,
};
use crate::retries::Retries;
use crate::sending::Post;
use crate::signing::Signer;
use crate::undelivered;
use breakwater_build::boxed;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Compare, Entry, MetaError, Op, Txn};
use breakwater_resources::crash_guard;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::Instant;

/// Messages that are being sent: to all subscribers, and to one endpoint.
const AT_ONCE: usize = 256;
const AT_ONE_ENDPOINT: usize = 8;
const LOOK: Duration = Duration::from_secs(1);
const ATTEMPT: Duration = Duration::from_secs(5);
/// Messages that are over are looked for so often, and have to be so old.
const TIDY_MS: i64 = 5_000;
const TIDY_MAX: usize = 1_000;
/// To send a message to a queue for dead letters.
const ASIDE_ATTEMPTS: usize = 5;

type Leads = Arc<dyn Fn() -> bool + Send + Sync>;

struct Task {
    key: Vec<u8>,
    /// Shared by its deliveries.
    message: Arc<Message>,
    subscription: Subscription,
}

/// A group of messages in a FIFO topic, on its way to one subscription.
type Lane = (String, String);

/// What waits in a lane, by sequence number, and whether a task brings it.
#[derive(Default)]
struct Waiting {
    tasks: BTreeMap<u64, Task>,
    runs: bool,
}

/// How a delivery has ended.
enum Ended {
    Delivered,
    GivenUp(String),
    /// The subscription was deleted.
    Unsubscribed,
    /// Another node leads now, and makes the delivery.
    HandedOver,
}

struct Courier {
    post: Post,
    leads: Leads,
    at_once: Semaphore,
    at_endpoints: KeyedLimit,
    /// Keys of deliveries that have a task.
    tended: Mutex<BTreeSet<Vec<u8>>>,
    lanes: Mutex<HashMap<Lane, Waiting>>,
}

/// Runs on every control node; the one that leads acts. Tells the key that messages are signed with.
#[boxed]
pub async fn deliver(ctx: Arc<Context>, sender: Sender, leads: Leads, signers: watch::Sender<Option<Arc<Signer>>>) {
    let signer = loop {
        match Signer::of_region(&ctx.meta, ctx.clock.unix_s()).await {
            Ok(signer) => break signer,
            Err(why) => tracing::warn!(why, "messages can't be signed yet"),
        }
        tokio::time::sleep(LOOK).await;
    };
    signers.send_replace(Some(signer.clone()));
    let courier = Arc::new(Courier {
        post: Post { ctx, sender, signer },
        leads,
        at_once: Semaphore::new(AT_ONCE),
        at_endpoints: KeyedLimit::new(AT_ONE_ENDPOINT),
        tended: Mutex::default(),
        lanes: Mutex::default(),
    });
    let (mut changed, mut tidied) = (courier.ctx().under_way.changed(), Instant::now());
    loop {
        if (courier.leads)() {
            if tidied.elapsed().as_millis() > TIDY_MS as u128 {
                courier.tidy().await;
                tidied = Instant::now();
            }
            courier.take_up();
        }
        let _ = tokio::time::timeout(LOOK, changed.changed()).await;
    }
}

/// The message's id, of a delivery's key.
fn message_of(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.strip_prefix(DELIVERIES)?).ok()?.split('/').next()
}

/// None if it can't be read: it stays for a later build.
fn read<T: DeserializeOwned>(entry: &Entry) -> Option<T> {
    let read = from_stored(&entry.value);
    read.inspect_err(|why| tracing::error!(why, "a message under way can't be read")).ok()
}

impl Courier {
    fn ctx(&self) -> &Context {
        &self.post.ctx
    }

    /// Starts a task for each delivery that has none.
    fn take_up(self: &Arc<Self>) {
        let mut lanes = self.lanes.lock();
        // Keys begin with the message's id, so that its deliveries follow one another.
        let mut last: Option<(Vec<u8>, Arc<Message>)> = None;
        for entry in self.ctx().under_way.scan_prefix(DELIVERIES) {
            if !self.tended.lock().insert(entry.key.to_vec()) {
                continue;
            }
            let key = message_of(&entry.key).map(message_key).unwrap_or_default();
            if last.as_ref().is_none_or(|(known, _)| *known != key) {
                let Some(message) = self.ctx().under_way.get(&key) else {
                    // It was just removed, in one transaction with its deliveries.
                    self.tended.lock().remove(&entry.key[..]);
                    continue;
                };
                last = read(&message).map(|message| (key, Arc::new(message)));
            }
            let Some((_, message)) = &last else { continue };
            let Some(Delivery { subscription }) = read(&entry) else { continue };
            let task = Task { key: entry.key.to_vec(), message: message.clone(), subscription };
            if let Some(order) = &task.message.order {
                let lane = (task.subscription.id.clone(), order.group.clone());
                lanes.entry(lane).or_default().tasks.insert(order.sequence, task);
                continue;
            }
            let courier = self.clone();
            tokio::spawn(async move { courier.bring(&task).await });
        }
        // Only after the whole scan, because keys aren't in the order of sequence numbers.
        for (lane, waiting) in lanes.iter_mut().filter(|(_, waiting)| !waiting.runs) {
            waiting.runs = true;
            let (courier, lane) = (self.clone(), lane.clone());
            tokio::spawn(async move {
                while let Some(task) = courier.next(&lane) {
                    if !courier.bring(&task).await {
                        courier.leave(&lane);
                        return;
                    }
                }
            });
        }
    }

    /// The lane's first delivery. A lane that has none ends.
    fn next(&self, lane: &Lane) -> Option<Task> {
        let mut lanes = self.lanes.lock();
        let first = lanes.get_mut(lane)?.tasks.pop_first();
        if first.is_none() {
            lanes.remove(lane);
        }
        first.map(|(_, task)| task)
    }

    /// Drops a lane when another node leads. The new leader starts with the lane's first delivery that is left.
    fn leave(&self, lane: &Lane) {
        let left = self.lanes.lock().remove(lane).unwrap_or_default();
        let mut tended = self.tended.lock();
        for task in left.tasks.values() {
            tended.remove(&task.key);
        }
    }

    /// False where another node leads now.
    async fn bring(&self, task: &Task) -> bool {
        // A delivery never changes, so its revision doesn't matter.
        let ended = match crash_guard::run("task.delivery", &task.key, 0, self.deliver(task)).await {
            Some(ended) => ended,
            None if crash_guard::is_set_aside(&task.key) => Ended::GivenUp("its delivery crashed twice".to_owned()),
            None => Ended::HandedOver,
        };
        let is_over = match ended {
            Ended::HandedOver => false,
            Ended::Delivered | Ended::Unsubscribed => self.end(task, None).await,
            Ended::GivenUp(_) if task.message.kind != Kind::Notification => self.end(task, None).await,
            Ended::GivenUp(why) => {
                let kept = if self.put_aside(task).await { None } else { Some(why) };
                self.end(task, kept).await
            }
        };
        self.tended.lock().remove(&task.key);
        is_over
    }

    async fn deliver(&self, task: &Task) -> Ended {
        let Task { message, subscription, .. } = task;
        let topic = self.topic(message).await;
        let (retries, kind) = attributes::delivery(topic.as_ref(), subscription);
        let retries = match subscription.protocol.as_str() {
            "email" | "email-json" => Retries::of_mail(),
            "sqs" => Retries::of_queues(),
            _ => retries,
        };
        let endpoint = self.at_endpoints.of(&subscription.endpoint);
        let arn = Place(&message.scope).subscription_arn(&message.topic, &subscription.id);
        for retry in 0.. {
            // First the endpoint's own limit: one that doesn't answer must not use up the limit of all.
            let (Ok(own), Ok(of_all)) = (endpoint.acquire().await, self.at_once.acquire().await) else { break };
            if !(self.leads)() {
                break;
            }
            if retry > 0 && message.kind == Kind::Notification && !self.is_subscribed(task).await {
                return Ended::Unsubscribed;
            }
            let why = match self.post.send(message, subscription, topic.as_ref(), &kind).await {
                Ok(()) => return Ended::Delivered,
                Err(Failed::Ever(why)) => {
                    tracing::warn!(subscription = arn, message = message.id, why, "a message is given up");
                    return Ended::GivenUp(why);
                }
                Err(Failed::Now(why)) => why,
            };
            let Some(pause) = retries.pause(retry) else {
                let id = &message.id;
                tracing::warn!(subscription = arn, message = id, why, "a message is given up after all retries");
                return Ended::GivenUp(why);
            };
            let pause_s = pause.as_secs();
            tracing::info!(subscription = arn, message = message.id, why, pause_s, "a message is sent again");
            drop((own, of_all));
            tokio::time::sleep(pause).await;
        }
        Ended::HandedOver
    }

    /// True also if the control store doesn't answer.
    async fn is_subscribed(&self, task: &Task) -> bool {
        let key = Place(&task.message.scope).subscription(&task.message.topic, &task.subscription.id);
        !matches!(self.ctx().meta.get(&key, Instant::now() + ATTEMPT).await, Ok(None))
    }

    /// Sends a message that was given up to the subscription's queue for dead letters.
    async fn put_aside(&self, task: &Task) -> bool {
        let Task { message, subscription, .. } = task;
        let policy = subscription.attributes.get("RedrivePolicy");
        let Some(endpoint) = policy.and_then(|policy| undelivered::target(policy)) else { return false };
        let queue = Subscription { protocol: "sqs".to_owned(), endpoint, ..subscription.clone() };
        for _ in 0..ASIDE_ATTEMPTS {
            match self.post.send(message, &queue, None, "").await {
                Ok(()) => return true,
                Err(Failed::Now(why)) => {
                    tracing::info!(message = message.id, why, "a queue for dead letters doesn't answer");
                }
                Err(Failed::Ever(why)) => {
                    tracing::warn!(message = message.id, why, "a queue for dead letters takes no message");
                    return false;
                }
            }
            tokio::time::sleep(LOOK).await;
        }
        false
    }

    /// Removes a delivery. `kept`: why the message was given up; it is then stored as undelivered in the same transaction, unless its topic
    /// was deleted. False if another node leads before the transaction is done.
    async fn end(&self, task: &Task, kept: Option<String>) -> bool {
        while (self.leads)() {
            if self.remove(task, kept.clone()).await.is_ok() {
                // `take_up` would start the delivery again until the mirror has the deletion.
                let mut changed = self.ctx().under_way.changed();
                let until = Instant::now() + ATTEMPT;
                while self.ctx().under_way.get(&task.key).is_some() && Instant::now() < until {
                    let _ = tokio::time::timeout(LOOK, changed.changed()).await;
                }
                return true;
            }
            tokio::time::sleep(LOOK).await;
        }
        false
    }

    async fn remove(&self, task: &Task, kept: Option<String>) -> Result<(), MetaError> {
        let delete = Op::Delete { key: task.key.clone() };
        let Some(why) = kept else { return self.write(vec![delete]).await };
        let (meta, now) = (&self.ctx().meta, (self.ctx().clock.unix_ms(), Instant::now() + ATTEMPT));
        let mut ops = undelivered::keep(meta, &task.message, &task.subscription, why, now).await?;
        ops.push(delete.clone());
        let topic = Place(&task.message.scope).topic(&task.message.topic);
        let txn = Txn { compares: vec![Compare::Exists(topic)], success: ops, failure: vec![delete] };
        meta.txn(txn, Instant::now() + ATTEMPT).await.map(|_| ())
    }

    async fn topic(&self, message: &Message) -> Option<Topic> {
        let key = Place(&message.scope).topic(&message.topic);
        let entry = self.ctx().meta.get(&key, Instant::now() + ATTEMPT).await.ok()??;
        from_stored(&entry.value).ok()
    }

    async fn write(&self, success: Vec<Op>) -> Result<(), MetaError> {
        let txn = Txn { compares: vec![], success, failure: vec![] };
        self.ctx().meta.txn(txn, Instant::now() + ATTEMPT).await.map(|_| ())
    }

    /// Removes messages that everybody has, and forgets those of FIFO topics that may be published again.
    async fn tidy(&self) {
        let (now, all) = (self.ctx().clock.unix_ms(), self.ctx().under_way.scan_prefix(MESSAGES));
        let is_over = |entry: &&Arc<Entry>| {
            let id = entry.key.get(MESSAGES.len()..).unwrap_or_default();
            let is_old = from_stored::<Message>(&entry.value).is_ok_and(|message| now - message.unix_ms > TIDY_MS);
            is_old && self.ctx().under_way.count_prefix(&[DELIVERIES, id, b"/"].concat()) == 0
        };
        let known = self.ctx().under_way.scan_prefix(DEDUPLICATION);
        let is_forgotten = |entry: &&Arc<Entry>| {
            from_stored::<Known>(&entry.value).is_ok_and(|known| now - known.unix_ms > DEDUPLICATION_MS)
        };
        let over = all.iter().filter(is_over).chain(known.iter().filter(is_forgotten)).take(TIDY_MAX);
        let over: Vec<Op> = over.map(|entry| Op::Delete { key: entry.key.to_vec() }).collect();
        if !over.is_empty()
            && let Err(e) = self.write(over).await
        {
            tracing::debug!(error = %e, "delivered messages stay for now");
        }
    }
}
