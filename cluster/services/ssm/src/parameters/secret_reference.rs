//! Parameters named `/aws/reference/secretsmanager/SECRET`, which read a secret with the caller's permissions.

use crate::prelude::*;
use uuid::Uuid;

const PREFIX: &str = "/aws/reference/secretsmanager/";
/// The colons in a secret's ARN.
const ARN_COLONS: usize = 6;

#[derive(Debug, PartialEq, Eq)]
pub struct SecretReference<'r> {
    /// The parameter's name, without the selector.
    pub name: &'r str,
    secret_id: &'r str,
    /// A version id or a staging label.
    selector: Option<&'r str>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct SecretValue {
    #[serde(rename = "ARN")]
    arn: String,
    name: String,
    version_id: String,
    secret_string: Option<String>,
    secret_binary: Option<String>,
    version_stages: Vec<String>,
    created_date: Value,
}

impl SecretReference<'_> {
    pub fn parse(id: &str) -> Option<SecretReference<'_>> {
        let rest = id.strip_prefix(PREFIX)?;
        let colon = rest.match_indices(':').nth(if rest.starts_with("arn:") { ARN_COLONS } else { 0 });
        let end = colon.map_or(rest.len(), |(index, _)| index);
        Some(SecretReference {
            name: &id[..PREFIX.len() + end],
            secret_id: &rest[..end],
            selector: rest.get(end + 1..),
        })
    }

    /// Returns the secret as a `Parameter`, or none if the secret or the version doesn't exist.
    pub async fn read(&self, ctx: &Context, call: &Call, with_decryption: bool) -> Result<Option<Value>, AwsError> {
        if !with_decryption {
            return Err(AwsError::validation(
                "WithDecryption flag must be True for retrieving a Secret Manager secret.",
            ));
        }
        let mut request = json!({"SecretId": self.secret_id});
        if let Some(selector) = self.selector {
            request[if Uuid::try_parse(selector).is_ok() { "VersionId" } else { "VersionStage" }] = selector.into();
        }
        let client = ctx.clients.as_caller(call);
        let secret: SecretValue = match client.call("secretsmanager", "GetSecretValue", request).await {
            Ok(secret) => secret,
            Err(e) if e.code == "ResourceNotFoundException" => return Ok(None),
            Err(e) if e.status >= 500 || e.code.starts_with("AccessDenied") => return Err(e),
            Err(e) => return Err(AwsError::validation(e.message)),
        };
        let source = json!({
            "ARN": secret.arn,
            "name": secret.name,
            "versionId": secret.version_id,
            "secretString": secret.secret_string,
            "secretBinary": secret.secret_binary,
            "versionStages": secret.version_stages,
            "createdDate": secret.created_date,
        });
        let mut parameter = json!({
            "Name": self.name,
            "Type": "SecureString",
            "Version": 0,
            "SourceResult": source.to_string(),
            "LastModifiedDate": secret.created_date,
            "ARN": secret.arn,
        });
        if let Some(value) = secret.secret_string {
            parameter["Value"] = value.into();
        }
        if let Some(selector) = self.selector {
            parameter["Selector"] = format!(":{selector}").into();
        }
        Ok(Some(parameter))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reference_names_a_secret_and_optionally_a_version() {
        let arn = "arn:aws:secretsmanager:us-east-1:111122223333:secret:shop/db-AbCdEf";
        for secret_id in ["shop/db", arn, ""] {
            let name = &format!("{PREFIX}{secret_id}");
            assert_eq!(SecretReference::parse(name), Some(SecretReference { name, secret_id, selector: None }));
            let selector = Some("AWSPREVIOUS");
            assert_eq!(
                SecretReference::parse(&format!("{name}:AWSPREVIOUS")),
                Some(SecretReference { name, secret_id, selector })
            );
        }
        assert_eq!(SecretReference::parse("/shop/db"), None);
    }
}
