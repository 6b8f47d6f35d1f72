//! A bucket's encryption configuration: the default for new objects, its bucket key, and whether it blocks SSE-C.

use crate::errors::{invalid_argument, malformed_xml, not_implemented};
use crate::prelude::*;

pub const CONFIGURATION: &str = "ServerSideEncryptionConfiguration";
const DEFAULT: &str = "ApplyServerSideEncryptionByDefault";
const KEY_ID_BYTES_MAX: usize = 2_048;

/// The only rule of a configuration, with the members of AWS's model.
pub struct Rule(Value);

impl Default for Rule {
    fn default() -> Rule {
        Rule(json!({DEFAULT: {"SSEAlgorithm": "AES256"}, "BucketKeyEnabled": false}))
    }
}

impl Rule {
    pub fn of(bucket: &Bucket) -> Result<Rule, AwsError> {
        let stored = bucket.settings.get(CONFIGURATION).map(|text| serde_json::from_str::<Value>(text)).transpose();
        let rule = stored.map_err(AwsError::internal)?.and_then(|stored| stored["Rules"].get(0).cloned());
        Ok(rule.map(Rule).unwrap_or_default())
    }

    /// Validates a request's configuration. As at AWS, the key isn't looked up until an object is written.
    pub fn parse(configuration: &Value) -> Result<Rule, AwsError> {
        let Some([rule]) = configuration["Rules"].as_array().map(Vec::as_slice) else { return Err(malformed_xml()) };
        let rule = Rule(rule.clone());
        if !rule.0.is_object() || !rule.blocked_types().all(|kind| kind == "NONE" || kind == "SSE-C") {
            return Err(malformed_xml());
        }
        match (rule.0[DEFAULT]["SSEAlgorithm"].as_str(), rule.key_id()) {
            (None, _) if rule.0[DEFAULT].is_null() => Ok(rule),
            (Some("AES256" | "aws:kms"), None) => Ok(rule),
            (Some("aws:kms"), Some(key_id)) if key_id.len() <= KEY_ID_BYTES_MAX => Ok(rule),
            (Some("aws:kms"), Some(_)) => Err(invalid_argument("The KMSMasterKeyID is too long")),
            (Some("AES256"), Some(_)) => Err(invalid_argument(
                "a KMSMasterKeyID is not applicable if the default sse algorithm is not aws:kms or aws:kms:dsse",
            )),
            (Some("aws:kms:dsse"), _) => Err(not_implemented(super::DUAL_LAYER)),
            _ => Err(malformed_xml()),
        }
    }

    /// A rule without a default, such as one that only blocks SSE-C, leaves the bucket's default as it is.
    pub fn store(&self, bucket: &mut Bucket) -> Result<(), AwsError> {
        let mut rule = self.0.clone();
        if rule[DEFAULT].is_null() {
            let previous = Rule::of(bucket)?;
            rule[DEFAULT] = previous.0[DEFAULT].clone();
            if rule["BucketKeyEnabled"].is_null() {
                rule["BucketKeyEnabled"] = json!(previous.has_bucket_key());
            }
        }
        bucket.settings.insert(CONFIGURATION.to_owned(), json!({"Rules": [rule]}).to_string());
        Ok(())
    }

    /// Returns the response of GetBucketEncryption.
    pub fn describe(&self) -> Value {
        json!({CONFIGURATION: {"Rules": [self.0]}})
    }

    pub fn is_kms(&self) -> bool {
        self.0[DEFAULT]["SSEAlgorithm"] == "aws:kms"
    }

    pub fn key_id(&self) -> Option<&str> {
        self.0[DEFAULT]["KMSMasterKeyID"].as_str().filter(|key_id| !key_id.is_empty())
    }

    pub fn has_bucket_key(&self) -> bool {
        self.0["BucketKeyEnabled"] == true
    }

    pub fn blocks_customer_keys(&self) -> bool {
        self.blocked_types().any(|kind| kind == "SSE-C")
    }

    fn blocked_types(&self) -> impl Iterator<Item = &Value> {
        self.0["BlockedEncryptionTypes"]["EncryptionType"].as_array().into_iter().flatten()
    }
}
