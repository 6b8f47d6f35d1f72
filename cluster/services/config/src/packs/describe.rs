//! DescribeConformancePacks and DescribeConformancePackStatus.

use super::{PACK, PAGE_SIZE_MAX, Pack, PackRule, RuleKind, digest, id, limit, named_packs};
use crate::prelude::*;
use breakwater_aws::audit::uuid;
use breakwater_resources::Page;

/// The model's bound of `ConformancePackStatusReason`.
const REASON_CHARS_MAX: usize = 2_000;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(default)]
    conformance_pack_names: Vec<String>,
    limit: Option<usize>,
    next_token: Option<String>,
}

impl DescribeRequest {
    async fn page(&self, ctx: &Context, call: &Call) -> Result<Page<Pack>, AwsError> {
        let (names, size) = (&self.conformance_pack_names, limit(self.limit, PAGE_SIZE_MAX)?);
        let is_named = |pack: &Pack| names.is_empty() || names.contains(&pack.name);
        ctx.page(call, self.next_token.as_deref(), Some(size), is_named).await
    }
}

fn identify(call: &Call, pack: &Pack) -> Value {
    json!({
        "ConformancePackName": pack.name,
        "ConformancePackArn": PACK.arn(&call.scope, &pack.name).as_str(),
        "ConformancePackId": id(&call.scope, &pack.name),
        "LastUpdateRequestedTime": seconds(pack.updated_unix_ms),
    })
}

pub struct DescribeConformancePacks;

impl ResourceOperation for DescribeConformancePacks {
    operation!(DescribeConformancePacks, DescribeRequest, Access::List, PACK);

    fn resources(request: &DescribeRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(named_packs(&request.conformance_pack_names))
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        for name in &request.conformance_pack_names {
            ctx.get::<Pack>(call, name).await?;
        }
        Ok(API.page_response("ConformancePackDetails", request.page(ctx, call).await?, |pack| {
            let mut description = identify(call, &pack);
            let parameters = pack.parameters.iter();
            description["ConformancePackInputParameters"] =
                parameters.map(|(name, value)| json!({"ParameterName": name, "ParameterValue": value})).collect();
            for (member, value) in
                [("DeliveryS3Bucket", pack.delivery_bucket), ("DeliveryS3KeyPrefix", pack.delivery_prefix)]
            {
                if let Some(value) = value {
                    description[member] = value.into();
                }
            }
            description
        }))
    }
}

/// Names the rules that aren't evaluated or remediated as the template asks, without `suffix`. Empty if there are none.
fn omissions(rules: &[PackRule], suffix: &str) -> String {
    type Group = (&'static str, fn(&PackRule) -> bool);
    const GROUPS: [Group; 3] = [
        ("Rules whose remediation is not available in this Region", |rule| rule.lacks_runbook),
        ("Rules that don't apply in this Region", |rule| rule.kind == RuleKind::Unavailable),
        ("Process checks, which get their results from PutExternalEvaluation", |rule| {
            rule.kind == RuleKind::ProcessCheck
        }),
    ];
    /// The room of a heading, its count, and the count of the names that are left out.
    const HEADING_BYTES_MAX: usize = 100;
    let (mut room, mut sentences) = (REASON_CHARS_MAX - GROUPS.len() * HEADING_BYTES_MAX, Vec::new());
    for (heading, is_member) in GROUPS {
        let all = rules.iter().filter(|rule| is_member(rule));
        let all = Vec::from_iter(all.map(|rule| rule.name.strip_suffix(suffix).unwrap_or(&rule.name)));
        let mut names = Vec::new();
        for name in &all {
            let Some(rest) = room.checked_sub(name.len() + ", ".len()) else { break };
            room = rest;
            names.push((*name).to_owned());
        }
        if names.len() < all.len() {
            names.push(format!("and {} more", all.len() - names.len()));
        }
        if !all.is_empty() {
            sentences.push(format!("{heading} ({}): {}.", all.len(), names.join(", ")));
        }
    }
    sentences.join(" ")
}

/// As at AWS, a name that doesn't exist is no error.
pub struct DescribeConformancePackStatus;

impl ResourceOperation for DescribeConformancePackStatus {
    operation!(DescribeConformancePackStatus, DescribeRequest, Access::List, PACK);

    fn resources(request: &DescribeRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(named_packs(&request.conformance_pack_names))
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        Ok(API.page_response("ConformancePackStatusDetails", request.page(ctx, call).await?, |pack| {
            let (mut description, id) = (identify(call, &pack), id(&call.scope, &pack.name));
            let (state, reason) = match &pack.failure {
                Some(reason) => ("CREATE_FAILED", reason.chars().take(REASON_CHARS_MAX).collect()),
                None => ("CREATE_COMPLETE", omissions(&pack.rules, &format!("-{id}"))),
            };
            // The model requires this member, although no stack is involved.
            let stack_id = uuid(u128::from_be_bytes(digest(&call.scope, &pack.name)));
            let stack = format!("stack/awsconfigconforms-{}-{id}/{stack_id}", pack.name);
            description["StackArn"] = call.scope.arn("cloudformation", &stack).into();
            description["ConformancePackState"] = state.into();
            description["LastUpdateCompletedTime"] = seconds(pack.updated_unix_ms);
            if !reason.is_empty() {
                description["ConformancePackStatusReason"] = reason.into();
            }
            description
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn omissions_are_counted_and_named_as_far_as_they_fit() {
        let rule = |name: String, kind, lacks_runbook| PackRule { name, kind, controls: Vec::new(), lacks_runbook };
        let mut rules = vec![rule("a-id".into(), RuleKind::Evaluated, false)];
        assert_eq!(omissions(&rules, "-id"), "");
        rules.push(rule("b-id".into(), RuleKind::Unavailable, false));
        assert_eq!(omissions(&rules, "-id"), "Rules that don't apply in this Region (1): b.");
        for kind in [RuleKind::Unavailable, RuleKind::ProcessCheck] {
            rules.extend((0..60).map(|number| rule(format!("{number:050}"), kind, true)));
        }
        let reason = omissions(&rules, "-id");
        assert!(reason.len() <= REASON_CHARS_MAX && reason.ends_with("(60): and 60 more."), "{reason}");
    }
}
