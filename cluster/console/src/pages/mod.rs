//! The console's pages, and the components that several of them use.

pub mod buckets;
pub mod caches;
pub mod compliance;
pub mod databases;
pub mod event;
pub mod events;
pub mod home;
pub mod keys;
pub mod kms_keys;
pub mod mfa;
pub mod monitoring;
pub mod password;
pub mod refused;
pub mod role;
pub mod roles;
pub mod second_factor;
pub mod secrets;
pub mod sign_in;
pub mod sign_out;
pub mod stacks;
pub mod table;
mod table_items;
pub mod tables;
pub mod topics;
pub mod user;
pub mod users;

use super::layout::{self, Notice, list, text};
use super::reply::Reply;
use super::visitor::Visitor;
use super::{Console, PATH, request::PageRequest};
use breakwater_aws::AwsError;
use http::StatusCode;
use maud::{Markup, html};
use serde_json::{Value, json};

/// Returns a page with status 200.
fn page(visitor: &Visitor<'_>, title: &str, section: &str, content: &Markup) -> Reply {
    Reply::page(StatusCode::OK, layout::page(visitor, title, section, None, content))
}

/// Returns a page with the message and status of a failed call.
fn failed(visitor: &Visitor<'_>, title: &str, section: &str, e: &AwsError) -> Reply {
    page_with_error(visitor, title, section, Some(e), &html! {})
}

fn page_with_error(visitor: &Visitor<'_>, title: &str, section: &str, e: Option<&AwsError>, content: &Markup) -> Reply {
    let status = e.map_or(StatusCode::OK, |e| StatusCode::from_u16(e.status).unwrap_or(StatusCode::BAD_REQUEST));
    Reply::page(status, layout::page(visitor, title, section, e.map(Notice::from).as_ref(), content))
}

/// Renders a response member that is a Unix time in seconds.
fn second(value: &Value, member: &str) -> Markup {
    html! { @match value[member].as_f64() { Some(at) => (layout::moment(at as i64)), None => "–" } }
}

/// Formats an endpoint as `address:port`, or an empty string if it has none yet.
fn endpoint(endpoint: &Value) -> String {
    endpoint["Port"].as_u64().map(|port| format!("{}:{port}", text(endpoint, "Address"))).unwrap_or_default()
}

/// Renders a DescribeEvents response, newest first.
fn timeline(response: &Value) -> Markup {
    let events = list(response, "Events");
    html! {
        @if events.is_empty() { p.faint { "No events in the last 24 hours." } } @else {
            table #timeline {
                thead { tr { th scope="col" { "Time" } th scope="col" { "Event" } } }
                tbody {
                    @for event in events.iter().rev() { tr { td { (second(event, "Date")) } td { (text(event, "Message")) } } }
                }
            }
        }
    }
}

/// Links to the next page of a list.
fn more(page: &str, response: &Value) -> Markup {
    html! {
        @if let Some(marker) = response["Marker"].as_str() {
            p.more { a href=(layout::address(page, "marker", marker)) rel="next" { "Next page" } }
        }
    }
}

/// Builds the request for one page of an IAM list.
fn list_request(request: &PageRequest) -> Value {
    match request.query.get("marker") {
        Some(marker) => json!({"MaxItems": "50", "Marker": marker}),
        None => json!({"MaxItems": "50"}),
    }
}
