//! The list of applications, each with its environments.

use super::*;

fn environment_table(number: usize, application: &Value, environments: &[Value]) -> Markup {
    let own = environments.iter().filter(|one| one["ApplicationName"] == application["ApplicationName"]);
    let rows = own.map(|one| {
        let address = layout::address("environment", "id", text(one, "EnvironmentId"));
        html! {
            td.name { a href=(address) { (text(one, "EnvironmentName")) } }
            td { (text(one, "Status")) }
            td { (health_tag(one)) }
            td.name { (or_dash(text(one, "VersionLabel"))) }
            td.id { (url(one)) }
            td.id { (text(one, "SolutionStackName")) }
        }
    });
    let headings = ["Environment", "State", "Health", "Version", "URL", "Platform"];
    table(&format!("environments-{number}"), "Environments", &headings, rows.collect())
}

pub async fn show_all(visitor: &Visitor<'_>) -> Reply {
    let (applications, environments) = futures::join!(
        visitor.call(SERVICE, "DescribeApplications", json!({})),
        describe_all(visitor, "DescribeEnvironments", json!({"IncludeDeleted": false}), "Environments")
    );
    let applications = match &applications {
        Ok(response) => list(response, "Applications"),
        Err(e) => return failed(visitor, "Applications", SECTION, e),
    };
    let content = html! {
        @if applications.is_empty() { div.card { p.faint { "There are no applications." } } }
        @for (number, application) in applications.iter().enumerate() {
            section.card.application {
                h2 { (text(application, "ApplicationName")) }
                @if let Some(description) = application["Description"].as_str() { p.faint { (description) } }
                @if let Ok(all) = &environments { (environment_table(number, application, all)) }
            }
        }
    };
    let notice = environments.as_ref().err().map(Notice::from);
    let reply = Reply::page(StatusCode::OK, layout::page(visitor, "Applications", SECTION, notice.as_ref(), &content));
    if environments.is_ok_and(|all| all.iter().any(is_in_progress)) { reply.in_progress() } else { reply.again() }
}
