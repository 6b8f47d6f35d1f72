//! The public parameters that name machine images. All of them name the base image, and every account can read them.

use super::record::{ParameterRecord, VersionRecord};
use breakwater_compute_contract::images::{BASE_IMAGE_ID, parameter_names};
use breakwater_types::Scope;
use std::collections::BTreeMap;
use uuid::Uuid;

/// PutParameter refuses names with this prefix.
const PREFIX: &str = "/aws/service/";
const MODIFIED_UNIX_MS: i64 = 1_735_689_600_000;

/// Whether a name or a path is among the public ones.
pub fn is_public(name: &str) -> bool {
    name.starts_with(PREFIX) || name == PREFIX.trim_end_matches('/')
}

/// The ARN of a public parameter has no account.
pub fn arn(scope: &Scope, name: &str) -> String {
    format!("arn:aws:ssm:{}::parameter{name}", scope.region)
}

pub fn all() -> impl Iterator<Item = ParameterRecord> {
    parameter_names().map(record)
}

pub fn find(name: &str) -> Option<ParameterRecord> {
    parameter_names().find(|listed| listed == name).map(record)
}

fn record(name: String) -> ParameterRecord {
    let newest = VersionRecord {
        number: 1,
        kind: "String".to_owned(),
        value: BASE_IMAGE_ID.into(),
        key: None,
        key_name: None,
        modified_unix_ms: MODIFIED_UNIX_MS,
        modified_by: String::new(),
        description: None,
        allowed_pattern: None,
        tier: "Standard".to_owned(),
        policies: None,
        data_type: "text".to_owned(),
    };
    let (labels, tags) = (BTreeMap::new(), BTreeMap::new());
    ParameterRecord { id: Uuid::nil(), name, oldest: 1, labels, tags, expires_unix_s: None, newest }
}
