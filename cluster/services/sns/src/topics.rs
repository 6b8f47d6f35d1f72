//! CreateTopic, DeleteTopic, GetTopicAttributes, SetTopicAttributes, ListTopics.

use crate::admission::admit;
use crate::attributes::{Attributes, are_set, describe_topic, normalize, set_topic, without_reason_prefix};
use crate::context::API;
use crate::fifo::{SUFFIX, is_fifo};
use crate::prelude::*;
use crate::record::deduplication;
use breakwater_meta::prefix_end;
use breakwater_resources::resource_policies::{self, PrincipalIds};
use breakwater_resources::{ListQuery, RequestTags, Tag, list, user_tags};

const NAME_CHARS_MAX: usize = 256;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    name: String,
    #[serde(default)]
    attributes: Attributes,
    #[serde(default)]
    tags: Vec<Tag>,
}

/// The names of FIFO topics end with `.fifo`, and no others do.
fn check_name(name: &str, is_fifo_topic: bool) -> Result<(), AwsError> {
    let is_valid = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
    let stem = if is_fifo_topic { name.strip_suffix(SUFFIX) } else { Some(name) };
    let is_valid_name =
        stem.is_some_and(|stem| !stem.is_empty() && stem.chars().all(is_valid)) && name.len() <= NAME_CHARS_MAX;
    match is_valid_name {
        true => Ok(()),
        false if is_fifo_topic => Err(invalid(
            "Fifo Topic names must end with .fifo and must be made up of only uppercase and lowercase ASCII letters, numbers, underscores, and hyphens, and must be between 1 and 256 characters long.",
        )),
        false => Err(invalid("Topic Name")),
    }
}

async fn resolve_principals(ctx: &Context, call: &Call, policy: &str) -> Result<PrincipalIds, AwsError> {
    resource_policies::resolve(&ctx.meta, &ctx.formats, call, policy, |_| invalid("Policy Error: PrincipalNotFound"))
        .await
}

pub struct CreateTopic;

impl ResourceOperation for CreateTopic {
    operation!(CreateTopic, CreateRequest, Access::Write, TOPIC);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);

    fn name(request: &CreateRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        let fifo = request.attributes.get("FifoTopic");
        check_name(&request.name, fifo.is_some_and(|value| normalize("FifoTopic", value) == "true"))?;
        if is_fifo(&request.name) {
            ctx.check_format()?;
        }
        let mut topic = Topic {
            name: request.name,
            attributes: BTreeMap::new(),
            tags: API.new_tags_of(call, &request.tags)?,
            created_unix_ms: ctx.clock.unix_ms(),
            principal_ids: PrincipalIds::new(),
        };
        for (name, value) in &request.attributes {
            set_topic(&mut topic, name, value)?;
        }
        ctx.check_encryption_format(&topic)?;
        if let Some(policy) = topic.attributes.get("Policy") {
            topic.principal_ids = resolve_principals(ctx, call, policy).await?;
        }
        ctx.commit(call, || async {
            let key = Namespace(&call.scope).topic(&topic.name);
            let response = json!({"TopicArn": Namespace(&call.scope).topic_arn(&topic.name)});
            let stored = ctx.store().find::<Topic>(call, key.clone()).await?;
            let Some(stored) = stored else {
                admit(call, &call.scope, None, &topic).await?;
                return Ok(Change {
                    compares: vec![Compare::Absent(key.clone())],
                    ops: vec![put(key, &topic)?],
                    response,
                });
            };
            let existing = &stored.record;
            if !are_set(&topic.attributes, &describe_topic(&call.scope, existing, &[])) {
                return Err(invalid("Attributes Reason: Topic already exists with different attributes"));
            }
            if !request.tags.is_empty() && user_tags(&topic.tags) != user_tags(&existing.tags) {
                return Err(invalid("Tags Reason: Topic already exists with different tags"));
            }
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![], response })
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

impl ResourceOperation for DeleteTopic {
    operation!(DeleteTopic, TopicRequest, Access::Write, TOPIC);

    fn name(request: &TopicRequest) -> &str {
        &request.topic_arn
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: TopicRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let (scope, stored) = match ctx.topic(call, &request.topic_arn).await {
                Ok(stored) => stored,
                Err(e) if e.status == 404 => return Ok(Change { compares: vec![], ops: vec![], response: json!({}) }),
                Err(e) => return Err(e),
            };
            let (namespace, name) = (Namespace(&scope), &stored.record.name);
            let below = |start: Vec<u8>| Op::DeleteRange { end: prefix_end(&start), start };
            let mut ops =
                vec![stored.delete(), below(namespace.subscriptions(name)), below(namespace.undelivered(name))];
            ops.push(below(deduplication(&scope, name)));
            ops.push(Op::Delete { key: namespace.sequence(name) });
            Ok(Change { compares: vec![stored.unchanged()], ops, response: json!({}) })
        })
        .await
    }
}

pub struct GetTopicAttributes;

impl ResourceOperation for GetTopicAttributes {
    operation!(GetTopicAttributes, TopicRequest, Access::Read, TOPIC);

    fn name(request: &TopicRequest) -> &str {
        &request.topic_arn
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: TopicRequest) -> Result<Value, AwsError> {
        let (scope, Versioned { record: topic, .. }) = ctx.topic(call, &request.topic_arn).await?;
        let mut attributes = describe_topic(&scope, &topic, &ctx.subscriptions(call, &scope, &topic.name).await?);
        // AWS doesn't return this attribute's default.
        if !topic.attributes.contains_key("FifoThroughputScope") {
            attributes.remove("FifoThroughputScope");
        }
        if let Some(policy) = attributes.get_mut("Policy") {
            *policy = resource_policies::describe(&ctx.meta, call, policy, &topic.principal_ids).await?;
        }
        Ok(json!({"Attributes": attributes}))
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

impl ResourceOperation for SetTopicAttributes {
    operation!(SetTopicAttributes, SetRequest, Access::Write, TOPIC);

    fn name(request: &SetRequest) -> &str {
        &request.topic_arn
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SetRequest) -> Result<Value, AwsError> {
        if request.attribute_name == "FifoTopic" {
            return Err(invalid("AttributeName"));
        }
        ctx.commit(call, || async {
            let (owner, mut stored) = ctx.topic(call, &request.topic_arn).await?;
            let before = stored.record.clone();
            let (name, value) = (&request.attribute_name, &request.attribute_value);
            set_topic(&mut stored.record, name, value).map_err(without_reason_prefix)?;
            ctx.check_encryption_format(&stored.record)?;
            if name == "Policy" {
                stored.record.principal_ids = resolve_principals(ctx, call, value).await?;
            }
            admit(call, &owner, Some(&before), &stored.record).await?;
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?], response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    pub next_token: Option<String>,
}

pub fn invalid_token() -> AwsError {
    invalid("NextToken Reason: Invalid token")
}

pub struct ListTopics;

impl ResourceOperation for ListTopics {
    operation!(ListTopics, ListRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let (prefix, token) = (&TOPIC.prefix(&call.scope), request.next_token.as_deref());
        let query = ListQuery { prefix, name_prefix: "", token, limit: API.paging.size_max };
        let page = list(ctx.store(), call, query, |_: &Topic| true).await?.ok_or_else(invalid_token)?;
        let describe = |topic: Topic| json!({"TopicArn": Namespace(&call.scope).topic_arn(&topic.name)});
        Ok(API.page_response("Topics", page, describe))
    }
}
