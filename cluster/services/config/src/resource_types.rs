//! The resource types that are recorded: a table of the calls that read each, and of how they become an item.
//!
//! Paths are those of [`crate::discovery::json::select`]. In this table they have the spelling of the services' APIs.

mod account;
mod caches;
mod dynamodb;
mod iam;
mod instances;
mod keys;
mod management;
mod networks;
mod rds;
mod s3;
mod sources;
mod ssm;
#[cfg(test)]
pub mod tests;

pub use sources::{Draft, Link, Query, Resource, Source, Target};

use breakwater_aws::AwsError;
use std::sync::LazyLock;

/// The pseudo type whose only item holds what the rules about an account as a whole need.
pub const ACCOUNT_TYPE: &str = "AWS::::Account";

pub struct ResourceType {
    pub name: &'static str,
    /// Lists the resources. The account's pseudo type has no list.
    pub list: Option<Query>,
    /// The services, besides that of the list, whose calls may change an item.
    pub affected_by: &'static [&'static str],
    /// A path into an element of the list; empty if the element is the id.
    pub id: &'static str,
    /// Reads the configuration, unless that is the element of the list.
    pub describe: Option<Query>,
    /// This and `arn`, `created` and `zone` are paths into the configuration. A resource without a name has its id.
    pub name_path: &'static str,
    pub arn: &'static str,
    /// What precedes the id in the last part of the ARN, if the configuration has no ARN.
    pub arn_prefix: &'static str,
    pub created: &'static str,
    pub zone: &'static str,
    /// The entries of `supplementaryConfiguration` without which a resource isn't recorded. A setting that isn't
    /// configured is omitted.
    pub supplementary: &'static [(&'static str, Query)],
    /// Reads the tags, unless the configuration contains them.
    pub tags: Option<Query>,
    /// The members that change without a call. They aren't recorded.
    pub volatile: &'static [&'static str],
    /// Whether the type was recorded before format 8. Such types keep their times as numbers.
    pub is_original: bool,
    /// AWS spells the configurations of newer types like CloudFormation's properties, not in camel case.
    pub keeps_spelling: bool,
    /// Further parts of the item. They and the fields below apply from format 8 on. If the role may not read one, the
    /// item lacks it.
    pub extras: &'static [(Target, Source)],
    pub links: &'static [Link],
    pub adjust: fn(&mut Draft),
    /// Members that are recorded a second time, under the name that AWS's schema has for them.
    pub synonyms: &'static [(&'static str, &'static str)],
}

const DEFAULT: ResourceType = ResourceType {
    name: "",
    list: None,
    affected_by: &[],
    id: "",
    describe: None,
    name_path: "",
    arn: "/Arn",
    arn_prefix: "",
    created: "/CreateDate",
    zone: "",
    supplementary: &[],
    tags: None,
    volatile: &[],
    is_original: false,
    keeps_spelling: false,
    extras: &[],
    links: &[],
    adjust: |_| {},
    synonyms: &[],
};

static ALL: LazyLock<Vec<&'static ResourceType>> = LazyLock::new(|| {
    let services = [
        s3::TYPES,
        dynamodb::TYPES,
        rds::TYPES,
        caches::TYPES,
        instances::TYPES,
        networks::TYPES,
        iam::TYPES,
        keys::TYPES,
        ssm::TYPES,
        management::TYPES,
        account::TYPES,
    ];
    services.into_iter().flatten().collect()
});

/// Returns every type that is scanned.
pub fn all() -> &'static [&'static ResourceType] {
    &ALL
}

impl ResourceType {
    /// Whether a call with this `eventSource` may change the items of this type.
    pub fn is_affected_by(&self, event_source: &str) -> bool {
        let service = event_source.strip_suffix(".amazonaws.com").unwrap_or(event_source);
        self.list.is_some_and(|list| list.service == service) || self.affected_by.contains(&service)
    }

    /// Whether its items are resources to the user: listed, counted, queried, delivered and notified.
    pub fn is_recorded(&self) -> bool {
        self.name != ACCOUNT_TYPE
    }

    /// Whether a scan's error sets the recorder's status to `Failure`. A role that was written for the types of an
    /// earlier release isn't allowed to read those that were added since.
    pub fn fails_recorder(&self, e: &AwsError) -> bool {
        e.status >= 500 || self.is_original
    }
}

/// Whether a type is recorded only with `includeGlobalResourceTypes`.
pub fn is_global(kind: &str) -> bool {
    kind.starts_with("AWS::IAM::")
}
