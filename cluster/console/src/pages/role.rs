//! One role, with its trust policy and permissions.

use super::*;
use breakwater_aws::query::Form;
use layout::{or_dash, part, time};

/// Decodes and indents a policy document, which IAM returns URL-encoded.
fn document(encoded: &str) -> String {
    let form = Form::parse(format!("d={encoded}").as_bytes()).unwrap_or_default();
    let text = form.get("d").unwrap_or_default();
    let pretty = serde_json::from_str::<Value>(text).ok().and_then(|json| serde_json::to_string_pretty(&json).ok());
    pretty.unwrap_or_else(|| text.to_owned())
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let name = visitor.request.query.get("name").unwrap_or_default();
    let input = || json!({"RoleName": name});
    let (role, attached, inline) = futures::join!(
        visitor.call("iam", "GetRole", input()),
        visitor.call("iam", "ListAttachedRolePolicies", input()),
        visitor.call("iam", "ListRolePolicies", input()),
    );
    let role = match role {
        Ok(response) => response["Role"].clone(),
        Err(e) => return failed(visitor, name, "roles", &e),
    };
    let content = html! {
        section.card {
            h2 { "Role" }
            dl {
                dt { "ARN" } dd { code { (text(&role, "Arn")) } }
                dt { "Description" } dd { (or_dash(text(&role, "Description"))) }
                dt { "Created" } dd { (time(text(&role, "CreateDate"))) }
                dt { "Maximum session duration" } dd { (role["MaxSessionDuration"]) " s" }
            }
        }
        section.card { h2 { "Trust policy" } pre { (document(text(&role, "AssumeRolePolicyDocument"))) } }
        (part("Attached policies", attached.map(|response| super::user::attached(&response))))
        (part("Inline policies", inline.map(|response| super::user::names(&response, "PolicyNames"))))
    };
    page(visitor, name, "roles", &content)
}
