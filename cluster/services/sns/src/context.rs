//! What the operations share, and SNS's errors.

use crate::limits::KeyedLimit;
use crate::load::Load;
use crate::mail::Mailer;
use crate::prelude::*;
use crate::queues::Queues;
use breakwater_meta::{MetaClient, Mirror};
use breakwater_resources::Store;
use breakwater_types::formats::{Formats, METRICS};
use breakwater_types::{AccountId, Scope, SharedClock};
use std::future::Future;

pub struct Context {
    pub meta: MetaClient,
    pub clock: SharedClock,
    /// Of what is under way: `sns/`.
    pub under_way: Arc<Mirror>,
    /// Where clients reach the region, as `http://127.0.0.1:4566`.
    pub url: String,
    /// None where the region has no mail server.
    pub mailer: Option<Mailer>,
    pub queues: Queues,
    pub formats: Arc<Formats>,
    /// One publisher of a FIFO topic at a time on this node: their transactions would conflict.
    pub fifo_publishers: KeyedLimit,
    pub load: Load,
}

pub fn invalid(what: impl std::fmt::Display) -> AwsError {
    AwsError::client("InvalidParameter", format!("Invalid parameter: {what}"))
}

pub fn no_topic() -> AwsError {
    AwsError::new("NotFound", 404, "Topic does not exist")
}

pub fn no_subscription() -> AwsError {
    AwsError::new("NotFound", 404, "Subscription does not exist")
}

fn conflict() -> AwsError {
    AwsError::new("InternalError", 500, "Others change the same topic all the time. Please retry.")
}

/// The parts of an ARN after the account: a topic, and a subscription's id.
pub fn parts<'a>(scope: &Scope, parameter: &str, arn: &'a str) -> Result<(&'a str, Option<&'a str>), AwsError> {
    let all: Vec<&str> = arn.split(':').collect();
    if all.len() < 6 {
        return Err(invalid(format!("{parameter} Reason: An ARN must have at least 6 elements, not {}", all.len())));
    }
    if all[..3] != ["arn", "aws", "sns"] || all[3] != scope.region.as_str() || all.len() > 7 {
        return Err(invalid(parameter));
    }
    match all[4] == scope.account.as_str() {
        true => Ok((all[5], all.get(6).copied())),
        false => {
            Err(AwsError::new("AuthorizationError", 403, format!("The topics of account {} are its own.", all[4])))
        }
    }
}

impl Context {
    pub fn store(&self) -> Store<'_> {
        Store { meta: &self.meta, conflict }
    }

    pub async fn commit<'p, F>(&self, call: &Call, plan: impl FnMut() -> F + Send) -> Result<Value, AwsError>
    where
        F: Future<Output = Result<Change<Value>, AwsError>> + Send + 'p,
    {
        self.store().commit(call, plan).await.map(|(response, _)| response)
    }

    pub async fn topic(&self, call: &Call, arn: &str) -> Result<Versioned<Topic>, AwsError> {
        let (name, _) = parts(&call.scope, "TopicArn", arn)?;
        self.store().find(call, Place(&call.scope).topic(name)).await?.ok_or_else(no_topic)
    }

    pub async fn subscription(&self, call: &Call, arn: &str) -> Result<Versioned<Subscription>, AwsError> {
        let (topic, id) = parts(&call.scope, "SubscriptionArn", arn)?;
        let id = id.ok_or_else(|| invalid("SubscriptionId"))?;
        self.store().find(call, Place(&call.scope).subscription(topic, id)).await?.ok_or_else(no_subscription)
    }

    pub async fn subscriptions(&self, call: &Call, topic: &str) -> Result<Vec<Subscription>, AwsError> {
        self.store().all(call, &Place(&call.scope).subscriptions(topic)).await
    }

    /// Refuses queues during an upgrade: nodes of an older build would give up their messages.
    pub fn needs_queues(&self) -> Result<(), AwsError> {
        match self.formats.active() >= METRICS {
            true => Ok(()),
            false => Err(AwsError::unavailable("the region still has nodes of an older build")),
        }
    }

    /// Whether more can be taken: what subscribers don't take must not fill the control store.
    pub fn has_room(&self, account: &AccountId) -> Result<(), AwsError> {
        match self.load.has_room(&self.under_way, account) {
            true => Ok(()),
            false => Err(AwsError::new("Throttled", 429, "Too many messages wait for their subscribers.")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arns_are_checked_as_aws_does() {
        let scope = Scope::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap());
        let message = |arn: &str| parts(&scope, "TopicArn", arn).err().map(|e| e.message.into_owned());
        assert_eq!(parts(&scope, "TopicArn", "arn:aws:sns:us-east-1:111122223333:a:b").unwrap(), ("a", Some("b")));
        assert_eq!(
            message("arn:aws").as_deref(),
            Some("Invalid parameter: TopicArn Reason: An ARN must have at least 6 elements, not 2")
        );
        assert_eq!(message("arn:aws:sns:eu-west-1:111122223333:a").as_deref(), Some("Invalid parameter: TopicArn"));
        assert!(message("arn:aws:sns:us-east-1:999999999999:a").is_some());
    }
}
