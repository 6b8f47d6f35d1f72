//! The operations on application versions.

use crate::account::VERSIONS_MAX;
use crate::applications::{self, APPLICATION, Application};
use crate::bundles::{self, Reader};
use crate::environment_queries::{self, EnvironmentSummary};
use crate::errors::{invalid, invalid_combination};
use crate::events::{Severity, Subject};
use crate::instance_protocol::Object;
use crate::names::{self, NestedName};
use crate::{API, Context, lifecycle};
use breakwater_aws::{Access, Arn, AwsError, Call};
use breakwater_meta::Compare;
use breakwater_resources::{
    Change, Client, Record, RequestTags, ResourceKind, ResourceOperation, ServiceContext, Tag, Tagged, Tags, Versioned,
    operation, put, seconds,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::sync::Arc;

const CREATE_APPLICATION: &str = "elasticbeanstalk:CreateApplication";

pub const VERSION: ResourceKind = ResourceKind {
    not_found: |path| {
        let label = path.split_once('/').map_or(path, |(_, label)| label);
        invalid(format!("No Application Version named '{label}' found."))
    },
    ..names::kind::<Version>("applicationversion")
};

/// AWS returns these in capitals, unlike its model, and `eb` depends on that.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub enum Status {
    Unprocessed,
    Processed,
    Failed,
}

#[derive(Serialize, Deserialize)]
pub struct Version {
    /// `APPLICATION/LABEL`.
    path: String,
    pub application: String,
    pub label: String,
    description: Option<String>,
    /// None for the sample application.
    pub source: Option<Object>,
    pub status: Status,
    pub created_unix_ms: i64,
    updated_unix_ms: i64,
    tags: Tags,
}

impl Record for Version {
    const KIND: ResourceKind = VERSION;

    fn name(&self) -> &str {
        &self.path
    }
}

impl Tagged for Version {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

impl Version {
    pub fn check_deployable(&self) -> Result<(), AwsError> {
        match self.status {
            Status::Failed => {
                Err(invalid(format!("Application Version '{}' failed to process: see its events.", self.label)))
            }
            Status::Unprocessed | Status::Processed => Ok(()),
        }
    }

    pub fn is_used_by(&self, environment: &EnvironmentSummary) -> bool {
        let has_label = environment.version_labels.contains(&self.label);
        environment.application == self.application && has_label && !environment.is_terminating
    }

    pub fn subject(&self, call: &Call) -> Subject {
        Subject { version_label: Some(self.label.clone()), ..Subject::of_application(call, &self.application) }
    }

    fn describe(&self, call: &Call) -> Value {
        json!({
            "ApplicationVersionArn": VERSION.arn(&call.scope, &self.path).as_str(),
            "ApplicationName": self.application,
            "VersionLabel": self.label,
            "Description": self.description,
            "SourceBundle": self.source.as_ref().map(|source| json!({"S3Bucket": source.bucket, "S3Key": source.key})),
            "DateCreated": seconds(self.created_unix_ms),
            "DateUpdated": seconds(self.updated_unix_ms),
            "Status": self.status,
        })
    }
}

pub async fn get(ctx: &Context, call: &Call, application: &str, label: &str) -> Result<Versioned<Version>, AwsError> {
    ctx.get(call, &names::nested(application, label)).await
}

/// Returns an application's versions, the newest first.
pub async fn of_application(ctx: &Context, call: &Call, application: &str) -> Result<Vec<Version>, AwsError> {
    let prefix = VERSION.key(&call.scope, &names::nested(application, ""));
    let mut versions: Vec<Version> = ctx.store().all(call, &prefix).await?;
    versions.sort_by_key(|version| Reverse(version.created_unix_ms));
    Ok(versions)
}

pub async fn delete_source(client: &Client, Object { bucket, key }: &Object) -> Result<(), AwsError> {
    client.call::<Value>("s3", "DeleteObject", json!({"Bucket": bucket, "Key": key})).await.map(|_| ())
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SourceBundle {
    s3_bucket: Option<String>,
    s3_key: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    application_name: String,
    version_label: String,
    description: Option<String>,
    #[serde(default)]
    source_bundle: SourceBundle,
    #[serde(default)]
    auto_create_application: bool,
    #[serde(default)]
    process: bool,
    #[serde(default)]
    tags: Vec<Tag>,
    #[serde(skip)]
    path: NestedName,
}

impl CreateRequest {
    fn source(&self) -> Result<Option<Object>, AwsError> {
        let given = |member: &Option<String>| member.clone().filter(|text| !text.is_empty());
        match (given(&self.source_bundle.s3_bucket), given(&self.source_bundle.s3_key)) {
            (Some(bucket), Some(key)) => Ok(Some(Object { bucket, key })),
            (None, None) => Ok(None),
            _ => Err(invalid_combination("Both S3 bucket and key must be specified.".to_owned())),
        }
    }

    /// Fails if the caller can't read the bundle. Returns the reason why its processing failed, if it did.
    async fn check_source(&self, ctx: &Context, call: &Call) -> Result<Option<String>, AwsError> {
        let (Some(source), reader) = (self.source()?, Reader::caller(call)) else { return Ok(None) };
        bundles::head(ctx, &reader, &source).await?;
        if !self.process {
            return Ok(None);
        }
        match bundles::read(ctx, &call.scope, &reader, &source).await {
            Ok(_) => Ok(None),
            Err(error) if error.status < 500 => Ok(Some(error.message.into_owned())),
            Err(error) => Err(error),
        }
    }

    async fn plan(&self, ctx: &Context, call: &Call, failure: Option<&str>) -> Result<Change<Value>, AwsError> {
        let (name, label, mut ops) = (&self.application_name, &self.version_label, Vec::new());
        let application = match ctx.find::<Application>(call, name).await? {
            Some(application) => application,
            None if self.auto_create_application => {
                ops.push(applications::creation_event(ctx, call, name)?);
                applications::new(ctx, call, name).await?
            }
            None => return Err((APPLICATION.not_found)(name)),
        };
        let (existing, path) = (ctx.all::<Version>(call).await?, names::nested(name, label));
        if existing.iter().any(|version| version.path == path) {
            return Err(invalid(format!("Application Version {label} already exists.")));
        }
        if existing.len() >= VERSIONS_MAX {
            let message = format!("You cannot have more than {VERSIONS_MAX} Application Versions.");
            return Err(AwsError::client("TooManyApplicationVersionsException", message));
        }
        // The order of creation decides which versions expire, so no two of an application have the same time.
        let siblings = existing.iter().filter(|version| version.application == *name);
        let created_unix_ms = siblings.map(|version| version.created_unix_ms + 1).fold(ctx.now_ms(), i64::max);
        let version = Version {
            path,
            application: name.clone(),
            label: label.clone(),
            description: self.description.clone(),
            source: self.source()?,
            status: match (self.process, failure) {
                (false, _) => Status::Unprocessed,
                (true, None) => Status::Processed,
                (true, Some(_)) => Status::Failed,
            },
            created_unix_ms,
            updated_unix_ms: created_unix_ms,
            tags: API.new_tags(&self.tags)?,
        };
        let (key, subject) = (VERSION.key(&call.scope, &version.path), version.subject(call));
        let message = format!("Created new Application Version ({name}): {label}");
        ops.extend([application.put()?, put(key.clone(), &version)?]);
        ops.push(ctx.event(&call.scope, &subject, Severity::Info, message)?);
        ops.extend(failure.map(|reason| ctx.event(&call.scope, &subject, Severity::Error, reason)).transpose()?);
        let response = json!({"ApplicationVersion": version.describe(call)});
        Ok(Change { compares: vec![application.unchanged(), Compare::Absent(key)], ops, response })
    }
}

pub struct CreateApplicationVersion;

impl ResourceOperation for CreateApplicationVersion {
    operation!(CreateApplicationVersion, CreateRequest, Access::Write, VERSION);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);
    const FURTHER_ACTIONS: &'static [&'static str] = &[CREATE_APPLICATION];

    fn resources(request: &CreateRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        let path = request.path.of(&request.application_name, &request.version_label);
        Ok(vec![(VERSION, path), (APPLICATION, &request.application_name)])
    }

    fn further_grants(call: &Call, request: &CreateRequest) -> Vec<(&'static str, Arn)> {
        let grant = || (CREATE_APPLICATION, APPLICATION.arn(&call.scope, &request.application_name));
        request.auto_create_application.then(grant).into_iter().collect()
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        names::check("VersionLabel", &request.version_label)?;
        let failure = request.check_source(ctx, call).await?;
        let response = ctx.commit(call, || request.plan(ctx, call, failure.as_deref())).await?;
        let application = request.application_name.as_str();
        if let Err(error) = lifecycle::apply(ctx, call, application, &request.version_label).await {
            tracing::warn!(application, %error, "failed to delete expired versions, will retry with the next version");
        }
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    application_name: Option<String>,
    #[serde(default)]
    version_labels: Vec<String>,
    max_records: Option<usize>,
    next_token: Option<String>,
    #[serde(skip)]
    paths: std::sync::OnceLock<Vec<String>>,
}

pub struct DescribeApplicationVersions;

impl ResourceOperation for DescribeApplicationVersions {
    operation!(DescribeApplicationVersions, DescribeRequest, Access::List, VERSION);

    fn resources(request: &DescribeRequest) -> Result<Vec<(ResourceKind, &str)>, AwsError> {
        let application = request.application_name.as_deref().unwrap_or("*");
        let labels = request.version_labels.iter().map(String::as_str);
        let labels = labels.chain(request.version_labels.is_empty().then_some("*"));
        let paths = request.paths.get_or_init(|| labels.map(|label| names::nested(application, label)).collect());
        Ok(paths.iter().map(|path| (VERSION, path.as_str())).collect())
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let mut versions = match &request.application_name {
            Some(application) => of_application(ctx, call, application).await?,
            None => ctx.all(call).await?,
        };
        versions.retain(|version| request.version_labels.is_empty() || request.version_labels.contains(&version.label));
        let newest_first =
            |version: Version| (format!("{}/{}", i64::MAX - version.created_unix_ms, version.path), version);
        let versions = versions.into_iter().map(newest_first).collect();
        let page = API.page(versions, request.next_token.as_deref(), request.max_records)?;
        Ok(API.page_response("ApplicationVersions", page, |version| version.describe(call)))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateRequest {
    application_name: String,
    version_label: String,
    description: Option<String>,
    #[serde(skip)]
    path: NestedName,
}

pub struct UpdateApplicationVersion;

impl ResourceOperation for UpdateApplicationVersion {
    operation!(UpdateApplicationVersion, UpdateRequest, Access::Write, VERSION);

    fn name(request: &UpdateRequest) -> &str {
        request.path.of(&request.application_name, &request.version_label)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UpdateRequest) -> Result<Value, AwsError> {
        let change = |version: &mut Version| {
            version.description = request.description.clone().or(version.description.take());
            version.updated_unix_ms = ctx.now_ms();
            Ok(json!({"ApplicationVersion": version.describe(call)}))
        };
        ctx.update(call, Self::name(&request), change).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    application_name: String,
    version_label: String,
    #[serde(default)]
    delete_source_bundle: bool,
    #[serde(skip)]
    path: NestedName,
}

pub struct DeleteApplicationVersion;

impl ResourceOperation for DeleteApplicationVersion {
    operation!(DeleteApplicationVersion, DeleteRequest, Access::Write, VERSION);

    fn name(request: &DeleteRequest) -> &str {
        request.path.of(&request.application_name, &request.version_label)
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let (name, label) = (&request.application_name, &request.version_label);
        let deleted_source = parking_lot::Mutex::new(None);
        let plan = || async {
            let application = applications::get(ctx, call, name).await?;
            let version = get(ctx, call, name, label).await?;
            let environments = environment_queries::live(ctx, call).await?;
            if let Some(user) = environments.iter().find(|environment| version.record.is_used_by(environment)) {
                let user = &user.name;
                return Err(invalid(format!(
                    "Unable to delete application version {label}: environment {user} uses it."
                )));
            }
            *deleted_source.lock() = version.record.source.clone().filter(|_| request.delete_source_bundle);
            let message = format!("Deleted Application Version ({name}): {label}");
            let event = ctx.event(&call.scope, &version.record.subject(call), Severity::Info, message)?;
            let compares = vec![application.unchanged(), version.unchanged()];
            Ok(Change { compares, ops: vec![application.put()?, version.delete(), event], response: json!({}) })
        };
        let response = ctx.commit(call, plan).await?;
        if let Some(source) = deleted_source.into_inner() {
            delete_source(&ctx.clients.as_caller(call), &source).await.map_err(|error| {
                let message = format!("The version was deleted, but its source bundle was not: {}", error.message);
                AwsError::client("SourceBundleDeletionFailure", message)
            })?;
        }
        Ok(response)
    }
}
