//! Error pages for rejected requests.

use super::*;

fn refusal(status: StatusCode, title: &str, words: &str) -> Reply {
    let content = html! {
        p { (words) }
        p { a href=(PATH) { "Back to the console" } }
    };
    Reply::page(status, layout::plain(title, None, &content))
}

pub fn malformed(status: StatusCode) -> Reply {
    refusal(status, "Invalid request", status.canonical_reason().unwrap_or("The request can't be parsed."))
}

pub fn cross_site() -> Reply {
    refusal(
        StatusCode::FORBIDDEN,
        "Request rejected",
        "Another site sent this form. Nothing was done. If you intended this action, repeat it from the console.",
    )
}

pub fn unavailable(e: &AwsError) -> Reply {
    let cause = e.cause.as_deref().unwrap_or_default();
    tracing::warn!(code = %e.code, cause, "failed to serve console page");
    let status = StatusCode::from_u16(e.status).unwrap_or(StatusCode::SERVICE_UNAVAILABLE);
    refusal(status, "Please try again", &layout::error_text(e))
}

pub fn forged(visitor: &Visitor<'_>) -> Reply {
    let words = "This form was not sent from a page of your session. Nothing was done.";
    let notice = Notice::Failed(words.to_owned());
    let content = html! { p { a href=(PATH) { "Back to the console" } } };
    Reply::page(StatusCode::FORBIDDEN, layout::page(visitor, "Request rejected", "-", Some(&notice), &content))
}

pub fn missing(visitor: &Visitor<'_>) -> Reply {
    let content = html! { p { "There is no such page. " a href=(PATH) { "Back to the console" } } };
    Reply::page(StatusCode::NOT_FOUND, layout::page(visitor, "Not found", "-", None, &content))
}
