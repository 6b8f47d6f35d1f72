//! The public parameters that name machine images. All of them name the base image, and every account can read them.

use super::record::{ParameterRecord, VersionRecord};
use breakwater_compute_contract::images::BASE_IMAGE_ID;
use breakwater_types::Scope;
use std::collections::BTreeMap;
use uuid::Uuid;

/// PutParameter refuses names with this prefix.
const PREFIX: &str = "/aws/service/";
const MODIFIED_UNIX_MS: i64 = 1_735_689_600_000;

const DEBIAN: &[&str] = &["12", "bookworm"];
const AMAZON_LINUX: &[&str] = &[
    "al2023-ami-kernel-default-x86_64",
    "al2023-ami-kernel-6.1-x86_64",
    "al2023-ami-kernel-6.12-x86_64",
    "al2023-ami-minimal-kernel-default-x86_64",
    "al2023-ami-minimal-kernel-6.1-x86_64",
    "amzn2-ami-hvm-x86_64-gp2",
    "amzn2-ami-hvm-x86_64-ebs",
    "amzn2-ami-kernel-5.10-hvm-x86_64-gp2",
    "amzn2-ami-kernel-5.10-hvm-x86_64-ebs",
    "amzn2-ami-minimal-hvm-x86_64-ebs",
];
/// Each release with its volume type.
const UBUNTU: &[(&str, &str)] =
    &[("20.04", "gp2"), ("focal", "gp2"), ("22.04", "gp2"), ("jammy", "gp2"), ("24.04", "gp3"), ("noble", "gp3")];

fn names() -> impl Iterator<Item = String> {
    let debian = DEBIAN.iter().map(|release| format!("{PREFIX}debian/release/{release}/latest/amd64"));
    let amazon_linux = AMAZON_LINUX.iter().map(|image| format!("{PREFIX}ami-amazon-linux-latest/{image}"));
    let ubuntu = UBUNTU.iter().map(|(release, volume)| {
        format!("{PREFIX}canonical/ubuntu/server/{release}/stable/current/amd64/hvm/ebs-{volume}/ami-id")
    });
    debian.chain(amazon_linux).chain(ubuntu)
}

/// Whether a name or a path is among the public ones.
pub fn is_public(name: &str) -> bool {
    name.starts_with(PREFIX) || name == PREFIX.trim_end_matches('/')
}

/// The ARN of a public parameter has no account.
pub fn arn(scope: &Scope, name: &str) -> String {
    format!("arn:aws:ssm:{}::parameter{name}", scope.region)
}

pub fn all() -> impl Iterator<Item = ParameterRecord> {
    names().map(record)
}

pub fn find(name: &str) -> Option<ParameterRecord> {
    names().find(|listed| listed == name).map(record)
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
