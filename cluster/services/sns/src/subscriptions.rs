//! Subscribe, Unsubscribe, and what there is to know of subscriptions.

use crate::attributes::{of_one, of_subscription, set_subscription};
use crate::fifo::is_fifo;
use crate::http;
use crate::mail::is_address;
use crate::prelude::*;
use crate::record::{Delivery, Kind, Message, delivery_key, message_key};
use crate::topics::{ListRequest, PAGE, listed};
use crate::undelivered;
use breakwater_resources::{Blob, Page};
use breakwater_resources::{ListQuery, list};
use breakwater_types::Scope;
use uuid::Uuid;

/// Of a topic.
const SUBSCRIPTIONS_MAX: usize = 1_000;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SubscribeRequest {
    topic_arn: String,
    protocol: String,
    #[serde(default)]
    endpoint: String,
    #[serde(default)]
    attributes: BTreeMap<String, String>,
    #[serde(default)]
    return_subscription_arn: bool,
}

pub struct Subscribe;

fn check(ctx: &Context, topic: &str, protocol: &str, endpoint: &str) -> Result<(), AwsError> {
    match protocol {
        "sqs" if ctx.queues.find(endpoint).is_none() => Err(invalid(
            "SQS endpoint ARN Reason: name the queue by its URL, or have the operator name the server that has the queues with the setting `sqs`",
        )),
        "sqs" if is_fifo(endpoint) && !is_fifo(topic) => {
            Err(invalid("Endpoint Reason: FIFO SQS Queues can not be subscribed to standard SNS topics"))
        }
        "sqs" => ctx.needs_queues(),
        _ if is_fifo(topic) => Err(invalid("Protocol Reason: only queues can subscribe to a FIFO topic")),
        "http" | "https" => match http::read(endpoint, protocol) {
            Some(_) => Ok(()),
            None => Err(invalid("Endpoint must match the specified protocol")),
        },
        "email" | "email-json" if !is_address(endpoint) => Err(invalid("Email address")),
        "email" | "email-json" if ctx.mailer.is_none() => Err(invalid(
            "Protocol Reason: the region has no mail server. Its operator names one with the setting `smtp`",
        )),
        "email" | "email-json" => Ok(()),
        "sms" | "lambda" | "application" | "firehose" => {
            Err(invalid(format!("Protocol Reason: {protocol} isn't available in this region yet")))
        }
        _ => Err(invalid(format!("Amazon SNS does not support this protocol string: {protocol}"))),
    }
}

/// Checks that the queue for dead letters can be reached, and is a FIFO queue if the topic is a FIFO topic.
fn check_redrive(ctx: &Context, subscription: &Subscription) -> Result<(), AwsError> {
    let policy = subscription.attributes.get("RedrivePolicy");
    let Some(target) = policy.and_then(|policy| undelivered::target(policy)) else { return Ok(()) };
    if ctx.queues.find(&target).is_none() {
        return Err(invalid(
            "RedrivePolicy: deadLetterTargetArn Reason: name the queue by its URL, or have the operator name the server that has the queues with the setting `sqs`",
        ));
    }
    match is_fifo(&target) == is_fifo(&subscription.topic) {
        true => Ok(()),
        false => Err(invalid(
            "RedrivePolicy: deadLetterTargetArn Reason: a FIFO topic needs a FIFO queue, and a standard topic a standard one",
        )),
    }
}

pub fn token() -> String {
    format!("{:064x}{:064x}", rand::random::<u128>(), rand::random::<u128>())
}

/// A message about a subscription, for its subscriber alone.
pub fn confirmation(scope: &Scope, subscription: &Subscription, kind: Kind, unix_ms: i64) -> Result<[Op; 2], AwsError> {
    let place = Place(scope);
    let text = match kind {
        Kind::UnsubscribeConfirmation => format!(
            "You have chosen to deactivate subscription {}.\nTo cancel this operation and restore the subscription, visit the \
             SubscribeURL included in this message.",
            place.subscription_arn(&subscription.topic, &subscription.id)
        ),
        _ => format!(
            "You have chosen to subscribe to the topic {}.\nTo confirm the subscription, visit the SubscribeURL included in this \
             message.",
            place.topic_arn(&subscription.topic)
        ),
    };
    let message = Message {
        id: Uuid::new_v4().to_string(),
        scope: scope.clone(),
        topic: subscription.topic.clone(),
        unix_ms,
        subject: None,
        texts: BTreeMap::from([("default".to_owned(), text)]),
        attributes: BTreeMap::new(),
        kind,
        order: None,
    };
    let delivery = Delivery { subscription: subscription.clone() };
    Ok([put(message_key(&message.id), &message)?, put(delivery_key(&message.id, &subscription.id), &delivery)?])
}

impl OnTopic for Subscribe {
    on_topic!(Subscribe, SubscribeRequest, Access::Write);

    fn arn(_call: &Call, request: &SubscribeRequest) -> String {
        request.topic_arn.clone()
    }

    fn subscriber(request: &SubscribeRequest) -> Option<(&str, &str)> {
        Some((&request.protocol, &request.endpoint))
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SubscribeRequest) -> Result<Value, AwsError> {
        let topic = ctx.topic(call, &request.topic_arn).await?.record;
        check(ctx, &topic.name, &request.protocol, &request.endpoint)?;
        ctx.has_room(&call.scope.account)?;
        let mut new = Subscription {
            id: Uuid::new_v4().to_string(),
            topic: topic.name.clone(),
            // Queues don't confirm subscriptions.
            is_confirmed: request.protocol == "sqs",
            protocol: request.protocol,
            endpoint: request.endpoint,
            principal: call.principal.arn.to_string(),
            attributes: BTreeMap::new(),
            ends_signed: false,
            token: token(),
            token_unix_ms: ctx.clock.unix_ms(),
        };
        // What a filter means depends on its scope.
        let is_scope = |name: &String| name == "FilterPolicyScope";
        for (name, value) in request.attributes.iter().filter(|(name, _)| is_scope(name)) {
            set_subscription(&mut new, name, value)?;
        }
        for (name, value) in request.attributes.iter().filter(|(name, _)| !is_scope(name)) {
            set_subscription(&mut new, name, value)?;
        }
        check_redrive(ctx, &new)?;
        let place = Place(&call.scope);
        ctx.commit(call, || async {
            let topic = ctx.topic(call, &request.topic_arn).await?;
            let known = ctx.subscriptions(call, &new.topic).await?;
            let same = known.iter().find(|one| one.protocol == new.protocol && one.endpoint == new.endpoint);
            if same.is_none() && known.len() >= SUBSCRIPTIONS_MAX {
                let message = format!("A topic has at most {SUBSCRIPTIONS_MAX} subscriptions.");
                return Err(AwsError::new("SubscriptionLimitExceeded", 403, message));
            }
            if same.is_some_and(|known| !new.attributes.is_empty() && known.attributes != new.attributes) {
                return Err(invalid("Attributes Reason: Subscription already exists with different attributes"));
            }
            let subscription = same.unwrap_or(&new);
            let arn = place.subscription_arn(&subscription.topic, &subscription.id);
            let is_told = subscription.is_confirmed || request.return_subscription_arn;
            let response = json!({"SubscriptionArn": if is_told { arn.as_str() } else { "pending confirmation" }});
            let mut ops = Vec::new();
            if same.is_none() {
                ops.push(put(place.subscription(&new.topic, &new.id), &new)?);
            }
            if !subscription.is_confirmed {
                ops.extend(confirmation(
                    &call.scope,
                    subscription,
                    Kind::SubscriptionConfirmation,
                    ctx.clock.unix_ms(),
                )?);
            }
            Ok(Change { compares: vec![topic.unchanged()], ops, response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SubscriptionRequest {
    #[serde(default)]
    subscription_arn: String,
}

pub struct Unsubscribe;

impl OnTopic for Unsubscribe {
    on_topic!(Unsubscribe, SubscriptionRequest, Access::Write);

    fn arn(_call: &Call, request: &SubscriptionRequest) -> String {
        request.subscription_arn.clone()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SubscriptionRequest) -> Result<Value, AwsError> {
        if request.subscription_arn.is_empty() {
            return Err(invalid("SubscriptionArn Reason: no value for required parameter"));
        }
        ctx.commit(call, || async {
            let found = match ctx.subscription(call, &request.subscription_arn).await {
                Ok(found) => found,
                Err(e) if e.status == 404 => return Ok(Change { compares: vec![], ops: vec![], response: json!({}) }),
                Err(e) => return Err(e),
            };
            if !found.record.is_confirmed {
                return Err(invalid(
                    "SubscriptionArn Reason: Cannot unsubscribe a subscription that is pending confirmation",
                ));
            }
            let mut ops = vec![found.delete()];
            if found.record.protocol.starts_with("http") {
                ops.extend(confirmation(
                    &call.scope,
                    &found.record,
                    Kind::UnsubscribeConfirmation,
                    ctx.clock.unix_ms(),
                )?);
            }
            Ok(Change { compares: vec![found.unchanged()], ops, response: json!({}) })
        })
        .await
    }
}

pub struct GetSubscriptionAttributes;

impl OnTopic for GetSubscriptionAttributes {
    on_topic!(GetSubscriptionAttributes, SubscriptionRequest, Access::Read);

    fn arn(_call: &Call, request: &SubscriptionRequest) -> String {
        request.subscription_arn.clone()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SubscriptionRequest) -> Result<Value, AwsError> {
        let subscription = ctx.subscription(call, &request.subscription_arn).await?.record;
        let topic = ctx.store().find::<Topic>(call, Place(&call.scope).topic(&subscription.topic)).await?;
        let topic = topic.map(|found| found.record);
        Ok(json!({"Attributes": of_subscription(&call.scope, topic.as_ref(), &subscription)}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SetRequest {
    subscription_arn: String,
    attribute_name: String,
    #[serde(default)]
    attribute_value: String,
}

pub struct SetSubscriptionAttributes;

impl OnTopic for SetSubscriptionAttributes {
    on_topic!(SetSubscriptionAttributes, SetRequest, Access::Write);

    fn arn(_call: &Call, request: &SetRequest) -> String {
        request.subscription_arn.clone()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SetRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let mut found = ctx.subscription(call, &request.subscription_arn).await?;
            set_subscription(&mut found.record, &request.attribute_name, &request.attribute_value).map_err(of_one)?;
            if request.attribute_name == "RedrivePolicy" {
                check_redrive(ctx, &found.record)?;
            }
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response: json!({}) })
        })
        .await
    }
}

fn describe(scope: &Scope, subscription: &Subscription) -> Value {
    let place = Place(scope);
    let arn = place.subscription_arn(&subscription.topic, &subscription.id);
    json!({
        "SubscriptionArn": if subscription.is_confirmed { arn.as_str() } else { "PendingConfirmation" },
        "Owner": scope.account.as_str(),
        "Protocol": subscription.protocol,
        "Endpoint": subscription.endpoint,
        "TopicArn": place.topic_arn(&subscription.topic),
    })
}

/// A token holds the ARN of the page's last subscription, as in earlier releases: another node may get the next request.
async fn list_subscriptions(
    ctx: &Context,
    call: &Call,
    name_prefix: &str,
    token: Option<&str>,
) -> Result<Value, AwsError> {
    let place = Place(&call.scope);
    let name_token = |token: &str| {
        let arn = String::from_utf8(Blob::read(token)?.0).ok()?;
        Some(Blob::text(arn.strip_prefix(&place.topic_arn(""))?.replace(':', "/").as_bytes()))
    };
    let token = match token.map(name_token) {
        Some(None) => return listed("Subscriptions", None),
        token => token.flatten(),
    };
    let query = ListQuery { prefix: &place.all_subscriptions(), name_prefix, token: token.as_deref(), limit: PAGE };
    let page = list(ctx.store(), call, query, |_: &Subscription| true).await?.map(|page| {
        let last = page.next.and(page.items.last());
        let next = last.map(|last| Blob::text(place.subscription_arn(&last.topic, &last.id).as_bytes()));
        Page { items: page.items.iter().map(|one| describe(&call.scope, one)).collect(), next }
    });
    listed("Subscriptions", page)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ByTopicRequest {
    topic_arn: String,
    next_token: Option<String>,
}

pub struct ListSubscriptionsByTopic;

impl OnTopic for ListSubscriptionsByTopic {
    on_topic!(ListSubscriptionsByTopic, ByTopicRequest, Access::List);

    fn arn(_call: &Call, request: &ByTopicRequest) -> String {
        request.topic_arn.clone()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ByTopicRequest) -> Result<Value, AwsError> {
        let topic = ctx.topic(call, &request.topic_arn).await?.record;
        list_subscriptions(ctx, call, &format!("{}/", topic.name), request.next_token.as_deref()).await
    }
}

pub struct ListSubscriptions;

impl Operation for ListSubscriptions {
    type Context = Context;
    type Request = ListRequest;
    type Response = Value;
    const NAME: &'static str = "ListSubscriptions";
    const ACTION: &'static str = "sns:ListSubscriptions";
    const ACCESS: Access = Access::List;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "*";

    fn resources(_ctx: &Context, _call: &Call, _request: &ListRequest) -> Vec<Arn> {
        vec![Arn::any()]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        list_subscriptions(ctx, call, "", request.next_token.as_deref()).await
    }
}
