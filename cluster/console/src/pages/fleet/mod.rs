//! Systems Manager and Inspector: managed nodes, commands and runbook executions.

pub mod commands;
pub mod executions;
pub mod nodes;

use super::instances::table;
use super::*;
use breakwater_iam::shapes::encoded;
use layout::{or_dash, part};

const SECTION: &str = "fleet";
/// The largest page that Systems Manager's lists have in common.
const PAGE_SIZE: u32 = 50;

/// Adds the page's size and token to a request.
fn paged(visitor: &Visitor<'_>, mut request: Value) -> Value {
    request["MaxResults"] = PAGE_SIZE.into();
    if let Some(marker) = visitor.asked.query.get("marker") {
        request["NextToken"] = marker.into();
    }
    request
}

/// Links to the next page of a list. `address` has no token.
fn next_page(address: &str, token: &Value) -> Markup {
    let separator = if address.contains('?') { "&" } else { "?" };
    html! {
        @if let Some(token) = token.as_str() {
            p.more { a href={(address) (separator) "marker=" (encoded(token))} rel="next" { "Next page" } }
        }
    }
}

/// Shows a page of this section. It is reloaded while what it shows is in progress.
fn fleet_page(visitor: &Visitor<'_>, title: &str, is_in_progress: bool, content: &Markup) -> Reply {
    let lists = [("fleet", "Nodes"), ("commands", "Commands"), ("executions", "Runbook executions")];
    let links = html! { p.links { @for (path, name) in lists { a href={(PATH) "/" (path)} { (name) } " " } } };
    let reply = page(visitor, title, SECTION, &html! { (links) (content) });
    if is_in_progress { reply.in_progress() } else { reply }
}

/// Takes the status of a command, an execution or a step.
fn is_in_progress(status: &str) -> bool {
    matches!(status, "Pending" | "Delayed" | "InProgress" | "Waiting" | "Cancelling")
}

fn status_tag(status: &str) -> Markup {
    let class = match status {
        "Success" | "Online" => "on",
        "Failed" | "TimedOut" | "ConnectionLost" | "CRITICAL" | "HIGH" => "bad",
        _ => "off",
    };
    html! { span class={"tag " (class)} { (or_dash(status)) } }
}

/// Shows a map from names to lists of text, as parameters and outputs are.
fn values(map: &Value) -> Markup {
    let all: Vec<_> = map.as_object().into_iter().flatten().collect();
    html! {
        @if all.is_empty() { p.faint { "None." } } @else {
            dl {
                @for (name, items) in all {
                    dt { (name) }
                    dd { @for item in items.as_array().into_iter().flatten() { div.prose { (item.as_str().unwrap_or_default()) } } }
                }
            }
        }
    }
}
