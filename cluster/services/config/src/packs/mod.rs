//! Conformance packs: sets of rules and remediation configurations that are deployed from one template.
//!
//! A deployment or a deletion is one transaction, so a pack is never in progress and never partly deployed.

pub mod compliance;
pub mod deployment;
pub mod describe;
pub mod process_checks;
mod template;

use crate::prelude::*;
use crate::record::Rule;
use breakwater_resources::{Location, Record, Tagged, Tags, name_in};
use breakwater_types::Scope;
use md5::{Digest, Md5};
use serde::Serialize;

/// The `CreatedBy` of a pack's rules.
pub const PRINCIPAL: &str = "config-conforms.amazonaws.com";
/// The model's bound of most lists of packs, and their default size.
const PAGE_SIZE_MAX: usize = 20;

pub const PACK: ResourceKind = ResourceKind {
    canonical_name: |name| name_in(name).split('/').next().unwrap_or_default().to_owned(),
    format_arn: |kind, scope, name| Arn::new(scope, "config", &format!("{}/{name}/{}", kind.word, id(scope, name))),
    not_found: |name| error("NoSuchConformancePackException", format!("The conformance pack {name} does not exist.")),
    ..ResourceKind::tagged::<Pack>(&API, "conformance-pack")
};
/// A pack in the operations on tags.
pub const PACK_BY_ARN: ResourceKind = ResourceKind { not_found: crate::context::RULE_BY_ID.not_found, ..PACK };

/// Stored under `aws/ACCOUNT/REGION/config/conformance-pack/NAME`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Pack {
    name: String,
    parameters: Vec<(String, String)>,
    delivery_bucket: Option<String>,
    delivery_prefix: Option<String>,
    /// Those of the last deployment that succeeded.
    rules: Vec<PackRule>,
    /// The reason if the latest deployment failed.
    failure: Option<String>,
    updated_unix_ms: i64,
    tags: Tags,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct PackRule {
    /// With the pack's id.
    name: String,
    kind: RuleKind,
    /// The ids of the controls that the template names for the rule.
    controls: Vec<String>,
    /// Whether the template has a remediation for it whose runbook this Region lacks.
    lacks_runbook: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum RuleKind {
    Evaluated,
    /// It gets its results from PutExternalEvaluation.
    ProcessCheck,
    /// One of AWS's rules that can't apply here. It has no [`Rule`] record.
    Unavailable,
}

impl Record for Pack {
    const KIND: ResourceKind = PACK;

    fn name(&self) -> &str {
        &self.name
    }
}

impl Tagged for Pack {
    fn tags(&mut self) -> &mut Tags {
        &mut self.tags
    }
}

fn digest(scope: &Scope, name: &str) -> [u8; 16] {
    Md5::digest(format!("{}/{name}", scope.key_prefix())).into()
}

/// The id is derived from the name, so that a pack's ARN is known before it exists.
fn id(scope: &Scope, name: &str) -> String {
    format!("conformance-pack-{}", &hex::encode(digest(scope, name))[..9])
}

/// An ARN with another account or id names no pack.
pub fn locate(scope: &Scope, name_or_arn: &str) -> Location {
    let arn = PACK.arn(scope, name_or_arn);
    match name_or_arn.starts_with("arn:") && arn.as_str() != name_or_arn {
        true => Location { key: PACK.prefix(scope), arn: Arn::raw(name_or_arn) },
        false => Location { key: PACK.key(scope, name_or_arn), arn },
    }
}

/// Earlier releases stored any `CreatedBy` of a request, so the name must be that of a pack's rule too.
pub fn owns(rule: &Rule) -> bool {
    rule.name.contains("-conformance-pack-") && rule.definition()["CreatedBy"] == PRINCIPAL
}

/// Fails if only its pack may change or delete the rule.
pub fn require_not_owned(rule: &Rule) -> Result<(), AwsError> {
    if owns(rule) {
        return Err(AwsError::access_denied(format!("The rule {} is owned by a conformance pack.", rule.name)));
    }
    Ok(())
}

/// Validates the limit of a request, in which 0 stands for the default.
fn limit(requested: Option<usize>, max: usize) -> Result<usize, AwsError> {
    match requested.filter(|limit| *limit > 0).unwrap_or(max) {
        limit if limit > max => Err(error("InvalidLimitException", format!("The limit can't be more than {max}."))),
        limit => Ok(limit),
    }
}

/// Returns the packs for authorization. A request without names is authorized on `*`.
fn named_packs(names: &[String]) -> Vec<(ResourceKind, &str)> {
    names.iter().map(|name| (PACK, name.as_str())).collect()
}
