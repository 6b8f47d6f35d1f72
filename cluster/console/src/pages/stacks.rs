//! CloudFormation stacks with their graph, drift, outputs, resources and events.

use super::*;
use layout::{or_dash, part, scrolled};

const SECTION: &str = "stacks";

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
            thead { tr { th scope="col" { "Resource" } th scope="col" { "Type" } th scope="col" { "Id" } th scope="col" { "State" } th scope="col" { "Drift" } } }
            tbody {
                @for one in list(response, "StackResources") {
                    tr {
                        td.name { (text(one, "LogicalResourceId")) } td { (text(one, "ResourceType")) }
                        @let id = or_dash(text(one, "PhysicalResourceId"));
                        td.name {
                            @match (stack_graph::nested_address(one), derived::address_in_stack(one)) {
                                (Some(address), _) => { a href=(address) { (short_name(id)) } }
                                (None, Some(address)) => { a href=(address) { (id) } }
                                (None, None) => (id),
                            }
                        }
                        td { (text(one, "ResourceStatus")) }
                        td { (stack_drift::badge(text(&one["DriftInformation"], "StackResourceDriftStatus"))) }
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

/// Returns the stack's newest event of its own if an operation is in progress.
fn operation_in_progress(events: &Value) -> Option<&Value> {
    let newest = list(events, "StackEvents").iter().find(|event| event["PhysicalResourceId"] == event["StackId"])?;
    is_in_progress(text(newest, "ResourceStatus")).then_some(newest)
}

fn is_in_progress(status: &str) -> bool {
    status.ends_with("_IN_PROGRESS") && status != "REVIEW_IN_PROGRESS"
}

/// DescribeStacks waits some seconds for an operation to end, which would hide its progress. So during an operation, the
/// description is taken from the stack's event.
async fn describe(visitor: &Visitor<'_>, request: Value, events: Option<&Value>) -> Result<Value, AwsError> {
    match events.and_then(operation_in_progress) {
        Some(event) => Ok(
            json!({"StackName": event["StackName"], "StackId": event["StackId"], "StackStatus": event["ResourceStatus"]}),
        ),
        None => Ok(visitor.call("cloudformation", "DescribeStacks", request).await?["Stacks"][0].clone()),
    }
}

/// Takes a stack's name or ARN.
fn short_name(stack: &str) -> &str {
    stack.split('/').nth(1).unwrap_or(stack)
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let name = visitor.asked.query.get("name").unwrap_or_default();
    let request = json!({"StackName": name});
    // These decide whether the page is reloaded, so the rest must be at least as new.
    let (happened, detection) = futures::join!(
        visitor.call("cloudformation", "DescribeStackEvents", request.clone()),
        stack_drift::detection(visitor)
    );
    let stack = match describe(visitor, request.clone(), happened.as_ref().ok()).await {
        Ok(stack) => stack,
        Err(e) => return failed(visitor, name, SECTION, &e),
    };
    let (created, template) = futures::join!(
        visitor.call("cloudformation", "DescribeStackResources", request.clone()),
        visitor.call("cloudformation", "GetTemplate", request)
    );
    let (status, is_detecting) = (text(&stack, "StackStatus"), detection.as_ref().is_ok_and(stack_drift::is_running));
    let is_running = is_in_progress(status);
    let drift = if is_running { None } else { Some(stack_drift::section(visitor, &stack, detection).await) };
    let graph = created.as_ref().ok().map(|created| {
        let body = template.as_ref().ok().map(|response| text(response, "TemplateBody"));
        let is_deploying = matches!(status, "CREATE_IN_PROGRESS" | "UPDATE_IN_PROGRESS" | "IMPORT_IN_PROGRESS");
        html! {
            @if let Err(e) = &template { p.faint { "The graph shows no dependencies. " (layout::words(e)) } }
            (stack_graph::graph(body, list(created, "StackResources"), is_deploying))
        }
    });
    let content = html! {
        div.card {
            dl {
                dt { "State" } dd #state { (status) }
                @if !is_running {
                    dt { "Created" } dd { (second(&stack, "CreationTime")) }
                    dt { "Last changed" } dd { (second(&stack, "LastUpdatedTime")) }
                }
                @if let Some(parent) = stack["ParentId"].as_str() {
                    dt { "Parent" } dd { a href=(layout::address("stack", "name", parent)) { (short_name(parent)) } }
                }
                dt { "ARN" } dd.name { (text(&stack, "StackId")) }
            }
        }
        @if let Some(graph) = graph { (part("Graph", Ok(graph))) }
        @if let Some(drift) = drift {
            (part("Drift", drift))
            (part("Outputs", Ok(outputs(&stack))))
        }
        (part("Resources", created.map(|response| resources(&response))))
        (part("Events", happened.map(|response| events(&response))))
    };
    let reply = page(visitor, short_name(name), SECTION, &content);
    if is_running || is_detecting { reply.in_progress() } else { reply }
}
