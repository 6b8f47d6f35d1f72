//! ListFindings and BatchGetFindingDetails.

use super::{Reader, View, parse_criteria};
use crate::criteria::Criteria;
use crate::prelude::*;
use breakwater_resources::{Blob, Page};
use std::cmp::Ordering;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListRequest {
    #[serde(default)]
    filter_criteria: Value,
    sort_criteria: Option<SortCriteria>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SortCriteria {
    field: String,
    sort_order: String,
}

/// Returns text that is ordered as the field is.
type SortKey = fn(&View) -> String;

/// None if all findings have the same value.
fn sort_key(field: &str) -> Result<Option<SortKey>, AwsError> {
    Ok(Some(match field {
        "AWS_ACCOUNT_ID" | "FINDING_TYPE" | "RESOURCE_TYPE" => return Ok(None),
        "SEVERITY" => |view| (view.finding.details.severity() as u8).to_string(),
        "FIRST_OBSERVED_AT" => |view| format!("{:020}", view.finding.first_observed_unix_ms),
        "LAST_OBSERVED_AT" => |view| format!("{:020}", view.last_observed_unix_ms()),
        "FINDING_STATUS" => |view| view.status().to_owned(),
        "VULNERABILITY_ID" => |view| view.finding.details.vulnerability_id.clone(),
        "VULNERABILITY_SOURCE" => |view| view.source().0.to_owned(),
        "VENDOR_SEVERITY" => |view| view.finding.details.urgency.clone(),
        "INSPECTOR_SCORE" => |view| {
            view.finding.details.cvss.as_ref().map(|cvss| format!("{:03}", cvss.score_tenths)).unwrap_or_default()
        },
        _ => return Err(invalid(format!("Sorting by {field} is not supported in this Region."))),
    }))
}

/// A finding's sort key and id. A token holds that of the last finding of its page.
type Position = (String, String);

fn parse_token(token: &str) -> Result<Position, AwsError> {
    Blob::read(token).and_then(|Blob(json)| serde_json::from_slice(&json).ok()).ok_or_else(|| API.invalid_token())
}

pub struct ListFindings;

impl ResourceOperation for ListFindings {
    operation!(ListFindings, ListRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let size = API.page_size(request.max_results)?;
        let after = request.next_token.as_deref().filter(|token| !token.is_empty()).map(parse_token).transpose()?;
        let key = request.sort_criteria.as_ref().map(|sort| sort_key(&sort.field)).transpose()?.flatten();
        let is_descending = request.sort_criteria.is_some_and(|sort| sort.sort_order == "DESC");
        let order = |a: &Position, b: &Position| -> Ordering {
            if is_descending { b.0.cmp(&a.0) } else { a.0.cmp(&b.0) }.then_with(|| a.1.cmp(&b.1))
        };
        let mut reader = Reader::new(ctx, &call.scope, parse_criteria(&request.filter_criteria)?).await?;
        if let (None, Some((_, id))) = (key, &after) {
            reader.start_after(id);
        }
        // One finding more than a page reveals whether there is another page. A sorted list reads all findings.
        let mut first: Vec<(Position, View)> = Vec::new();
        while (key.is_some() || first.len() <= size)
            && let Some(views) = reader.next().await?
        {
            for view in views {
                let position = (key.map(|key| key(&view)).unwrap_or_default(), view.id.clone());
                if after.as_ref().is_none_or(|after| order(&position, after).is_gt()) {
                    first.push((position, view));
                }
            }
            first.sort_by(|a, b| order(&a.0, &b.0));
            first.truncate(size + 1);
        }
        let has_more = first.len() > size;
        first.truncate(size);
        let next = first.last().filter(|_| has_more).map(|(last, _)| Blob::text(json!(last).to_string().as_bytes()));
        Ok(API.page_response("findings", Page { items: first, next }, |(_, view)| view.describe()))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct DetailsRequest {
    finding_arns: Vec<String>,
}

pub struct BatchGetFindingDetails;

impl ResourceOperation for BatchGetFindingDetails {
    operation!(BatchGetFindingDetails, DetailsRequest, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DetailsRequest) -> Result<Value, AwsError> {
        let reader = Reader::new(ctx, &call.scope, Criteria::default()).await?;
        let (mut details, mut errors) = (Vec::new(), Vec::new());
        for arn in &request.finding_arns {
            let view = reader.find(arn.rsplit('/').next().unwrap_or_default()).await?;
            match view.filter(|view| view.arn() == *arn) {
                Some(view) => details.push(json!({"findingArn": arn, "referenceUrls": [view.source().1]})),
                None => errors.push(json!({
                    "findingArn": arn,
                    "errorCode": "FINDING_DETAILS_NOT_FOUND",
                    "errorMessage": "The finding does not exist.",
                })),
            }
        }
        Ok(json!({"findingDetails": details, "errors": errors}))
    }
}
