//! CreateTopic, DeleteTopic, GetTopicAttributes, SetTopicAttributes, ListTopics.

use crate::attributes::{of_one, of_topic, set_topic};
use crate::fifo::{SUFFIX, is_fifo};
use crate::prelude::*;
use crate::record::deduplication;
use breakwater_meta::prefix_end;
use breakwater_resources::Page;
use breakwater_resources::{ListQuery, add_tags, list};

const NAME_CHARS_MAX: usize = 256;
pub const PAGE: usize = 100;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    name: String,
    #[serde(default)]
    attributes: BTreeMap<String, String>,
    #[serde(default)]
    tags: Vec<Tag>,
}

/// Those of FIFO topics end with `.fifo`, and no others do.
fn check_name(name: &str, of_fifo: bool) -> Result<(), AwsError> {
    let is_good = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    let stem = if of_fifo { name.strip_suffix(SUFFIX) } else { Some(name) };
    let fits = stem.is_some_and(|stem| !stem.is_empty() && stem.chars().all(is_good)) && name.len() <= NAME_CHARS_MAX;
    match fits {
        true => Ok(()),
        false if of_fifo => Err(invalid(
            "Fifo Topic names must end with .fifo and must be made up of only uppercase and lowercase ASCII letters, numbers, underscores, and hyphens, and must be between 1 and 256 characters long.",
        )),
        false => Err(invalid("Topic Name")),
    }
}

pub struct CreateTopic;

impl OnTopic for CreateTopic {
    on_topic!(CreateTopic, CreateRequest, Access::Write);

    fn arn(call: &Call, request: &CreateRequest) -> String {
        Place(&call.scope).topic_arn(&request.name)
    }

    fn tags(request: &CreateRequest) -> Option<&[Tag]> {
        Some(&request.tags)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        check_name(&request.name, request.attributes.get("FifoTopic").is_some_and(|fifo| fifo == "true"))?;
        if is_fifo(&request.name) {
            ctx.needs_queues()?;
        }
        let mut topic = Topic {
            name: request.name,
            attributes: BTreeMap::new(),
            tags: BTreeMap::new(),
            created_unix_ms: ctx.clock.unix_ms(),
        };
        for (name, value) in &request.attributes {
            set_topic(&mut topic, name, value)?;
        }
        add_tags(&mut topic.tags, &request.tags)?;
        ctx.commit(call, || async {
            let at = Place(&call.scope).topic(&topic.name);
            let response = json!({"TopicArn": Place(&call.scope).topic_arn(&topic.name)});
            let found = ctx.store().find::<Topic>(call, at.clone()).await?;
            let Some(found) = found else {
                return Ok(Change {
                    compares: vec![Compare::Absent(at.clone())],
                    ops: vec![put(at, &topic)?],
                    response,
                });
            };
            let known = &found.record;
            let differs = |(name, value): (&String, &String)| known.attributes.get(name) != Some(value);
            if topic.attributes.iter().any(differs) {
                return Err(invalid("Attributes Reason: Topic already exists with different attributes"));
            }
            if !topic.tags.is_empty() && topic.tags != known.tags {
                return Err(invalid("Tags Reason: Topic already exists with different tags"));
            }
            Ok(Change { compares: vec![found.unchanged()], ops: vec![], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TopicRequest {
    topic_arn: String,
}

pub struct DeleteTopic;

impl OnTopic for DeleteTopic {
    on_topic!(DeleteTopic, TopicRequest, Access::Write);

    fn arn(_call: &Call, request: &TopicRequest) -> String {
        request.topic_arn.clone()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: TopicRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let found = match ctx.topic(call, &request.topic_arn).await {
                Ok(found) => found,
                Err(e) if e.status == 404 => return Ok(Change { compares: vec![], ops: vec![], response: json!({}) }),
                Err(e) => return Err(e),
            };
            let (place, name) = (Place(&call.scope), &found.record.name);
            let below = |start: Vec<u8>| Op::DeleteRange { end: prefix_end(&start), start };
            let mut ops = vec![found.delete(), below(place.subscriptions(name)), below(place.undelivered(name))];
            ops.push(below(deduplication(&call.scope, name)));
            ops.push(Op::Delete { key: place.sequence(name) });
            Ok(Change { compares: vec![found.unchanged()], ops, response: json!({}) })
        })
        .await
    }
}

pub struct GetTopicAttributes;

impl OnTopic for GetTopicAttributes {
    on_topic!(GetTopicAttributes, TopicRequest, Access::Read);

    fn arn(_call: &Call, request: &TopicRequest) -> String {
        request.topic_arn.clone()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: TopicRequest) -> Result<Value, AwsError> {
        let topic = ctx.topic(call, &request.topic_arn).await?.record;
        let subscriptions = ctx.subscriptions(call, &topic.name).await?;
        Ok(json!({"Attributes": of_topic(&call.scope, &topic, &subscriptions)}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SetRequest {
    topic_arn: String,
    attribute_name: String,
    #[serde(default)]
    attribute_value: String,
}

pub struct SetTopicAttributes;

impl OnTopic for SetTopicAttributes {
    on_topic!(SetTopicAttributes, SetRequest, Access::Write);

    fn arn(_call: &Call, request: &SetRequest) -> String {
        request.topic_arn.clone()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SetRequest) -> Result<Value, AwsError> {
        if request.attribute_name == "FifoTopic" {
            return Err(invalid("AttributeName"));
        }
        ctx.commit(call, || async {
            let mut found = ctx.topic(call, &request.topic_arn).await?;
            set_topic(&mut found.record, &request.attribute_name, &request.attribute_value).map_err(of_one)?;
            Ok(Change { compares: vec![found.unchanged()], ops: vec![found.put()?], response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    pub next_token: Option<String>,
}

/// The response with a page of a list. There is no page for an invalid token.
pub fn listed(member: &str, page: Option<Page<Value>>) -> Result<Value, AwsError> {
    let page = page.ok_or_else(|| invalid("NextToken Reason: Invalid token"))?;
    let mut response = json!({});
    response[member] = page.items.into();
    if let Some(next) = page.next {
        response["NextToken"] = next.into();
    }
    Ok(response)
}

pub struct ListTopics;

impl Operation for ListTopics {
    type Context = Context;
    type Request = ListRequest;
    type Response = Value;
    const NAME: &'static str = "ListTopics";
    const ACTION: &'static str = "sns:ListTopics";
    const ACCESS: Access = Access::List;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "*";

    fn resources(_ctx: &Context, _call: &Call, _request: &ListRequest) -> Vec<Arn> {
        vec![Arn::any()]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let place = Place(&call.scope);
        let query =
            ListQuery { prefix: &place.topics(), name_prefix: "", token: request.next_token.as_deref(), limit: PAGE };
        let page = list(ctx.store(), call, query, |_: &Topic| true).await?;
        let describe = |topic: &Topic| json!({"TopicArn": place.topic_arn(&topic.name)});
        listed("Topics", page.map(|page| Page { items: page.items.iter().map(describe).collect(), next: page.next }))
    }
}
