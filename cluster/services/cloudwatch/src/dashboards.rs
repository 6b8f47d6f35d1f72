//! PutDashboard, GetDashboard, ListDashboards, DeleteDashboards.

use crate::prelude::*;
use breakwater_meta::Compare;
use breakwater_resources::{ListQuery, add_tags, list};
use breakwater_resources::{seconds, tagging};
use breakwater_types::Scope;

const NAME_CHARS_MAX: usize = 255;
const WIDGETS_MAX: usize = 500;
/// A record of the control store can't hold more.
const BODY_BYTES_MAX: usize = breakwater_meta::VALUE_BYTES_MAX;
const PAGE: usize = 100;
const KINDS: [&str; 6] = ["metric", "text", "alarm", "log", "explorer", "custom"];

/// It may get fields at its end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Dashboard {
    pub name: String,
    /// JSON, as it was sent.
    pub body: String,
    pub changed_unix_ms: i64,
    pub tags: BTreeMap<String, String>,
}

pub fn prefix(scope: &Scope) -> Vec<u8> {
    format!("{}/monitoring/dashboard/", scope.key_prefix()).into_bytes()
}

pub fn key(scope: &Scope, name: &str) -> Vec<u8> {
    [&prefix(scope)[..], name.as_bytes()].concat()
}

/// Dashboards belong to no region.
pub fn arn(scope: &Scope, name: &str) -> String {
    format!("arn:{}:cloudwatch::{}:dashboard/{name}", scope.partition, scope.account)
}

pub fn name_of<'a>(scope: &Scope, named: &'a str) -> Option<&'a str> {
    named.strip_prefix(arn(scope, "").as_str())
}

fn not_found(name: &str) -> AwsError {
    AwsError::new("DashboardNotFoundError", 404, format!("Dashboard {name} does not exist"))
}

/// What is wrong with a body, by its places. What only the console would miss is a warning.
struct Checked {
    errors: Vec<Value>,
    warnings: Vec<Value>,
}

fn check(body: &str) -> Checked {
    let said = |path: String, message: &str| json!({"DataPath": path, "Message": message});
    let mut found = Checked { errors: vec![], warnings: vec![] };
    if body.len() > BODY_BYTES_MAX {
        found.errors.push(said(String::new(), &format!("Should NOT be longer than {BODY_BYTES_MAX} bytes")));
        return found;
    }
    let Ok(body) = serde_json::from_str::<Value>(body) else {
        found.errors.push(said(String::new(), "The field DashboardBody must be a valid JSON object"));
        return found;
    };
    let Some(widgets) = body.get("widgets") else {
        found.errors.push(said(String::new(), "Should have property widgets"));
        return found;
    };
    let Some(widgets) = widgets.as_array() else {
        found.errors.push(said("/widgets".to_owned(), "Should be array"));
        return found;
    };
    if widgets.len() > WIDGETS_MAX {
        found.errors.push(said("/widgets".to_owned(), "Should NOT have more than 500 items"));
    }
    for (n, widget) in widgets.iter().enumerate().take(WIDGETS_MAX) {
        let at = |rest: &str| format!("/widgets/{n}{rest}");
        match widget["type"].as_str() {
            None => found.errors.push(said(at(""), "Should have property type")),
            Some(kind) if !KINDS.contains(&kind) => {
                found.errors.push(said(at("/type"), "Should be equal to one of the allowed values"))
            }
            Some(_) => {}
        }
        for (name, most) in [("width", 24), ("height", 1_000)] {
            if widget.get(name).is_some_and(|size| !size.as_i64().is_some_and(|size| (1..=most).contains(&size))) {
                found.errors.push(said(at(&format!("/{name}")), &format!("Should be between 1 and {most}")));
            }
        }
        if !widget["properties"].is_object() {
            found.errors.push(said(at(""), "Should have property properties"));
        } else if widget["type"] == "metric" && widget["properties"]["region"].is_null() {
            found.warnings.push(said(at("/properties"), "Should have property region"));
        }
    }
    found
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PutRequest {
    dashboard_name: String,
    dashboard_body: String,
    #[serde(default)]
    tags: Vec<Tag>,
}

pub struct PutDashboard;

impl Operation for PutDashboard {
    about!(PutDashboard, PutRequest, Access::Write, "dashboard");
    const PLANE: Plane = Plane::Control;
    const FURTHER_ACTIONS: &'static [&'static str] = &["cloudwatch:TagResource"];

    fn resources(_ctx: &Context, call: &Call, request: &PutRequest) -> Vec<Arn> {
        vec![Arn::raw(arn(&call.scope, &request.dashboard_name))]
    }

    fn further_actions(request: &PutRequest) -> Vec<&'static str> {
        tagging("cloudwatch:TagResource", Some(&request.tags))
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PutRequest) -> Result<Value, AwsError> {
        let name = &request.dashboard_name;
        let is_good = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        if name.is_empty() || name.len() > NAME_CHARS_MAX || !name.chars().all(is_good) {
            return Err(invalid(
                "The value for field DashboardName contains invalid characters. It can only contain alphanumerics, dash (-) and underscore (_).\n",
            ));
        }
        let checked = check(&request.dashboard_body);
        if !checked.errors.is_empty() {
            let message = "The dashboard body is invalid, there are validation errors";
            let mut error = AwsError::client("DashboardInvalidInputError", message);
            error.extra = Some(Box::new(
                [("dashboardValidationMessages".to_owned(), checked.errors.into())].into_iter().collect(),
            ));
            return Err(error);
        }
        ctx.commit(call, || async {
            let at = key(&call.scope, name);
            let found = ctx.store().find::<Dashboard>(call, at.clone()).await?;
            let (compare, mut tags) = match found {
                Some(found) => (found.unchanged(), found.record.tags),
                None => (Compare::Absent(at.clone()), BTreeMap::new()),
            };
            add_tags(&mut tags, &request.tags)?;
            let body = request.dashboard_body.clone();
            let dashboard = Dashboard { name: name.clone(), body, changed_unix_ms: ctx.clock.unix_ms(), tags };
            let response = json!({"DashboardValidationMessages": checked.warnings});
            Ok(Change { compares: vec![compare], ops: vec![put(at, &dashboard)?], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GetRequest {
    dashboard_name: String,
}

pub struct GetDashboard;

impl Operation for GetDashboard {
    about!(GetDashboard, GetRequest, Access::Read, "dashboard");
    const PLANE: Plane = Plane::Control;

    fn resources(_ctx: &Context, call: &Call, request: &GetRequest) -> Vec<Arn> {
        vec![Arn::raw(arn(&call.scope, &request.dashboard_name))]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: GetRequest) -> Result<Value, AwsError> {
        let name = &request.dashboard_name;
        let found = ctx.store().find::<Dashboard>(call, key(&call.scope, name)).await?;
        let found = found.ok_or_else(|| not_found(name))?.record;
        Ok(json!({"DashboardArn": arn(&call.scope, name), "DashboardBody": found.body, "DashboardName": name}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    dashboard_name_prefix: Option<String>,
    next_token: Option<String>,
}

pub struct ListDashboards;

impl Operation for ListDashboards {
    about!(ListDashboards, ListRequest, Access::List, "dashboard");
    const PLANE: Plane = Plane::Control;

    fn resources(_ctx: &Context, call: &Call, _request: &ListRequest) -> Vec<Arn> {
        vec![Arn::raw(arn(&call.scope, "*"))]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let name_prefix = request.dashboard_name_prefix.as_deref().unwrap_or_default();
        let query =
            ListQuery { prefix: &prefix(&call.scope), name_prefix, token: request.next_token.as_deref(), limit: PAGE };
        let page = list(ctx.store(), call, query, |_: &Dashboard| true).await?;
        let page = page.ok_or_else(|| invalid("Invalid nextToken"))?;
        let describe = |dashboard: &Dashboard| {
            json!({"DashboardName": dashboard.name, "DashboardArn": arn(&call.scope, &dashboard.name),
                "LastModified": seconds(dashboard.changed_unix_ms), "Size": dashboard.body.len()})
        };
        Ok(json!({"DashboardEntries": page.items.iter().map(describe).collect::<Value>(), "NextToken": page.next}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    dashboard_names: Vec<String>,
}

pub struct DeleteDashboards;

impl Operation for DeleteDashboards {
    about!(DeleteDashboards, DeleteRequest, Access::Write, "dashboard");
    const PLANE: Plane = Plane::Control;

    fn resources(_ctx: &Context, call: &Call, request: &DeleteRequest) -> Vec<Arn> {
        request.dashboard_names.iter().map(|name| Arn::raw(arn(&call.scope, name))).collect()
    }

    /// All of them, or none.
    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let mut change = Change { compares: vec![], ops: vec![], response: json!({}) };
            for name in &request.dashboard_names {
                let found = ctx.store().find::<Dashboard>(call, key(&call.scope, name)).await?;
                let found = found.ok_or_else(|| not_found(name))?;
                change.compares.push(found.unchanged());
                change.ops.push(found.delete());
            }
            Ok(change)
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_is_checked_by_its_places() {
        let errors = |body: &str| check(body).errors.iter().map(|e| e["DataPath"].to_string()).collect::<Vec<_>>();
        assert!(errors(r#"{"widgets":[]}"#).is_empty());
        let text = r#"{"widgets":[{"type":"text","width":6,"height":3,"properties":{"markdown":"a"}}]}"#;
        assert!(errors(text).is_empty() && check(text).warnings.is_empty());
        assert_eq!(errors("{"), [r#""""#]);
        assert_eq!(
            errors(r#"{"widgets":[{"type":"nope","width":25,"properties":{}}]}"#),
            [r#""/widgets/0/type""#, r#""/widgets/0/width""#]
        );
        assert_eq!(check(r#"{"widgets":[{"type":"metric","properties":{"metrics":[]}}]}"#).warnings.len(), 1);
    }
}
