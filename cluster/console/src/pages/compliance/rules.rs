//! Compliance by rule, and one rule's results.

use super::optional::{OptionalCalls, is_denied};
use super::*;
use layout::{or_dash, scrolled};

const ENFORCE_TAG: &str = "breakwater:enforce";
/// The maximum number of rule names in a request.
const NAMES_MAX: usize = 25;
/// The maximum number of pages that are read of a list that only adds details.
const DETAIL_PAGES_MAX: usize = 10;

/// A rule and its details. A detail is None if the call for it failed.
struct RuleSummary {
    name: String,
    /// Null if the rule can't be described, like `compliance`.
    rule: Value,
    compliance: Value,
    is_enforced: Option<bool>,
    pack: Option<String>,
    /// Null if the rule has no remediation.
    remediation: Option<Value>,
}

impl RuleSummary {
    fn new(name: &str, rule: Value, compliance: Value) -> RuleSummary {
        RuleSummary { name: name.to_owned(), rule, compliance, is_enforced: None, pack: None, remediation: None }
    }

    fn enforcement(&self) -> Markup {
        html! { @match self.is_enforced { Some(true) => span.tag.on { "enforced" }, Some(false) => "no", None => "unknown" } }
    }

    fn pack(&self) -> &str {
        self.pack.as_deref().map_or("unknown", or_dash)
    }

    fn remediation(&self) -> String {
        match &self.remediation {
            None => "unknown".to_owned(),
            Some(Value::Null) => "–".to_owned(),
            Some(remediation) => {
                let mode = if remediation["Automatic"] == true { "automatic" } else { "manual" };
                format!("{} ({mode})", text(remediation, "TargetId"))
            }
        }
    }
}

fn named<'a>(response: &'a Value, member: &str, rule: &str) -> &'a Value {
    list(response, member).iter().find(|entry| entry["ConfigRuleName"] == rule).unwrap_or(&Value::Null)
}

/// Returns the elements of a list, from all its pages.
async fn all_pages(
    calls: &mut OptionalCalls<'_>,
    part: &str,
    action: &'static str,
    mut request: Value,
    member: &str,
) -> Option<Vec<Value>> {
    let mut all = Vec::new();
    for _ in 0..DETAIL_PAGES_MAX {
        let mut response = calls.call(part, action, request.clone()).await?;
        all.extend_from_slice(list(&response, member));
        request["NextToken"] = response["NextToken"].take();
        if request["NextToken"].is_null() {
            break;
        }
    }
    Some(all)
}

async fn is_enforced(calls: &mut OptionalCalls<'_>, rule: &Value) -> Option<bool> {
    let arn = rule["ConfigRuleArn"].as_str()?;
    if !list(rule, "EvaluationModes").iter().any(|mode| mode["Mode"] == "PROACTIVE") {
        return Some(false);
    }
    let request = json!({"ResourceArn": arn});
    let tags = all_pages(calls, "which rules are enforced", "config:ListTagsForResource", request, "Tags").await?;
    Some(tags.iter().any(|tag| tag["Key"] == ENFORCE_TAG && tag["Value"] != "false"))
}

/// The name of a conformance pack's rule ends with the pack's id.
async fn add_packs(calls: &mut OptionalCalls<'_>, rules: &mut [RuleSummary]) {
    let has_creator = |summary: &RuleSummary| summary.rule["CreatedBy"].is_string();
    let packs = match rules.iter().any(has_creator) {
        true => {
            let action = "config:DescribeConformancePacks";
            all_pages(calls, "conformance packs", action, json!({}), "ConformancePackDetails").await
        }
        false => None,
    };
    for summary in rules.iter_mut().filter(|summary| !summary.rule.is_null()) {
        summary.pack = match has_creator(summary) {
            true => packs.as_ref().map(|packs| {
                let pack = packs.iter().find(|pack| summary.name.ends_with(text(pack, "ConformancePackId")));
                pack.map_or("", |pack| text(pack, "ConformancePackName")).to_owned()
            }),
            false => Some(String::new()),
        };
    }
}

async fn add_details(calls: &mut OptionalCalls<'_>, rules: &mut [RuleSummary]) {
    for chunk in rules.chunks_mut(NAMES_MAX) {
        let request = json!({"ConfigRuleNames": chunk.iter().map(|summary| &summary.name).collect::<Vec<_>>()});
        let compliance = match chunk.iter().any(|summary| summary.compliance.is_null()) {
            true => calls.call("the rules' compliance", "config:DescribeComplianceByConfigRule", request.clone()).await,
            false => None,
        };
        let remediations = calls.call("remediations", "config:DescribeRemediationConfigurations", request).await;
        for summary in chunk {
            if let Some(response) = &compliance {
                summary.compliance = named(response, "ComplianceByConfigRules", &summary.name)["Compliance"].clone();
            }
            summary.remediation = remediations
                .as_ref()
                .map(|response| named(response, "RemediationConfigurations", &summary.name).clone());
            summary.is_enforced = is_enforced(calls, &summary.rule).await;
        }
    }
    add_packs(calls, rules).await;
}

/// Returns a page of rules and the next token. A visitor who may not describe rules may still see their compliance.
async fn page_of_rules(
    visitor: &Visitor<'_>,
    calls: &mut OptionalCalls<'_>,
) -> Result<(Vec<RuleSummary>, Value), AwsError> {
    let request = paged(visitor, "NextToken", json!({}));
    match visitor.call("config", "DescribeConfigRules", request.clone()).await {
        Ok(response) => {
            let summary = |rule: &Value| RuleSummary::new(text(rule, "ConfigRuleName"), rule.clone(), Value::Null);
            Ok((list(&response, "ConfigRules").iter().map(summary).collect(), response["NextToken"].clone()))
        }
        Err(e) if is_denied(&e) => {
            calls.report("the rules' definitions", "config:DescribeConfigRules", &e);
            let response = visitor.call("config", "DescribeComplianceByConfigRule", request).await?;
            let summary = |entry: &Value| {
                RuleSummary::new(text(entry, "ConfigRuleName"), Value::Null, entry["Compliance"].clone())
            };
            Ok((
                list(&response, "ComplianceByConfigRules").iter().map(summary).collect(),
                response["NextToken"].clone(),
            ))
        }
        Err(e) => Err(e),
    }
}

pub async fn show_all(visitor: &Visitor<'_>) -> Reply {
    let mut calls = OptionalCalls::new(visitor);
    let (mut rules, token) = match page_of_rules(visitor, &mut calls).await {
        Ok(page) => page,
        Err(e) => return noticed(visitor, "Compliance", SECTION, Some(&e), &views("compliance")),
    };
    add_details(&mut calls, &mut rules).await;
    let rows = html! {
        table #rules {
            thead { tr {
                @for heading in ["Rule", "Compliance", "Noncompliant", "Enforced", "Conformance pack", "Remediation"] {
                    th scope="col" { (heading) }
                }
            } }
            tbody {
                @for summary in &rules {
                    tr {
                        td.name { (layout::link("rule", "name", &summary.name)) }
                        td { (badge(text(&summary.compliance, "ComplianceType"))) }
                        td { (noncompliant_count(&summary.compliance)) }
                        td { (summary.enforcement()) }
                        td.name { (summary.pack()) }
                        td.name { (summary.remediation()) }
                    }
                }
            }
        }
    };
    let content = html! {
        (views("compliance"))
        div.card {
            @if rules.is_empty() { p.faint { "There are no rules." } } @else { (scrolled("Rules", &rows)) }
            (next_page("compliance", &[], &token))
        }
    };
    calls.page("Compliance", &content)
}

fn facts(summary: &RuleSummary) -> Markup {
    let rule = &summary.rule;
    let modes: Vec<&str> = list(rule, "EvaluationModes").iter().map(|mode| text(mode, "Mode")).collect();
    html! {
        dl #rule {
            dt { "Compliance" } dd #compliance { (badge(text(&summary.compliance, "ComplianceType"))) }
            @if !rule.is_null() {
                dt { "Description" } dd { (or_dash(text(rule, "Description"))) }
                dt { "Source" } dd { (rule["Source"]["SourceIdentifier"].as_str().unwrap_or("Custom policy")) }
                dt { "Parameters" } dd { (or_dash(text(rule, "InputParameters"))) }
                dt { "Evaluation modes" } dd { (or_dash(&modes.join(", "))) }
            }
            dt { "Enforced" } dd { (summary.enforcement()) }
            dt { "Conformance pack" } dd { (summary.pack()) }
            dt { "Remediation" } dd { (summary.remediation()) }
        }
    }
}

/// Returns the latest remediation of each of the results' resources that has had one.
async fn executions(calls: &mut OptionalCalls<'_>, summary: &RuleSummary, results: &[Value]) -> Vec<Value> {
    if results.is_empty() || summary.remediation.as_ref().is_none_or(Value::is_null) {
        return Vec::new();
    }
    let key = |of: &Value| json!({"resourceType": of["ResourceType"], "resourceId": of["ResourceId"]});
    let keys: Vec<Value> = results.iter().map(qualifier).map(key).collect();
    let request = json!({"ConfigRuleName": summary.name, "ResourceKeys": keys});
    let (part, action) = ("the status of remediations", "config:DescribeRemediationExecutionStatus");
    all_pages(calls, part, action, request, "RemediationExecutionStatuses").await.unwrap_or_default()
}

fn execution_status(executions: &[Value], of: &Value) -> Markup {
    let is_of_resource = |execution: &&Value| {
        let key = &execution["ResourceKey"];
        key["resourceType"] == of["ResourceType"] && key["resourceId"] == of["ResourceId"]
    };
    let Some(execution) = executions.iter().find(is_of_resource) else { return html! { "–" } };
    let state = text(execution, "State");
    html! {
        span.tag.on[state == "SUCCEEDED"].bad[state == "FAILED"] { (state) }
        @for error in list(execution, "StepDetails").iter().filter_map(|step| step["ErrorMessage"].as_str()) {
            details { summary { "Show error" } (error) }
        }
    }
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let name = query(visitor, "name");
    let request = paged(visitor, "NextToken", json!({"ConfigRuleName": name, "Limit": PAGE_SIZE}));
    let response = match visitor.call("config", "GetComplianceDetailsByConfigRule", request).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, name, SECTION, &e),
    };
    let results = list(&response, "EvaluationResults");
    let mut calls = OptionalCalls::new(visitor);
    let described =
        calls.call("the rule's definition", "config:DescribeConfigRules", json!({"ConfigRuleNames": [name]})).await;
    let rule = described.map(|response| response["ConfigRules"][0].clone()).unwrap_or_default();
    let mut summary = RuleSummary::new(name, rule, Value::Null);
    add_details(&mut calls, std::slice::from_mut(&mut summary)).await;
    let executions = executions(&mut calls, &summary, results).await;
    let rows = html! {
        table #results {
            thead { tr {
                @for heading in ["Resource", "Type", "Compliance", "Reason", "Since", "Remediation"] { th scope="col" { (heading) } }
            } }
            tbody {
                @for result in results {
                    @let of = qualifier(result);
                    tr {
                        td.name { (resource_link(text(of, "ResourceType"), text(of, "ResourceId"))) }
                        td { (text(of, "ResourceType")) }
                        td { (badge(text(result, "ComplianceType"))) }
                        td.name { (or_dash(text(result, "Annotation"))) }
                        td { (second(result, "ResultRecordedTime")) }
                        td.name { (execution_status(&executions, of)) }
                    }
                }
            }
        }
    };
    let content = html! {
        (views(""))
        section.card { h2 { "Rule" } (facts(&summary)) }
        section.card {
            h2 { "Resources" }
            @if results.is_empty() { p.faint { "The rule has not evaluated any resources yet." } } @else { (scrolled("Results", &rows)) }
            (next_page("rule", &[("name", name)], &response["NextToken"]))
        }
    };
    calls.page(name, &content)
}
