//! Stack policies, which protect resources from updates: SetStackPolicy, GetStackPolicy, and their evaluation.

use crate::prelude::*;
use crate::request::{STACK_POLICY_URL, set_key};
use crate::template_url;

const BYTES_MAX: usize = 16_384;
const ACTIONS: [&str; 4] = ["Update:*", "Update:Delete", "Update:Modify", "Update:Replace"];

#[derive(Deserialize)]
#[serde(untagged)]
enum OneOrMany<T> {
    Many(Vec<T>),
    One(T),
}

impl<T> OneOrMany<T> {
    fn all(&self) -> &[T] {
        match self {
            OneOrMany::Many(all) => all,
            OneOrMany::One(one) => std::slice::from_ref(one),
        }
    }
}

type Patterns = OneOrMany<String>;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Policy {
    statement: OneOrMany<Statement>,
}

#[derive(Deserialize, PartialEq)]
enum Effect {
    Allow,
    Deny,
}

#[derive(Deserialize, PartialEq, Eq, PartialOrd, Ord)]
enum Operator {
    StringEquals,
    StringLike,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Types {
    resource_type: Patterns,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Statement {
    effect: Effect,
    action: Option<Patterns>,
    not_action: Option<Patterns>,
    resource: Option<Patterns>,
    not_resource: Option<Patterns>,
    #[serde(default)]
    condition: BTreeMap<Operator, Types>,
}

/// `*` matches any characters.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once('*') else { return pattern == text };
    let (middle, suffix) = rest.rsplit_once('*').unwrap_or(("", rest));
    let between = text.strip_prefix(prefix).and_then(|text| text.strip_suffix(suffix));
    between.and_then(|text| middle.split('*').try_fold(text, |text, part| Some(text.split_once(part)?.1))).is_some()
}

impl Statement {
    fn applies(&self, action: &str, resource: &StackResource) -> bool {
        let any = |patterns: &Patterns, text: &str| patterns.all().iter().any(|pattern| matches(pattern, text));
        let selects = |included: &Option<Patterns>, excluded: &Option<Patterns>, text: &str| {
            included.as_ref().is_none_or(|all| any(all, text)) && excluded.as_ref().is_none_or(|all| !any(all, text))
        };
        let has_type = |(operator, types): (&Operator, &Types)| match operator {
            Operator::StringEquals => types.resource_type.all().contains(&resource.kind),
            Operator::StringLike => any(&types.resource_type, &resource.kind),
        };
        selects(&self.action, &self.not_action, action)
            && selects(&self.resource, &self.not_resource, &format!("LogicalResourceId/{}", resource.logical))
            && self.condition.iter().all(has_type)
    }

    fn is_valid(&self) -> bool {
        let mut actions = [&self.action, &self.not_action].into_iter().flatten().flat_map(OneOrMany::all);
        let mut resources = [&self.resource, &self.not_resource].into_iter().flatten().flat_map(OneOrMany::all);
        self.action.is_some() != self.not_action.is_some()
            && actions.all(|action| ACTIONS.contains(&action.as_str()))
            && resources.all(|resource| resource == "*" || resource.starts_with("LogicalResourceId/"))
    }
}

fn parse(text: &str) -> Result<Policy, String> {
    let policy: Policy = serde_json::from_str(text.trim_start_matches('\u{feff}')).map_err(|e| e.to_string())?;
    match policy.statement.all().iter().position(|statement| !statement.is_valid()) {
        Some(index) => Err(format!("statement {} has an invalid action or resource", index + 1)),
        None => Ok(policy),
    }
}

fn denial(policy: &str, action: &str, resource: &StackResource) -> Option<String> {
    let policy = parse(policy).ok();
    let statements = policy.iter().flat_map(|policy| policy.statement.all());
    let effects: Vec<&Effect> = statements.filter(|one| one.applies(action, resource)).map(|one| &one.effect).collect();
    let logical = &resource.logical;
    (effects.is_empty() || effects.contains(&&Effect::Deny)).then(|| {
        format!(
            "Action denied by stack policy: it does not allow [{action}] for resource [LogicalResourceId/{logical}]"
        )
    })
}

impl Stack {
    /// Returns why the stack's policy forbids an action, as `Update:Replace`. A rollback is always allowed.
    pub fn policy_denial(&self, action: &str, resource: &StackResource) -> Option<String> {
        let policy = self.policy_during_update.as_ref().or(self.policy.as_ref())?;
        denial(policy, action, resource).filter(|_| self.status == "UPDATE_IN_PROGRESS")
    }
}

/// Returns the policy that a request gives inline or by its URL in S3, if any.
pub async fn read(
    ctx: &Context,
    call: &Call,
    body: Option<&String>,
    url: Option<&String>,
) -> Result<Option<String>, AwsError> {
    let text = match (body, url) {
        (None, None) => return Ok(None),
        (Some(body), None) => body.clone(),
        (None, Some(url)) => template_url::read(ctx, call, url).await?,
        (Some(_), Some(_)) => return Err(invalid("Specify either the body or the URL of a stack policy, not both.")),
    };
    if text.len() > BYTES_MAX {
        return Err(invalid(format!("A stack policy may not exceed {BYTES_MAX} bytes in size.")));
    }
    parse(&text).map_err(|reason| invalid(format!("Error validating stack policy: {reason}")))?;
    ctx.require_format("Stack policies")?;
    Ok(Some(text))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SetRequest {
    stack_name: String,
    stack_policy_body: Option<String>,
    #[serde(rename = "StackPolicyURL")]
    stack_policy_url: Option<String>,
}

pub struct SetStackPolicy;

impl ResourceOperation for SetStackPolicy {
    operation!(SetStackPolicy, SetRequest, Access::PermissionsManagement, STACK);
    const CONDITION_KEYS: &'static [&'static str] = &[STACK_POLICY_URL];

    fn name(request: &SetRequest) -> &str {
        &request.stack_name
    }

    fn conditions(request: &SetRequest, keys: &mut ConditionKeys) {
        set_key(keys, STACK_POLICY_URL, request.stack_policy_url.as_ref());
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SetRequest) -> Result<Value, AwsError> {
        let policy = read(ctx, call, request.stack_policy_body.as_ref(), request.stack_policy_url.as_ref()).await?;
        let policy = policy.ok_or_else(|| invalid("Either StackPolicyBody or StackPolicyURL must be specified."))?;
        ctx.commit(call, || async {
            let mut stored = ctx.stack(call, &request.stack_name).await?;
            stored.record.policy = Some(policy.clone());
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?], response: json!({}) })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GetRequest {
    stack_name: String,
}

pub struct GetStackPolicy;

impl ResourceOperation for GetStackPolicy {
    operation!(GetStackPolicy, GetRequest, Access::Read, STACK);

    fn name(request: &GetRequest) -> &str {
        &request.stack_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: GetRequest) -> Result<Value, AwsError> {
        Ok(json!({"StackPolicyBody": ctx.stack(call, &request.stack_name).await?.record.policy}))
    }
}

/// A target of `tests/fuzz`. No policy allows an action unless one of its statements does.
pub fn fuzz_stack_policy(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let Ok(policy) = parse(&text) else { return };
    let resource =
        StackResource { logical: "Database".into(), kind: "AWS::RDS::DBInstance".into(), ..Default::default() };
    let has_allow = policy.statement.all().iter().any(|statement| statement.effect == Effect::Allow);
    assert!(denial(&text, "Update:Replace", &resource).is_some() || has_allow);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_action_needs_an_allow_and_no_deny() {
        let all = json!({"Effect": "Allow", "Action": "Update:*", "Principal": "*", "Resource": "*"});
        let deny = |mut members: Value| {
            members["Effect"] = "Deny".into();
            json!([all, members])
        };
        let types = |operator: &str| json!({operator: {"ResourceType": ["AWS::RDS::*"]}});
        for (statements, is_allowed) in [
            (all.clone(), true),
            (json!([]), false),
            (json!({"Effect": "Allow", "Action": "Update:*", "NotResource": "LogicalResourceId/Database"}), false),
            (deny(json!({"Action": "Update:Replace", "Resource": "LogicalResourceId/D*b*e"})), false),
            (deny(json!({"Action": "Update:Replace", "Resource": "LogicalResourceId/Data*abase"})), true),
            (deny(json!({"NotAction": ["Update:Replace"], "Resource": "*"})), true),
            (deny(json!({"Action": "Update:*", "Resource": "*", "Condition": types("StringLike")})), false),
            (deny(json!({"Action": "Update:*", "Resource": "*", "Condition": types("StringEquals")})), true),
        ] {
            let resource =
                StackResource { logical: "Database".into(), kind: "AWS::RDS::DBInstance".into(), ..Default::default() };
            let policy = json!({"Statement": statements}).to_string();
            assert!(parse(&policy).is_ok(), "{policy}");
            assert_eq!(denial(&policy, "Update:Replace", &resource).is_none(), is_allowed, "{policy}");
        }
    }

    #[test]
    fn a_policy_that_would_not_protect_what_it_names_is_invalid() {
        for members in [
            r#""Action": "Update:Remove", "Resource": "*""#,
            r#""Action": "Update:*", "Resource": "Database""#,
            r#""Action": "Update:*", "Condition": {"StringNotEquals": {"ResourceType": "a"}}"#,
            r#""Resource": "*""#,
        ] {
            assert!(parse(&format!(r#"{{"Statement": [{{"Effect": "Deny", {members}}}]}}"#)).is_err(), "{members}");
        }
    }
}
