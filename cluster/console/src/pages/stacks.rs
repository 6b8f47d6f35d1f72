//! CloudFormation stacks with their outputs, resources and events.

use super::*;
use layout::{or_dash, part, scrolled};

const SECTION: &str = "stacks";

pub async fn show_all(visitor: &Visitor<'_>) -> Reply {
    let request = match visitor.asked.query.get("marker") {
        Some(marker) => json!({"NextToken": marker}),
        None => json!({}),
    };
    let mut response = match visitor.call("cloudformation", "DescribeStacks", request).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, "Stacks", SECTION, &e),
    };
    let all = list(&response, "Stacks");
    let rows = html! {
        table #stacks {
            thead { tr { th scope="col" { "Stack" } th scope="col" { "State" } th scope="col" { "Created" } th scope="col" { "Description" } } }
            tbody {
                @for one in all {
                    tr {
                        td.name { (layout::link("stack", "name", text(one, "StackName"))) }
                        td { (text(one, "StackStatus")) } td { (second(one, "CreationTime")) } td { (or_dash(text(one, "Description"))) }
                    }
                }
            }
        }
    };
    let content =
        html! { @if all.is_empty() { p.faint { "There are no stacks." } } @else { (scrolled("Stacks", &rows)) } };
    response["Marker"] = response["NextToken"].take();
    page(visitor, "Stacks", SECTION, &html! { div.card { (content) } (more(SECTION, &response)) })
}

fn outputs(stack: &Value) -> Markup {
    let rows = html! {
        table #outputs {
            thead { tr { th scope="col" { "Output" } th scope="col" { "Value" } th scope="col" { "Exported as" } } }
            tbody {
                @for one in list(stack, "Outputs") {
                    tr {
                        td.name { (text(one, "OutputKey")) } td.name { (text(one, "OutputValue")) }
                        td.name { (or_dash(text(one, "ExportName"))) }
                    }
                }
            }
        }
    };
    html! { @if list(stack, "Outputs").is_empty() { p.faint { "The stack has no outputs." } } @else { (scrolled("Outputs", &rows)) } }
}

fn resources(response: &Value) -> Markup {
    let rows = html! {
        table #resources {
            thead { tr { th scope="col" { "Resource" } th scope="col" { "Type" } th scope="col" { "Id" } th scope="col" { "State" } } }
            tbody {
                @for one in list(response, "StackResources") {
                    tr {
                        td.name { (text(one, "LogicalResourceId")) } td { (text(one, "ResourceType")) }
                        td.name { (or_dash(text(one, "PhysicalResourceId"))) } td { (text(one, "ResourceStatus")) }
                    }
                }
            }
        }
    };
    scrolled("Resources", &rows)
}

/// Renders the stack's events, newest first.
fn events(response: &Value) -> Markup {
    let rows = html! {
        table #timeline {
            thead { tr { th scope="col" { "Time" } th scope="col" { "Resource" } th scope="col" { "State" } th scope="col" { "Reason" } } }
            tbody {
                @for event in list(response, "StackEvents") {
                    tr {
                        td { (second(event, "Timestamp")) } td.name { (text(event, "LogicalResourceId")) }
                        td { (text(event, "ResourceStatus")) } td { (or_dash(text(event, "ResourceStatusReason"))) }
                    }
                }
            }
        }
    };
    scrolled("Events", &rows)
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let name = visitor.asked.query.get("name").unwrap_or_default();
    let request = json!({"StackName": name});
    let (described, created, happened) = futures::join!(
        visitor.call("cloudformation", "DescribeStacks", request.clone()),
        visitor.call("cloudformation", "DescribeStackResources", request.clone()),
        visitor.call("cloudformation", "DescribeStackEvents", request)
    );
    let described = match described {
        Ok(described) => described,
        Err(e) => return failed(visitor, name, SECTION, &e),
    };
    let stack = &described["Stacks"][0];
    let content = html! {
        div.card {
            dl {
                dt { "State" } dd #state { (text(stack, "StackStatus")) }
                dt { "Created" } dd { (second(stack, "CreationTime")) }
                dt { "Last changed" } dd { (second(stack, "LastUpdatedTime")) }
                dt { "ARN" } dd.name { (text(stack, "StackId")) }
            }
        }
        (part("Outputs", Ok(outputs(stack))))
        (part("Resources", created.map(|response| resources(&response))))
        (part("Events", happened.map(|response| events(&response))))
    };
    page(visitor, name, SECTION, &content)
}
