//! ListMetrics.

use crate::metric::describe;
use crate::prelude::*;
use breakwater_metrics::MetricName;
use breakwater_metrics_store::Range;
use breakwater_resources::Blob;

const PAGE: usize = 500;
const RECENT_S: i64 = 3 * 3_600;

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DimensionFilter {
    name: String,
    value: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Request {
    namespace: Option<String>,
    metric_name: Option<String>,
    #[serde(default)]
    dimensions: Vec<DimensionFilter>,
    next_token: Option<String>,
    recently_active: Option<String>,
    /// No account is linked to another, so the caller's own is the only owner.
    #[serde(default)]
    include_linked_accounts: bool,
    owning_account: Option<String>,
}

impl Request {
    fn accepts(&self, metric: &MetricName) -> bool {
        let has = |filter: &DimensionFilter| {
            metric.dimensions.iter().any(|(name, value)| {
                *name == filter.name && filter.value.as_ref().is_none_or(|expected| expected == value)
            })
        };
        self.metric_name.as_ref().is_none_or(|name| *name == metric.name) && self.dimensions.iter().all(has)
    }
}

pub struct ListMetrics;

impl ResourceOperation for ListMetrics {
    operation!(ListMetrics, Request, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let after =
            request.next_token.as_deref().map(|token| Blob::read(token).ok_or_else(|| invalid("Invalid nextToken")));
        let after = after.transpose()?.map(|after| after.0);
        if request.owning_account.as_ref().is_some_and(|owner| owner != call.scope.account.as_str()) {
            return Ok(json!({"Metrics": [], "OwningAccounts": []}));
        }
        ctx.query(call, move |reader| {
            let accepts = |metric: &MetricName| request.accepts(metric);
            let found = reader.list(request.namespace.as_deref(), after.as_deref(), PAGE, &accepts);
            let mut found = found.map_err(AwsError::internal)?;
            if request.recently_active.is_some() {
                let range = Range { from_s: reader.now_s - RECENT_S, to_s: reader.now_s + RECENT_S, by_second: false };
                let points = reader.read(&found.names, range).map_err(AwsError::internal)?;
                let mut points = points.iter();
                found.names.retain(|_| points.next().is_some_and(|points| !points.is_empty()));
            }
            let metrics: Vec<Value> = found.names.iter().map(describe).collect();
            let owners = request.include_linked_accounts.then(|| vec![&reader.account; metrics.len()]);
            Ok(json!({"Metrics": metrics, "OwningAccounts": owners, "NextToken": found.next.map(|next| Blob::text(&next))}))
        })
        .await
    }
}
