//! SelectResourceConfig: advanced queries over the current configuration items.

use crate::delivery::published_item;
use crate::items::{describe_item, is_newest};
use crate::prelude::*;
use crate::record::{Item, Status};
use crate::recorded_types::ACCOUNT_TYPE;
use breakwater_config_queries::{Query, QueryError, Results};
use breakwater_resources::{Budget, Evaluator, Limits, evaluate};
use breakwater_types::Scope;

const QUERY: Evaluator = Evaluator::new("config.query").with_limits(Limits { steps: 100_000_000, bytes: 64 << 20 });

/// Returns an item with the properties that queries know.
fn document(scope: &Scope, item: &Item) -> Value {
    let (mut document, mut published) = (describe_item(scope, item), published_item(scope, item));
    for name in ["configuration", "supplementaryConfiguration", "configurationItemCaptureTime", "resourceCreationTime"]
    {
        document[name] = published[name].take();
    }
    let tag = |(key, value): (&String, &String)| json!({"key": key, "value": value, "tag": format!("{key}={value}")});
    document["tags"] = item.tags.iter().map(tag).collect();
    document
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SelectRequest {
    expression: String,
    limit: Option<usize>,
    next_token: Option<String>,
}

pub struct SelectResourceConfig;

impl ResourceOperation for SelectResourceConfig {
    operation!(SelectResourceConfig, SelectRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: SelectRequest) -> Result<Value, AwsError> {
        let invalid = |e: QueryError| error("InvalidExpressionException", e.to_string());
        let query = Query::parse(&request.expression).map_err(invalid)?;
        let items: Vec<Item> = ctx.store().all(call, &Keys(&call.scope).items(None)).await?;
        let (fields, scope) = (query.field_names(), call.scope.clone());
        let run = move |budget: &Budget| {
            let mut results = Results::new(&query, budget);
            for item in items.into_iter().filter(is_newest()) {
                if item.status != Status::Deleted && item.kind != ACCOUNT_TYPE {
                    results.add(&document(&scope, &item))?;
                }
            }
            results.into_rows()
        };
        let rows = evaluate(&QUERY, &call.scope, run).await?.map_err(invalid)?;
        let numbered = rows.into_iter().enumerate().map(|(number, row)| (format!("{number:09}"), row)).collect();
        let page = page(numbered, request.limit, request.next_token.as_deref())?;
        let mut response = API.page_response("Results", page, |row| json!(row));
        response["QueryInfo"] =
            json!({"SelectFields": Vec::from_iter(fields.iter().map(|name| json!({"Name": name})))});
        Ok(response)
    }
}
