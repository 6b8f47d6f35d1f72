//! CreateApplication, DescribeApplications, UpdateApplication and DeleteApplication.

use crate::account::APPLICATIONS_MAX;
use crate::errors::invalid;
use crate::events::{Severity, Subject};
use crate::lifecycle::{self, Lifecycle, LifecycleRequest};
use crate::templates::{TEMPLATE, Template};
use crate::versions::{self, VERSION};
use crate::{API, Context, environment_queries, names};
use breakwater_aws::{Access, Arn, AwsError, Call, ConditionKeys};
use breakwater_meta::{Op, prefix_end};
use breakwater_resources::{
    Change, Record, RequestTags, ResourceKind, ResourceOperation, ServiceContext, Tag, Tagged, Tags, Versioned,
    operation, seconds,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::sync::Arc;

pub const APPLICATION: ResourceKind = ResourceKind {
    not_found: |name| invalid(format!("No Application named '{name}' found.")),
    already_exists: |name| invalid(format!("Application {name} already exists.")),
    ..names::kind::<Application>("application")
};

#[derive(Serialize, Deserialize)]
pub struct Application {
    pub name: String,
    description: Option<String>,
    created_unix_ms: i64,
    pub updated_unix_ms: i64,
    pub lifecycle: Lifecycle,
    tags: Tags,
}

impl Record for Application {
    const KIND: ResourceKind = APPLICATION;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for Application {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

pub async fn get(ctx: &Context, call: &Call, name: &str) -> Result<Versioned<Application>, AwsError> {
    ctx.get(call, name).await
}

/// Returns an application that isn't stored yet. Its revision is 0, so `unchanged` holds while the name is free.
pub async fn new(ctx: &Context, call: &Call, name: &str) -> Result<Versioned<Application>, AwsError> {
    ctx.require_current_format()?;
    names::check("ApplicationName", name)?;
    let existing = ctx.all::<Application>(call).await?;
    if existing.iter().any(|application| application.name == name) {
        return Err((APPLICATION.already_exists)(name));
    }
    if existing.len() >= APPLICATIONS_MAX {
        let message = format!("You cannot have more than {APPLICATIONS_MAX} Applications.");
        return Err(AwsError::client("TooManyApplicationsException", message));
    }
    let now_unix_ms = ctx.now_ms();
    let record = Application {
        name: name.to_owned(),
        description: None,
        created_unix_ms: now_unix_ms,
        updated_unix_ms: now_unix_ms,
        lifecycle: Lifecycle::default(),
        tags: Tags::new(),
    };
    Ok(Versioned { key: APPLICATION.key(&call.scope, name), revision: 0, record })
}

pub fn creation_event(ctx: &Context, call: &Call, name: &str) -> Result<Op, AwsError> {
    ctx.event(
        &call.scope,
        &Subject::of_application(call, name),
        Severity::Info,
        format!("Created new Application: {name}"),
    )
}

async fn describe(ctx: &Context, call: &Call, application: &Application) -> Result<Value, AwsError> {
    let name = &application.name;
    let versions = versions::of_application(ctx, call, name).await?;
    let templates: Vec<Template> = ctx.store().all(call, &TEMPLATE.key(&call.scope, &names::nested(name, ""))).await?;
    Ok(json!({
        "ApplicationArn": APPLICATION.arn(&call.scope, name).as_str(),
        "ApplicationName": name,
        "Description": application.description,
        "DateCreated": seconds(application.created_unix_ms),
        "DateUpdated": seconds(application.updated_unix_ms),
        "Versions": versions.iter().map(|version| &version.label).collect::<Vec<_>>(),
        "ConfigurationTemplates": templates.iter().map(|template| &template.name).collect::<Vec<_>>(),
        "ResourceLifecycleConfig": application.lifecycle.describe(),
    }))
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    application_name: String,
    description: Option<String>,
    #[serde(default)]
    resource_lifecycle_config: LifecycleRequest,
    #[serde(default)]
    tags: Vec<Tag>,
}

pub struct CreateApplication;

impl ResourceOperation for CreateApplication {
    operation!(CreateApplication, CreateRequest, Access::Write, APPLICATION);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);
    const CONDITION_KEYS: &'static [&'static str] = &[lifecycle::PASSED_TO_SERVICE];
    const FURTHER_ACTIONS: &'static [&'static str] = &[lifecycle::PASS_ROLE];

    fn name(request: &CreateRequest) -> &str {
        &request.application_name
    }

    fn conditions(request: &CreateRequest, keys: &mut ConditionKeys) {
        request.resource_lifecycle_config.conditions(keys);
    }

    fn further_grants(_call: &Call, request: &CreateRequest) -> Vec<(&'static str, Arn)> {
        request.resource_lifecycle_config.grants()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let mut application = new(ctx, call, &request.application_name).await?;
            application.record.description = request.description.clone();
            application.record.tags = API.new_tags(&request.tags)?;
            application.record.lifecycle.update(call, &request.resource_lifecycle_config)?;
            let response = json!({"Application": describe(ctx, call, &application.record).await?});
            let ops = vec![application.put()?, creation_event(ctx, call, &request.application_name)?];
            Ok(Change { compares: vec![application.unchanged()], ops, response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    #[serde(default)]
    application_names: Vec<String>,
}

pub struct DescribeApplications;

impl ResourceOperation for DescribeApplications {
    operation!(DescribeApplications, DescribeRequest, Access::List, APPLICATION);

    fn resources(request: &DescribeRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        let names = request.application_names.iter().map(String::as_str);
        let all = request.application_names.is_empty().then_some("*");
        Ok(names.chain(all).map(|name| (APPLICATION, name)).collect())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let (names, mut described) = (request.application_names, Vec::new());
        for application in ctx.all::<Application>(call).await? {
            if names.is_empty() || names.contains(&application.name) {
                described.push(describe(ctx, call, &application).await?);
            }
        }
        Ok(json!({"Applications": described}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateRequest {
    application_name: String,
    description: Option<String>,
}

pub struct UpdateApplication;

impl ResourceOperation for UpdateApplication {
    operation!(UpdateApplication, UpdateRequest, Access::Write, APPLICATION);

    fn name(request: &UpdateRequest) -> &str {
        &request.application_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UpdateRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let mut application = get(ctx, call, &request.application_name).await?;
            application.record.description = request.description.clone().or(application.record.description.take());
            application.record.updated_unix_ms = ctx.now_ms();
            let response = json!({"Application": describe(ctx, call, &application.record).await?});
            Ok(Change { compares: vec![application.unchanged()], ops: vec![application.put()?], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    application_name: String,
    #[serde(default)]
    terminate_env_by_force: bool,
}

pub struct DeleteApplication;

impl ResourceOperation for DeleteApplication {
    operation!(DeleteApplication, DeleteRequest, Access::Write, APPLICATION);

    fn name(request: &DeleteRequest) -> &str {
        &request.application_name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let name = &request.application_name;
        ctx.commit(call, || async {
            let application = get(ctx, call, name).await?;
            let mut running = environment_queries::live(ctx, call).await?;
            running.retain(|environment| environment.application == *name && !environment.is_terminating);
            if !request.terminate_env_by_force && !running.is_empty() {
                let names: Vec<_> = running.iter().map(|environment| environment.name.as_str()).collect();
                let names = names.join(", ");
                return Err(invalid(format!(
                    "Unable to delete application {name}: it has running environments: {names}."
                )));
            }
            for environment in running {
                let input = json!({"EnvironmentId": environment.id});
                ctx.clients.as_caller(call).call::<Value>(API.name, "TerminateEnvironment", input).await?;
            }
            let subject = Subject::of_application(call, name);
            let event =
                ctx.event(&call.scope, &subject, Severity::Info, "The application has been deleted successfully.")?;
            let mut ops = vec![application.delete(), event];
            for kind in [VERSION, TEMPLATE] {
                let start = kind.key(&call.scope, &names::nested(name, ""));
                ops.push(Op::DeleteRange { end: prefix_end(&start), start });
            }
            Ok(Change { compares: vec![application.unchanged()], ops, response: json!({}) })
        })
        .await
    }
}
