//! The drift of a stack: the button that detects it, and the differences.

use super::*;
use layout::scrolled;

/// A stack has at most 500 resources.
const PAGES_MAX: usize = 5;

pub async fn detect(visitor: &Visitor<'_>) -> Reply {
    let name = visitor.asked.field("name");
    match visitor.call("cloudformation", "DetectStackDrift", json!({"StackName": name})).await {
        Ok(response) => {
            let [name, id] = [name, text(&response, "StackDriftDetectionId")].map(breakwater_iam::shapes::encoded);
            Reply::go(&format!("stack?name={name}&detection={id}"))
        }
        Err(e) => failed(visitor, name, "stacks", &e),
    }
}

/// Returns the status of the detection that the page's address names, or null.
pub async fn detection(visitor: &Visitor<'_>) -> Result<Value, AwsError> {
    let Some(id) = visitor.asked.query.get("detection") else { return Ok(Value::Null) };
    visitor.call("cloudformation", "DescribeStackDriftDetectionStatus", json!({"StackDriftDetectionId": id})).await
}

pub fn is_running(detection: &Value) -> bool {
    detection["DetectionStatus"] == "DETECTION_IN_PROGRESS"
}

pub fn badge(status: &str) -> Markup {
    let is_drift = matches!(status, "DRIFTED" | "MODIFIED" | "DELETED");
    html! { span.tag.on[status == "IN_SYNC"].bad[is_drift].off[status == "NOT_CHECKED"] { (status) } }
}

async fn drifted_resources(visitor: &Visitor<'_>, stack: &Value) -> Result<Vec<Value>, AwsError> {
    let mut request =
        json!({"StackName": stack["StackId"], "StackResourceDriftStatusFilters": ["MODIFIED", "DELETED", "UNKNOWN"]});
    let mut all = Vec::new();
    for _ in 0..PAGES_MAX {
        let response = visitor.call("cloudformation", "DescribeStackResourceDrifts", request.clone()).await?;
        all.extend_from_slice(list(&response, "StackResourceDrifts"));
        let Some(token) = response["NextToken"].as_str() else { break };
        request["NextToken"] = token.into();
    }
    Ok(all)
}

fn differences(resources: &[Value]) -> Markup {
    html! {
        table #differences .changes {
            thead { tr { @for heading in ["Resource", "Property", "Change", "Expected", "Actual"] { th scope="col" { (heading) } } } }
            tbody {
                @for resource in resources {
                    @let (name, all) = (text(resource, "LogicalResourceId"), list(resource, "PropertyDifferences"));
                    @if all.is_empty() {
                        tr {
                            td { (name) } td { "–" } td { (text(resource, "StackResourceDriftStatus")) }
                            td colspan="2" { (text(resource, "DriftStatusReason")) }
                        }
                    }
                    @for one in all {
                        @let change = text(one, "DifferenceType");
                        tr {
                            td { (name) } td { (text(one, "PropertyPath")) } td { (change) }
                            td { @if change == "ADD" { "–" } @else { del { (text(one, "ExpectedValue")) } } }
                            td { @if change == "REMOVE" { "–" } @else { ins { (text(one, "ActualValue")) } } }
                        }
                    }
                }
            }
        }
    }
}

/// `stack` is its description.
pub async fn section(
    visitor: &Visitor<'_>,
    stack: &Value,
    detection: Result<Value, AwsError>,
) -> Result<Markup, AwsError> {
    let (detection, information) = (detection?, &stack["DriftInformation"]);
    let status = text(information, "StackDriftStatus");
    let resources = match status {
        "DRIFTED" | "UNKNOWN" => drifted_resources(visitor, stack).await?,
        _ => Vec::new(),
    };
    Ok(html! {
        @if is_running(&detection) { p #drift role="status" { "Detecting drift…" } } @else {
            p #drift {
                (badge(status))
                @if information["LastCheckTimestamp"].is_number() { " checked " (second(information, "LastCheckTimestamp")) }
            }
            @if let Some(reason) = detection["DetectionStatusReason"].as_str() { p.notice.failed role="alert" { (reason) } }
            @if !resources.is_empty() { (scrolled("Differences", &differences(&resources))) }
            div.more { (layout::button(visitor, "stack/detect-drift", &[("name", text(stack, "StackName"))], "minor", "Detect drift")) }
        }
    })
}
