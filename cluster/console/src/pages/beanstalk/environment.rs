//! One environment, and the buttons that deploy, restart and abort.

use super::*;
use layout::button;

/// A list on the page. The query parameter `name` has its NextToken.
struct PagedList {
    name: &'static str,
    operation: &'static str,
    size: u32,
}

const EVENTS: PagedList = PagedList { name: "events", operation: "DescribeEvents", size: 50 };
const VERSIONS: PagedList = PagedList { name: "versions", operation: "DescribeApplicationVersions", size: 10 };

impl PagedList {
    async fn read(&self, visitor: &Visitor<'_>, mut request: Value) -> Result<Value, AwsError> {
        request["MaxRecords"] = self.size.into();
        if let Some(token) = visitor.asked.query.get(self.name) {
            request["NextToken"] = token.into();
        }
        visitor.call(SERVICE, self.operation, request).await
    }

    fn next_link(&self, environment: &Value, response: &Value) -> Markup {
        let address = layout::address("environment", "id", text(environment, "EnvironmentId"));
        html! {
            @if let Some(token) = response["NextToken"].as_str() {
                p.more { a href={(address) "&" (self.name) "=" (encoded(token))} { "Older " (self.name) } }
            }
        }
    }
}

fn summary(visitor: &Visitor<'_>, environment: &Value, health: Result<Value, AwsError>) -> Markup {
    let (id, status) = (text(environment, "EnvironmentId"), text(environment, "Status"));
    let stack = format!("awseb-{id}-stack");
    let action = |name, label| button(visitor, "environment/change", &[("id", id), ("action", name)], "minor", label);
    html! {
        section.card {
            dl {
                dt { "State" } dd #state { (status) }
                dt { "Health" }
                dd #health {
                    (health_tag(environment))
                    @match health {
                        Ok(health) => (causes(&health)),
                        Err(e) if is_health_unavailable(&e) => {},
                        Err(e) => div.cause { "The causes aren't shown. " (layout::words(&e)) },
                    }
                }
                dt { "URL" } dd #url { (url(environment)) }
                dt { "Application" } dd { (text(environment, "ApplicationName")) }
                dt { "Version" } dd #version { (or_dash(text(environment, "VersionLabel"))) }
                dt { "Platform" } dd { (text(environment, "SolutionStackName")) }
                @if status != "Terminated" { dt { "Stack" } dd { (layout::link("stack", "name", &stack)) } }
                dt { "Last changed" } dd { (second(environment, "DateUpdated")) }
            }
            @if status == "Ready" { div.more { (action("restart", "Restart the application")) } }
            @if environment["AbortableOperationInProgress"] == true { div.more { (action("abort", "Abort the update")) } }
        }
    }
}

fn version_table(visitor: &Visitor<'_>, environment: &Value, response: &Value) -> Markup {
    let rows = list(response, "ApplicationVersions").iter().map(|version| {
        let label = text(version, "VersionLabel");
        let fields = [("id", text(environment, "EnvironmentId")), ("action", "deploy"), ("version", label)];
        html! {
            td.name { (label) }
            td { (second(version, "DateCreated")) }
            td.name { (or_dash(text(version, "Description"))) }
            td.actions {
                @if environment["VersionLabel"] == label { (tag("Green", "current")) }
                @else if text(version, "Status").eq_ignore_ascii_case("Failed") { (tag("Red", "invalid")) }
                @else if environment["Status"] == "Ready" { (button(visitor, "environment/change", &fields, "minor", "Deploy")) }
            }
        }
    });
    let headings = ["Version", "Created", "Description", ""];
    html! { (table("versions", "Versions", &headings, rows.collect())) (VERSIONS.next_link(environment, response)) }
}

fn event_table(environment: &Value, response: &Value) -> Markup {
    let rows = list(response, "Events").iter().map(|event| {
        let severity = text(event, "Severity");
        let colour = match severity {
            "ERROR" | "FATAL" => "Red",
            "WARN" => "Yellow",
            _ => "Grey",
        };
        // The event of a failed deployment has the last lines of a log.
        html! { td { (second(event, "EventDate")) } td { (tag(colour, severity)) } td.message { (text(event, "Message")) } }
    });
    let headings = ["Time", "Severity", "Message"];
    html! { (table("timeline", "Events", &headings, rows.collect())) (EVENTS.next_link(environment, response)) }
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let id = visitor.asked.query.get("id").unwrap_or_default();
    // This decides how soon the page is reloaded, so the rest must be at least as new.
    let response = match visitor.call(SERVICE, "DescribeEnvironments", json!({"EnvironmentIds": [id]})).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, id, SECTION, &e),
    };
    let Some(environment) = list(&response, "Environments").first() else { return refused::missing(visitor) };
    let name = text(environment, "EnvironmentName");
    let events = EVENTS.read(visitor, json!({"EnvironmentId": id}));
    if environment["Status"] == "Terminated" {
        let events = part("Events", events.await.map(|response| event_table(environment, &response)));
        return page(visitor, name, SECTION, &html! { (summary(visitor, environment, Ok(Value::Null))) (events) });
    }
    let (health, instances, targets, versions, events) = futures::join!(
        visitor.call(SERVICE, "DescribeEnvironmentHealth", json!({"EnvironmentId": id, "AttributeNames": ["Causes"]})),
        zones::instances(visitor, environment),
        zones::targets(visitor, environment),
        VERSIONS.read(visitor, json!({"ApplicationName": environment["ApplicationName"]})),
        events
    );
    let content = html! {
        (summary(visitor, environment, health))
        (part("Instances", instances.map(|all| zones::render(&all, &targets))))
        (part("Versions", versions.map(|response| version_table(visitor, environment, &response))))
        (part("Events", events.map(|response| event_table(environment, &response))))
    };
    let reply = page(visitor, name, SECTION, &content);
    if is_in_progress(environment) { reply.in_progress() } else { reply.again() }
}

pub async fn change(visitor: &Visitor<'_>) -> Reply {
    let id = visitor.asked.field("id");
    let mut request = json!({"EnvironmentId": id});
    // A label may begin or end with a space, so it isn't trimmed.
    let operation = match (visitor.asked.field("action"), visitor.asked.form.get("version")) {
        ("deploy", Some(label)) => {
            request["VersionLabel"] = label.into();
            "UpdateEnvironment"
        }
        ("restart", _) => "RestartAppServer",
        ("abort", _) => "AbortEnvironmentUpdate",
        _ => {
            let error = AwsError::validation("The action must be restart, abort, or deploy with a version.");
            return failed(visitor, id, SECTION, &error);
        }
    };
    match visitor.call(SERVICE, operation, request).await {
        Ok(_) => Reply::go(&format!("environment?id={}", encoded(id))),
        Err(e) => {
            let back = html! { p { a href=(layout::address("environment", "id", id)) { "Back to the environment" } } };
            noticed(visitor, id, SECTION, Some(&e), &back)
        }
    }
}
