//! The types of resource that are recorded: those that their services describe for it, and the account.

mod account;
#[cfg(test)]
pub mod tests;

use breakwater_aws::AwsError;
use breakwater_descriptions::config::ConfigType;
use breakwater_descriptions::{Find, Listing, ResourceType, catalog};
use std::sync::LazyLock;

/// The pseudo type whose only item holds what the rules about an account as a whole need.
pub const ACCOUNT_TYPE: &str = "AWS::::Account";

pub struct RecordedType {
    pub name: &'static str,
    pub described: &'static ResourceType,
    pub item: &'static ConfigType,
    /// The type's own, with what the item replaces. The account's pseudo type has none.
    pub listing: Option<Listing>,
}

static ALL: LazyLock<Vec<RecordedType>> = LazyLock::new(|| {
    #[cfg(test)]
    breakwater_control::install_descriptions();
    let mut all = Vec::from_iter(catalog::types().chain([&account::ACCOUNT]).filter_map(RecordedType::new));
    // Most rules are about these, so the first scan begins with them.
    all.sort_by_key(|kind| !kind.item.is_original);
    all
});

/// Returns every type that is scanned.
pub fn all() -> &'static [RecordedType] {
    &ALL
}

pub fn find(name: &str) -> Option<&'static RecordedType> {
    all().iter().find(|kind| kind.name == name)
}

impl RecordedType {
    fn new(described: &'static ResourceType) -> Option<RecordedType> {
        let item = described.config?;
        let listing = described.listing.map(|own| Listing { query: item.list.unwrap_or(own.query), ..own });
        Some(RecordedType { name: described.config_name()?, described, item, listing })
    }

    /// The format from which the type is recorded.
    pub fn since_format(&self) -> u32 {
        if self.item.is_original { 0 } else { self.item.since_format }
    }

    /// Reads the configuration, unless that is the element of the list.
    pub fn describe(&self) -> Option<Find> {
        let is_summary = self.listing.is_some_and(|listing| listing.is_summary);
        self.item.describe.or(self.described.find.filter(|_| is_summary))
    }

    /// Whether a call with this `eventSource` may change the items of this type.
    pub fn is_affected_by(&self, event_source: &str) -> bool {
        let service = event_source.strip_suffix(".amazonaws.com").unwrap_or(event_source);
        self.described.service == service || self.item.affected_by.contains(&service)
    }

    /// Whether its items are resources to the user: listed, counted, queried, delivered and notified.
    pub fn is_recorded(&self) -> bool {
        self.name != ACCOUNT_TYPE
    }

    /// Whether a scan's error sets the recorder's status to `Failure`. A role that was written for the types of an
    /// earlier release isn't allowed to read those that were added since.
    pub fn fails_recorder(&self, e: &AwsError) -> bool {
        e.status >= 500 || self.item.is_original
    }
}

/// Whether a type is recorded only with `includeGlobalResourceTypes`.
pub fn is_global(kind: &str) -> bool {
    kind.starts_with("AWS::IAM::")
}
