//! Documents: those of accounts, and those that AWS provides.

mod content;
mod list;
mod provided;
mod read;
mod record;
mod sharing;
mod write;

pub use record::{DOCUMENT, DocumentRecord, locate};

use crate::prelude::*;
use breakwater_documents::{Bound, Document, Format, Given, Stored};
use breakwater_meta::records::from_stored;
use breakwater_resources::{Api, Client, Evaluator, Paging};
use record::{VersionRecord, invalid_version, parse_name};
use serde::de::DeserializeOwned;
use std::time::Duration;
use tokio::time::Instant;

const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// GetParameters takes this many names.
const NAMES_PER_CALL: usize = 10;
const STORED_NAMES_MAX: usize = 100;
/// Reads a document, or checks and inserts its parameters.
pub const EVALUATOR: Evaluator = Evaluator::new("ssm.document");

pub const OPERATIONS: &[OperationEntry<Context>] = &[
    resource_entry::<write::CreateDocument>().refuses(&["Attachments", "Requires"], API.invalid),
    // Force concerns only a type of document that we don't have.
    resource_entry::<write::DeleteDocument>().ignores(&["Force"]),
    resource_entry::<read::DescribeDocument>(),
    resource_entry::<sharing::DescribeDocumentPermission>().ignores(&["PermissionType"]),
    resource_entry::<read::GetDocument>(),
    resource_entry::<list::ListDocumentVersions>(),
    resource_entry::<list::ListDocuments>(),
    resource_entry::<sharing::ModifyDocumentPermission>().ignores(&["PermissionType"]),
    resource_entry::<write::UpdateDocument>().refuses(&["Attachments"], API.invalid),
    resource_entry::<write::UpdateDocumentDefaultVersion>(),
];

/// These operations have their own error for a token.
const PAGING: Api =
    Api { paging: Paging { size_max: 50, invalid_token_code: Some("InvalidNextToken"), ..Paging::DEFAULT }, ..API };

/// Tasks read documents too, so there may be no call whose deadline applies.
async fn read_record<T: DeserializeOwned>(ctx: &Context, key: &[u8]) -> Result<Option<T>, AwsError> {
    let entry = ctx.meta.get(key, Instant::now() + READ_TIMEOUT).await.map_err(AwsError::unavailable)?;
    entry.map(|entry| from_stored(&entry.value).map_err(AwsError::internal)).transpose()
}

/// Returns a document that the account may use: its own, one of AWS's, or a shared one.
async fn find_document(ctx: &Context, scope: &Scope, name_or_arn: &str) -> Result<DocumentRecord, AwsError> {
    let record: Option<DocumentRecord> = match parse_name(scope, name_or_arn) {
        (Some(owner), name) => read_record(ctx, &DOCUMENT.key(&owner, name)).await?,
        (None, name) => provided::find(name).map(|(record, _)| record.clone()),
    };
    record.filter(|record| record.access(&scope.account).is_some()).ok_or_else(|| (DOCUMENT.not_found)(name_or_arn))
}

async fn find_version(
    ctx: &Context,
    scope: &Scope,
    record: &DocumentRecord,
    number: u32,
) -> Result<VersionRecord, AwsError> {
    let version = match record.owner {
        Some(_) => read_record(ctx, &record.version_key(scope, number)).await?,
        None => provided::find(&record.name).map(|(_, version)| version.clone()),
    };
    version.ok_or_else(invalid_version)
}

/// One version of a document. Whatever runs it for long stores `content` and `format`, since it may be deleted.
pub struct Resolved {
    /// The ARN, if it is another account's.
    pub name: String,
    /// A number, as `1`.
    pub version: String,
    /// As `Command` or `Automation`.
    pub document_type: String,
    pub content: String,
    pub format: Format,
    /// SHA-256, in hexadecimal.
    pub hash: String,
    pub document: Document,
}

/// `version` is a number, `$DEFAULT` (as None is) or `$LATEST`. Fails with InvalidDocument or InvalidDocumentVersion.
pub async fn resolve(ctx: &Context, scope: &Scope, name: &str, version: Option<&str>) -> Result<Resolved, AwsError> {
    let record = find_document(ctx, scope, name).await?;
    let number = record.select(&scope.account, version.filter(|version| !version.is_empty()), None)?;
    let version = find_version(ctx, scope, &record, number).await?;
    Ok(Resolved {
        name: record.name_for(scope),
        version: number.to_string(),
        document_type: record.document_type,
        document: version.load(scope).await?,
        content: version.content,
        format: version.summary.format,
        hash: version.hash,
    })
}

/// Binds a document's parameters. `{{ssm:name}}` is read with the client's permissions, and never from a SecureString.
/// `invalid` is the operation's error for wrong parameters.
pub async fn bind(
    client: &Client,
    scope: &Scope,
    document: &Document,
    given: &Given,
    invalid: fn(String) -> AwsError,
) -> Result<(Bound, Stored), AwsError> {
    let names = document.stored_names(given);
    if names.len() > STORED_NAMES_MAX {
        return Err(invalid(format!("A document can refer to at most {STORED_NAMES_MAX} values in Parameter Store.")));
    }
    let mut stored = Stored::new();
    for names in names.chunks(NAMES_PER_CALL) {
        let response: Value = client.call("ssm", "GetParameters", json!({"Names": names})).await?;
        let missing = response["InvalidParameters"].as_array().and_then(|missing| missing.first()?.as_str());
        if let Some(name) = missing {
            return Err(invalid(format!("The parameter {name} does not exist in Parameter Store.")));
        }
        for parameter in response["Parameters"].as_array().into_iter().flatten() {
            let text = |member: &str| parameter[member].as_str().unwrap_or_default();
            if text("Type") == "SecureString" {
                return Err(invalid(format!(
                    "Documents can't refer to SecureString parameters, as {} is.",
                    text("Name")
                )));
            }
            let spellings = [text("Name"), text("ARN")].map(|id| format!("{id}{}", text("Selector")));
            let is_it =
                |name: &&String| spellings.iter().any(|id| id.trim_start_matches('/') == name.trim_start_matches('/'));
            // `name` and `/name` are one parameter, unless an earlier release stored both.
            for name in names.iter().filter(is_it) {
                if spellings.contains(name) || !stored.contains_key(name) {
                    stored.insert(name.clone(), text("Value").to_owned());
                }
            }
        }
    }
    let document = document.clone();
    let given = given.clone();
    let bind = move |_: &_| Ok((document.bind(&given, &stored).map_err(|e| invalid(e.0))?, stored));
    evaluate(&EVALUATOR, scope, bind).await?
}
