//! Checks the content of a new version, according to its document's type.

use super::record::{VersionRecord, VersionSummary};
use crate::prelude::*;
use breakwater_documents::{CONTENT_BYTES_MAX, Document, Format, Invalid};
use sha2::{Digest, Sha256};

pub fn parse_format(name: Option<&str>) -> Result<Format, AwsError> {
    match name {
        None | Some("JSON") => Ok(Format::Json),
        Some("YAML") => Ok(Format::Yaml),
        Some(other) => {
            Err(AwsError::validation(format!("The document format {other} is not supported in this Region.")))
        }
    }
}

pub fn format_name(format: Format) -> &'static str {
    match format {
        Format::Json => "JSON",
        Format::Yaml => "YAML",
    }
}

fn invalid_content(Invalid(message): Invalid) -> AwsError {
    AwsError::client("InvalidDocumentContent", message)
}

/// What a request says about a version besides its content.
#[derive(Default)]
pub struct Labels {
    pub name: Option<String>,
    pub display_name: Option<String>,
    pub target_type: Option<String>,
}

pub struct NewVersion {
    content: String,
    format: Format,
    platforms: Vec<&'static str>,
    pub document: Document,
}

impl NewVersion {
    /// Runs [`NewVersion::check`] for a user's content.
    pub async fn read(
        scope: &Scope,
        content: String,
        format: Format,
        document_type: &str,
    ) -> Result<NewVersion, AwsError> {
        let document_type = document_type.to_owned();
        evaluate(&super::EVALUATOR, scope, move |_| NewVersion::check(content, format, &document_type)).await?
    }

    pub fn check(content: String, format: Format, document_type: &str) -> Result<NewVersion, AwsError> {
        let schema_versions: &[&str] = match document_type {
            "Command" => &["1.2", "2.0", "2.2"],
            "Policy" => &["2.0", "2.2"],
            "Automation" => &["0.3"],
            "Session" => &["1.0"],
            other => {
                return Err(AwsError::validation(format!(
                    "Documents of type {other} are not supported in this Region."
                )));
            }
        };
        if content.len() > CONTENT_BYTES_MAX {
            return Err(AwsError::client("MaxDocumentSizeExceeded", "The size limit of a document is 64 KB."));
        }
        let document = Document::parse(&content, format).map_err(invalid_content)?;
        if !schema_versions.contains(&document.schema_version.as_str()) {
            let (actual, supported) = (&document.schema_version, schema_versions.join(" or "));
            let hint = if actual == "0.3" { " For a runbook, set DocumentType to Automation." } else { "" };
            let message =
                format!("Documents of type {document_type} have schemaVersion {supported}, not {actual}.{hint}");
            return Err(AwsError::client("InvalidDocumentSchemaVersion", message));
        }
        let mut platforms = vec!["Windows", "Linux", "MacOS"];
        match document_type {
            "Automation" => crate::automation::validate(&document).map_err(Invalid).map_err(invalid_content)?,
            "Session" if document.body["sessionType"].is_string() => {}
            "Session" => return Err(invalid_content(Invalid("Missing \"sessionType\" in the document.".to_owned()))),
            _ => {
                document.validate_command().map_err(invalid_content)?;
                platforms = document.command_platforms();
            }
        }
        Ok(NewVersion { content, format, platforms, document })
    }

    pub fn record(&self, number: u32, created_unix_ms: i64, labels: Labels) -> VersionRecord {
        let summary = VersionSummary {
            number,
            created_unix_ms,
            format: self.format,
            schema_version: self.document.schema_version.clone(),
            platforms: self.platforms.iter().map(|platform| (*platform).to_owned()).collect(),
            name: labels.name,
            display_name: labels.display_name,
            target_type: labels.target_type,
        };
        VersionRecord { summary, content: self.content.clone(), hash: hex::encode(Sha256::digest(&self.content)) }
    }
}
