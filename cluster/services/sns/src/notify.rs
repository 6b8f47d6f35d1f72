//! Messages of the region's own services, as CloudWatch's of alarms.

use crate::context::Context;
use crate::fifo::is_fifo;
use crate::publish::{SUBJECT_CHARS_MAX, deliveries};
use crate::record::{Kind, Message, Place, Subscription, Topic};
use breakwater_build::boxed;
use breakwater_meta::records::from_stored;
use breakwater_meta::{MetaError, Op, RangeRequest};
use breakwater_policy::{Caller, CallerKind, Context as ConditionKeys, Named, Policy, Question, Sources, Use, decide};
use breakwater_types::Scope;
use serde::de::DeserializeOwned;
use std::collections::BTreeMap;
use tokio::time::Instant;
use uuid::Uuid;

const PAGE: usize = 500;

/// A message of a service to a topic.
pub struct ServiceMessage<'n> {
    /// As `cloudwatch.amazonaws.com`.
    pub service: &'static str,
    /// What it is about, and whose that is.
    pub source_arn: &'n str,
    pub scope: &'n Scope,
    pub topic_arn: &'n str,
    pub subject: String,
    pub text: String,
}

impl ServiceMessage<'_> {
    /// The topic's account and name.
    fn topic(&self) -> Option<(Scope, &str)> {
        let mut parts = self.topic_arn.strip_prefix("arn:aws:sns:")?.split(':');
        let (region, account, name) = (parts.next()?, parts.next()?, parts.next()?);
        let scope = Scope::new(account.parse().ok()?, region.parse().ok()?);
        (scope.region == self.scope.region && parts.next().is_none()).then_some((scope, name))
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
        keys.set("aws:SourceOwner", self.scope.account.as_str());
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

    /// What a transaction has to write so that the topic's subscribers get it: the message is sent once if the transaction is done, and
    /// not at all if it isn't. An error says why the topic takes no message.
    #[boxed]
    pub async fn ops(&self, ctx: &Context, deadline: Instant) -> Result<Result<Vec<Op>, String>, MetaError> {
        let Some((scope, name)) = self.topic() else { return Ok(Err("Topic ARN is invalid".to_owned())) };
        let place = Place(&scope);
        let found = ctx.meta.get(&place.topic(name), deadline).await?;
        let Some(topic) = found.and_then(|entry| from_stored::<Topic>(&entry.value).ok()) else {
            return Ok(Err("Topic does not exist".to_owned()));
        };
        if is_fifo(&topic.name) {
            return Ok(Err("FIFO topics take no messages of services in this region yet".to_owned()));
        }
        if !self.is_allowed(&topic, &scope) {
            let why =
                format!("{} is not authorized to perform: SNS:Publish on resource: {}", self.service, self.topic_arn);
            return Ok(Err(why));
        }
        if let Err(full) = ctx.has_room(&scope.account) {
            return Ok(Err(full.message.into_owned()));
        }
        let message = Message {
            id: Uuid::new_v4().to_string(),
            topic: topic.name,
            unix_ms: ctx.clock.unix_ms(),
            subject: Some(self.subject.chars().filter(|c| !c.is_control()).take(SUBJECT_CHARS_MAX).collect()),
            texts: BTreeMap::from([("default".to_owned(), self.text.clone())]),
            attributes: BTreeMap::new(),
            kind: Kind::Notification,
            order: None,
            scope: scope.clone(),
        };
        let subscriptions: Vec<Subscription> = all(ctx, &place.subscriptions(name), deadline).await?;
        Ok(deliveries(&subscriptions, &message).map_err(|e| e.message.into_owned()))
    }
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
    fn a_topics_policy_says_whose_alarms_it_takes() {
        let scope = |account: &str| Scope::new(account.parse().unwrap(), "us-east-1".parse().unwrap());
        let (owner, other) = (scope("111122223333"), scope("444455556666"));
        let arn = "arn:aws:sns:us-east-1:111122223333:alarms";
        let topic = |policy: Option<&str>| Topic {
            name: "alarms".to_owned(),
            attributes: policy.map(|policy| ("Policy".to_owned(), policy.to_owned())).into_iter().collect(),
            tags: BTreeMap::new(),
            created_unix_ms: 0,
        };
        let asked = |from: &Scope, policy: Option<&str>| {
            let notice = ServiceMessage {
                service: "cloudwatch.amazonaws.com",
                source_arn: "arn:aws:cloudwatch:us-east-1:111122223333:alarm:a",
                scope: from,
                topic_arn: arn,
                subject: String::new(),
                text: String::new(),
            };
            let (found, name) = notice.topic().unwrap();
            assert_eq!((&found, name), (&owner, "alarms"));
            notice.is_allowed(&topic(policy), &found)
        };
        assert!(asked(&owner, None) && !asked(&other, None));
        let statement = |principal: &str| {
            format!(
                r#"{{"Statement":{{"Effect":"Allow","Principal":{principal},"Action":"sns:Publish","Resource":"{arn}"}}}}"#
            )
        };
        assert!(asked(&other, Some(&statement(r#"{"Service":"cloudwatch.amazonaws.com"}"#))));
        assert!(!asked(&owner, Some(&statement(r#"{"Service":"events.amazonaws.com"}"#))));
        assert!(!asked(&owner, Some(&statement(r#"{"AWS":"arn:aws:iam::111122223333:root"}"#))));
    }
}
