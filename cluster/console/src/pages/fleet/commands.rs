//! Commands, their invocations, and the output of one.

use super::*;

pub async fn show_all(visitor: &Visitor<'_>) -> Reply {
    let response = match visitor.call("ssm", "ListCommands", paged(visitor, json!({}))).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, "Commands", SECTION, &e),
    };
    let commands = list(&response, "Commands");
    let rows = commands.iter().map(|command| {
        html! {
            td.id { (layout::link("command", "id", text(command, "CommandId"))) }
            td.name { (text(command, "DocumentName")) }
            td { (status_tag(text(command, "Status"))) }
            td { (command["CompletedCount"]) " of " (command["TargetCount"]) }
            td { (second(command, "RequestedDateTime")) }
        }
    });
    let content = html! {
        div.card {
            (table("commands", "Commands", &["Command", "Document", "Status", "Completed", "Sent"], rows.collect()))
            (next_page(&format!("{PATH}/commands"), &response["NextToken"]))
        }
    };
    fleet_page(visitor, "Commands", commands.iter().any(|one| is_in_progress(text(one, "Status"))), &content)
}

fn invocation_table(address: &str, response: &Value) -> Markup {
    let rows = list(response, "CommandInvocations").iter().map(|invocation| {
        let node = text(invocation, "InstanceId");
        html! {
            td.id { (layout::link("node", "id", node)) }
            td { (status_tag(text(invocation, "Status"))) }
            td { (text(invocation, "StatusDetails")) }
            td { a href={(address) "&node=" (encoded(node))} { "Output" } }
        }
    });
    html! {
        (table("invocations", "Invocations", &["Node", "Status", "Details", "Output"], rows.collect()))
        (next_page(address, &response["NextToken"]))
    }
}

/// Shows what each step printed on one node.
async fn output(visitor: &Visitor<'_>, id: &str, node: &str) -> Result<Markup, AwsError> {
    let request = json!({"CommandId": id, "InstanceId": node, "Details": true});
    let invocations = visitor.call("ssm", "ListCommandInvocations", request).await?;
    let mut steps = Vec::new();
    for plugin in list(&invocations["CommandInvocations"][0], "CommandPlugins") {
        let request = json!({"CommandId": id, "InstanceId": node, "PluginName": plugin["Name"]});
        steps.push((text(plugin, "Name"), visitor.call("ssm", "GetCommandInvocation", request).await?));
    }
    Ok(html! {
        @if steps.is_empty() { p.faint { "No step has started." } }
        @for (name, step) in &steps {
            div.step {
                p {
                    b { (name) } " " (status_tag(text(step, "Status")))
                    @if let Some(code @ 0..) = step["ResponseCode"].as_i64() { " exit code " (code) }
                }
                @for (member, class, label) in [("StandardOutputContent", "stdout", "Standard output"), ("StandardErrorContent", "stderr", "Standard error")] {
                    @if !text(step, member).is_empty() { p.faint { (label) } pre class=(class) { (text(step, member)) } }
                }
            }
        }
    })
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let id = visitor.asked.query.get("id").unwrap_or_default();
    let (commands, invocations) = futures::join!(
        visitor.call("ssm", "ListCommands", json!({"CommandId": id})),
        visitor.call("ssm", "ListCommandInvocations", paged(visitor, json!({"CommandId": id}))),
    );
    let commands = match commands {
        Ok(commands) => commands,
        Err(e) => return failed(visitor, id, SECTION, &e),
    };
    let Some(command) = list(&commands, "Commands").first() else { return refused::missing(visitor) };
    let first_node = invocations.as_ref().ok().and_then(|all| all["CommandInvocations"][0]["InstanceId"].as_str());
    let output = match visitor.asked.query.get("node").or(first_node) {
        Some(node) => part(&format!("Output on {node}"), output(visitor, id, node).await),
        None => html! {},
    };
    let address = layout::address("command", "id", id);
    let content = html! {
        div.card {
            dl {
                dt { "Status" } dd #state { (status_tag(text(command, "Status"))) }
                dt { "Document" } dd { (text(command, "DocumentName")) }
                dt { "Comment" } dd { (or_dash(text(command, "Comment"))) }
                dt { "Sent" } dd { (second(command, "RequestedDateTime")) }
                dt { "Completed" } dd { (command["CompletedCount"]) " of " (command["TargetCount"]) }
                dt { "Errors" } dd { (command["ErrorCount"]) }
            }
        }
        (output)
        (part("Invocations", invocations.map(|response| invocation_table(&address, &response))))
        (part("Parameters", Ok(values(&command["Parameters"]))))
    };
    fleet_page(visitor, &format!("Command {id}"), is_in_progress(text(command, "Status")), &content)
}
