//! Lists of resources: those that rules have evaluated, and all that are recorded.

use super::*;
use layout::{or_dash, scrolled};

pub async fn show_compliance(visitor: &Visitor<'_>) -> Reply {
    const TITLE: &str = "Compliance by resource";
    const PAGE: &str = "resource-compliance";
    let only = query(visitor, "only");
    let mut request = paged(visitor, "NextToken", json!({"Limit": PAGE_SIZE}));
    if !only.is_empty() {
        request["ComplianceTypes"] = json!([only]);
    }
    let response = match visitor.call("config", "DescribeComplianceByResource", request).await {
        Ok(response) => response,
        Err(e) => return noticed(visitor, TITLE, SECTION, Some(&e), &views(PAGE)),
    };
    let resources = list(&response, "ComplianceByResources");
    let rows = html! {
        table #resources {
            thead { tr { @for heading in ["Resource", "Type", "Compliance", "Violated rules"] { th scope="col" { (heading) } } } }
            tbody {
                @for resource in resources {
                    tr {
                        td.name { (resource_link(text(resource, "ResourceType"), text(resource, "ResourceId"))) }
                        td { (text(resource, "ResourceType")) }
                        td { (badge(text(&resource["Compliance"], "ComplianceType"))) }
                        td { (noncompliant_count(&resource["Compliance"])) }
                    }
                }
            }
        }
    };
    let content = html! {
        (views(PAGE))
        div.card {
            p {
                @if only.is_empty() {
                    a href=(url(PAGE, &[("only", "NON_COMPLIANT")])) { "Show only noncompliant resources" }
                } @else {
                    a href={(PATH) "/" (PAGE)} { "Show all resources" }
                }
            }
            @if resources.is_empty() { p.faint { "There are no such resources." } } @else { (scrolled("Resources", &rows)) }
            (next_page(PAGE, &[("only", only)], &response["NextToken"]))
        }
    };
    page(visitor, TITLE, SECTION, &content)
}

/// Lists the recorded types, or the resources of the type in the URL.
pub async fn show_recorded(visitor: &Visitor<'_>) -> Reply {
    let kind = query(visitor, "type");
    let mut request = paged(visitor, "nextToken", json!({"limit": PAGE_SIZE}));
    let (title, operation, render): (_, _, fn(&Value) -> Markup) = if kind.is_empty() {
        ("Recorded resources", "GetDiscoveredResourceCounts", types)
    } else {
        request["resourceType"] = kind.into();
        request["includeDeletedResources"] = true.into();
        (kind, "ListDiscoveredResources", resources)
    };
    let response = match visitor.call("config", operation, request).await {
        Ok(response) => response,
        Err(e) => return noticed(visitor, title, SECTION, Some(&e), &views("resources")),
    };
    let content = html! {
        (views("resources"))
        div.card { (render(&response)) (next_page("resources", &[("type", kind)], &response["nextToken"])) }
    };
    page(visitor, title, SECTION, &content)
}

fn types(response: &Value) -> Markup {
    let counts = list(response, "resourceCounts");
    let rows = html! {
        table #types {
            thead { tr { th scope="col" { "Type" } th scope="col" { "Resources" } } }
            tbody {
                @for count in counts {
                    tr {
                        td { (layout::link("resources", "type", text(count, "resourceType"))) }
                        td { (count["count"].as_u64().unwrap_or_default()) }
                    }
                }
            }
        }
    };
    html! { @if counts.is_empty() { p.faint { "No resources are recorded." } } @else { (scrolled("Types", &rows)) } }
}

fn resources(response: &Value) -> Markup {
    let resources = list(response, "resourceIdentifiers");
    let rows = html! {
        table #resources {
            thead { tr { @for heading in ["Resource", "Name", "Deleted"] { th scope="col" { (heading) } } } }
            tbody {
                @for resource in resources {
                    tr {
                        td.name { (resource_link(text(resource, "resourceType"), text(resource, "resourceId"))) }
                        td.name { (or_dash(text(resource, "resourceName"))) }
                        td { (second(resource, "resourceDeletionTime")) }
                    }
                }
            }
        }
    };
    html! { @if resources.is_empty() { p.faint { "No resources of this type are recorded." } } @else { (scrolled("Resources", &rows)) } }
}
