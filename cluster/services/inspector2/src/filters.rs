//! CreateFilter, ListFilters, UpdateFilter and DeleteFilter. A filter with the action SUPPRESS is a suppression rule.

use crate::criteria::Criteria;
use crate::findings::parse_criteria;
use crate::prelude::*;
use crate::store;
use breakwater_aws::Arn;
use breakwater_resources::{Record, RequestTags, ResourceKind, Tag, Tagged, list_or_map};

pub const OPERATIONS: &[OperationEntry<Context>] = &[
    resource_entry::<CreateFilter>(),
    resource_entry::<ListFilters>(),
    resource_entry::<UpdateFilter>(),
    resource_entry::<DeleteFilter>(),
];

const FILTERS_MAX: usize = 500;
/// Every list of findings reads all filters.
const CRITERIA_BYTES_MAX: usize = 32 << 10;

pub const FILTER: ResourceKind = ResourceKind {
    canonical_name: |arn| arn.rsplit_once("/filter/").map_or(arn, |(_, id)| id).to_owned(),
    format_arn: |_, scope, id| Arn::new(scope, API.name, &format!("owner/{}/filter/{id}", scope.account)),
    not_found: |arn| crate::not_found(format!("The filter {arn} does not exist.")),
    ..ResourceKind::tagged::<Filter>(&API, "filter")
};

/// CreateFilter is authorized on `filter/*`, which has no tags.
const NEW_FILTER: ResourceKind = ResourceKind { tag_access: None, ..FILTER };

#[derive(Serialize, Deserialize)]
pub struct Filter {
    id: String,
    filter_name: String,
    /// `NONE` or `SUPPRESS`.
    action: String,
    /// JSON.
    criteria: String,
    description: Option<String>,
    reason: Option<String>,
    created_unix_ms: i64,
    updated_unix_ms: i64,
    pub tags: Tags,
}

impl Record for Filter {
    const KIND: ResourceKind = FILTER;

    fn name(&self) -> &str {
        &self.id
    }
}

impl Tagged for Filter {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

impl Filter {
    fn criteria(&self) -> Value {
        serde_json::from_str(&self.criteria).unwrap_or_default()
    }

    fn arn(&self, call: &Call) -> String {
        FILTER.arn(&call.scope, &self.id).as_str().to_owned()
    }

    fn describe(&self, call: &Call) -> Value {
        json!({
            "arn": self.arn(call),
            "ownerId": call.scope.account.as_str(),
            "name": self.filter_name,
            "criteria": self.criteria(),
            "action": self.action,
            "createdAt": seconds(self.created_unix_ms),
            "updatedAt": seconds(self.updated_unix_ms),
            "description": self.description,
            "reason": self.reason,
            "tags": self.tags,
        })
    }
}

pub async fn suppressions(ctx: &Context, scope: &Scope) -> Result<Vec<Criteria>, AwsError> {
    let filters = ctx.read_all::<Filter>(&FILTER.prefix(scope)).await?;
    filters
        .iter()
        .filter(|filter| filter.action == "SUPPRESS")
        .map(|filter| parse_criteria(&filter.criteria()))
        .collect()
}

/// Returns criteria of findings as they are stored.
pub fn validate_criteria(criteria: &Value) -> Result<String, AwsError> {
    parse_criteria(criteria).and_then(|_| criteria_text(criteria))
}

pub fn criteria_text(criteria: &Value) -> Result<String, AwsError> {
    let text = Some(criteria.to_string()).filter(|text| text.len() <= CRITERIA_BYTES_MAX);
    text.ok_or_else(|| invalid(format!("The filter criteria can have at most {CRITERIA_BYTES_MAX} bytes.")))
}

/// Plans to store a filter whose name no other has. Each such change rewrites one key, so that they exclude each other.
async fn plan_put(ctx: &Context, call: &Call, filter: &Filter) -> Result<Change<Value>, AwsError> {
    let guard_key = format!("{}/inspector2/filter-changes", call.scope.key_prefix()).into_bytes();
    let guard = ctx.meta().get(&guard_key, call.deadline).await.map_err(AwsError::unavailable)?;
    let mut others = ctx.all::<Filter>(call).await?;
    others.retain(|other| other.id != filter.id);
    if others.iter().any(|other| other.filter_name == filter.filter_name) {
        return Err(AwsError::client(
            "BadRequestException",
            format!("A filter named {} already exists.", filter.filter_name),
        ));
    }
    if others.len() >= FILTERS_MAX {
        let message = format!("An account can have at most {FILTERS_MAX} filters.");
        let error = AwsError::new("ServiceQuotaExceededException", 402, message);
        return Err(error.with_extra("resourceId", filter.filter_name.as_str().into()));
    }
    Ok(Change {
        compares: vec![store::unchanged(guard_key.clone(), guard.as_ref())],
        ops: vec![put(guard_key, &())?, put(FILTER.key(&call.scope, &filter.id), filter)?],
        response: json!({"arn": filter.arn(call)}),
    })
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CreateRequest {
    name: String,
    action: String,
    filter_criteria: Value,
    description: Option<String>,
    reason: Option<String>,
    #[serde(default, deserialize_with = "list_or_map")]
    tags: Vec<Tag>,
}

pub struct CreateFilter;

impl ResourceOperation for CreateFilter {
    operation!(CreateFilter, CreateRequest, Access::Write, NEW_FILTER);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        ctx.require_current_format()?;
        let (high, low) = uuid::Uuid::new_v4().as_u64_pair();
        let filter = Filter {
            id: format!("{:016x}", high ^ low),
            filter_name: request.name,
            action: request.action,
            criteria: validate_criteria(&request.filter_criteria)?,
            description: request.description,
            reason: request.reason,
            created_unix_ms: call.received_unix_ms,
            updated_unix_ms: call.received_unix_ms,
            tags: API.new_tags_of(call, &request.tags)?,
        };
        ctx.commit(call, || plan_put(ctx, call, &filter)).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct UpdateRequest {
    filter_arn: String,
    name: Option<String>,
    action: Option<String>,
    filter_criteria: Option<Value>,
    description: Option<String>,
    reason: Option<String>,
}

pub struct UpdateFilter;

impl ResourceOperation for UpdateFilter {
    operation!(UpdateFilter, UpdateRequest, Access::Write, FILTER);

    fn name(request: &UpdateRequest) -> &str {
        &request.filter_arn
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UpdateRequest) -> Result<Value, AwsError> {
        let criteria = request.filter_criteria.as_ref().map(validate_criteria).transpose()?;
        ctx.commit(call, || async {
            let stored = ctx.get::<Filter>(call, &request.filter_arn).await?;
            let (unchanged, previous) = (stored.unchanged(), stored.record);
            let filter = Filter {
                filter_name: request.name.clone().unwrap_or(previous.filter_name),
                action: request.action.clone().unwrap_or(previous.action),
                criteria: criteria.clone().unwrap_or(previous.criteria),
                description: request.description.clone().or(previous.description),
                reason: request.reason.clone().or(previous.reason),
                updated_unix_ms: call.received_unix_ms,
                ..previous
            };
            let mut change = plan_put(ctx, call, &filter).await?;
            change.compares.push(unchanged);
            Ok(change)
        })
        .await
    }
}

#[derive(Deserialize)]
pub struct DeleteRequest {
    arn: String,
}

pub struct DeleteFilter;

impl ResourceOperation for DeleteFilter {
    operation!(DeleteFilter, DeleteRequest, Access::Write, FILTER);

    fn name(request: &DeleteRequest) -> &str {
        &request.arn
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        ctx.delete(call, &request.arn, |filter: &Filter| Ok(json!({"arn": filter.arn(call)}))).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListRequest {
    #[serde(default)]
    arns: Vec<String>,
    action: Option<String>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct ListFilters;

impl ResourceOperation for ListFilters {
    operation!(ListFilters, ListRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let matches = |filter: &Filter| {
            request.action.as_ref().is_none_or(|action| *action == filter.action)
                && (request.arns.is_empty() || request.arns.contains(&filter.arn(call)))
        };
        let page = ctx.page(call, request.next_token.as_deref(), request.max_results, matches).await?;
        Ok(API.page_response("filters", page, |filter| filter.describe(call)))
    }
}
