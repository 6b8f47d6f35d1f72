//! The tag that enforces a rule, and the index of the rules that have it.
//!
//! The index has an empty entry under `config/enforced/NAME` for each enforced rule, which is written in the same
//! transaction as the rule. So one read shows that an account enforces nothing, however many rules it has.

use super::validation::invalid;
use crate::admission;
use crate::context::{RULE, RULE_BY_ID};
use crate::evaluator::Evaluator;
use crate::prelude::*;
use crate::record::Rule;
use breakwater_resources::{AddTags, RemoveTags, Tags};
use breakwater_types::Scope;
use breakwater_types::formats::RECOVERY;
use futures::future::BoxFuture;

pub const ENFORCE_TAG: &str = "breakwater:enforce";

fn index_prefix(scope: &Scope) -> Vec<u8> {
    format!("{}/config/enforced/", scope.key_prefix()).into_bytes()
}

fn index_key(scope: &Scope, rule_name: &str) -> Vec<u8> {
    [&index_prefix(scope), rule_name.as_bytes()].concat()
}

fn has_enforce_tag(rule: &Rule) -> bool {
    rule.tags.get(ENFORCE_TAG).is_some_and(|value| value != "false")
}

pub fn remove_from_index(scope: &Scope, rule_name: &str) -> Op {
    Op::Delete { key: index_key(scope, rule_name) }
}

/// Returns the write that brings the index in line with a rule. Fails if the rule has the tag but can't be enforced.
pub fn update_index(ctx: &Context, scope: &Scope, rule: &Rule) -> Result<Op, AwsError> {
    if !has_enforce_tag(rule) {
        return Ok(remove_from_index(scope, &rule.name));
    }
    let refusal = |reason: &str| invalid(format!("The rule {} can't have the tag {ENFORCE_TAG}: {reason}.", rule.name));
    if ctx.formats.active() < RECOVERY {
        return Err(refusal("the Region still has nodes of an earlier release"));
    }
    if !rule.is_proactive() {
        return Err(refusal("its EvaluationModes must include PROACTIVE"));
    }
    let evaluator = Evaluator::new(rule).ok_or_else(|| refusal("its source is unknown"))?;
    admission::check_enforceable(&evaluator).map_err(|reason| refusal(&reason))?;
    put(index_key(scope, &rule.name), &())
}

/// Returns an account's enforced rules. The reads are linearizable, so every node sees a change at once.
pub async fn enforced_rules(ctx: &Context, call: &Call, scope: &Scope) -> Result<Vec<Rule>, AwsError> {
    let (store, keys) = (ctx.store(), Keys(scope));
    let index: Vec<(String, ())> = store.all_with_names(call, &index_prefix(scope)).await?;
    let reads: Vec<_> = index.iter().map(|(name, ())| store.find::<Rule>(call, keys.rule(name))).collect();
    let rules = futures::future::try_join_all(reads).await?.into_iter().flatten().map(|stored| stored.record);
    // A conformance pack deletes its rules without their entries.
    Ok(rules.filter(has_enforce_tag).collect())
}

async fn edit_rule_tags(
    ctx: &Context,
    call: &Call,
    arn: &str,
    edit: impl Fn(&mut Tags) -> Result<(), AwsError> + Send + Sync,
) -> Result<Value, AwsError> {
    let plan = || async {
        let key = ctx.locate(call, RULE_BY_ID, arn).await?.key;
        let mut stored = ctx.store().find::<Rule>(call, key).await?.ok_or_else(|| (RULE_BY_ID.not_found)(arn))?;
        edit(&mut stored.record.tags)?;
        let ops = vec![stored.put()?, update_index(ctx, &call.scope, &stored.record)?];
        Ok(Change { compares: vec![stored.unchanged()], ops, response: json!({}) })
    };
    ctx.commit(call, plan).await
}

/// Passes a request about another kind of resource to the kit's operation.
fn delegate<'a, T: ResourceOperation<Context = Context>>(
    ctx: &'a Arc<Context>,
    call: &'a Call,
    request: Value,
) -> BoxFuture<'a, Result<Value, AwsError>> {
    match serde_json::from_value(request) {
        Ok(request) => Box::pin(T::handle(ctx, call, request)),
        Err(e) => Box::pin(std::future::ready(Err(AwsError::internal(e)))),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct TagRequest {
    resource_arn: String,
    tags: Vec<Tag>,
}

pub struct TagResource;

impl ResourceOperation for TagResource {
    operation!(TagResource, TagRequest, Access::Tagging, RULE);
    const OTHER_KINDS: &'static [ResourceKind] = Context::TAGGED_KINDS;
    const TAGS: RequestTags<TagRequest> = RequestTags::Adds(|request| &request.tags);

    fn resources(request: &TagRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(vec![(Context::kind_of(&request.resource_arn)?, &request.resource_arn)])
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: TagRequest) -> Result<Value, AwsError> {
        let TagRequest { resource_arn, tags } = &request;
        if Context::kind_of(resource_arn)? == RULE_BY_ID {
            return edit_rule_tags(ctx, call, resource_arn, |stored| API.add_tags(stored, tags)).await;
        }
        let tags: Vec<Value> = tags.iter().map(|tag| json!({"Key": tag.key, "Value": tag.value})).collect();
        delegate::<AddTags<Context>>(ctx, call, json!({"ResourceArn": resource_arn, "Tags": tags})).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UntagRequest {
    resource_arn: String,
    tag_keys: Vec<String>,
}

pub struct UntagResource;

impl ResourceOperation for UntagResource {
    operation!(UntagResource, UntagRequest, Access::Tagging, RULE);
    const OTHER_KINDS: &'static [ResourceKind] = Context::TAGGED_KINDS;
    const TAGS: RequestTags<UntagRequest> = RequestTags::Removes(|request| &request.tag_keys);

    fn resources(request: &UntagRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(vec![(Context::kind_of(&request.resource_arn)?, &request.resource_arn)])
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UntagRequest) -> Result<Value, AwsError> {
        let UntagRequest { resource_arn, tag_keys } = &request;
        if Context::kind_of(resource_arn)? != RULE_BY_ID {
            let request = json!({"ResourceArn": resource_arn, "TagKeys": tag_keys});
            return delegate::<RemoveTags<Context>>(ctx, call, request).await;
        }
        let remove = |stored: &mut Tags| {
            stored.retain(|key, _| !tag_keys.contains(key));
            Ok(())
        };
        edit_rule_tags(ctx, call, resource_arn, remove).await
    }
}
