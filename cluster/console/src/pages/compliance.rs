//! AWS Config rules and the compliance of their resources.

use super::*;
use layout::{or_dash, scrolled};

const SECTION: &str = "compliance";

pub async fn show_all(visitor: &Visitor<'_>) -> Reply {
    let response = match visitor.call("config", "DescribeComplianceByConfigRule", next_of(visitor)).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, "Compliance", SECTION, &e),
    };
    let all = list(&response, "ComplianceByConfigRules");
    let rows = html! {
        table #rules {
            thead { tr { th scope="col" { "Rule" } th scope="col" { "Compliance" } th scope="col" { "Resources" } } }
            tbody {
                @for one in all {
                    tr {
                        td.name { (layout::link("rule", "name", text(one, "ConfigRuleName"))) }
                        td { (text(&one["Compliance"], "ComplianceType")) }
                        td { (one["Compliance"]["ComplianceContributorCount"]["CappedCount"].as_u64().unwrap_or_default()) }
                    }
                }
            }
        }
    };
    let content = html! {
        @if all.is_empty() { p.faint { "There are no rules." } } @else { (scrolled("Rules", &rows)) }
        @if let Some(next) = response["NextToken"].as_str() {
            p.more { a href={(layout::address(SECTION, "marker", next))} rel="next" { "Next page" } }
        }
    };
    page(visitor, "Compliance", SECTION, &content)
}

fn next_of(visitor: &Visitor<'_>) -> Value {
    visitor.asked.query.get("marker").map_or_else(|| json!({}), |marker| json!({"NextToken": marker}))
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let name = visitor.asked.query.get("name").unwrap_or_default();
    let mut request = next_of(visitor);
    request["ConfigRuleName"] = name.into();
    let response = match visitor.call("config", "GetComplianceDetailsByConfigRule", request).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, name, SECTION, &e),
    };
    let all = list(&response, "EvaluationResults");
    let rows = html! {
        table #results {
            thead {
                tr { th scope="col" { "Resource" } th scope="col" { "Type" } th scope="col" { "Compliance" } th scope="col" { "Reason" }
                    th scope="col" { "Since" } }
            }
            tbody {
                @for one in all {
                    @let of = &one["EvaluationResultIdentifier"]["EvaluationResultQualifier"];
                    tr {
                        td.name { (text(of, "ResourceId")) }
                        td { (text(of, "ResourceType")) }
                        td { (text(one, "ComplianceType")) }
                        td { (or_dash(text(one, "Annotation"))) }
                        td { (second(one, "ResultRecordedTime")) }
                    }
                }
            }
        }
    };
    let content = html! {
        @if all.is_empty() { p.faint { "The rule has not evaluated any resources yet." } } @else { (scrolled("Results", &rows)) }
        @if let Some(next) = response["NextToken"].as_str() {
            p.more { a href={(layout::address("rule", "name", name)) "&marker=" (breakwater_iam::shapes::encoded(next))} rel="next" { "Next page" } }
        }
    };
    page(visitor, name, SECTION, &content)
}
