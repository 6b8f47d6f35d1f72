//! Executions of runbooks, and their steps.

use super::*;

const STATUS: &str = "AutomationExecutionStatus";

pub async fn show_all(visitor: &Visitor<'_>) -> Reply {
    let title = "Runbook executions";
    let response = match visitor.call("ssm", "DescribeAutomationExecutions", paged(visitor, json!({}))).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, title, SECTION, &e),
    };
    let executions = list(&response, "AutomationExecutionMetadataList");
    let rows = executions.iter().map(|execution| {
        html! {
            td.id { (layout::link("execution", "id", text(execution, "AutomationExecutionId"))) }
            td.name { (text(execution, "DocumentName")) }
            td { (status_tag(text(execution, STATUS))) }
            td.name { (or_dash(text(execution, "CurrentStepName"))) }
            td { (second(execution, "ExecutionStartTime")) }
        }
    });
    let headings = ["Execution", "Runbook", "Status", "Current step", "Started"];
    let content = html! {
        div.card {
            (table("executions", "Executions", &headings, rows.collect()))
            (next_page(&format!("{PATH}/executions"), &response["NextToken"]))
        }
    };
    fleet_page(visitor, title, executions.iter().any(|one| is_in_progress(text(one, STATUS))), &content)
}

/// Links to the command or the execution that a step started, and shows why it failed.
fn step_details(step: &Value) -> Markup {
    let output = |name: &str| step["Outputs"][name][0].as_str();
    html! {
        @match (text(step, "Action"), output("CommandId"), output("ExecutionId")) {
            ("aws:runCommand", Some(id), _) => div { a href=(layout::address("command", "id", id)) { "Output" } },
            ("aws:executeAutomation", _, Some(id)) => div { a href=(layout::address("execution", "id", id)) { "Execution" } },
            _ => {}
        }
        (text(step, "FailureMessage"))
    }
}

fn step_table(execution: &Value) -> Markup {
    let rows = list(execution, "StepExecutions").iter().map(|step| {
        let times = step["ExecutionStartTime"].as_f64().zip(step["ExecutionEndTime"].as_f64());
        html! {
            td.name { (text(step, "StepName")) }
            td { (text(step, "Action")) }
            td { (status_tag(text(step, "StepStatus"))) }
            td { (second(step, "ExecutionStartTime")) }
            td.id { @match times { Some((start, end)) => (format!("{:.1} s", end - start)), None => "–" } }
            td.name { (step_details(step)) }
        }
    });
    table("steps", "Steps", &["Step", "Action", "Status", "Started", "Duration", "Details"], rows.collect())
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let id = visitor.asked.query.get("id").unwrap_or_default();
    let response = match visitor.call("ssm", "GetAutomationExecution", json!({"AutomationExecutionId": id})).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, id, SECTION, &e),
    };
    let execution = &response["AutomationExecution"];
    let content = html! {
        div.card {
            dl {
                dt { "Status" } dd #state { (status_tag(text(execution, STATUS))) }
                @if let Some(message) = execution["FailureMessage"].as_str() { dt { "Reason" } dd { (message) } }
                dt { "Runbook" } dd { (text(execution, "DocumentName")) ", version " (text(execution, "DocumentVersion")) }
                dt { "Started by" } dd { (or_dash(text(execution, "ExecutedBy"))) }
                dt { "Started" } dd { (second(execution, "ExecutionStartTime")) }
                dt { "Ended" } dd { (second(execution, "ExecutionEndTime")) }
            }
        }
        (part("Steps", Ok(step_table(execution))))
        (part("Parameters", Ok(values(&execution["Parameters"]))))
        (part("Outputs", Ok(values(&execution["Outputs"]))))
    };
    fleet_page(visitor, &format!("Execution {id}"), is_in_progress(text(execution, STATUS)), &content)
}
