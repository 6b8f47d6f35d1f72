//! Elastic Beanstalk: applications, and environments with their instances.

pub mod applications;
pub mod environment;
mod zones;

use super::instances::table;
use super::*;
use breakwater_iam::shapes::encoded;
use layout::{or_dash, part};

const SECTION: &str = "applications";
const SERVICE: &str = "elasticbeanstalk";
/// This is more than the service's quotas fill.
const PAGES_MAX: usize = 10;

/// Returns the list `member` from all pages of an operation's results.
async fn describe_all(
    visitor: &Visitor<'_>,
    operation: &str,
    mut request: Value,
    member: &str,
) -> Result<Vec<Value>, AwsError> {
    let mut all = Vec::new();
    for _ in 0..PAGES_MAX {
        let response = visitor.call(SERVICE, operation, request.clone()).await?;
        all.extend_from_slice(list(&response, member));
        let Some(token) = response["NextToken"].as_str() else { break };
        request["NextToken"] = token.into();
    }
    Ok(all)
}

fn is_in_progress(environment: &Value) -> bool {
    !matches!(text(environment, "Status"), "Ready" | "Terminated")
}

/// `colour` is Green, Yellow, Red or Grey.
fn tag(colour: &str, label: &str) -> Markup {
    let class = match colour {
        "Green" => "on",
        "Yellow" => "warn",
        "Red" => "bad",
        _ => "off",
    };
    html! { span class={"tag " (class)} { (label) } }
}

/// With basic health reporting, an environment has only a colour.
fn health_tag(environment: &Value) -> Markup {
    let colour = text(environment, "Health");
    tag(colour, environment["HealthStatus"].as_str().unwrap_or(or_dash(colour)))
}

fn causes(health: &Value) -> Markup {
    html! { @for cause in list(health, "Causes").iter().filter_map(Value::as_str) { div.cause { (cause) } } }
}

fn url(environment: &Value) -> Markup {
    html! {
        @match environment["CNAME"].as_str() {
            Some(name) if environment["Status"] != "Terminated" => a href={"http://" (name) "/"} { (name) },
            _ => "–",
        }
    }
}

/// Whether an operation on health was refused because the environment has no enhanced health reporting.
fn is_health_unavailable(e: &AwsError) -> bool {
    e.code == "InvalidRequestException"
}
