//! CreateDocument, UpdateDocument, UpdateDocumentDefaultVersion and DeleteDocument.

use super::content::{Labels, NewVersion, parse_format};
use super::read::describe;
use super::record::{DOCUMENT, DocumentRecord};
use super::{find_version, provided};
use crate::prelude::*;
use breakwater_meta::{Compare, Op, prefix_end};
use breakwater_resources::RequestTags;

const DOCUMENTS_MAX: usize = 500;
const VERSIONS_MAX: usize = 1_000;
/// At AWS, the document with this name configures the logging and encryption of all sessions.
const SESSION_PREFERENCES: &str = "SSM-SessionManagerRunShell";

fn invalid_operation(message: &'static str) -> AwsError {
    AwsError::client("InvalidDocumentOperation", message)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    name: String,
    content: String,
    document_type: Option<String>,
    document_format: Option<String>,
    display_name: Option<String>,
    version_name: Option<String>,
    target_type: Option<String>,
    #[serde(default)]
    tags: Vec<Tag>,
}

pub struct CreateDocument;

impl ResourceOperation for CreateDocument {
    operation!(CreateDocument, CreateRequest, Access::Write, DOCUMENT);
    const TAGS: RequestTags<CreateRequest> = RequestTags::Adds(|request| &request.tags);

    fn name(request: &CreateRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: CreateRequest) -> Result<Value, AwsError> {
        ctx.require_current_format()?;
        let (scope, name) = (&call.scope, &request.name);
        if provided::is_reserved(name) {
            return Err(AwsError::validation("A document's name can't begin with aws, amazon or amzn."));
        }
        if name == SESSION_PREFERENCES {
            return Err(AwsError::validation("Session Manager's preferences are not supported in this Region."));
        }
        let document_type = request.document_type.as_deref().unwrap_or("Command");
        let format = parse_format(request.document_format.as_deref())?;
        let new = NewVersion::read(scope, request.content, format, document_type).await?;
        let labels =
            Labels { name: request.version_name, display_name: request.display_name, target_type: request.target_type };
        let version = new.record(1, ctx.clock.unix_ms(), labels);
        let mut record = DocumentRecord::new(Some(scope.account.clone()), name, document_type, &version);
        record.tags = API.new_tags_of(call, &request.tags)?;
        ctx.commit(call, || async {
            let existing = ctx.all::<DocumentRecord>(call).await?;
            if existing.iter().any(|other| other.name == *name) {
                return Err((DOCUMENT.already_exists)(name));
            }
            if existing.len() >= DOCUMENTS_MAX {
                let message = format!("You can have at most {DOCUMENTS_MAX} active SSM documents.");
                return Err(AwsError::client("DocumentLimitExceeded", message));
            }
            let key = DOCUMENT.key(scope, name);
            Ok(Change {
                compares: vec![Compare::Absent(key.clone())],
                ops: vec![put(key, &record)?, put(record.version_key(scope, 1), &version)?],
                response: json!({"DocumentDescription": describe(scope, &record, &version, &new.document)}),
            })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpdateRequest {
    name: String,
    content: String,
    document_version: Option<String>,
    document_format: Option<String>,
    display_name: Option<String>,
    version_name: Option<String>,
    target_type: Option<String>,
}

pub struct UpdateDocument;

impl ResourceOperation for UpdateDocument {
    operation!(UpdateDocument, UpdateRequest, Access::Write, DOCUMENT);

    fn name(request: &UpdateRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: UpdateRequest) -> Result<Value, AwsError> {
        let (scope, format) = (&call.scope, parse_format(request.document_format.as_deref())?);
        ctx.commit(call, || async {
            let mut stored = ctx.get::<DocumentRecord>(call, &request.name).await?;
            let record = &mut stored.record;
            let base = record.select(&scope.account, request.document_version.as_deref().or(Some("$LATEST")), None)?;
            if base != record.latest() {
                return Err(AwsError::client("InvalidDocumentVersion", "Only the latest version can be updated."));
            }
            let new = NewVersion::read(scope, request.content.clone(), format, &record.document_type).await?;
            let latest = find_version(ctx, scope, record, base).await?;
            let previous = latest.summary;
            let labels = Labels {
                name: request.version_name.clone(),
                display_name: request.display_name.clone().or(previous.display_name.clone()),
                target_type: request.target_type.clone().or(previous.target_type.clone()),
            };
            if (&latest.content, previous.format) == (&request.content, format)
                && (&labels.display_name, &labels.target_type) == (&previous.display_name, &previous.target_type)
                && (labels.name.is_none() || labels.name == previous.name)
            {
                let message = "The content is the same as that of the latest version. Change it and try again.";
                return Err(AwsError::client("DuplicateDocumentContent", message));
            }
            if labels.name.as_ref().is_some_and(|name| record.number_of(name).is_some()) {
                let message = "The version name has already been used in this document.";
                return Err(AwsError::client("DuplicateDocumentVersionName", message));
            }
            if record.versions.len() >= VERSIONS_MAX {
                let message =
                    format!("A document can have at most {VERSIONS_MAX} versions. Delete some and try again.");
                return Err(AwsError::client("DocumentVersionLimitExceeded", message));
            }
            let number = record.next_number;
            let version = new.record(number, ctx.clock.unix_ms(), labels);
            record.versions.insert(number, version.summary.name.clone());
            record.next_number += 1;
            let response = json!({"DocumentDescription": describe(scope, record, &version, &new.document)});
            let put_version = put(record.version_key(scope, number), &version)?;
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?, put_version], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DefaultVersionRequest {
    name: String,
    document_version: String,
}

pub struct UpdateDocumentDefaultVersion;

impl ResourceOperation for UpdateDocumentDefaultVersion {
    operation!(UpdateDocumentDefaultVersion, DefaultVersionRequest, Access::Write, DOCUMENT);

    fn name(request: &DefaultVersionRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DefaultVersionRequest) -> Result<Value, AwsError> {
        ctx.commit(call, || async {
            let mut stored = ctx.get::<DocumentRecord>(call, &request.name).await?;
            let number = stored.record.select(&call.scope.account, Some(&request.document_version), None)?;
            stored.record.default = find_version(ctx, &call.scope, &stored.record, number).await?.summary;
            let mut description = json!({"Name": request.name, "DefaultVersion": number.to_string()});
            if let Some(name) = &stored.record.default.name {
                description["DefaultVersionName"] = name.as_str().into();
            }
            let response = json!({"Description": description});
            Ok(Change { compares: vec![stored.unchanged()], ops: vec![stored.put()?], response })
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    name: String,
    document_version: Option<String>,
    version_name: Option<String>,
}

pub struct DeleteDocument;

impl ResourceOperation for DeleteDocument {
    operation!(DeleteDocument, DeleteRequest, Access::Write, DOCUMENT);

    fn name(request: &DeleteRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DeleteRequest) -> Result<Value, AwsError> {
        let (scope, version, version_name) =
            (&call.scope, request.document_version.as_deref(), request.version_name.as_deref());
        ctx.commit(call, || async {
            let mut stored = ctx.get::<DocumentRecord>(call, &request.name).await?;
            let ops = if version.is_some() || version_name.is_some() {
                let number = stored.record.select(&scope.account, version, version_name)?;
                if number == stored.record.default.number {
                    return Err(invalid_operation("The default version of a document can't be deleted."));
                }
                stored.record.versions.remove(&number);
                vec![stored.put()?, Op::Delete { key: stored.record.version_key(scope, number) }]
            } else if stored.record.shares.is_empty() {
                let start = stored.record.versions_prefix(scope);
                vec![stored.delete(), Op::DeleteRange { end: prefix_end(&start), start }]
            } else {
                return Err(invalid_operation("The document is shared. Stop sharing it before you delete it."));
            };
            Ok(Change { compares: vec![stored.unchanged()], ops, response: json!({}) })
        })
        .await
    }
}
