//! The state and the errors that the operations share.

use crate::admission::propose;
use crate::backlog::Backlog;
use crate::keyed_limit::KeyedLimit;
use crate::mail::Mailer;
use crate::mailbox::Mailbox;
use crate::prelude::*;
use crate::queues::Queues;
use crate::signing::Signer;
use breakwater_aws::Arn;
use breakwater_meta::{MetaClient, Mirror};
use breakwater_rehearsal::Rehearsals;
use breakwater_resources::functions::Functions;
use breakwater_resources::{Api, Location, ResourceKind, Tags};
use breakwater_service_keys::{DataKeyCache, ServiceKeys};
use breakwater_types::formats::{Formats, METRICS, RECOVERY};
use breakwater_types::{AccountId, Region, SharedClock};
use futures::future::BoxFuture;
use std::sync::OnceLock;

pub const API: Api = Api {
    invalid: |message| AwsError::client("InvalidParameterValue", message),
    conflict: || AwsError::new("InternalError", 500, "The topic was modified concurrently. Retry the request."),
    ..Api::new("sns")
};

pub struct Context {
    pub meta: MetaClient,
    pub clock: SharedClock,
    /// A mirror of `sns/`: messages, their deliveries, and deduplication records.
    pub pending: Arc<Mirror>,
    /// The region's address for clients, as `http://127.0.0.1:4566`.
    pub url: String,
    /// None if no mail server is configured. E-mail then goes to the mailbox.
    pub mailer: Option<Mailer>,
    pub(crate) mailbox: Mailbox,
    pub queues: Queues,
    pub local_queues: Arc<breakwater_resources::queues::Queues>,
    pub functions: Arc<Functions>,
    pub formats: Arc<Formats>,
    pub rehearsals: Arc<Rehearsals>,
    /// Admits one publisher for each FIFO topic at a time on this node, because their transactions would conflict.
    pub fifo_publishers: KeyedLimit,
    pub backlog: Backlog,
    pub drops: Arc<breakwater_resources::Drops>,
    /// It is set shortly after the node has started.
    pub signer: OnceLock<Signer>,
    pub keys: ServiceKeys,
    pub data_keys: DataKeyCache,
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

/// The ARN of a topic or of a subscription, in any account of the Region.
#[derive(Debug)]
pub struct SnsArn<'a> {
    pub scope: Scope,
    pub topic: &'a str,
    pub subscription: Option<&'a str>,
}

impl<'a> SnsArn<'a> {
    /// `parameter` is the request member that errors name.
    pub fn parse(region: &Region, parameter: &str, arn: &'a str) -> Result<SnsArn<'a>, AwsError> {
        let parts: Vec<&str> = arn.split(':').collect();
        check_length(parameter, parts.len())?;
        if parts[..3] != ["arn", "aws", "sns"] || parts[3] != region.as_str() || parts.len() > 7 {
            return Err(invalid(parameter));
        }
        let scope = Scope::new(parts[4].parse().map_err(|_| invalid(parameter))?, region.clone());
        Ok(SnsArn { scope, topic: parts[5], subscription: parts.get(6).copied() })
    }

    pub fn subscription_key(&self) -> Result<Vec<u8>, AwsError> {
        let id = self.subscription.ok_or_else(|| invalid("SubscriptionId"))?;
        Ok(Namespace(&self.scope).subscription(self.topic, id))
    }
}

fn check_length(parameter: &str, parts: usize) -> Result<(), AwsError> {
    match parts < 6 {
        true => Err(invalid(format!("{parameter} Reason: An ARN must have at least 6 elements, not {parts}"))),
        false => Ok(()),
    }
}

/// A subscription always belongs to the account of its topic.
pub fn check_own_account(call: &Call, scope: &Scope) -> Result<(), AwsError> {
    let message = "Subscriptions to the topics of another account are not supported in this Region.";
    if scope.account == call.scope.account { Ok(()) } else { Err(AwsError::new("AuthorizationError", 403, message)) }
}

impl ServiceContext for Context {
    const API: &'static Api = &API;
    const TAGGED_KINDS: &'static [ResourceKind] = &[TOPIC];

    fn meta(&self) -> &MetaClient {
        &self.meta
    }

    fn kind_of(arn: &str) -> Result<ResourceKind, AwsError> {
        check_length("TopicArn", arn.split(':').count()).map(|()| TOPIC)
    }

    fn admit_tags<'c>(&'c self, call: &'c Call, arn: &'c str, tags: &'c Tags) -> BoxFuture<'c, Result<(), AwsError>> {
        Box::pin(async move {
            let owner =
                SnsArn::parse(&call.scope.region, "TopicArn", arn).map_or((*call.scope).clone(), |arn| arn.scope);
            let Some(rules) = call.enforced_rules(&owner.account, "sns").await? else { return Ok(()) };
            let before = propose(&owner, &self.get(call, arn).await?.record);
            rules.check(Some(before.clone()), before.with_tags(tags), &[]).await
        })
    }

    /// Policies name the topic of a subscription. Text that isn't a valid ARN is a topic's name, as in CreateTopic; the
    /// other handlers reject it.
    fn locate<'c>(
        &'c self,
        call: &'c Call,
        _: ResourceKind,
        name: &'c str,
    ) -> BoxFuture<'c, Result<Location, AwsError>> {
        let arn = SnsArn::parse(&call.scope.region, "TopicArn", name);
        let (scope, topic) = arn.as_ref().map_or((&*call.scope, name), |arn| (&arn.scope, arn.topic));
        let location =
            Location { key: Namespace(scope).topic(topic), arn: Arn::raw(Namespace(scope).topic_arn(topic)) };
        Box::pin(std::future::ready(Ok(location)))
    }
}

impl Context {
    /// Returns a topic with its owner's scope. If that is another account, the topic's policy has allowed the call.
    pub async fn topic(&self, call: &Call, arn: &str) -> Result<(Scope, Versioned<Topic>), AwsError> {
        let scope = SnsArn::parse(&call.scope.region, "TopicArn", arn)?.scope;
        Ok((scope, self.get(call, arn).await?))
    }

    pub async fn subscription(&self, call: &Call, arn: &str) -> Result<Versioned<Subscription>, AwsError> {
        let arn = SnsArn::parse(&call.scope.region, "SubscriptionArn", arn)?;
        check_own_account(call, &arn.scope)?;
        self.store().find(call, arn.subscription_key()?).await?.ok_or_else(no_subscription)
    }

    pub async fn subscriptions(&self, call: &Call, scope: &Scope, topic: &str) -> Result<Vec<Subscription>, AwsError> {
        self.store().all(call, &Namespace(scope).subscriptions(topic)).await
    }

    /// Rejects queues and FIFO topics during an upgrade, because nodes of an older release would drop their messages.
    pub fn check_format(&self) -> Result<(), AwsError> {
        match self.formats.active() >= METRICS {
            true => Ok(()),
            false => Err(AwsError::unavailable("the region still has nodes of an older build")),
        }
    }

    /// Rejects a KMS key during an upgrade, because nodes of an older release would store messages without it.
    pub(crate) fn check_encryption_format(&self, topic: &Topic) -> Result<(), AwsError> {
        match topic.key_id().is_none() || self.formats.active() >= RECOVERY {
            true => Ok(()),
            false => Err(AwsError::unavailable("the region still has nodes of an older build")),
        }
    }

    /// Throttles publishers, so that unresponsive subscribers can't fill the control store.
    pub fn check_backlog(&self, account: &AccountId) -> Result<(), AwsError> {
        match self.backlog.has_capacity(&self.pending, account) {
            true => Ok(()),
            false => Err(AwsError::new("Throttled", 429, "Too many deliveries are pending.")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arns_are_checked_as_aws_does() {
        let region: Region = "us-east-1".parse().unwrap();
        let message = |arn: &str| SnsArn::parse(&region, "TopicArn", arn).err().map(|e| e.message.into_owned());
        let arn = SnsArn::parse(&region, "TopicArn", "arn:aws:sns:us-east-1:111122223333:a:b").unwrap();
        assert_eq!((arn.scope.account.as_str(), arn.topic, arn.subscription), ("111122223333", "a", Some("b")));
        assert_eq!(
            message("arn:aws").as_deref(),
            Some("Invalid parameter: TopicArn Reason: An ARN must have at least 6 elements, not 2")
        );
        assert_eq!(message("arn:aws:sns:eu-west-1:111122223333:a").as_deref(), Some("Invalid parameter: TopicArn"));
        assert!(message("arn:aws:sns:us-east-1:9/9:a").is_some());
    }
}
