//! SNS: topics, and what is published to them on its way to their subscribers.
//!
//! A message is in the control store before its publisher hears that it is taken, with a record for each subscriber that gets it. The
//! control node that leads delivers it and removes those records one by one; the next leader makes the deliveries that are left.
//!
//! Start reading at [`record`], then [`delivery`].

mod attributes;
mod confirmation;
mod context;
mod delivery;
mod envelope;
mod fifo;
pub mod filter;
mod http;
mod limits;
mod load;
mod mail;
mod notify;
mod on_topic;
mod permissions;
mod prelude;
mod publish;
mod queues;
mod record;
mod retries;
mod sending;
mod signing;
mod start;
mod subscriptions;
mod tags;
mod topics;
mod undelivered;

pub use confirmation::{PATH, Pages};
pub use context::Context;
pub use http::Sender;
pub use limits::KeyedLimit;
pub use load::Load;
pub use mail::Mailer;
pub use notify::ServiceMessage;
pub use on_topic::TopicPermissions;
pub use queues::Queues;
pub use start::{Settings, start};
pub use undelivered::{Undelivered, undelivered};

use breakwater_aws::{OperationEntry, Protocol, Service, entry};
use on_topic::On;

pub static SERVICE: Service<Context> = Service {
    name: "sns",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("sns"),
    operations: OPERATIONS,
    missing: &[],
};

static OPERATIONS: &[OperationEntry<Context>] = &[
    entry::<On<permissions::AddPermission>>(),
    entry::<On<confirmation::ConfirmSubscription>>(),
    entry::<On<topics::CreateTopic>>(),
    entry::<On<topics::DeleteTopic>>(),
    entry::<On<subscriptions::GetSubscriptionAttributes>>(),
    entry::<On<topics::GetTopicAttributes>>(),
    entry::<subscriptions::ListSubscriptions>(),
    entry::<On<subscriptions::ListSubscriptionsByTopic>>(),
    entry::<On<tags::ListTagsForResource>>(),
    entry::<topics::ListTopics>(),
    entry::<On<publish::Publish>>(),
    entry::<On<publish::PublishBatch>>(),
    entry::<On<permissions::RemovePermission>>(),
    entry::<On<subscriptions::SetSubscriptionAttributes>>(),
    entry::<On<topics::SetTopicAttributes>>(),
    entry::<On<subscriptions::Subscribe>>(),
    entry::<On<tags::TagResource>>(),
    entry::<On<subscriptions::Unsubscribe>>(),
    entry::<On<tags::UntagResource>>(),
];
