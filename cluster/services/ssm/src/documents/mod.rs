//! Documents: those of accounts, and those that AWS provides.

use crate::prelude::*;

pub const OPERATIONS: &[OperationEntry<Context>] = &[];

/// Its name may be that of one of AWS's documents, or the ARN of a shared one. `format_arn` knows all three.
pub const DOCUMENT: ResourceKind = ResourceKind::untagged(&API, "document");

/// One version of a document. Whatever runs it for long stores `content` and `format`, since it may be deleted.
pub struct Resolved {
    pub name: String,
    /// A number, as `1`.
    pub version: String,
    /// As `Command` or `Automation`.
    pub document_type: String,
    pub content: String,
    pub format: breakwater_documents::Format,
    /// SHA-256, in hexadecimal.
    pub hash: String,
    pub document: breakwater_documents::Document,
}

/// `version` is a number, `$DEFAULT` (as None is) or `$LATEST`. Fails with InvalidDocument or InvalidDocumentVersion.
pub async fn resolve(
    _ctx: &Context,
    _scope: &Scope,
    _name: &str,
    _version: Option<&str>,
) -> Result<Resolved, AwsError> {
    todo!()
}

/// Binds a document's parameters. `{{ssm:name}}` is read with the client's permissions, and never from a SecureString.
/// `invalid` is the operation's error for wrong parameters.
pub async fn bind(
    _client: &breakwater_resources::Client,
    _document: &breakwater_documents::Document,
    _given: &breakwater_documents::Given,
    _invalid: fn(String) -> AwsError,
) -> Result<(breakwater_documents::Bound, breakwater_documents::Stored), AwsError> {
    todo!()
}
