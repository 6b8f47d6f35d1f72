//! DescribeDocument and GetDocument.

use super::content::{format_name, parse_format};
use super::record::{DOCUMENT, DocumentRecord, VersionRecord, VersionSummary};
use super::{find_document, find_version};
use crate::prelude::*;
use breakwater_documents::Document;

/// Adds the members that have a value.
fn extend(mut description: Value, members: Value) -> Value {
    if let (Some(description), Value::Object(members)) = (description.as_object_mut(), members) {
        description.extend(members.into_iter().filter(|(_, value)| !value.is_null()));
    }
    description
}

/// The members that all responses about a version have.
pub fn describe_version(scope: &Scope, record: &DocumentRecord, version: &VersionSummary, more: Value) -> Value {
    let common = json!({
        "Name": record.name_for(scope),
        "DocumentVersion": version.number.to_string(),
        "VersionName": version.name,
        "DisplayName": version.display_name,
        "CreatedDate": seconds(version.created_unix_ms),
        "DocumentFormat": format_name(version.format),
    });
    extend(extend(json!({}), common), more)
}

/// A `DocumentIdentifier`. Only the owner sees the tags.
pub fn identify(scope: &Scope, record: &DocumentRecord, version: &VersionSummary) -> Value {
    let is_own = record.owner.as_ref() == Some(&scope.account);
    let members = json!({
        "Owner": record.owner.as_ref().map_or("Amazon", |owner| owner.as_str()),
        "PlatformTypes": version.platforms,
        "DocumentType": record.document_type,
        "SchemaVersion": version.schema_version,
        "TargetType": version.target_type,
        "Tags": API.describe_tags(record.tags.iter().filter(|_| is_own)),
    });
    describe_version(scope, record, version, members)
}

/// A `DocumentDescription`.
pub fn describe(scope: &Scope, record: &DocumentRecord, version: &VersionRecord, document: &Document) -> Value {
    let parameters = document.parameters.iter().map(|parameter| {
        let default =
            parameter.default.as_ref().map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned));
        let optional = json!({"Description": parameter.description, "DefaultValue": default});
        extend(json!({"Name": parameter.name, "Type": parameter.type_name}), optional)
    });
    let members = json!({
        "Hash": version.hash,
        "HashType": "Sha256",
        "Status": "Active",
        "Description": document.body["description"].as_str(),
        "Parameters": Some(parameters.collect::<Vec<_>>()).filter(|all| !all.is_empty()),
        "LatestVersion": record.latest().to_string(),
        "DefaultVersion": record.default.number.to_string(),
    });
    extend(identify(scope, record, &version.summary), members)
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DescribeRequest {
    name: String,
    document_version: Option<String>,
    version_name: Option<String>,
}

pub struct DescribeDocument;

impl ResourceOperation for DescribeDocument {
    operation!(DescribeDocument, DescribeRequest, Access::Read, DOCUMENT);

    fn name(request: &DescribeRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: DescribeRequest) -> Result<Value, AwsError> {
        let scope = &call.scope;
        let record = find_document(ctx, scope, &request.name).await?;
        let number =
            record.select(&scope.account, request.document_version.as_deref(), request.version_name.as_deref())?;
        let version = find_version(ctx, scope, &record, number).await?;
        Ok(json!({"Document": describe(scope, &record, &version, &version.load(scope).await?)}))
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct GetRequest {
    name: String,
    document_version: Option<String>,
    version_name: Option<String>,
    document_format: Option<String>,
}

pub struct GetDocument;

impl ResourceOperation for GetDocument {
    operation!(GetDocument, GetRequest, Access::Read, DOCUMENT);

    fn name(request: &GetRequest) -> &str {
        &request.name
    }

    async fn handle(ctx: &Arc<Context>, call: &Call, request: GetRequest) -> Result<Value, AwsError> {
        let (scope, format) = (&call.scope, parse_format(request.document_format.as_deref())?);
        let record = find_document(ctx, scope, &request.name).await?;
        let number =
            record.select(&scope.account, request.document_version.as_deref(), request.version_name.as_deref())?;
        let version = find_version(ctx, scope, &record, number).await?;
        let content = if format == version.summary.format {
            version.content
        } else {
            let document = version.load(scope).await?;
            evaluate(&super::EVALUATOR, scope, move |_| document.to_text(format)).await?
        };
        let members = json!({
            "Content": content,
            "DocumentFormat": format_name(format),
            "DocumentType": record.document_type,
            "Status": "Active",
        });
        Ok(describe_version(scope, &record, &version.summary, members))
    }
}
