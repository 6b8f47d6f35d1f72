//! PutDashboard, GetDashboard, ListDashboards, DeleteDashboards.

use crate::context::resources;
use crate::prelude::*;
use breakwater_aws::Arn;
use breakwater_meta::Compare;
use breakwater_resources::{ListQuery, list, seconds, system_tags};

const NAME_CHARS_MAX: usize = 255;
const WIDGETS_MAX: usize = 500;
/// A record of the control store can't hold more.
const BODY_BYTES_MAX: usize = breakwater_meta::VALUE_BYTES_MAX;
const PAGE: usize = 100;
const KINDS: [&str; 6] = ["metric", "text", "alarm", "log", "explorer", "custom"];

/// New fields go at the end.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Dashboard {
    pub name: String,
    /// The JSON text of the request, unchanged.
    pub body: String,
    pub changed_unix_ms: i64,
    pub tags: Tags,
}

pub const DASHBOARD: ResourceKind = ResourceKind {
    canonical_name: str::to_owned,
    key_prefix: |_, scope| format!("{}/monitoring/dashboard/", scope.key_prefix()).into_bytes(),
    // Dashboards belong to no Region.
    format_arn: |_, scope, name| {
        Arn::raw(format!("arn:{}:cloudwatch::{}:dashboard/{name}", scope.partition, scope.account))
    },
    not_found: |name| AwsError::new("DashboardNotFoundError", 404, format!("Dashboard {name} does not exist")),
    ..ResourceKind::tagged::<Dashboard>(&API, "dashboard")
};

impl Record for Dashboard {
    const KIND: ResourceKind = DASHBOARD;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for Dashboard {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

/// The problems of a dashboard body, each with its path. A problem that only affects the console is a warning.
struct ValidationMessages {
    errors: Vec<Value>,
    warnings: Vec<Value>,
}

fn validate(body: &str) -> ValidationMessages {
    let message_at = |path: String, message: &str| json!({"DataPath": path, "Message": message});
    let mut result = ValidationMessages { errors: vec![], warnings: vec![] };
    if body.len() > BODY_BYTES_MAX {
        result.errors.push(message_at(String::new(), &format!("Should NOT be longer than {BODY_BYTES_MAX} bytes")));
        return result;
    }
    let Ok(body) = serde_json::from_str::<Value>(body) else {
        result.errors.push(message_at(String::new(), "The field DashboardBody must be a valid JSON object"));
        return result;
    };
    let Some(widgets) = body.get("widgets") else {
        result.errors.push(message_at(String::new(), "Should have property widgets"));
        return result;
    };
    let Some(widgets) = widgets.as_array() else {
        result.errors.push(message_at("/widgets".to_owned(), "Should be array"));
        return result;
    };
    if widgets.len() > WIDGETS_MAX {
        result.errors.push(message_at("/widgets".to_owned(), "Should NOT have more than 500 items"));
    }
    for (n, widget) in widgets.iter().enumerate().take(WIDGETS_MAX) {
        let path = |rest: &str| format!("/widgets/{n}{rest}");
        match widget["type"].as_str() {
            None => result.errors.push(message_at(path(""), "Should have property type")),
            Some(kind) if !KINDS.contains(&kind) => {
                result.errors.push(message_at(path("/type"), "Should be equal to one of the allowed values"))
            }
            Some(_) => {}
        }
        for (name, max) in [("width", 24), ("height", 1_000)] {
            if widget.get(name).is_some_and(|size| !size.as_i64().is_some_and(|size| (1..=max).contains(&size))) {
                result.errors.push(message_at(path(&format!("/{name}")), &format!("Should be between 1 and {max}")));
            }
        }
        if !widget["properties"].is_object() {
            result.errors.push(message_at(path(""), "Should have property properties"));
        } else if widget["type"] == "metric" && widget["properties"]["region"].is_null() {
            result.warnings.push(message_at(path("/properties"), "Should have property region"));
        }
    }
    result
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

impl ResourceOperation for PutDashboard {
    operation!(PutDashboard, PutRequest, Access::Write, DASHBOARD);
    const TAGS: RequestTags<PutRequest> = RequestTags::Adds(|request| &request.tags);

    fn name(request: &PutRequest) -> &str {
        &request.dashboard_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: PutRequest) -> Result<Value, AwsError> {
        let name = &request.dashboard_name;
        let is_valid = |c: char| c.is_ascii_alphanumeric() || c == '-' || c == '_';
        if name.is_empty() || name.len() > NAME_CHARS_MAX || !name.chars().all(is_valid) {
            return Err(invalid(
                "The value for field DashboardName contains invalid characters. It can only contain alphanumerics, dash (-) and underscore (_).\n",
            ));
        }
        let messages = validate(&request.dashboard_body);
        if !messages.errors.is_empty() {
            let message = "The dashboard body is invalid, there are validation errors";
            let mut error = AwsError::client("DashboardInvalidInputError", message);
            error.extra = Some(Box::new(
                [("dashboardValidationMessages".to_owned(), messages.errors.into())].into_iter().collect(),
            ));
            return Err(error);
        }
        ctx.commit(call, || async {
            let key = DASHBOARD.key(&call.scope, name);
            let stored = ctx.store().find::<Dashboard>(call, key.clone()).await?;
            let (compare, mut tags) = match stored {
                Some(stored) => (stored.unchanged(), stored.record.tags),
                None => (Compare::Absent(key.clone()), system_tags(call)),
            };
            API.add_tags(&mut tags, &request.tags)?;
            let body = request.dashboard_body.clone();
            let dashboard = Dashboard { name: name.clone(), body, changed_unix_ms: ctx.clock.unix_ms(), tags };
            let response = json!({"DashboardValidationMessages": messages.warnings});
            Ok(Change { compares: vec![compare], ops: vec![put(key, &dashboard)?], response })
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

impl ResourceOperation for GetDashboard {
    operation!(GetDashboard, GetRequest, Access::Read, DASHBOARD);

    fn name(request: &GetRequest) -> &str {
        &request.dashboard_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: GetRequest) -> Result<Value, AwsError> {
        let name = &request.dashboard_name;
        let stored = ctx.get::<Dashboard>(call, name).await?.record;
        Ok(
            json!({"DashboardArn": DASHBOARD.arn(&call.scope, name).as_str(), "DashboardBody": stored.body, "DashboardName": name}),
        )
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    dashboard_name_prefix: Option<String>,
    next_token: Option<String>,
}

pub struct ListDashboards;

impl ResourceOperation for ListDashboards {
    operation!(ListDashboards, ListRequest, Access::List, ResourceKind { tag_access: None, ..DASHBOARD });

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let name_prefix = request.dashboard_name_prefix.as_deref().unwrap_or_default();
        let query = ListQuery {
            prefix: &DASHBOARD.prefix(&call.scope),
            name_prefix,
            token: request.next_token.as_deref(),
            limit: PAGE,
        };
        let page = list(ctx.store(), call, query, |_: &Dashboard| true).await?;
        let page = page.ok_or_else(|| invalid("Invalid nextToken"))?;
        let describe = |dashboard: &Dashboard| {
            json!({"DashboardName": dashboard.name, "DashboardArn": DASHBOARD.arn(&call.scope, &dashboard.name).as_str(),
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

impl ResourceOperation for DeleteDashboards {
    operation!(DeleteDashboards, DeleteRequest, Access::Write, DASHBOARD);

    fn resources(request: &DeleteRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(resources(DASHBOARD, &request.dashboard_names))
    }

    /// Deletes all of the dashboards or none.
    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let mut change = Change { compares: vec![], ops: vec![], response: json!({}) };
            for name in &request.dashboard_names {
                let stored = ctx.get::<Dashboard>(call, name).await?;
                change.compares.push(stored.unchanged());
                change.ops.push(stored.delete());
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
    fn errors_name_the_path_in_the_body() {
        let errors = |body: &str| validate(body).errors.iter().map(|e| e["DataPath"].to_string()).collect::<Vec<_>>();
        assert!(errors(r#"{"widgets":[]}"#).is_empty());
        let text = r#"{"widgets":[{"type":"text","width":6,"height":3,"properties":{"markdown":"a"}}]}"#;
        assert!(errors(text).is_empty() && validate(text).warnings.is_empty());
        assert_eq!(errors("{"), [r#""""#]);
        assert_eq!(
            errors(r#"{"widgets":[{"type":"nope","width":25,"properties":{}}]}"#),
            [r#""/widgets/0/type""#, r#""/widgets/0/width""#]
        );
        assert_eq!(validate(r#"{"widgets":[{"type":"metric","properties":{"metrics":[]}}]}"#).warnings.len(), 1);
    }
}
