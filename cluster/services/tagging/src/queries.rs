//! GetResources, GetTagKeys and GetTagValues.

use crate::lookup::{Lookup, ParsedArn};
use crate::position::Position;
use crate::scan::{CONCURRENCY_MAX, Scan};
use crate::taggable::{self, TaggableType, unless_refused};
use crate::{API, Context, Reader, invalid};
use breakwater_aws::{Access, AwsError, Call};
use breakwater_descriptions::tags::tag_list;
use breakwater_resources::{ResourceOperation, Tags, operation};
use futures::future::join_all;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::ops::{ControlFlow, RangeInclusive};
use std::sync::Arc;

const RESOURCES_PER_PAGE: RangeInclusive<i64> = 1..=100;
const TAGS_PER_PAGE: RangeInclusive<i64> = 100..=500;
const TYPE_FILTERS_MAX: usize = 100;

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct TagFilter {
    key: String,
    values: Vec<String>,
}

impl TagFilter {
    fn matches(&self, tags: &Tags) -> bool {
        tags.get(&self.key).is_some_and(|value| self.values.is_empty() || self.values.contains(value))
    }
}

/// `SERVICE`, `SERVICE:TYPE`, or the name of a type. `TYPE` may continue as ARNs do, as in `loadbalancer/app`.
/// Without `arn`, returns whether the filter may match a resource of the type.
fn type_filter_matches(filter: &str, of_type: TaggableType, arn: Option<&str>) -> bool {
    let Some((service, path)) = filter.split_once(':') else { return filter == of_type.namespace };
    let (word, has_subtype) = path.split_once('/').map_or((path, false), |(word, _)| (word, true));
    let is_below = |arn| ParsedArn::parse(arn).is_ok_and(|arn| arn.resource.starts_with(&format!("{path}/")));
    let is_of_type = service == of_type.namespace && [of_type.arn.word, of_type.arn.policy_word].contains(&word);
    filter == of_type.kind.name || (is_of_type && (!has_subtype || arn.is_none_or(is_below)))
}

fn page_size(member: &str, requested: Option<i64>, range: RangeInclusive<i64>) -> Result<Option<usize>, AwsError> {
    match requested {
        Some(size) if !range.contains(&size) => {
            Err(invalid(format!("{member} must be between {} and {}.", range.start(), range.end())))
        }
        size => Ok(size.and_then(|size| usize::try_from(size).ok())),
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ResourcesRequest {
    pagination_token: String,
    tag_filters: Vec<TagFilter>,
    resources_per_page: Option<i64>,
    tags_per_page: Option<i64>,
    resource_type_filters: Vec<String>,
    include_compliance_details: bool,
    exclude_compliant_resources: bool,
    #[serde(rename = "ResourceARNList")]
    arns: Vec<String>,
}

impl ResourcesRequest {
    fn validate(&self) -> Result<(), AwsError> {
        let has_filters = !self.tag_filters.is_empty() || !self.resource_type_filters.is_empty();
        let has_paging = !self.pagination_token.is_empty() || self.resources_per_page.or(self.tags_per_page).is_some();
        let types = &self.resource_type_filters;
        let problem = if !self.arns.is_empty() && (has_filters || has_paging) {
            "ResourceARNList can't be combined with filters or pagination parameters."
        } else if self.exclude_compliant_resources && !self.include_compliance_details {
            "ExcludeCompliantResources requires IncludeComplianceDetails."
        } else if self.tag_filters.iter().any(|filter| filter.key.is_empty()) {
            "Each of the TagFilters must have a Key."
        } else if types.len() > TYPE_FILTERS_MAX {
            "A request can have at most 100 ResourceTypeFilters."
        } else if types.iter().any(|filter| filter.is_empty() || filter.starts_with(':') || filter.ends_with(':')) {
            "The format of ResourceTypeFilters is service[:resourceType]."
        } else {
            return Ok(());
        };
        Err(invalid(problem.to_owned()))
    }

    fn selects_type(&self, of_type: TaggableType, arn: Option<&str>) -> bool {
        let filters = &self.resource_type_filters;
        filters.is_empty() || filters.iter().any(|filter| type_filter_matches(filter, of_type, arn))
    }

    /// Without tag policies, every resource is compliant.
    fn selects_tags(&self, tags: &Tags) -> bool {
        !tags.is_empty() && !self.exclude_compliant_resources && self.tag_filters.iter().all(|one| one.matches(tags))
    }

    fn mapping(&self, arn: &str, tags: &Tags) -> Value {
        let mut mapping = json!({"ResourceARN": arn, "Tags": tag_list(tags)});
        if self.include_compliance_details {
            mapping["ComplianceDetails"] =
                json!({"NoncompliantKeys": [], "KeysWithNoncompliantValues": [], "ComplianceStatus": true});
        }
        mapping
    }

    async fn by_arns(&self, lookup: &Lookup<'_>) -> Result<Vec<Value>, AwsError> {
        let resources = Vec::from_iter(lookup.find_all(&ParsedArn::parse_all(&self.arns)?).await?);
        let mut mappings = Vec::new();
        for chunk in resources.chunks(CONCURRENCY_MAX) {
            let reads = Vec::from_iter(chunk.iter().map(|(_, resource)| resource.read_tags(lookup.reader)));
            for ((arn, _), tags) in chunk.iter().zip(join_all(reads).await) {
                let tags = unless_refused(tags)?.filter(|tags| self.selects_tags(tags));
                mappings.extend(tags.map(|tags| self.mapping(arn, &tags)));
            }
        }
        Ok(mappings)
    }

    /// Returns a page, and the token for the next. The page ends early once `is_late` holds.
    pub async fn page(
        &self,
        scan: &Scan<'_>,
        types: &[TaggableType],
        is_late: &(dyn Fn() -> bool + Sync),
    ) -> Result<(Vec<Value>, String), AwsError> {
        let resources_max = page_size("ResourcesPerPage", self.resources_per_page, RESOURCES_PER_PAGE)?;
        let tags_max = page_size("TagsPerPage", self.tags_per_page, TAGS_PER_PAGE)?;
        let resources_max = resources_max.or(tags_max).unwrap_or(API.paging.size_max);
        let start = match self.pagination_token.as_str() {
            "" => Position::default(),
            token => Position::from_token(token)
                .filter(|start| types.iter().any(|one| one.kind.name == start.kind))
                .ok_or_else(|| API.invalid_token())?,
        };
        let types = Vec::from_iter(types.iter().copied().filter(|one| self.selects_type(*one, None)));
        let mut mappings = Vec::new();
        let mut tag_count = 0;
        let mut has_advanced = false;
        let mut visit = |of_type, arn: String, tags: Tags| {
            if has_advanced && is_late() {
                return ControlFlow::Break(());
            }
            if self.selects_tags(&tags) && self.selects_type(of_type, Some(&arn)) {
                tag_count += tags.len();
                if mappings.len() == resources_max || tags_max.is_some_and(|max| tag_count > max) {
                    return ControlFlow::Break(());
                }
                mappings.push(self.mapping(&arn, &tags));
            }
            has_advanced = true;
            ControlFlow::Continue(())
        };
        let next = scan.run(&types, &start, &mut visit).await?;
        Ok((mappings, next.map(|next| next.to_token()).unwrap_or_default()))
    }
}

pub struct GetResources;

impl ResourceOperation for GetResources {
    operation!(GetResources, ResourcesRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ResourcesRequest) -> Result<Value, AwsError> {
        request.validate()?;
        let reader = &Reader { ctx, call };
        let types = &taggable::types();
        let (mappings, token) = if request.arns.is_empty() {
            let reserve = call.time_left() / 3;
            request.page(&Scan { reader, scope: &call.scope }, types, &|| call.time_left() < reserve).await?
        } else {
            (request.by_arns(&Lookup { reader, scope: &call.scope, types }).await?, String::new())
        };
        Ok(json!({"ResourceTagMappingList": mappings, "PaginationToken": token}))
    }
}

/// Returns the distinct texts that `select` takes from the tags of all resources. They are one page, because each page
/// would have to read every resource again.
async fn distinct(
    ctx: &Context,
    call: &Call,
    token: &str,
    select: &(dyn Fn(Tags) -> Vec<String> + Sync),
) -> Result<BTreeSet<String>, AwsError> {
    if !token.is_empty() {
        return Err(API.invalid_token());
    }
    let mut texts = BTreeSet::new();
    let mut visit = |_, _, tags| {
        texts.extend(select(tags));
        ControlFlow::Continue(())
    };
    let scan = Scan { reader: &Reader { ctx, call }, scope: &call.scope };
    scan.run(&taggable::types(), &Position::default(), &mut visit).await?;
    Ok(texts)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct KeysRequest {
    #[serde(default)]
    pagination_token: String,
}

pub struct GetTagKeys;

impl ResourceOperation for GetTagKeys {
    operation!(GetTagKeys, KeysRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: KeysRequest) -> Result<Value, AwsError> {
        let keys = distinct(ctx, call, &request.pagination_token, &|tags| tags.into_keys().collect()).await?;
        Ok(json!({"TagKeys": keys, "PaginationToken": ""}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ValuesRequest {
    #[serde(default)]
    pagination_token: String,
    key: String,
}

pub struct GetTagValues;

impl ResourceOperation for GetTagValues {
    operation!(GetTagValues, ValuesRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ValuesRequest) -> Result<Value, AwsError> {
        let value_of = |mut tags: Tags| Vec::from_iter(tags.remove(&request.key));
        let values = distinct(ctx, call, &request.pagination_token, &value_of).await?;
        Ok(json!({"TagValues": values, "PaginationToken": ""}))
    }
}
