//! The list of KMS keys, and the page of one key.

use super::*;
use layout::{button, or_dash, part, scrolled};

/// Returns the aliases of one key.
fn names<'a>(aliases: &'a [Value], id: &'a str) -> Vec<&'a str> {
    aliases.iter().filter(|alias| text(alias, "TargetKeyId") == id).map(|alias| text(alias, "AliasName")).collect()
}

pub async fn show_all(visitor: &Visitor<'_>) -> Reply {
    let mut request = json!({"Limit": 50});
    if let Some(marker) = visitor.asked.query.get("marker") {
        request["Marker"] = marker.into();
    }
    let (response, aliases) = futures::join!(
        visitor.call("kms", "ListKeys", request),
        visitor.call("kms", "ListAliases", json!({"Limit": 100}))
    );
    let mut response = match response {
        Ok(response) => response,
        Err(e) => return failed(visitor, "Keys", "kms-keys", &e),
    };
    // If aliases can't be listed, the keys are still shown by id.
    let aliases = aliases.unwrap_or_default();
    let keys = list(&response, "Keys");
    let rows = html! {
        table {
            thead { tr { th scope="col" { "Key" } th scope="col" { "Aliases" } } }
            tbody {
                @for id in keys.iter().map(|key| text(key, "KeyId")) {
                    tr {
                        td.name { (layout::link("kms-key", "id", id)) }
                        td.name { (or_dash(&names(list(&aliases, "Aliases"), id).join(", "))) }
                    }
                }
            }
        }
    };
    let content = html! {
        div.card { @if keys.is_empty() { p.faint { "There are no keys." } } @else { (scrolled("Keys", &rows)) } }
    };
    response["Marker"] = response["NextMarker"].take();
    page(visitor, "Keys", "kms-keys", &html! { (content) (more("kms-keys", &response)) })
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let id = visitor.asked.query.get("id").unwrap_or_default();
    let request = json!({"KeyId": id});
    let (key, policy, aliases) = futures::join!(
        visitor.call("kms", "DescribeKey", request.clone()),
        visitor.call("kms", "GetKeyPolicy", request.clone()),
        visitor.call("kms", "ListAliases", request)
    );
    let key = match key {
        Ok(mut response) => response["KeyMetadata"].take(),
        Err(e) => return failed(visitor, id, "kms-keys", &e),
    };
    let id = text(&key, "KeyId");
    let (to, name) = if key["Enabled"] == true { ("DisableKey", "Disable") } else { ("EnableKey", "Enable") };
    let policy = policy.map(|response| html! { pre { (text(&response, "Policy")) } });
    let aliases = aliases.unwrap_or_default();
    let content = html! {
        section.card {
            dl {
                dt { "State" } dd #state { (text(&key, "KeyState")) }
                dt { "Aliases" } dd { (or_dash(&names(list(&aliases, "Aliases"), id).join(", "))) }
                dt { "Description" } dd { (or_dash(text(&key, "Description"))) }
                dt { "Kind" } dd { (text(&key, "KeySpec")) ", " (text(&key, "KeyUsage")) }
                dt { "Created" } dd { (second(&key, "CreationDate")) }
                @if key["DeletionDate"].is_number() { dt { "Deletion date" } dd { (second(&key, "DeletionDate")) } }
                dt { "ARN" } dd.name { (text(&key, "Arn")) }
            }
            @if text(&key, "KeyManager") == "CUSTOMER" && text(&key, "KeyState") != "PendingDeletion" {
                (button(visitor, "kms-key/change", &[("id", id), ("to", to)], "quiet", name))
            }
        }
        (part("Key policy", policy))
    };
    page(visitor, id, "kms-keys", &content)
}

/// Enables or disables a key.
pub async fn change(visitor: &Visitor<'_>) -> Reply {
    let (id, to) = (visitor.asked.field("id"), visitor.asked.field("to"));
    let operation = if to == "EnableKey" { "EnableKey" } else { "DisableKey" };
    match visitor.call("kms", operation, json!({"KeyId": id})).await {
        Ok(_) => Reply::go(&format!("kms-key?id={}", breakwater_iam::shapes::encoded(id))),
        Err(e) => failed(visitor, id, "kms-keys", &e),
    }
}
