//! FIS's experiments, with their actions, targets and effect.

use super::instances::table;
use super::*;
use layout::part;

const SECTION: &str = "experiments";
/// The list has no order, so the newest can only be found among all pages that are read.
const PAGES_MAX: usize = 20;
const ROWS_MAX: usize = 100;

fn status(described: &Value) -> &str {
    text(&described["state"], "status")
}

fn is_in_progress(experiment: &Value) -> bool {
    matches!(status(experiment), "pending" | "initiating" | "running" | "stopping")
}

fn status_tag(described: &Value) -> Markup {
    let class = match status(described) {
        "completed" | "running" => "on",
        "failed" => "bad",
        _ => "off",
    };
    html! { span class={"tag " (class)} { (status(described)) } }
}

/// Returns the items of a list's pages, and whether there are more.
async fn read_pages(
    visitor: &Visitor<'_>,
    operation: &'static str,
    mut request: Value,
    member: &str,
) -> Result<(Vec<Value>, bool), AwsError> {
    let mut items = Vec::new();
    for _ in 0..PAGES_MAX {
        let response = visitor.call("fis", operation, request.clone()).await?;
        items.extend_from_slice(list(&response, member));
        let Some(token) = response["nextToken"].as_str() else { return Ok((items, false)) };
        request["nextToken"] = token.into();
    }
    Ok((items, true))
}

pub async fn show_all(visitor: &Visitor<'_>) -> Reply {
    let (mut experiments, has_more) = match read_pages(visitor, "ListExperiments", json!({}), "experiments").await {
        Ok(read) => read,
        Err(e) => return failed(visitor, "Experiments", SECTION, &e),
    };
    let created = |experiment: &Value| experiment["creationTime"].as_f64().unwrap_or_default();
    experiments.sort_by(|a, b| created(b).total_cmp(&created(a)));
    let rows = experiments.iter().take(ROWS_MAX).map(|experiment| {
        html! {
            td.id { (layout::link("experiment", "id", text(experiment, "id"))) }
            td.id { (text(experiment, "experimentTemplateId")) }
            td { (status_tag(experiment)) }
            td { (text(&experiment["state"], "reason")) }
            td { (second(experiment, "creationTime")) }
        }
    });
    let content = html! {
        div.card {
            (table("experiments", "Experiments", &["Experiment", "Template", "Status", "Reason", "Started"], rows.collect()))
            @if has_more || experiments.len() > ROWS_MAX { p.faint { "There are more. ListExperiments returns all." } }
        }
    };
    let reply = page(visitor, "Experiments", SECTION, &content);
    if experiments.iter().any(is_in_progress) { reply.in_progress() } else { reply }
}

fn action_table(experiment: &Value) -> Markup {
    let mut actions: Vec<_> = experiment["actions"].as_object().into_iter().flatten().collect();
    let started = |action: &Value| action["startTime"].as_f64().unwrap_or(f64::INFINITY);
    actions.sort_by(|(_, a), (_, b)| started(a).total_cmp(&started(b)));
    let rows = actions.into_iter().map(|(name, action)| {
        html! {
            td.name { (name) }
            td.id { (text(action, "actionId")) }
            td { (status_tag(action)) }
            td { (second(action, "startTime")) }
            td { (second(action, "endTime")) }
        }
    });
    table("actions", "Actions", &["Name", "Action", "Status", "Started", "Ended"], rows.collect())
}

fn target_table(targets: &[Value]) -> Markup {
    let rows = targets.iter().map(|target| {
        html! { td.name { (text(target, "targetName")) } td.id { (text(&target["targetInformation"], "arn")) } }
    });
    table("targets", "Targets", &["Target", "Resource"], rows.collect())
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let id = visitor.asked.query.get("id").unwrap_or_default();
    let (response, targets) = futures::join!(
        visitor.call("fis", "GetExperiment", json!({"id": id})),
        read_pages(visitor, "ListExperimentResolvedTargets", json!({"experimentId": id}), "resolvedTargets"),
    );
    let experiment = match &response {
        Ok(response) => &response["experiment"],
        Err(e) => return failed(visitor, id, SECTION, e),
    };
    let content = html! {
        div.card {
            dl {
                dt { "Status" } dd #state { (status_tag(experiment)) }
                dt { "Reason" } dd #reason { (text(&experiment["state"], "reason")) }
                dt { "Template" } dd { (text(experiment, "experimentTemplateId")) }
                dt { "Role" } dd { (text(experiment, "roleArn")) }
                dt { "Started" } dd { (second(experiment, "startTime")) }
                dt { "Ended" } dd { (second(experiment, "endTime")) }
            }
        }
        (part("Actions", Ok(action_table(experiment))))
        (part("Targets", targets.map(|(targets, _)| target_table(&targets))))
        (experiment_effect::cards(visitor, experiment))
        @if is_in_progress(experiment) { (charts::updates_cards_often()) }
    };
    page(visitor, &format!("Experiment {id}"), SECTION, &content)
}
