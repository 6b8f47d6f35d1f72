//! Messages that the region's own services publish, such as CloudWatch's alarm notifications.

use crate::context::{Context, SnsArn};
use crate::encryption::{MessageKey, from_kms};
use crate::fifo::is_fifo;
use crate::publish::{SUBJECT_CHARS_MAX, deliveries};
use crate::record::{DEFERRED, DeferredMessage, Message, MessageKind, Namespace, Subscription, Topic};
use breakwater_aws::{About, Arn, Authorizer, Call};
use breakwater_build::boxed;
use breakwater_meta::records::from_stored;
use breakwater_meta::{MetaError, Op, RangeRequest};
use breakwater_policy::{Caller, CallerKind, Context as ConditionKeys, Named, Policy, Question, Sources, Use, decide};
use breakwater_resources::resource_policies::for_authorization;
use breakwater_resources::{put, resource_tags};
use breakwater_service_keys::{Actor, Authority, ServiceCall};
use breakwater_types::Scope;
use breakwater_types::formats::DURABILITY;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;
use uuid::Uuid;

const THROTTLED_RETRY_DELAY: Duration = Duration::from_millis(250);
/// How long a caller waits for KMS before its message is queued instead.
const DEFER_TIMEOUT: Duration = Duration::from_millis(500);

const PAGE: usize = 500;

/// A message from a service to a topic.
pub struct ServiceMessage<'n> {
    /// The service's principal, as `cloudwatch.amazonaws.com`.
    pub service: &'static str,
    /// The resource that the message is about. `scope` is its owner's.
    pub source_arn: &'n str,
    pub scope: &'n Scope,
    pub topic_arn: &'n str,
    pub subject: String,
    pub text: String,
}

/// Why a topic doesn't accept a service's messages.
#[derive(Debug)]
pub struct Rejection {
    pub reason: String,
    /// Whether it ends without a change to the topic or its key: too many deliveries are pending, or KMS is unavailable.
    pub is_temporary: bool,
}

impl Rejection {
    fn permanent(reason: impl Into<String>) -> Self {
        Rejection { reason: reason.into(), is_temporary: false }
    }
}

/// A topic that has accepted a service, for several messages at once.
pub struct Publisher {
    scope: Scope,
    topic: String,
    subscriptions: Vec<Subscription>,
    key: Option<MessageKey>,
}

impl Publisher {
    /// `scope` is the topic's, and `key_call` gets the data key if it has a KMS key. Only that key can cause a rejection.
    pub(crate) async fn new(
        ctx: &Context,
        scope: Scope,
        topic: Topic,
        key_call: ServiceCall<'_>,
        deadline: Instant,
    ) -> Result<Result<Publisher, Rejection>, MetaError> {
        let topic_arn = Namespace(&scope).topic_arn(&topic.name);
        let key = match ctx.topic_key(&scope, &topic, deadline).await {
            Ok(Some(key)) => ctx.publisher_key(Actor::Service(key_call), &key, &topic_arn).await.map(Some),
            Err(e) if e.status >= 500 => return Err(MetaError::NotApplied(e.to_string())),
            other => other.map(|_| None),
        };
        let key = match key.map_err(from_kms) {
            Ok(key) => key,
            Err(e) => {
                let reason = format!("Failed to use the topic's KMS key: {}: {}", e.code, e.message);
                return Ok(Err(Rejection { reason, is_temporary: e.status >= 500 || e.code == "KMSThrottling" }));
            }
        };
        let subscriptions = all(ctx, &Namespace(&scope).subscriptions(&topic.name), deadline).await?;
        Ok(Ok(Publisher { scope, topic: topic.name, subscriptions, key }))
    }

    /// Returns the writes that publish a message, or the reason why it is invalid.
    #[boxed]
    pub async fn ops(
        &self,
        subject: &str,
        text: String,
        unix_ms: i64,
        trace_header: Option<&str>,
    ) -> Result<Vec<Op>, String> {
        let message = Message {
            id: Uuid::new_v4().to_string(),
            topic: self.topic.clone(),
            unix_ms,
            subject: (!subject.is_empty())
                .then(|| subject.chars().filter(|c| !c.is_control()).take(SUBJECT_CHARS_MAX).collect()),
            texts: BTreeMap::from([("default".to_owned(), text)]),
            attributes: BTreeMap::new(),
            kind: MessageKind::Notification,
            order: None,
            sealed: None,
            trace_header: trace_header.map(str::to_owned),
            scope: self.scope.clone(),
        };
        loop {
            match deliveries(&self.subscriptions, &message, self.key.as_ref()).await {
                // A full queue of evaluations doesn't make the message invalid.
                Err(e) if e.code == "ThrottlingException" => tokio::time::sleep(THROTTLED_RETRY_DELAY).await,
                result => return result.map_err(|e| e.message.into_owned()),
            }
        }
    }
}

impl ServiceMessage<'_> {
    /// Returns the topic's scope and name.
    fn topic(&self) -> Option<(Scope, &str)> {
        let arn = SnsArn::parse(&self.scope.region, "TopicArn", self.topic_arn).ok()?;
        arn.subscription.is_none().then_some((arn.scope, arn.topic))
    }

    /// Whether the topic's policy lets the service publish for this account.
    fn is_allowed(&self, topic: &Topic, scope: &Scope) -> bool {
        let default = crate::attributes::default_policy(scope, &topic.name).to_string();
        let document = topic.attributes.get("Policy").unwrap_or(&default);
        let Ok(policy) = Policy::parse(document, Use::Resource) else { return false };
        let mut keys = ConditionKeys::default();
        keys.set("aws:PrincipalIsAWSService", "true");
        keys.set("aws:PrincipalServiceName", self.service);
        keys.set("aws:SourceAccount", self.scope.account.as_str());
        // These don't send this deprecated key, so a topic's default policy doesn't admit them.
        if !["s3.amazonaws.com", "events.amazonaws.com", "cloudtrail.amazonaws.com"].contains(&self.service) {
            keys.set("aws:SourceOwner", self.scope.account.as_str());
        }
        keys.set("aws:SourceArn", self.source_arn);
        keys.set("aws:SecureTransport", "true");
        let kind = CallerKind::Service { name: self.service.to_owned() };
        let caller = Caller { arn: self.service.to_owned(), account: String::new(), kind };
        let question = Question {
            caller: &caller,
            action: "sns:Publish",
            resource: self.topic_arn,
            account: scope.account.as_str(),
            context: &keys,
        };
        let sources = Sources {
            resource: Some(Named { name: "topic policy", policy: &policy }),
            resource_must_allow: true,
            ..Sources::default()
        };
        decide(&question, &sources).is_allowed()
    }

    /// Whether the principal of a call may publish, by its own policies and the topic's.
    fn is_allowed_to(&self, topic: &Topic, (authorizer, call): (&dyn Authorizer, &Call)) -> bool {
        let conditions = |keys: &mut ConditionKeys| resource_tags(keys, &topic.tags, None);
        let policy = topic.attributes.get("Policy").and_then(|policy| for_authorization(policy, &topic.principal_ids));
        let about = About { conditions: &conditions, policy, caller: None, owner: None };
        authorizer.authorize(call, "sns:Publish", &Arn::raw(self.topic_arn), &about).is_ok()
    }

    /// An outage of KMS must not stop the caller's own change, such as a failover, so KMS gets at most half of its time.
    fn key_call(&self, deadline: Instant) -> ServiceCall<'_> {
        let deadline = deadline - deadline.saturating_duration_since(Instant::now()) / 2;
        let authority = Authority::KeyPolicy { principal: self.service, source_arn: self.source_arn };
        ServiceCall { authority, account: &self.scope.account, deadline }
    }

    /// Returns the write that queues the message for [`crate::tasks::PublishDeferred`].
    fn defer(&self, topic_created_unix_ms: i64, unix_ms: i64) -> Result<Vec<Op>, String> {
        let message = DeferredMessage {
            service: self.service.to_owned(),
            source_arn: self.source_arn.to_owned(),
            scope: self.scope.clone(),
            topic_arn: self.topic_arn.to_owned(),
            topic_created_unix_ms,
            subject: self.subject.clone(),
            text: self.text.clone(),
            unix_ms,
        };
        let key = [DEFERRED, format!("{}/{}", self.scope.account, Uuid::new_v4()).as_bytes()].concat();
        put(key, &message).map(|op| vec![op]).map_err(|e| e.to_string())
    }

    /// Returns the writes that publish the message. The caller adds them to its own transaction, so the message is
    /// published exactly if that commits. The inner error is the reason why the topic rejects the message.
    /// While KMS is unavailable, the writes queue the message, and it is published later.
    #[boxed]
    pub async fn ops(&self, ctx: &Context, deadline: Instant) -> Result<Result<Vec<Op>, String>, MetaError> {
        self.ops_as(ctx, None, deadline).await
    }

    /// Like [`ServiceMessage::ops`], for a service that may also publish with the permissions of a role that it has
    /// assumed. A topic's KMS key must allow the service in either case.
    #[boxed]
    pub async fn ops_as(
        &self,
        ctx: &Context,
        role: Option<(&dyn Authorizer, &Call)>,
        deadline: Instant,
    ) -> Result<Result<Vec<Op>, String>, MetaError> {
        let ops = match self.admit(ctx, role, true, deadline).await? {
            Ok((scope, topic)) => {
                let (can_defer, topic_created_unix_ms) = (ctx.formats.active() >= DURABILITY, topic.created_unix_ms);
                let mut key_call = self.key_call(deadline);
                if can_defer {
                    key_call.deadline = key_call.deadline.min(Instant::now() + DEFER_TIMEOUT);
                }
                match Publisher::new(ctx, scope, topic, key_call, deadline).await? {
                    Ok(publisher) => publisher.ops(&self.subject, self.text.clone(), ctx.clock.unix_ms(), None).await,
                    Err(rejection) if rejection.is_temporary && can_defer => {
                        self.defer(topic_created_unix_ms, ctx.clock.unix_ms())
                    }
                    Err(rejection) => Err(rejection.reason),
                }
            }
            Err(rejection) => Err(rejection.reason),
        };
        let service = self.source_arn.split(':').nth(2).unwrap_or_default();
        Ok(ops.inspect_err(|reason| ctx.drops.record(&self.scope.account, service, self.topic_arn, 1, reason)))
    }

    /// Checks that the topic accepts messages from this source. The subject and the text don't matter.
    #[boxed]
    pub async fn publisher(
        &self,
        ctx: &Context,
        role: Option<(&dyn Authorizer, &Call)>,
        deadline: Instant,
    ) -> Result<Result<Publisher, Rejection>, MetaError> {
        match self.admit(ctx, role, false, deadline).await? {
            Ok((scope, topic)) => Publisher::new(ctx, scope, topic, self.key_call(deadline), deadline).await,
            Err(rejection) => Ok(Err(rejection)),
        }
    }

    /// Returns the topic with its scope, if it accepts the message. Its KMS key isn't checked.
    async fn admit(
        &self,
        ctx: &Context,
        role: Option<(&dyn Authorizer, &Call)>,
        uses_reserve: bool,
        deadline: Instant,
    ) -> Result<Result<(Scope, Topic), Rejection>, MetaError> {
        let Some((scope, name)) = self.topic() else { return Ok(Err(Rejection::permanent("Topic ARN is invalid"))) };
        let Some(topic) = find_topic(ctx, &scope, name, deadline).await? else {
            return Ok(Err(Rejection::permanent("Topic does not exist")));
        };
        if is_fifo(&topic.name) {
            return Ok(Err(Rejection::permanent(
                "Publishing from services to FIFO topics is not supported in this Region",
            )));
        }
        if !self.is_allowed(&topic, &scope) && !role.is_some_and(|role| self.is_allowed_to(&topic, role)) {
            let reason =
                format!("{} is not authorized to perform: SNS:Publish on resource: {}", self.service, self.topic_arn);
            return Ok(Err(Rejection::permanent(reason)));
        }
        if let Err(full) = ctx.check_backlog(&scope.account)
            && !(uses_reserve && ctx.backlog.has_reserve(&ctx.pending, &scope.account))
        {
            return Ok(Err(Rejection { reason: full.message.into_owned(), is_temporary: true }));
        }
        Ok(Ok((scope, topic)))
    }
}

pub async fn find_topic(
    ctx: &Context,
    scope: &Scope,
    name: &str,
    deadline: Instant,
) -> Result<Option<Topic>, MetaError> {
    let found = ctx.meta.get(&Namespace(scope).topic(name), deadline).await?;
    Ok(found.and_then(|entry| from_stored(&entry.value).ok()))
}

async fn all<T: DeserializeOwned>(ctx: &Context, prefix: &[u8], deadline: Instant) -> Result<Vec<T>, MetaError> {
    let mut range = RangeRequest::prefix(prefix, PAGE);
    let mut all = Vec::new();
    loop {
        let page = ctx.meta.range(range.clone(), deadline).await?;
        all.extend(page.entries.iter().filter_map(|entry| from_stored(&entry.value).ok()));
        let (true, Some(last)) = (page.more, page.entries.last()) else { return Ok(all) };
        range.start = [&last.key[..], &[0]].concat();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_topic_policy_decides_which_alarms_may_publish() {
        let scope = |account: &str| Scope::new(account.parse().unwrap(), "us-east-1".parse().unwrap());
        let (owner, other) = (scope("111122223333"), scope("444455556666"));
        let arn = "arn:aws:sns:us-east-1:111122223333:alarms";
        let topic = |policy: Option<&str>| Topic {
            name: "alarms".to_owned(),
            attributes: policy.map(|policy| ("Policy".to_owned(), policy.to_owned())).into_iter().collect(),
            tags: BTreeMap::new(),
            created_unix_ms: 0,
            principal_ids: Default::default(),
        };
        let is_allowed_from = |from: &Scope, policy: Option<&str>| {
            let message = ServiceMessage {
                service: "cloudwatch.amazonaws.com",
                source_arn: "arn:aws:cloudwatch:us-east-1:111122223333:alarm:a",
                scope: from,
                topic_arn: arn,
                subject: String::new(),
                text: String::new(),
            };
            let (found, name) = message.topic().unwrap();
            assert_eq!((&found, name), (&owner, "alarms"));
            message.is_allowed(&topic(policy), &found)
        };
        assert!(is_allowed_from(&owner, None) && !is_allowed_from(&other, None));
        let statement = |principal: &str| {
            format!(
                r#"{{"Statement":{{"Effect":"Allow","Principal":{principal},"Action":"sns:Publish","Resource":"{arn}"}}}}"#
            )
        };
        assert!(is_allowed_from(&other, Some(&statement(r#"{"Service":"cloudwatch.amazonaws.com"}"#))));
        assert!(!is_allowed_from(&owner, Some(&statement(r#"{"Service":"events.amazonaws.com"}"#))));
        assert!(!is_allowed_from(&owner, Some(&statement(r#"{"AWS":"arn:aws:iam::111122223333:root"}"#))));
    }
}
