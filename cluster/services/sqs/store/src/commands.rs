//! The commands of the log and their results. All are stored, so new variants go at the end.

use breakwater_resources::internal_queues::Checkpoint;
use breakwater_types::AccountId;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueRef {
    /// A queue that is created again has another id.
    pub id: u64,
    pub account: AccountId,
    pub is_fifo: bool,
}

/// An entry of the log. `C` is a [`Change`] or a reference to one. New fields go at the end of this, not of an [`Action`].
#[derive(Serialize, Deserialize)]
pub struct Command<C> {
    pub unix_ms: i64,
    pub change: C,
    /// The active format, which determines the rules that all replicas apply. It is zero in entries of earlier builds.
    pub format: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Change {
    /// Changes with the same id take effect once.
    pub request: u128,
    pub queue: QueueRef,
    pub action: Action,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Action {
    Send(Vec<NewMessage>),
    Receive(Receive),
    Delete(Vec<Receipt>),
    /// Each receipt has the new timeout, in milliseconds from now.
    ChangeVisibility(Vec<(Receipt, u32)>),
    Purge,
    Redrive(Redrive),
    /// Removes some of the messages that have expired or were purged.
    Collect {
        retention_ms: i64,
    },
    /// Removes some of what a deleted queue has left.
    Drop,
    /// Sends to several queues. With `replaces`, it deletes that message, and does nothing if it is deleted already.
    Enqueue {
        replaces: Option<Receipt>,
        messages: Vec<(QueueRef, NewMessage)>,
    },
    /// Stores a checkpoint of the queue's account, if the stored one has this version.
    SetCheckpoint(Checkpoint),
    /// Like `ChangeVisibility`, but it doesn't change a timeout that the consumer has set. From the format `DURABILITY`.
    Hold(Vec<(Receipt, u32)>),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct NewMessage {
    pub id: u128,
    pub body: Bytes,
    pub delay_ms: u32,
    /// A hash of a FIFO message's group. Groups that collide are only ordered more strictly than they need to be.
    pub group: u64,
    /// A hash of its deduplication id.
    pub deduplication: Option<u128>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Receive {
    pub messages_max: u8,
    pub visibility_ms: u32,
    pub retention_ms: i64,
    pub dead_letters: Option<DeadLetters>,
    /// Whether the client chose the request's id. A repetition then renews the visibility timeouts, or is a new receive if a
    /// message has changed since.
    pub is_attempt: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeadLetters {
    pub queue: QueueRef,
    pub receives_max: u32,
    /// The name of the queue that they come from.
    pub source: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Redrive {
    pub task: u128,
    /// The task's total after this command, at most.
    pub moved_max: u64,
    /// Without one, each message returns to the queue in `sources` that it came from.
    pub destination: Option<QueueRef>,
    pub sources: Vec<(String, QueueRef)>,
}

/// One receive of one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    pub sequence: u64,
    pub receives: u32,
}

/// For a duplicate, these are the values of the first message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sent {
    pub id: u128,
    pub sequence: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delivery {
    pub receipt: Receipt,
    /// The sequence number with which the message was first sent.
    pub body: u64,
    pub sent_ms: i64,
    pub first_received_ms: i64,
    pub visible_ms: i64,
    /// The queue that a dead letter came from.
    pub source: Option<String>,
    pub redrives: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReceiptError {
    /// The message was deleted, or received again.
    Outdated,
    /// Its visibility timeout has ended.
    NotInFlight,
    /// It would be invisible for more than twelve hours after its receive.
    TooLong,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Redriven {
    /// The task's total.
    pub moved: u64,
    /// Whether no visible message is left.
    pub is_exhausted: bool,
    /// Whether the next message has no queue to return to.
    pub lacks_destination: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Sent(Vec<Sent>),
    Received(Vec<Delivery>),
    /// The receive found only expired messages and dead letters, and stopped before it had seen all.
    Unfinished,
    TooManyInFlight,
    Receipts(Vec<Result<(), ReceiptError>>),
    Purged,
    PurgedRecently,
    Redriven(Redriven),
    Collected {
        has_more: bool,
    },
    Enqueued,
    /// The new version, or None if the stored one was another.
    CheckpointSet(Option<u64>),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    pub visible: u64,
    pub in_flight: u64,
    pub delayed: u64,
    pub oldest_sent_ms: Option<i64>,
}
