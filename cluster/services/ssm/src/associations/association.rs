//! CreateAssociation, DescribeAssociation, UpdateAssociation, DeleteAssociation, ListAssociations,
//! ListAssociationVersions.

use super::record::{ASSOCIATION, AssociationRecord, Version, version_key, versions_prefix};
use super::settings::Settings;
use super::state::{State, Trigger, state_key};
use super::{PAGING, filter_time};
use crate::dispatch::{PASSED_TO_SERVICE, RunsAs, delete_prefix, set_passed_to_service};
use crate::documents::DOCUMENT;
use crate::nodes::{self, Target};
use crate::prelude::*;
use breakwater_meta::Compare;
use breakwater_resources::{ListQuery, RequestTags, Versioned, list};
use std::collections::BTreeMap;

const ASSOCIATIONS_MAX: usize = 2_000;
const VERSIONS_MAX: u32 = 1_000;

pub async fn get_state(ctx: &Context, call: &Call, id: &str) -> Result<Versioned<State>, AwsError> {
    let stored = ctx.store().find::<State>(call, state_key(&call.scope, id)).await?;
    stored.filter(|stored| !stored.record.is_deleted).ok_or_else(|| (ASSOCIATION.not_found)(id))
}

/// Returns the states of the account's associations.
pub async fn all_states(ctx: &Context, call: &Call) -> Result<BTreeMap<String, State>, AwsError> {
    let all = ctx.store().all_with_names::<State>(call, &state_key(&call.scope, "")).await?;
    Ok(all.into_iter().filter(|(_, state)| !state.is_deleted).collect())
}

fn describe_version(id: &str, version: &Version) -> Value {
    let mut description = json!(version.settings);
    description["AssociationId"] = id.into();
    description["AssociationVersion"] = version.number.to_string().into();
    description["Name"] = version.document_name.as_str().into();
    description["DocumentVersion"] = version.settings.document_version.as_deref().unwrap_or("$DEFAULT").into();
    description
}

fn describe(association: &AssociationRecord, version: &Version, state: &State) -> Value {
    let mut description = describe_version(&association.id, version);
    description["InstanceId"] = json!(association.instance_id);
    description["Date"] = seconds(association.created_unix_ms);
    description["LastUpdateAssociationDate"] = seconds(version.created_unix_ms);
    description["LastExecutionDate"] = json!(state.last_run_unix_ms.map(seconds));
    description["LastSuccessfulExecutionDate"] = json!(state.last_success_unix_ms.map(seconds));
    description["Overview"] = state.overview();
    json!({"AssociationDescription": description})
}

fn role_to_pass(settings: &Settings) -> Vec<(&'static str, Arn)> {
    settings.association_dispatch_assume_role.iter().map(|arn| ("iam:PassRole", Arn::raw(arn.as_str()))).collect()
}

/// Finds the association that was created with a document's name and a node's id.
async fn find_by_instance(
    ctx: &Context,
    call: &Call,
    name: &str,
    instance_id: &str,
) -> Result<Option<String>, AwsError> {
    let is_match = |association: &AssociationRecord| {
        association.latest.document_name == name && association.instance_id.as_deref() == Some(instance_id)
    };
    Ok(ctx.page(call, None, Some(1), is_match).await?.items.pop().map(|association| association.id))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    name: String,
    instance_id: Option<String>,
    #[serde(default)]
    tags: Vec<Tag>,
    #[serde(flatten)]
    settings: Settings,
}

pub struct CreateAssociation;

impl ResourceOperation for CreateAssociation {
    operation!(CreateAssociation, CreateRequest, Access::Write, ASSOCIATION);
    const OTHER_KINDS: &'static [ResourceKind] = &[DOCUMENT];
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);
    const CONDITION_KEYS: &'static [&'static str] = &[PASSED_TO_SERVICE];
    const FURTHER_ACTIONS: &'static [&'static str] = &["iam:PassRole"];

    fn resources(request: &CreateRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        Ok(vec![(ASSOCIATION, "*"), (DOCUMENT, &request.name)])
    }

    fn conditions(_request: &CreateRequest, keys: &mut ConditionKeys) {
        set_passed_to_service(keys);
    }

    fn further_grants(_call: &Call, request: &CreateRequest) -> Vec<(&'static str, Arn)> {
        role_to_pass(&request.settings)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        ctx.require_current_format()?;
        let CreateRequest { name, instance_id, tags, mut settings } = request;
        if let Some(instance_id) = &instance_id {
            if !settings.targets.is_empty() {
                return Err(AwsError::validation("Specify either InstanceId or Targets."));
            }
            if nodes::find(ctx, &call.scope, instance_id).is_none() {
                return Err(AwsError::client("InvalidInstanceId", format!("{instance_id} is not a managed node.")));
            }
            if find_by_instance(ctx, call, &name, instance_id).await?.is_some() {
                return Err(AwsError::client("AssociationAlreadyExists", "The specified association already exists."));
            }
            settings.targets = vec![Target { key: "InstanceIds".to_owned(), values: vec![instance_id.clone()] }];
        }
        let kind = settings.validate(ctx, call, &name).await?;
        if all_states(ctx, call).await?.len() >= ASSOCIATIONS_MAX {
            let message = format!("An account can have at most {ASSOCIATIONS_MAX} associations.");
            return Err(AwsError::client("AssociationLimitExceeded", message));
        }
        let (scope, id, now) = (&call.scope, uuid::Uuid::new_v4().to_string(), ctx.clock.unix_ms());
        let association = AssociationRecord {
            id: id.clone(),
            instance_id,
            runs_as: RunsAs::authorize(ctx, call, settings.association_dispatch_assume_role.as_deref())?,
            latest: Version { number: 1, created_unix_ms: now, document_name: name, settings },
            created_unix_ms: now,
            tags: API.new_tags_of(call, &tags)?,
        };
        let state = State::new(scope, &id, Trigger::new(kind, &association.latest));
        ctx.commit(call, || async {
            let key = ASSOCIATION.key(scope, &id);
            let ops = vec![
                put(key.clone(), &association)?,
                put(version_key(scope, &id, 1), &association.latest)?,
                put(state_key(scope, &id), &state)?,
            ];
            let response = describe(&association, &association.latest, &state);
            Ok(Change { compares: vec![Compare::Absent(key)], ops, response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateRequest {
    association_id: String,
    name: Option<String>,
    association_version: Option<String>,
    #[serde(flatten)]
    settings: Settings,
}

pub struct UpdateAssociation;

impl ResourceOperation for UpdateAssociation {
    operation!(UpdateAssociation, UpdateRequest, Access::Write, ASSOCIATION);
    const OTHER_KINDS: &'static [ResourceKind] = &[DOCUMENT];
    const CONDITION_KEYS: &'static [&'static str] = &[PASSED_TO_SERVICE];
    const FURTHER_ACTIONS: &'static [&'static str] = &["iam:PassRole"];

    fn resources(request: &UpdateRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        let document = request.name.as_deref().map(|name| (DOCUMENT, name));
        Ok([(ASSOCIATION, request.association_id.as_str())].into_iter().chain(document).collect())
    }

    fn conditions(_request: &UpdateRequest, keys: &mut ConditionKeys) {
        set_passed_to_service(keys);
    }

    fn further_grants(_call: &Call, request: &UpdateRequest) -> Vec<(&'static str, Arn)> {
        role_to_pass(&request.settings)
    }

    /// As at AWS, a missing member is removed from the association, except for the document and the targets.
    async fn handle(ctx: &Arc<Context>, call: &Call, request: UpdateRequest) -> Result<Value, AwsError> {
        let (scope, id) = (&call.scope, &request.association_id);
        ctx.commit(call, || async {
            let mut stored = ctx.get::<AssociationRecord>(call, id).await?;
            let (association, mut settings) = (&mut stored.record, request.settings.clone());
            let latest = &association.latest;
            if request
                .association_version
                .as_ref()
                .is_some_and(|seen| seen != "$LATEST" && *seen != latest.number.to_string())
            {
                return Err(AwsError::client("InvalidAssociationVersion", "Only the latest version can be updated."));
            }
            if latest.number >= VERSIONS_MAX {
                let message = format!("An association can have at most {VERSIONS_MAX} versions.");
                return Err(AwsError::client("AssociationVersionLimitExceeded", message));
            }
            if settings.targets.is_empty() {
                settings.targets.clone_from(&latest.settings.targets);
            } else if settings.targets != latest.settings.targets {
                association.instance_id = None;
            }
            let document_name = request.name.as_ref().unwrap_or(&latest.document_name).clone();
            let kind = settings.validate(ctx, call, &document_name).await?;
            let (number, created_unix_ms) = (latest.number + 1, ctx.clock.unix_ms());
            association.runs_as = RunsAs::authorize(ctx, call, settings.association_dispatch_assume_role.as_deref())?;
            association.latest = Version { number, created_unix_ms, document_name, settings };
            let (association, mut state) = (&stored.record, get_state(ctx, call, id).await?);
            state.record.update(Trigger::new(kind, &association.latest));
            Ok(Change {
                compares: vec![stored.unchanged(), state.unchanged()],
                ops: vec![stored.put()?, state.put()?, put(version_key(scope, id, number), &association.latest)?],
                response: describe(association, &association.latest, &state.record),
            })
        })
        .await
    }
}

/// Names an association by its id, or by the document and the node that it was created with.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Reference {
    association_id: Option<String>,
    name: Option<String>,
    instance_id: Option<String>,
}

impl Reference {
    fn resources(&self) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        match (&self.association_id, &self.name, &self.instance_id) {
            (Some(id), _, _) => Ok(vec![(ASSOCIATION, id)]),
            (None, Some(name), Some(_)) => Ok(vec![(DOCUMENT, name)]),
            _ => Err(AwsError::validation("Specify either AssociationId, or Name and InstanceId.")),
        }
    }

    async fn get(&self, ctx: &Context, call: &Call) -> Result<Versioned<AssociationRecord>, AwsError> {
        let id = match (&self.association_id, &self.name, &self.instance_id) {
            (None, Some(name), Some(instance_id)) => find_by_instance(ctx, call, name, instance_id).await?,
            (id, _, _) => id.clone(),
        };
        ctx.get(call, &id.ok_or_else(|| (ASSOCIATION.not_found)(""))?).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(flatten)]
    association: Reference,
    association_version: Option<String>,
}

pub struct DescribeAssociation;

impl ResourceOperation for DescribeAssociation {
    operation!(DescribeAssociation, DescribeRequest, Access::Read, ASSOCIATION);
    const OTHER_KINDS: &'static [ResourceKind] = &[DOCUMENT];

    fn resources(request: &DescribeRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        request.association.resources()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let association = request.association.get(ctx, call).await?.record;
        let state = get_state(ctx, call, &association.id).await?.record;
        let Some(number) = request.association_version.filter(|version| version != "$LATEST") else {
            return Ok(describe(&association, &association.latest, &state));
        };
        let key = version_key(&call.scope, &association.id, number.parse().unwrap_or(0));
        let missing = || AwsError::client("InvalidAssociationVersion", format!("Version {number} doesn't exist."));
        Ok(describe(&association, &ctx.store().find(call, key).await?.ok_or_else(missing)?.record, &state))
    }
}

pub struct DeleteAssociation;

impl ResourceOperation for DeleteAssociation {
    operation!(DeleteAssociation, Reference, Access::Write, ASSOCIATION);
    const OTHER_KINDS: &'static [ResourceKind] = &[DOCUMENT];

    fn resources(request: &Reference) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        request.resources()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Reference) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let stored = request.get(ctx, call).await?;
            let mut state = get_state(ctx, call, &stored.record.id).await?;
            state.record.is_deleted = true;
            Ok(Change {
                compares: vec![stored.unchanged(), state.unchanged()],
                ops: vec![
                    stored.delete(),
                    state.put()?,
                    delete_prefix(versions_prefix(&call.scope, &stored.record.id)),
                ],
                response: json!({}),
            })
        })
        .await
    }
}

/// Unlike other members, these are in lower case.
#[derive(Deserialize)]
pub struct Filter {
    key: String,
    value: String,
}

impl Filter {
    fn matches(&self, association: &AssociationRecord, state: &State) -> bool {
        let (value, last_run) = (&self.value, state.last_run_unix_ms.map(|unix_ms| unix_ms / 1_000));
        match self.key.as_str() {
            "InstanceId" => state.targets.contains_key(value),
            "Name" => association.latest.document_name == *value,
            "AssociationId" => association.id == *value,
            "AssociationName" => association.latest.settings.association_name.as_ref() == Some(value),
            "AssociationStatusName" => state.status() == value,
            "LastExecutedBefore" => last_run.zip(filter_time(value).ok()).is_some_and(|(run, time)| run < time),
            "LastExecutedAfter" => last_run.zip(filter_time(value).ok()).is_some_and(|(run, time)| run > time),
            // No association targets a resource group.
            _ => false,
        }
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    #[serde(default)]
    association_filter_list: Vec<Filter>,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct ListAssociations;

impl ResourceOperation for ListAssociations {
    operation!(ListAssociations, ListRequest, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: ListRequest) -> Result<Value, AwsError> {
        let filters = &request.association_filter_list;
        for filter in filters.iter().filter(|filter| filter.key.starts_with("LastExecuted")) {
            filter_time(&filter.value)?;
        }
        let (states, prefix) = (all_states(ctx, call).await?, ASSOCIATION.prefix(&call.scope));
        let accepts = |association: &AssociationRecord| {
            states
                .get(&association.id)
                .is_some_and(|state| filters.iter().all(|filter| filter.matches(association, state)))
        };
        let (token, limit) = (request.next_token.as_deref(), PAGING.page_size(request.max_results)?);
        let page =
            list(ctx.store(), call, ListQuery { prefix: &prefix, name_prefix: "", token, limit }, accepts).await?;
        Ok(PAGING.page_response("Associations", page.ok_or_else(|| PAGING.invalid_token())?, |association| {
            let (Version { number, document_name, settings, .. }, state) =
                (association.latest, states.get(&association.id));
            json!({
                "AssociationId": association.id,
                "AssociationName": settings.association_name,
                "AssociationVersion": number.to_string(),
                "Name": document_name,
                "DocumentVersion": settings.document_version,
                "InstanceId": association.instance_id,
                "Targets": settings.targets,
                "ScheduleExpression": settings.schedule_expression,
                "ScheduleOffset": settings.schedule_offset,
                "LastExecutionDate": state.and_then(|state| state.last_run_unix_ms).map(seconds),
                "Overview": state.map(State::overview),
            })
        }))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct VersionsRequest {
    association_id: String,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct ListAssociationVersions;

impl ResourceOperation for ListAssociationVersions {
    operation!(ListAssociationVersions, VersionsRequest, Access::List, ASSOCIATION);

    fn name(request: &VersionsRequest) -> &str {
        &request.association_id
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: VersionsRequest) -> Result<Value, AwsError> {
        let id = ctx.get::<AssociationRecord>(call, &request.association_id).await?.record.id;
        let (prefix, limit) = (versions_prefix(&call.scope, &id), PAGING.page_size(request.max_results)?);
        let query = ListQuery { prefix: &prefix, name_prefix: "", token: request.next_token.as_deref(), limit };
        let page = list(ctx.store(), call, query, |_: &Version| true).await?.ok_or_else(|| PAGING.invalid_token())?;
        Ok(PAGING.page_response("AssociationVersions", page, |version| {
            let mut description = describe_version(&id, &version);
            description["CreatedDate"] = seconds(version.created_unix_ms);
            description.as_object_mut().map(|members| members.remove("AutomationTargetParameterName"));
            description
        }))
    }
}
