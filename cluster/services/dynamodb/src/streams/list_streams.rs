//! ListStreams.

use crate::node::Context;
use crate::operations::stream_specification::{is_readable, stream_arn, stream_label};
use crate::operations::validate::{Constraints, table_name};
use crate::tables::{self, TableRecord};
use breakwater_aws::{Access, Arn, AwsError, Call, Operation, Plane};
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;

pub struct ListStreams;

const PAGE: usize = 100;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    table_name: Option<String>,
    limit: Option<i64>,
    exclusive_start_stream_arn: Option<String>,
}

impl Operation for ListStreams {
    type Context = Context;
    type Request = Request;
    type Response = Value;
    const NAME: &'static str = "ListStreams";
    const ACTION: &'static str = "dynamodb:ListStreams";
    const ACCESS: Access = Access::Read;
    const PLANE: Plane = Plane::Control;
    const RESOURCE_TYPE: &'static str = "*";

    fn validate(_call: &Call, request: &Request) -> Result<(), AwsError> {
        let mut constraints = Constraints::default();
        if let Some(name) = &request.table_name {
            constraints.name(table_name(name), "tableName");
        }
        constraints.at_least(request.limit, "limit", 1);
        constraints.at_most(request.limit, "limit", 100);
        constraints.finish()
    }

    fn resources(_ctx: &Context, _call: &Call, _request: &Request) -> Vec<Arn> {
        vec![Arn::raw("*".to_owned())]
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let now = call.clock.unix_ms();
        let table_filter = request.table_name.as_deref().map(table_name);
        let mut all = Vec::new();
        for entry in ctx.tables.scan_prefix(&tables::prefix(&call.scope)) {
            let table = TableRecord::from_stored(&entry.value).map_err(AwsError::internal)?;
            if table_filter.is_some_and(|name| name != table.name) {
                continue;
            }
            let streams = table.streams.iter().filter(|stream| is_readable(stream, now));
            all.extend(streams.map(|stream| (stream_arn(&table, stream), table.name.clone(), stream_label(stream))));
        }
        all.sort();
        let limit = request.limit.and_then(|limit| usize::try_from(limit).ok()).unwrap_or(PAGE);
        let start = request.exclusive_start_stream_arn.unwrap_or_default();
        let mut rest = all.into_iter().filter(|(arn, ..)| *arn > start);
        let page: Vec<_> = rest.by_ref().take(limit).collect();
        let last = page.last().map(|(arn, ..)| arn.clone()).filter(|_| rest.next().is_some());
        let streams: Vec<Value> = page
            .into_iter()
            .map(|(arn, table, label)| json!({"StreamArn": arn, "TableName": table, "StreamLabel": label}))
            .collect();
        let mut response = json!({ "Streams": streams });
        if let Some(last) = last {
            response["LastEvaluatedStreamArn"] = last.into();
        }
        Ok(response)
    }
}
