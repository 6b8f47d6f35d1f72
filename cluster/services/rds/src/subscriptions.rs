//! Event subscriptions, which publish the events of instances to SNS topics.

use crate::prelude::*;
use breakwater_meta::records::from_stored;
use breakwater_meta::{MetaError, RangeRequest};
use breakwater_types::rfc3339;

/// The only source type that has events.
pub const INSTANCES: &str = "db-instance";
const SERVICE_PRINCIPAL: &str = "events.rds.amazonaws.com";
/// AWS's categories for instances. Not all of them have events here.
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
/// An event is published to at most this many subscriptions of an account.
const SUBSCRIPTIONS_MAX: usize = 500;

/// New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubscriptionRecord {
    /// In lower case.
    pub name: String,
    pub topic: String,
    pub created_unix_ms: i64,
    pub source_type: Option<String>,
    /// Names of instances. Empty means all.
    pub sources: BTreeSet<String>,
    /// Empty means all.
    pub categories: BTreeSet<String>,
    pub is_enabled: bool,
    pub tags: Tags,
}

impl Record for SubscriptionRecord {
    const KIND: ResourceKind = SUBSCRIPTION;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for SubscriptionRecord {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

/// Formats a time as RDS does in subscriptions: `2026-12-23 18:55:30`.
fn format_time(unix_ms: i64) -> String {
    rfc3339(unix_ms / 1_000).replace('T', " ").replace('Z', "")
}

impl SubscriptionRecord {
    fn matches(&self, instance: &str, category: &str) -> bool {
        self.is_enabled
            && self.source_type.as_deref().is_none_or(|source| source == INSTANCES)
            && (self.sources.is_empty() || self.sources.contains(instance))
            && (self.categories.is_empty() || self.categories.contains(category))
    }

    fn describe(&self, scope: &Scope) -> Value {
        json!({
            "CustomerAwsId": scope.account,
            "CustSubscriptionId": self.name,
            "SnsTopicArn": self.topic,
            "Status": "active",
            "SubscriptionCreationTime": format_time(self.created_unix_ms),
            "SourceType": self.source_type,
            "SourceIdsList": self.sources,
            "EventCategoriesList": self.categories,
            "Enabled": self.is_enabled,
            "EventSubscriptionArn": SUBSCRIPTION.arn(scope, &self.name).to_string(),
        })
    }

    fn check(&self) -> Result<(), AwsError> {
        if let Some(other) = self.source_type.as_deref().filter(|source| *source != INSTANCES) {
            return Err(invalid_parameter(format!("Events of {other} are not supported in this Region.")));
        }
        if self.source_type.is_none() && !self.sources.is_empty() {
            return Err(invalid_combination("SourceIds requires SourceType."));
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

/// Returns the writes that publish an event to its subscribers. They are committed together with the event.
pub async fn notification_ops(
    ctx: &Context,
    scope: &Scope,
    instance: &str,
    (category, message): (&str, &str),
    at_unix_ms: i64,
    deadline: Instant,
) -> Result<Vec<Op>, MetaError> {
    let range = RangeRequest::prefix(&SUBSCRIPTION.prefix(scope), SUBSCRIPTIONS_MAX);
    let (arn, mut ops) = (INSTANCE.arn(scope, instance).to_string(), Vec::new());
    for entry in ctx.meta.range(range, deadline).await?.entries {
        // An error here would block the failover that the event reports.
        let Ok(subscription) = from_stored::<SubscriptionRecord>(&entry.value) else {
            tracing::warn!(record = %String::from_utf8_lossy(&entry.key), "failed to decode subscription, skipping it");
            continue;
        };
        if !subscription.matches(instance, category) {
            continue;
        }
        let text = json!({
            "Event Source": INSTANCES,
            "Event Time": format_time(at_unix_ms),
            "Source ID": instance,
            "Source ARN": arn,
            "Event Categories": [category],
            "Event Message": message,
        });
        let notice = breakwater_sns::ServiceMessage {
            service: SERVICE_PRINCIPAL,
            source_arn: &arn,
            scope,
            topic_arn: &subscription.topic,
            subject: "RDS Notification Message".to_owned(),
            text: text.to_string(),
        };
        // SNS counts a message that its topic rejects as dropped.
        ops.extend(notice.ops(&ctx.sns, deadline).await?.unwrap_or_default());
    }
    Ok(ops)
}

impl Context {
    async fn check_sources(&self, call: &Call, sources: &BTreeSet<String>) -> Result<(), AwsError> {
        for source in sources {
            if self.find::<InstanceRecord>(call, source).await?.is_none() {
                return Err(AwsError::new("SourceNotFound", 404, format!("DB instance {source} does not exist.")));
            }
        }
        Ok(())
    }

    /// Fails unless the topic exists and allows RDS to publish.
    async fn check_topic(&self, call: &Call, topic: &str) -> Result<(), AwsError> {
        let notice = breakwater_sns::ServiceMessage {
            service: SERVICE_PRINCIPAL,
            source_arn: topic,
            scope: &call.scope,
            topic_arn: topic,
            subject: String::new(),
            text: String::new(),
        };
        let publisher = notice.publisher(&self.sns, None, call.deadline).await.map_err(AwsError::unavailable)?;
        publisher
            .map(drop)
            .map_err(|rejection| not_found("SNSTopicArnNotFound", format!("{topic}: {}", rejection.reason)))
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

impl ResourceOperation for CreateEventSubscription {
    operation!(CreateEventSubscription, CreateRequest, Access::Write, SUBSCRIPTION);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);

    fn name(request: &CreateRequest) -> &str {
        &request.subscription_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let subscription = SubscriptionRecord {
            name: validation::name("SubscriptionName", &request.subscription_name)?,
            topic: request.sns_topic_arn,
            created_unix_ms: ctx.clock.unix_ms(),
            source_type: request.source_type,
            sources: request.source_ids.iter().map(|name| canonical_name(name)).collect(),
            categories: request.event_categories.into_iter().collect(),
            is_enabled: request.enabled.unwrap_or(true),
            tags: API.new_tags_of(call, &request.tags)?,
        };
        subscription.check()?;
        ctx.check_topic(call, &subscription.topic).await?;
        ctx.check_sources(call, &subscription.sources).await?;
        ctx.create(call, &subscription, json!({"EventSubscription": subscription.describe(&call.scope)})).await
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

impl ResourceOperation for ModifyEventSubscription {
    operation!(ModifyEventSubscription, ModifyRequest, Access::Write, SUBSCRIPTION);

    fn name(request: &ModifyRequest) -> &str {
        &request.subscription_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ModifyRequest) -> Result<Value, AwsError> {
        if let Some(topic) = &request.sns_topic_arn {
            ctx.check_topic(call, topic).await?;
        }
        update(ctx, call, &request.subscription_name, |subscription| {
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

async fn update(
    ctx: &Context,
    call: &Call,
    name: &str,
    edit: impl Fn(&mut SubscriptionRecord) -> Result<(), AwsError> + Sync,
) -> Result<Value, AwsError> {
    ctx.update(call, name, |subscription: &mut SubscriptionRecord| {
        edit(subscription)?;
        subscription.check()?;
        Ok(json!({"EventSubscription": subscription.describe(&call.scope)}))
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

impl ResourceOperation for AddSourceIdentifierToSubscription {
    operation!(AddSourceIdentifierToSubscription, SourceRequest, Access::Write, SUBSCRIPTION);

    fn name(request: &SourceRequest) -> &str {
        &request.subscription_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SourceRequest) -> Result<Value, AwsError> {
        let source = canonical_name(&request.source_identifier);
        ctx.check_sources(call, &BTreeSet::from([source.clone()])).await?;
        update(ctx, call, &request.subscription_name, |subscription| {
            subscription.sources.insert(source.clone());
            Ok(())
        })
        .await
    }
}

pub struct RemoveSourceIdentifierFromSubscription;

impl ResourceOperation for RemoveSourceIdentifierFromSubscription {
    operation!(RemoveSourceIdentifierFromSubscription, SourceRequest, Access::Write, SUBSCRIPTION);

    fn name(request: &SourceRequest) -> &str {
        &request.subscription_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SourceRequest) -> Result<Value, AwsError> {
        let source = canonical_name(&request.source_identifier);
        update(ctx, call, &request.subscription_name, |subscription| match subscription.sources.remove(&source) {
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
    #[serde(flatten)]
    page: PageRequest,
}

pub struct DescribeEventSubscriptions;

impl ResourceOperation for DescribeEventSubscriptions {
    operation!(DescribeEventSubscriptions, DescribeRequest, Access::List, SUBSCRIPTION);

    fn name(request: &DescribeRequest) -> &str {
        request.subscription_name.as_deref().unwrap_or("*")
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        check_filters(&request.filters, &[])?;
        let name = request.subscription_name.as_deref();
        let page = request.page.read(ctx, call, name, |_: &SubscriptionRecord| true).await?;
        Ok(API.page_response("EventSubscriptionsList", page, |subscription| subscription.describe(&call.scope)))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    subscription_name: String,
}

pub struct DeleteEventSubscription;

impl ResourceOperation for DeleteEventSubscription {
    operation!(DeleteEventSubscription, DeleteRequest, Access::Write, SUBSCRIPTION);

    fn name(request: &DeleteRequest) -> &str {
        &request.subscription_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.delete(call, &request.subscription_name, |subscription: &SubscriptionRecord| {
            let mut description = subscription.describe(&call.scope);
            description["Status"] = "deleting".into();
            Ok(json!({"EventSubscription": description}))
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

impl ResourceOperation for DescribeEventCategories {
    operation!(DescribeEventCategories, CategoriesRequest, Access::List);

    async fn handle(_ctx: &Arc<Context>, _call: &Call, request: CategoriesRequest) -> Result<Value, AwsError> {
        let is_requested = request.source_type.as_deref().is_none_or(|source| source == INSTANCES);
        let all = is_requested.then(|| json!({"SourceType": INSTANCES, "EventCategories": CATEGORIES}));
        Ok(json!({"EventCategoriesMapList": all.into_iter().collect::<Vec<_>>()}))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_subscription_matches_its_sources_and_categories() {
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
        assert!(all.matches("reports", "deletion") && some.matches("orders", "failover"));
        assert!(!some.matches("reports", "failover") && !some.matches("orders", "deletion"));
        assert!(!SubscriptionRecord { is_enabled: false, ..all.clone() }.matches("orders", "failover"));
        let invalid = SubscriptionRecord { categories: BTreeSet::from(["weather".to_owned()]), ..all };
        assert_eq!(invalid.check().unwrap_err().code, "SubscriptionCategoryNotFound");
    }
}
