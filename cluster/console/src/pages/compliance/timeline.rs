//! A resource's timeline: its configuration items and changes of compliance, newest first.
//!
//! The two histories are merged, so a page is addressed by a time instead of a token.

use super::diff::diff;
use super::optional::OptionalCalls;
use super::*;
use layout::{or_dash, scrolled};
use std::collections::BTreeMap;

const ENTRIES_PER_PAGE: usize = 10;
const COMPLIANCE_TYPE: &str = "AWS::Config::ResourceCompliance";
/// Limits for one item. Further events are linked without a lookup.
const LOOKUPS_MAX: usize = 5;
const DIFFERENCES_MAX: usize = 100;
const VALUE_CHARACTERS_MAX: usize = 500;
/// LookupEvents scans a period, which is kept short: an event is expected this long before the item, at most.
const LOOKUP_PERIOD_S: i64 = 3_600;
const LOOKUP_PAGES_MAX: usize = 3;

struct Entry<'a> {
    item: &'a Value,
    previous: Option<&'a Value>,
}

fn captured_ms(item: &Value) -> i64 {
    (item["configurationItemCaptureTime"].as_f64().unwrap_or_default() * 1_000.0).round() as i64
}

/// Returns one item more than a page shows, if there are that many: the oldest one shown is compared with it.
async fn history(visitor: &Visitor<'_>, kind: &str, id: &str, until_ms: Option<i64>) -> Result<Vec<Value>, AwsError> {
    let mut request = json!({"resourceType": kind, "resourceId": id, "limit": ENTRIES_PER_PAGE + 1});
    if let Some(until_ms) = until_ms {
        // The fraction keeps a rounding error from excluding the item of that millisecond.
        request["laterTime"] = json!((until_ms as f64 + 0.25) / 1_000.0);
    }
    let mut items = Vec::new();
    for _ in 0..=ENTRIES_PER_PAGE {
        let mut response = visitor.call("config", "GetResourceConfigHistory", request.clone()).await?;
        items.extend_from_slice(list(&response, "configurationItems"));
        request["nextToken"] = response["nextToken"].take();
        if items.len() > ENTRIES_PER_PAGE || request["nextToken"].is_null() {
            break;
        }
    }
    Ok(items)
}

/// Merges histories into one page, and returns the time at which the next page starts.
fn merge(histories: [&[Value]; 2]) -> (Vec<Entry<'_>>, Option<i64>) {
    let mut entries = Vec::new();
    for items in histories {
        entries.extend(items.iter().enumerate().map(|(index, item)| Entry { item, previous: items.get(index + 1) }));
    }
    entries.sort_by_key(|entry| std::cmp::Reverse(captured_ms(entry.item)));
    let next_ms = entries.get(ENTRIES_PER_PAGE).map(|entry| captured_ms(entry.item));
    entries.retain(|entry| next_ms.is_none_or(|next_ms| captured_ms(entry.item) > next_ms));
    (entries, next_ms)
}

/// Items have their configuration, and each part of the supplementary one, as JSON in a string.
fn parsed(value: &Value) -> Value {
    value.as_str().and_then(|json| serde_json::from_str(json).ok()).unwrap_or_else(|| value.clone())
}

fn related_name(relationship: &Value) -> &str {
    [text(relationship, "resourceId"), text(relationship, "resourceName")]
        .into_iter()
        .find(|name| !name.is_empty())
        .unwrap_or_default()
}

/// The parts of an item that are compared.
fn state(item: &Value) -> Value {
    let parts = item["supplementaryConfiguration"].as_object().into_iter().flatten();
    let supplementary: serde_json::Map<_, _> = parts.map(|(name, part)| (name.clone(), parsed(part))).collect();
    let relationship = |one: &Value| format!("{} {}", text(one, "relationshipName").trim(), related_name(one));
    json!({
        "resourceName": item["resourceName"],
        "configuration": parsed(&item["configuration"]),
        "supplementaryConfiguration": supplementary,
        "tags": item["tags"].as_object().cloned().unwrap_or_default(),
        "relationships": list(item, "relationships").iter().map(relationship).collect::<Vec<_>>(),
    })
}

fn shortened(value: &Value) -> String {
    layout::shortened(&value.to_string(), VALUE_CHARACTERS_MAX)
}

fn changes(before: &Value, after: &Value) -> Markup {
    let differences = diff(before, after);
    let rows = html! {
        table.changes {
            thead { tr { @for heading in ["Path", "Before", "After"] { th scope="col" { (heading) } } } }
            tbody {
                @for difference in differences.iter().take(DIFFERENCES_MAX) {
                    tr {
                        td { (difference.path) }
                        td { @match difference.before { Some(value) => del { (shortened(value)) }, None => "–" } }
                        td { @match difference.after { Some(value) => ins { (shortened(value)) }, None => "–" } }
                    }
                }
            }
        }
    };
    html! {
        @if differences.is_empty() { p.faint { "No value has changed." } } @else { (scrolled("Changes", &rows)) }
        @if differences.len() > DIFFERENCES_MAX {
            p.faint { "Only the first " (DIFFERENCES_MAX) " of " (differences.len()) " changes are shown." }
        }
    }
}

async fn find_event(calls: &mut OptionalCalls<'_>, id: &str, captured_unix_s: i64) -> Option<Value> {
    let mut request = json!({
        "LookupAttributes": [{"AttributeKey": "EventId", "AttributeValue": id}],
        "StartTime": captured_unix_s - LOOKUP_PERIOD_S,
        // The clock of the node that received the call may be ahead.
        "EndTime": captured_unix_s + 5,
        "MaxResults": 1,
    });
    for _ in 0..LOOKUP_PAGES_MAX {
        let response = calls.call("who made the changes", "cloudtrail:LookupEvents", request.clone()).await?;
        if let Some(event) = list(&response, "Events").first() {
            return serde_json::from_str(text(event, "CloudTrailEvent")).ok();
        }
        request["NextToken"] = response["NextToken"].as_str()?.into();
    }
    None
}

fn principal(record: &Value) -> &str {
    let identity = &record["userIdentity"];
    ["arn", "invokedBy", "principalId", "type"]
        .into_iter()
        .find_map(|member| identity[member].as_str())
        .unwrap_or_default()
}

/// The calls that led to an item, newest first.
async fn causes(calls: &mut OptionalCalls<'_>, item: &Value) -> Vec<Markup> {
    let mut causes = Vec::new();
    for (index, id) in list(item, "relatedEvents").iter().rev().filter_map(Value::as_str).enumerate() {
        let record = if index < LOOKUPS_MAX { find_event(calls, id, captured_ms(item) / 1_000).await } else { None };
        causes.push(html! {
            @match &record {
                Some(record) => {
                    a href=(layout::address("event", "id", id)) { (text(record, "eventName")) }
                    " by " (principal(record)) " at " (layout::time(text(record, "eventTime")))
                },
                None => { "Event " (layout::link("event", "id", id)) },
            }
        });
    }
    causes
}

fn relationship(relationship: &Value) -> Markup {
    let field = if text(relationship, "resourceId").is_empty() { "name" } else { "id" };
    let target = url("resource", &[("type", text(relationship, "resourceType")), (field, related_name(relationship))]);
    html! { (text(relationship, "relationshipName").trim()) " " a href=(target) { (related_name(relationship)) } }
}

fn is_deleted(item: &Value) -> bool {
    text(item, "configurationItemStatus").starts_with("ResourceDeleted")
}

fn configuration_entry(entry: &Entry<'_>, causes: &[Markup]) -> Markup {
    let item = entry.item;
    let current = (!is_deleted(item)).then(|| state(item));
    let previous = entry.previous.filter(|previous| !is_deleted(previous)).map(state);
    let heading = match (&current, &previous) {
        (None, _) => "Deleted",
        (Some(_), Some(_)) => "Configuration changed",
        (Some(_), None) if item["configurationItemStatus"] == "ResourceDiscovered" => "Discovered",
        (Some(_), None) => "Oldest retained configuration",
    };
    let relationships = list(item, "relationships");
    html! {
        section.card.entry {
            h2 { (heading) }
            dl {
                dt { "Recorded" } dd { (second(item, "configurationItemCaptureTime")) }
                dt { "Changed by" }
                dd.causes {
                    @if causes.is_empty() { span.faint { "No call is recorded for this item." } }
                    @for cause in causes { div { (cause) } }
                }
                @if !relationships.is_empty() {
                    dt { "Relationships" } dd.relationships { @for one in relationships { div { (relationship(one)) } } }
                }
            }
            @if let Some(current) = &current {
                @if let Some(previous) = &previous { (changes(previous, current)) }
                details { summary { "Show configuration" } pre { (format!("{current:#}")) } }
            }
        }
    }
}

/// The compliance with each rule, in an item of [`COMPLIANCE_TYPE`].
fn compliance_by_rule(item: &Value) -> BTreeMap<String, String> {
    let configuration = parsed(&item["configuration"]);
    let entry = |rule: &Value| (text(rule, "configRuleName").to_owned(), text(rule, "complianceType").to_owned());
    list(&configuration, "configRuleList").iter().map(entry).collect()
}

fn compliance_entry(entry: &Entry<'_>) -> Markup {
    let (before, after) = (entry.previous.map(compliance_by_rule).unwrap_or_default(), compliance_by_rule(entry.item));
    let removed = before.keys().filter(|rule| !after.contains_key(*rule));
    let changed = after.keys().filter(|rule| before.get(*rule) != after.get(*rule));
    let rows = html! {
        table.compliance {
            thead { tr { @for heading in ["Rule", "Before", "After"] { th scope="col" { (heading) } } } }
            tbody {
                @for rule in changed.chain(removed) {
                    tr {
                        td.name { (layout::link("rule", "name", rule)) }
                        @for side in [&before, &after] { td { (badge(side.get(rule).map_or("", String::as_str))) } }
                    }
                }
            }
        }
    };
    html! {
        section.card.entry {
            h2 { "Compliance changed" }
            dl { dt { "Recorded" } dd { (second(entry.item, "configurationItemCaptureTime")) } }
            (scrolled("Changes of compliance", &rows))
        }
    }
}

fn current_results(response: &Value) -> Markup {
    let results = list(response, "EvaluationResults");
    let rows = html! {
        table #results {
            thead { tr { @for heading in ["Rule", "Compliance", "Reason"] { th scope="col" { (heading) } } } }
            tbody {
                @for result in results {
                    tr {
                        td.name { (layout::link("rule", "name", text(qualifier(result), "ConfigRuleName"))) }
                        td { (badge(text(result, "ComplianceType"))) }
                        td.name { (or_dash(text(result, "Annotation"))) }
                    }
                }
            }
        }
    };
    html! { @if results.is_empty() { p.faint { "No rule has evaluated this resource." } } @else { (scrolled("Results", &rows)) } }
}

/// Returns the id in the URL. Some relationships have only a name, which is looked up.
async fn resource_id(visitor: &Visitor<'_>, kind: &str) -> Result<String, AwsError> {
    let (id, name) = (query(visitor, "id"), query(visitor, "name"));
    if !id.is_empty() {
        return Ok(id.to_owned());
    }
    let request = json!({"resourceType": kind, "resourceName": name});
    let response = visitor.call("config", "ListDiscoveredResources", request).await?;
    Ok(response["resourceIdentifiers"][0]["resourceId"].as_str().unwrap_or(name).to_owned())
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let (kind, until) = (query(visitor, "type"), query(visitor, "until"));
    let until_ms = until.parse().ok();
    let id = &match resource_id(visitor, kind).await {
        Ok(id) => id,
        Err(e) => return failed(visitor, query(visitor, "name"), SECTION, &e),
    };
    let items = match history(visitor, kind, id, until_ms).await {
        Ok(items) => items,
        Err(e) => return noticed(visitor, id, SECTION, Some(&e), &views("")),
    };
    let mut calls = OptionalCalls::new(visitor);
    let compliance = history(visitor, COMPLIANCE_TYPE, &format!("{kind}/{id}"), until_ms).await.unwrap_or_else(|e| {
        // A resource that no rule has evaluated has no such history.
        if e.code != "ResourceNotDiscoveredException" {
            calls.report("changes of compliance", "config:GetResourceConfigHistory", &e);
        }
        Vec::new()
    });
    let request = paged(visitor, "NextToken", json!({"ResourceType": kind, "ResourceId": id}));
    let results = calls.call("the current compliance", "config:GetComplianceDetailsByResource", request).await;

    // The sort is stable, so an evaluation is shown above the item that was captured in the same millisecond.
    let (entries, next_ms) = merge([&compliance, &items]);
    let mut cards = Vec::new();
    for entry in &entries {
        cards.push(match entry.item["resourceType"] == COMPLIANCE_TYPE {
            true => compliance_entry(entry),
            false => configuration_entry(entry, &causes(&mut calls, entry.item).await),
        });
    }
    let newest = items.first().unwrap_or(&Value::Null);
    let content = html! {
        (views(""))
        section.card {
            h2 { "Resource" }
            dl {
                dt { "Type" } dd { (layout::link("resources", "type", kind)) }
                dt { "Name" } dd { (or_dash(text(newest, "resourceName"))) }
                dt { "ARN" } dd { (or_dash(text(newest, "arn"))) }
            }
        }
        @if let Some(results) = &results {
            section.card {
                h2 { "Current compliance" }
                (current_results(results))
                (next_page("resource", &[("type", kind), ("id", id), ("until", until)], &results["NextToken"]))
            }
        }
        div #timeline { @for card in &cards { (card) } }
        @if let Some(next_ms) = next_ms {
            p.more { a href=(url("resource", &[("type", kind), ("id", id), ("until", &next_ms.to_string())])) rel="next" { "Older changes" } }
        }
    };
    calls.page(id, &content)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn pages_show_each_item_once_with_its_predecessor(
            first in prop::collection::btree_set(0..60_i64, 0..40),
            second in prop::collection::btree_set(0..60_i64, 0..40),
        ) {
            let item = |ms: i64, has_previous: bool| {
                json!({"configurationItemCaptureTime": (1_790_000_000_000 + ms) as f64 / 1_000.0, "hasPrevious": has_previous})
            };
            let histories = [&first, &second].map(|times| {
                times.iter().rev().map(|ms| item(*ms, times.first() != Some(ms))).collect::<Vec<_>>()
            });
            let (mut shown, mut until_ms) = (0, Some(i64::MAX));
            while let Some(until) = until_ms {
                let pages = histories.each_ref().map(|items| {
                    let older = items.iter().filter(|item| captured_ms(item) <= until);
                    older.take(ENTRIES_PER_PAGE + 1).cloned().collect::<Vec<_>>()
                });
                let (entries, next_ms) = merge([&pages[0], &pages[1]]);
                prop_assert!(entries.iter().all(|entry| entry.item["hasPrevious"] == entry.previous.is_some()));
                shown += entries.len();
                until_ms = next_ms;
            }
            prop_assert_eq!(shown, first.len() + second.len());
        }
    }

    #[test]
    fn nested_json_is_compared_by_path() {
        let item = |status: &str| {
            let versioning = json!({"status": status}).to_string();
            state(
                &json!({"configuration": "{}", "supplementaryConfiguration": {"Versioning": versioning, "Text": "{"}}),
            )
        };
        let (before, after) = (item("Off"), item("Enabled"));
        let paths: Vec<String> = diff(&before, &after).into_iter().map(|difference| difference.path).collect();
        assert_eq!(paths, ["supplementaryConfiguration.Versioning.status"]);
    }
}
