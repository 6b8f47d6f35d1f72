//! Rules, and what they say of resources.

use crate::checks;
use crate::on_rule::{AboutRule, Asked, CONDITION_KEYS, TAGGING, on_rule};
use crate::prelude::*;
use crate::record::{Compliance, Recorder, Rule, Verdict};
use breakwater_aws::ConditionKeys;
use breakwater_resources::{Tag, tagging};
use breakwater_types::Scope;

const RULES_MAX: usize = 1_000;
const TAGS_MAX: usize = 50;
const CONTRIBUTORS_MAX: usize = 25;
const RESOURCES_MAX: usize = 100;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRule {
    config_rule: Value,
    #[serde(default)]
    tags: Vec<Tag>,
}

impl PutRule {
    fn text(&self, name: &str) -> Option<&str> {
        self.config_rule[name].as_str()
    }
}

/// A rule that exists may be named by its id or ARN too.
impl AboutRule for PutRule {
    fn names(&self, scope: &Scope, rule: &Rule) -> bool {
        match self.text("ConfigRuleName") {
            Some(name) => name == rule.name,
            None => {
                self.text("ConfigRuleId") == Some(&rule.id)
                    || self.text("ConfigRuleArn") == Some(&Place(scope).rule_arn(&rule.id))
            }
        }
    }

    fn tags(&self) -> &[Tag] {
        &self.tags
    }
}

/// Adds tags to those of a resource.
pub fn add_tags(to: &mut BTreeMap<String, String>, more: &[Tag]) -> Result<(), AwsError> {
    if more.iter().any(|tag| tag.key.to_lowercase().starts_with("aws:")) {
        return Err(error("ValidationException", "Tag keys that begin with aws: are reserved for AWS."));
    }
    to.extend(more.iter().map(|tag| (tag.key.clone(), tag.value.clone())));
    match to.len() > TAGS_MAX {
        true => Err(error("TooManyTagsException", format!("A resource can have at most {TAGS_MAX} tags."))),
        false => Ok(()),
    }
}

fn check(rule: &Value) -> Result<(), AwsError> {
    let invalid = |message: String| error("InvalidParameterValueException", message);
    let source = &rule["Source"];
    let name = source["SourceIdentifier"].as_str().unwrap_or_default();
    if source["Owner"] != "AWS" {
        let message = "Custom rules are not available in this region yet";
        return Err(invalid(message.to_owned()));
    }
    let Some(check) = checks::find(name) else {
        return Err(invalid(format!(
            "The sourceIdentifier {name} is invalid. Please refer to the documentation for a list of valid sourceIdentifiers that can be used when AWS is the Owner."
        )));
    };
    let text = rule["InputParameters"].as_str().filter(|text| !text.trim().is_empty()).unwrap_or("{}");
    let mut parameters = serde_json::from_str::<Map<String, Value>>(text)
        .map_err(|_| invalid("Invalid json passed in the InputParameters field.".to_owned()))?;
    let has_first_tag = parameters.contains_key("tag1Key");
    parameters.retain(|name, _| !check.parameters.contains(&name.as_str()));
    if !parameters.is_empty() {
        let parameters = Value::Object(parameters);
        return Err(invalid(format!("Unknown parameters provided in the inputParameters: {parameters}")));
    }
    if name == "REQUIRED_TAGS" && !has_first_tag {
        return Err(invalid("Missing required parameter: tag1Key".to_owned()));
    }
    Ok(())
}

async fn put_rule(ctx: &Context, call: &Call, request: PutRule) -> Result<Value, AwsError> {
    let wanted = &request.config_rule;
    check(wanted)?;
    let mut tags = BTreeMap::new();
    add_tags(&mut tags, &request.tags)?;
    let plan = || async {
        let all: Vec<Rule> = ctx.store().all(call, &Place(&call.scope).rules()).await?;
        let known = all.iter().find(|rule| request.names(&call.scope, rule)).map(|rule| rule.name.as_str());
        let name = request.text("ConfigRuleName").or(known);
        let name = name.ok_or_else(|| error("InvalidParameterValueException", "The ConfigRuleName is missing."))?;
        let key = Place(&call.scope).rule(name);
        let found: Option<Versioned<Rule>> = ctx.store().find(call, key.clone()).await?;
        if found.is_none() && all.len() >= RULES_MAX {
            let message = format!(
                "Failed to put config rule '{name}' because the maximum number of config rules: {RULES_MAX} is reached."
            );
            return Err(error("MaxNumberOfConfigRulesExceededException", message));
        }
        let (compare, mut rule) = match found {
            Some(found) => (found.unchanged(), found.record),
            None => (
                Compare::Absent(key.clone()),
                Rule {
                    name: name.to_owned(),
                    id: format!("config-rule-{}", &format!("{:016x}", rand::random::<u64>())[..6]),
                    wanted: String::new(),
                    created_unix_ms: ctx.clock.unix_ms(),
                    asked: 0,
                    evaluated: 0,
                    evaluated_unix_ms: None,
                    tags: tags.clone(),
                },
            ),
        };
        let mut kept = wanted.clone();
        if let Value::Object(members) = &mut kept {
            members.retain(|name, _| {
                !["ConfigRuleName", "ConfigRuleArn", "ConfigRuleId", "ConfigRuleState"].contains(&name.as_str())
            });
        }
        rule.wanted = kept.to_string();
        rule.asked += 1;
        Ok(Change { compares: vec![compare], ops: vec![put(key, &rule)?], response: json!({}) })
    };
    ctx.store().commit(call, plan).await.map(|(response, _)| response)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Rules {
    #[serde(default)]
    config_rule_names: Vec<String>,
    #[serde(default)]
    compliance_types: Vec<String>,
    limit: Option<usize>,
    next_token: Option<String>,
}

fn with_next(mut response: Value, next: Option<String>) -> Value {
    if let Some(next) = next {
        response["NextToken"] = next.into();
    }
    response
}

impl Rule {
    fn state(&self) -> &'static str {
        if self.asked == self.evaluated { "ACTIVE" } else { "EVALUATING" }
    }
}

async fn describe(ctx: &Context, call: &Call, request: Rules) -> Result<Value, AwsError> {
    let all = ctx.rules(call, &request.config_rule_names).await?;
    let named = all.into_iter().map(|rule| (rule.name.clone(), rule)).collect();
    let page = page(named, Some(25), request.next_token.as_deref())?;
    let told = page.items.iter().map(|rule| {
        let mut told: Value = serde_json::from_str(&rule.wanted).unwrap_or_default();
        told["ConfigRuleName"] = json!(rule.name);
        told["ConfigRuleId"] = json!(rule.id);
        told["ConfigRuleArn"] = json!(Place(&call.scope).rule_arn(&rule.id));
        told["ConfigRuleState"] = json!(rule.state());
        if told["EvaluationModes"].is_null() {
            told["EvaluationModes"] = json!([{"Mode": "DETECTIVE"}]);
        }
        told
    });
    Ok(with_next(json!({"ConfigRules": told.collect::<Value>()}), page.next))
}

async fn evaluation_status(ctx: &Context, call: &Call, request: Rules) -> Result<Value, AwsError> {
    let all = ctx.rules(call, &request.config_rule_names).await?;
    let named = all.into_iter().map(|rule| (rule.name.clone(), rule)).collect();
    let page = page(named, request.limit, request.next_token.as_deref())?;
    let told = page.items.iter().map(|rule| {
        let mut told = json!({"ConfigRuleName": rule.name, "ConfigRuleId": rule.id, "FirstActivatedTime": seconds(rule.created_unix_ms),
            "ConfigRuleArn": Place(&call.scope).rule_arn(&rule.id), "FirstEvaluationStarted": rule.evaluated_unix_ms.is_some()});
        if let Some(at) = rule.evaluated_unix_ms {
            told["LastSuccessfulEvaluationTime"] = seconds(at);
            told["LastSuccessfulInvocationTime"] = seconds(at);
        }
        told
    });
    Ok(with_next(json!({"ConfigRulesEvaluationStatus": told.collect::<Value>()}), page.next))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OneRule {
    config_rule_name: String,
    #[serde(default)]
    compliance_types: Vec<String>,
    limit: Option<usize>,
    next_token: Option<String>,
}

impl AboutRule for OneRule {
    fn names(&self, _scope: &Scope, rule: &Rule) -> bool {
        self.config_rule_name == rule.name
    }
}

async fn results(ctx: &Context, call: &Call, rule: Option<&str>) -> Result<Vec<Verdict>, AwsError> {
    ctx.store().all(call, &Place(&call.scope).results(rule)).await
}

async fn delete_rule(ctx: &Context, call: &Call, request: OneRule) -> Result<Value, AwsError> {
    let plan = || async {
        let found = ctx.rule(call, &request.config_rule_name).await?;
        Ok(Change {
            compares: vec![found.unchanged()],
            ops: vec![found.delete(), all_results(call, &request)],
            response: json!({}),
        })
    };
    ctx.store().commit(call, plan).await.map(|(response, _)| response)
}

fn all_results(call: &Call, request: &OneRule) -> Op {
    let start = Place(&call.scope).results(Some(&request.config_rule_name));
    Op::DeleteRange { end: breakwater_meta::prefix_end(&start), start }
}

async fn delete_results(ctx: &Context, call: &Call, request: OneRule) -> Result<Value, AwsError> {
    let plan = || async {
        let found = ctx.rule(call, &request.config_rule_name).await?;
        Ok(Change { compares: vec![found.unchanged()], ops: vec![all_results(call, &request)], response: json!({}) })
    };
    ctx.store().commit(call, plan).await.map(|(response, _)| response)
}

async fn start(ctx: &Context, call: &Call, request: Rules) -> Result<Value, AwsError> {
    let names: Vec<String> =
        ctx.rules(call, &request.config_rule_names).await?.into_iter().map(|rule| rule.name).collect();
    let plan = || async {
        let (mut compares, mut ops) = (Vec::new(), Vec::new());
        for name in &names {
            let mut found = ctx.rule(call, name).await?;
            found.record.asked += 1;
            compares.push(found.unchanged());
            ops.push(found.put()?);
        }
        Ok(Change { compares, ops, response: json!({}) })
    };
    ctx.store().commit(call, plan).await.map(|(response, _)| response)
}

/// What many results come to, with the number of those that made it so.
fn summary(all: &[&Verdict]) -> Value {
    let bad = all.iter().filter(|verdict| verdict.compliance == Compliance::NonCompliant).count();
    let name = match (bad, all.is_empty()) {
        (0, true) => return json!({"ComplianceType": "INSUFFICIENT_DATA"}),
        (0, false) => return json!({"ComplianceType": Compliance::Compliant.name()}),
        _ => Compliance::NonCompliant.name(),
    };
    json!({"ComplianceType": name, "ComplianceContributorCount": counted(bad, CONTRIBUTORS_MAX)})
}

fn counted(count: usize, most: usize) -> Value {
    json!({"CappedCount": count.min(most), "CapExceeded": count > most})
}

fn is_wanted(types: &[String], compliance: &Value) -> bool {
    types.is_empty() || types.iter().any(|wanted| *wanted == compliance["ComplianceType"])
}

async fn by_rule(ctx: &Context, call: &Call, request: Rules) -> Result<Value, AwsError> {
    let all = results(ctx, call, None).await?;
    let mut told = Vec::new();
    for rule in ctx.rules(call, &request.config_rule_names).await? {
        let compliance = summary(&all.iter().filter(|verdict| verdict.rule == rule.name).collect::<Vec<_>>());
        if is_wanted(&request.compliance_types, &compliance) {
            told.push((rule.name.clone(), json!({"ConfigRuleName": rule.name, "Compliance": compliance})));
        }
    }
    let page = page(told, None, request.next_token.as_deref())?;
    Ok(with_next(json!({"ComplianceByConfigRules": page.items}), page.next))
}

fn detail(verdict: &Verdict) -> Value {
    let qualifier = json!({"ConfigRuleName": verdict.rule, "ResourceType": verdict.kind, "ResourceId": verdict.id, "EvaluationMode": "DETECTIVE"});
    let mut told = json!({
        "EvaluationResultIdentifier": {"EvaluationResultQualifier": qualifier, "OrderingTimestamp": seconds(verdict.captured_unix_ms)},
        "ComplianceType": verdict.compliance.name(),
        "ResultRecordedTime": seconds(verdict.recorded_unix_ms),
        "ConfigRuleInvokedTime": seconds(verdict.recorded_unix_ms),
    });
    if !verdict.annotation.is_empty() {
        told["Annotation"] = json!(verdict.annotation);
    }
    told
}

fn details(all: Vec<Verdict>, types: &[String], limit: Option<usize>, token: Option<&str>) -> Result<Value, AwsError> {
    let told = all.iter().map(|verdict| (format!("{}/{}/{}", verdict.rule, verdict.kind, verdict.id), detail(verdict)));
    let told = told.filter(|(_, told)| is_wanted(types, told)).collect();
    let page = page(told, limit, token)?;
    Ok(with_next(json!({"EvaluationResults": page.items}), page.next))
}

async fn details_by_rule(ctx: &Context, call: &Call, request: OneRule) -> Result<Value, AwsError> {
    ctx.rule(call, &request.config_rule_name).await?;
    let all = results(ctx, call, Some(&request.config_rule_name)).await?;
    details(all, &request.compliance_types, request.limit, request.next_token.as_deref())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct OfResource {
    resource_type: Option<String>,
    resource_id: Option<String>,
    #[serde(default)]
    compliance_types: Vec<String>,
    limit: Option<usize>,
    next_token: Option<String>,
}

impl OfResource {
    fn fits(&self, verdict: &Verdict) -> bool {
        self.resource_type.as_ref().is_none_or(|kind| *kind == verdict.kind)
            && self.resource_id.as_ref().is_none_or(|id| *id == verdict.id)
    }
}

async fn by_resource(ctx: &Context, call: &Call, request: OfResource) -> Result<Value, AwsError> {
    let all = results(ctx, call, None).await?;
    let mut resources: BTreeMap<String, Vec<&Verdict>> = BTreeMap::new();
    for verdict in all.iter().filter(|verdict| request.fits(verdict)) {
        resources.entry(format!("{}/{}", verdict.kind, verdict.id)).or_default().push(verdict);
    }
    let told = resources.into_iter().filter_map(|(name, of)| {
        let compliance = summary(&of);
        let told = json!({"ResourceType": of[0].kind, "ResourceId": of[0].id, "Compliance": compliance});
        is_wanted(&request.compliance_types, &compliance).then_some((name, told))
    });
    let page = page(told.collect(), request.limit, request.next_token.as_deref())?;
    Ok(with_next(json!({"ComplianceByResources": page.items}), page.next))
}

async fn details_by_resource(ctx: &Context, call: &Call, request: OfResource) -> Result<Value, AwsError> {
    let mut all = results(ctx, call, None).await?;
    all.retain(|verdict| request.fits(verdict));
    details(all, &request.compliance_types, None, request.next_token.as_deref())
}

#[derive(Deserialize)]
pub struct Nothing {}

async fn summarized(ctx: &Context, call: &Call, _request: Nothing) -> Result<Value, AwsError> {
    let all = results(ctx, call, None).await?;
    let (mut good, mut bad) = (0, 0);
    for rule in ctx.rules(call, &[]).await? {
        match summary(&all.iter().filter(|verdict| verdict.rule == rule.name).collect::<Vec<_>>())["ComplianceType"]
            .as_str()
        {
            Some("COMPLIANT") => good += 1,
            Some("NON_COMPLIANT") => bad += 1,
            _ => {}
        }
    }
    Ok(json!({"ComplianceSummary": {"CompliantResourceCount": counted(good, RESOURCES_MAX),
        "NonCompliantResourceCount": counted(bad, RESOURCES_MAX), "ComplianceSummaryTimestamp": seconds(ctx.clock.unix_ms())}}))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Tagged {
    resource_arn: String,
    #[serde(default)]
    tags: Vec<Tag>,
    #[serde(default)]
    tag_keys: Vec<String>,
}

impl AboutRule for Tagged {
    fn names(&self, scope: &Scope, rule: &Rule) -> bool {
        self.resource_arn == Place(scope).rule_arn(&rule.id)
    }

    fn arn(&self) -> Option<&str> {
        Some(&self.resource_arn)
    }

    fn tags(&self) -> &[Tag] {
        &self.tags
    }

    fn tag_keys(&self) -> &[String] {
        &self.tag_keys
    }
}

/// What has tags.
enum Labelled {
    Recorder(Versioned<Recorder>),
    Rule(Versioned<Rule>),
}

async fn labelled(ctx: &Context, call: &Call, request: &Tagged) -> Result<Labelled, AwsError> {
    let is_meant = |name: &str| Place(&call.scope).recorder_arn(name) == request.resource_arn;
    if let Some(recorder) = ctx.recorder(call).await?.filter(|found| is_meant(&found.record.name)) {
        return Ok(Labelled::Recorder(recorder));
    }
    let all = ctx.rules(call, &[]).await?;
    let rule = all.iter().find(|rule| request.names(&call.scope, rule)).ok_or_else(|| {
        let message = format!("You have specified a resource that does not exist: {}", request.resource_arn);
        error("ResourceNotFoundException", message)
    })?;
    ctx.rule(call, &rule.name).await.map(Labelled::Rule)
}

async fn list_tags(ctx: &Context, call: &Call, request: Tagged) -> Result<Value, AwsError> {
    let tags = match labelled(ctx, call, &request).await? {
        Labelled::Recorder(found) => found.record.tags,
        Labelled::Rule(found) => found.record.tags,
    };
    Ok(json!({"Tags": tags.iter().map(|(key, value)| json!({"Key": key, "Value": value})).collect::<Value>()}))
}

async fn retag(ctx: &Context, call: &Call, request: Tagged) -> Result<Value, AwsError> {
    let change = |tags: &mut BTreeMap<String, String>| {
        tags.retain(|key, _| !request.tag_keys.contains(key));
        add_tags(tags, &request.tags)
    };
    let plan = || async {
        let (compare, op) = match labelled(ctx, call, &request).await? {
            Labelled::Recorder(mut found) => {
                change(&mut found.record.tags)?;
                (found.unchanged(), found.put()?)
            }
            Labelled::Rule(mut found) => {
                change(&mut found.record.tags)?;
                (found.unchanged(), found.put()?)
            }
        };
        Ok(Change { compares: vec![compare], ops: vec![op], response: json!({}) })
    };
    ctx.store().commit(call, plan).await.map(|(response, _)| response)
}

operation!(DescribeComplianceByConfigRule, Rules, Access::List, by_rule);
operation!(DescribeComplianceByResource, OfResource, Access::List, by_resource);
operation!(DescribeConfigRuleEvaluationStatus, Rules, Access::List, evaluation_status);
operation!(DescribeConfigRules, Rules, Access::List, describe);
operation!(GetComplianceDetailsByResource, OfResource, Access::Read, details_by_resource);
operation!(GetComplianceSummaryByConfigRule, Nothing, Access::Read, summarized);
operation!(StartConfigRulesEvaluation, Rules, Access::Write, start);
on_rule!(DeleteConfigRule, OneRule, Access::Write, delete_rule);
on_rule!(DeleteEvaluationResults, OneRule, Access::Write, delete_results);
on_rule!(GetComplianceDetailsByConfigRule, OneRule, Access::Read, details_by_rule);
on_rule!(ListTagsForResource, Tagged, Access::List, list_tags);
on_rule!(PutConfigRule, PutRule, Access::Write, &[TAGGING], |r| tagging(TAGGING, Some(&r.tags)), put_rule);
on_rule!(TagResource, Tagged, Access::Tagging, retag);
on_rule!(UntagResource, Tagged, Access::Tagging, retag);
