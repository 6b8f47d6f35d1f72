//! AWS Config: compliance by rule and by resource, and each resource's timeline.

mod diff;
mod optional;
pub mod resources;
pub mod rules;
pub mod timeline;

use super::*;
use layout::url;

const SECTION: &str = "compliance";
const PAGE_SIZE: usize = 50;
/// The type of results that concern the account as a whole. It has no configuration history.
const ACCOUNT_TYPE: &str = "AWS::::Account";

const VIEWS: [(&str, &str); 3] =
    [("compliance", "By rule"), ("resource-compliance", "By resource"), ("resources", "Recorded resources")];

fn views(current: &str) -> Markup {
    html! {
        p.links {
            @for (path, name) in VIEWS { a href={(PATH) "/" (path)} aria-current=[(path == current).then_some("page")] { (name) } }
        }
    }
}

fn query<'a>(visitor: &'a Visitor<'_>, name: &str) -> &'a str {
    visitor.asked.query.get(name).unwrap_or_default()
}

/// Adds the URL's marker to a request, as the member `token`.
fn paged(visitor: &Visitor<'_>, token: &str, mut request: Value) -> Value {
    if let Some(marker) = visitor.asked.query.get("marker") {
        request[token] = marker.into();
    }
    request
}

fn next_page(page: &str, fields: &[(&str, &str)], token: &Value) -> Markup {
    html! {
        @if let Some(token) = token.as_str() {
            p.more { a href=(url(page, &[fields, &[("marker", token)]].concat())) rel="next" { "Next page" } }
        }
    }
}

/// Links to a resource's timeline.
fn resource_link(kind: &str, id: &str) -> Markup {
    html! { @if kind == ACCOUNT_TYPE { (id) } @else { a href=(url("resource", &[("type", kind), ("id", id)])) { (id) } } }
}

fn badge(compliance: &str) -> Markup {
    let (is_good, is_bad) = (compliance == "COMPLIANT", compliance == "NON_COMPLIANT");
    html! { @if compliance.is_empty() { "–" } @else { span.tag.on[is_good].bad[is_bad].off[!is_good && !is_bad] { (compliance) } } }
}

/// The number of noncompliant contributors in a `Compliance` structure, which AWS Config caps.
fn noncompliant_count(compliance: &Value) -> String {
    let count = &compliance["ComplianceContributorCount"];
    match count["CappedCount"].as_u64().filter(|_| compliance["ComplianceType"] == "NON_COMPLIANT") {
        Some(capped) if count["CapExceeded"] == true => format!("more than {capped}"),
        Some(exact) => exact.to_string(),
        None => "–".to_owned(),
    }
}

/// The rule, resource type and resource id of an evaluation result.
fn qualifier(result: &Value) -> &Value {
    &result["EvaluationResultIdentifier"]["EvaluationResultQualifier"]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_resource_id_is_encoded_in_the_link_and_escaped_in_its_text() {
        let link = resource_link("AWS::S3::Bucket", "<a>&\"").into_string();
        let expected = r#"<a href="/_console/resource?type=AWS%3A%3AS3%3A%3ABucket&amp;id=%3Ca%3E%26%22">&lt;a&gt;&amp;&quot;</a>"#;
        assert_eq!(link, expected);
    }
}
