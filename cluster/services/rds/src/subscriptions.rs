//! CreateEventSubscription and the like: events of instances that topics of SNS are told of.

use crate::parameters::Filter;
use crate::prelude::*;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Compare, MetaClient, MetaError, Op, RangeRequest};
use breakwater_resources::Tags;
use breakwater_resources::Versioned;
use breakwater_types::{Scope, rfc3339};
use serde::Serialize;
use std::collections::BTreeSet;
use tokio::time::Instant;

/// The only source whose events there are.
const INSTANCES: &str = "db-instance";
/// Those of [`crate::events::between`], and AWS's others.
const CATEGORIES: [&str; 14] = [
    "availability",
    "backup",
    "configuration change",
    "creation",
    "deletion",
    "failover",
    "failure",
    "low storage",
    "maintenance",
    "notification",
    "read replica",
    "recovery",
    "restoration",
    "security",
];
const PAGE: usize = 500;

/// It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscriptionRecord {
    /// In lower case.
    pub name: String,
    pub topic: String,
    pub created_unix_ms: i64,
    pub source_type: Option<String>,
    /// Names of instances. Without any it is all of them.
    pub sources: BTreeSet<String>,
    /// Without any it is all of them.
    pub categories: BTreeSet<String>,
    pub is_enabled: bool,
    pub tags: Tags,
}

impl Resource for SubscriptionRecord {
    const KIND: Kind = SUBSCRIPTION;

    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

/// As RDS writes it here: `2026-12-23 18:55:30`.
fn shown_time(unix_ms: i64) -> String {
    rfc3339(unix_ms / 1_000).replace('T', " ").replace('Z', "")
}

impl SubscriptionRecord {
    fn wants(&self, instance: &str, category: &str) -> bool {
        self.is_enabled
            && self.source_type.as_deref().is_none_or(|source| source == INSTANCES)
            && (self.sources.is_empty() || self.sources.contains(instance))
            && (self.categories.is_empty() || self.categories.contains(category))
    }

    fn shown(&self, scope: &Scope) -> Value {
        json!({
            "CustomerAwsId": scope.account,
            "CustSubscriptionId": self.name,
            "SnsTopicArn": self.topic,
            "Status": "active",
            "SubscriptionCreationTime": shown_time(self.created_unix_ms),
            "SourceType": self.source_type,
            "SourceIdsList": self.sources,
            "EventCategoriesList": self.categories,
            "Enabled": self.is_enabled,
            "EventSubscriptionArn": SUBSCRIPTION.arn(scope, &self.name).to_string(),
        })
    }

    fn check(&self) -> Result<(), AwsError> {
        if let Some(other) = self.source_type.as_deref().filter(|source| *source != INSTANCES) {
            return Err(invalid_parameter(format!("Events of {other} aren't available in this region yet.")));
        }
        if self.source_type.is_none() && !self.sources.is_empty() {
            return Err(invalid_combination("SourceIds needs SourceType."));
        }
        match self.categories.iter().find(|category| !CATEGORIES.contains(&category.as_str())) {
            Some(category) => {
                let message = format!("The supplied category {category} does not exist.");
                Err(AwsError::new("SubscriptionCategoryNotFound", 404, message))
            }
            None => Ok(()),
        }
    }
}

/// An event of an instance, as topics get it.
pub struct Told<'t> {
    pub scope: &'t Scope,
    pub instance: &'t str,
    pub category: &'t str,
    pub message: &'t str,
    pub at_unix_ms: i64,
}

/// What tells those who want to hear of it; written with the event.
pub async fn notices(
    meta: &MetaClient,
    sns: &breakwater_sns::Context,
    told: &Told<'_>,
    deadline: Instant,
) -> Result<Vec<Op>, MetaError> {
    let all = meta.range(RangeRequest::prefix(&SUBSCRIPTION.prefix(told.scope), PAGE), deadline).await?;
    let mut ops = Vec::new();
    for entry in all.entries {
        let subscription: SubscriptionRecord = from_stored(&entry.value).map_err(MetaError::Invalid)?;
        if !subscription.wants(told.instance, told.category) {
            continue;
        }
        let arn = arn_of(told.scope, told.instance).to_string();
        let text = json!({
            "Event Source": INSTANCES,
            "Event Time": shown_time(told.at_unix_ms),
            "Source ID": told.instance,
            "Source ARN": arn,
            "Event Categories": [told.category],
            "Event Message": told.message,
        });
        let notice = breakwater_sns::ServiceMessage {
            service: "events.rds.amazonaws.com",
            source_arn: &arn,
            scope: told.scope,
            topic_arn: &subscription.topic,
            subject: "RDS Notification Message".to_owned(),
            text: text.to_string(),
        };
        match notice.ops(sns, deadline).await? {
            Ok(more) => ops.extend(more),
            Err(why) => tracing::warn!(subscription = subscription.name, why, "a topic isn't told of an event"),
        }
    }
    Ok(ops)
}

fn names(ids: &[String]) -> BTreeSet<String> {
    ids.iter().map(|id| name_of(id)).collect()
}

impl Context {
    async fn check_sources(&self, call: &Call, sources: &BTreeSet<String>) -> Result<(), AwsError> {
        for source in sources {
            if self.instance(call, source).await?.is_none() {
                return Err(AwsError::new("SourceNotFound", 404, format!("DB instance {source} does not exist.")));
            }
        }
        Ok(())
    }

    /// Whether the topic is there and takes messages of this service.
    async fn check_topic(&self, call: &Call, topic: &str) -> Result<(), AwsError> {
        let notice = breakwater_sns::ServiceMessage {
            service: "events.rds.amazonaws.com",
            source_arn: topic,
            scope: &call.scope,
            topic_arn: topic,
            subject: String::new(),
            text: String::new(),
        };
        let told = notice.ops(&self.sns, call.deadline).await.map_err(AwsError::unavailable)?;
        told.map(|_| ()).map_err(|why| AwsError::new("SNSTopicArnNotFound", 404, format!("{topic}: {why}")))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    subscription_name: String,
    sns_topic_arn: String,
    source_type: Option<String>,
    #[serde(default)]
    event_categories: Vec<String>,
    #[serde(default)]
    source_ids: Vec<String>,
    enabled: Option<bool>,
    #[serde(default)]
    tags: Vec<Tag>,
}

pub struct CreateEventSubscription;

impl OnResource for CreateEventSubscription {
    on_resource!(CreateEventSubscription, CreateRequest, Access::Write, SUBSCRIPTION);

    fn named(request: &CreateRequest) -> &str {
        &request.subscription_name
    }

    fn tags(request: &CreateRequest) -> Option<&[Tag]> {
        Some(&request.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let mut new = SubscriptionRecord {
            name: crate::parameters::name("SubscriptionName", &request.subscription_name)?,
            topic: request.sns_topic_arn,
            created_unix_ms: ctx.clock.unix_ms(),
            source_type: request.source_type,
            sources: names(&request.source_ids),
            categories: request.event_categories.into_iter().collect(),
            is_enabled: request.enabled.unwrap_or(true),
            tags: Tags::new(),
        };
        add_tags(&mut new.tags, &request.tags)?;
        new.check()?;
        ctx.check_topic(call, &new.topic).await?;
        ctx.commit(call, || async {
            if ctx.resource::<SubscriptionRecord>(call, &new.name).await?.is_some() {
                let message = format!("Subscription {} already exists.", new.name);
                return Err(AwsError::client("SubscriptionAlreadyExist", message));
            }
            ctx.check_sources(call, &new.sources).await?;
            let at = SUBSCRIPTION.key(&call.scope, &new.name);
            let response = json!({"EventSubscription": new.shown(&call.scope)});
            Ok(Change { compares: vec![Compare::Absent(at.clone())], ops: vec![put(at, &new)?], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyRequest {
    subscription_name: String,
    sns_topic_arn: Option<String>,
    source_type: Option<String>,
    event_categories: Option<Vec<String>>,
    enabled: Option<bool>,
}

pub struct ModifyEventSubscription;

impl OnResource for ModifyEventSubscription {
    on_resource!(ModifyEventSubscription, ModifyRequest, Access::Write, SUBSCRIPTION);

    fn named(request: &ModifyRequest) -> &str {
        &request.subscription_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        if let Some(topic) = &request.sns_topic_arn {
            ctx.check_topic(call, topic).await?;
        }
        change(ctx, call, &request.subscription_name, |subscription| {
            if let Some(topic) = &request.sns_topic_arn {
                subscription.topic.clone_from(topic);
            }
            if request.source_type.is_some() {
                subscription.source_type.clone_from(&request.source_type);
            }
            if let Some(categories) = &request.event_categories {
                subscription.categories = categories.iter().cloned().collect();
            }
            subscription.is_enabled = request.enabled.unwrap_or(subscription.is_enabled);
            Ok(())
        })
        .await
    }
}

async fn change(
    ctx: &Context,
    call: &Call,
    named: &str,
    edit: impl Fn(&mut SubscriptionRecord) -> Result<(), AwsError> + Sync,
) -> Result<Value, AwsError> {
    ctx.commit(call, || async {
        let mut found: Versioned<SubscriptionRecord> = ctx.existing(call, named).await?;
        edit(&mut found.record)?;
        found.record.check()?;
        let response = json!({"EventSubscription": found.record.shown(&call.scope)});
        Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response })
    })
    .await
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SourceRequest {
    subscription_name: String,
    source_identifier: String,
}

pub struct AddSourceIdentifierToSubscription;

impl OnResource for AddSourceIdentifierToSubscription {
    on_resource!(AddSourceIdentifierToSubscription, SourceRequest, Access::Write, SUBSCRIPTION);

    fn named(request: &SourceRequest) -> &str {
        &request.subscription_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SourceRequest) -> Result<Value, AwsError> {
        let source = name_of(&request.source_identifier);
        ctx.check_sources(call, &BTreeSet::from([source.clone()])).await?;
        change(ctx, call, &request.subscription_name, |subscription| {
            subscription.sources.insert(source.clone());
            Ok(())
        })
        .await
    }
}

pub struct RemoveSourceIdentifierFromSubscription;

impl OnResource for RemoveSourceIdentifierFromSubscription {
    on_resource!(RemoveSourceIdentifierFromSubscription, SourceRequest, Access::Write, SUBSCRIPTION);

    fn named(request: &SourceRequest) -> &str {
        &request.subscription_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SourceRequest) -> Result<Value, AwsError> {
        let source = name_of(&request.source_identifier);
        change(ctx, call, &request.subscription_name, |subscription| match subscription.sources.remove(&source) {
            true => Ok(()),
            false => Err(AwsError::new("SourceNotFound", 404, format!("{source} isn't in the subscription."))),
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    subscription_name: Option<String>,
    #[serde(default)]
    filters: Vec<Filter>,
    max_records: Option<usize>,
    marker: Option<String>,
}

pub struct DescribeEventSubscriptions;

impl OnResource for DescribeEventSubscriptions {
    on_resource!(DescribeEventSubscriptions, DescribeRequest, Access::List, SUBSCRIPTION);

    fn named(request: &DescribeRequest) -> &str {
        request.subscription_name.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        crate::parameters::known_filters(&request.filters, &[])?;
        let all = match &request.subscription_name {
            Some(named) => vec![ctx.existing::<SubscriptionRecord>(call, named).await?.record],
            None => ctx.list(call).await?,
        };
        let shown = all.iter().map(|one| (one.name.clone(), one.shown(&call.scope))).collect();
        let page = page(shown, request.max_records, request.marker.as_deref())?;
        Ok(paged("EventSubscriptionsList", page.items, page.next))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    subscription_name: String,
}

pub struct DeleteEventSubscription;

impl OnResource for DeleteEventSubscription {
    on_resource!(DeleteEventSubscription, DeleteRequest, Access::Write, SUBSCRIPTION);

    fn named(request: &DeleteRequest) -> &str {
        &request.subscription_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let found: Versioned<SubscriptionRecord> = ctx.existing(call, &request.subscription_name).await?;
            let mut gone = found.record.shown(&call.scope);
            gone["Status"] = "deleting".into();
            let response = json!({"EventSubscription": gone});
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.delete()], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CategoriesRequest {
    source_type: Option<String>,
}

pub struct DescribeEventCategories;

impl OnResource for DescribeEventCategories {
    on_resource!(DescribeEventCategories, CategoriesRequest, Access::List, SUBSCRIPTION);

    fn named(_request: &CategoriesRequest) -> &str {
        "*"
    }

    async fn handle(_ctx: &Arc<Context>, _call: &Call, request: CategoriesRequest) -> Result<Value, AwsError> {
        let is_wished = request.source_type.as_deref().is_none_or(|source| source == INSTANCES);
        let all = is_wished.then(|| json!({"SourceType": INSTANCES, "EventCategories": CATEGORIES}));
        Ok(json!({"EventCategoriesMapList": all.into_iter().collect::<Vec<_>>()}))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscription_hears_of_what_it_names() {
        let all = SubscriptionRecord {
            name: "pager".to_owned(),
            topic: String::new(),
            created_unix_ms: 0,
            source_type: None,
            sources: BTreeSet::new(),
            categories: BTreeSet::new(),
            is_enabled: true,
            tags: Tags::new(),
        };
        let some = SubscriptionRecord {
            source_type: Some(INSTANCES.to_owned()),
            sources: BTreeSet::from(["orders".to_owned()]),
            categories: BTreeSet::from(["failover".to_owned()]),
            ..all.clone()
        };
        assert!(all.check().is_ok() && some.check().is_ok());
        assert!(all.wants("reports", "deletion") && some.wants("orders", "failover"));
        assert!(!some.wants("reports", "failover") && !some.wants("orders", "deletion"));
        assert!(!SubscriptionRecord { is_enabled: false, ..all.clone() }.wants("orders", "failover"));
        let wrong = SubscriptionRecord { categories: BTreeSet::from(["weather".to_owned()]), ..all };
        assert_eq!(wrong.check().unwrap_err().code, "SubscriptionCategoryNotFound");
    }
}
