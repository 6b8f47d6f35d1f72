//! Patch Manager: baselines, the groups that they apply to, and the patch states of managed nodes.
//!
//! An agent lists its packages and their updates. [`rules`] decides which updates it installs, and each package's state.
//! The states are stored as the node's compliance items of the type `Patch`.

mod baselines;
mod groups;
mod predefined;
mod record;
mod reports;
mod rules;
mod states;

pub use baselines::fuzz_patch_rules;
pub use record::Baseline;
pub use reports::respond;

use crate::prelude::*;

pub const OPERATIONS: &[OperationEntry<Context>] = &[
    resource_entry::<baselines::CreatePatchBaseline>(),
    resource_entry::<baselines::DeletePatchBaseline>(),
    resource_entry::<groups::DeregisterPatchBaselineForPatchGroup>(),
    resource_entry::<states::DescribeAvailablePatches>(),
    resource_entry::<states::DescribeInstancePatchStates>(),
    resource_entry::<states::DescribeInstancePatchStatesForPatchGroup>(),
    resource_entry::<states::DescribeInstancePatches>(),
    resource_entry::<baselines::DescribePatchBaselines>(),
    resource_entry::<states::DescribePatchGroupState>(),
    resource_entry::<groups::DescribePatchGroups>(),
    resource_entry::<groups::GetDefaultPatchBaseline>(),
    resource_entry::<baselines::GetPatchBaseline>(),
    resource_entry::<groups::GetPatchBaselineForPatchGroup>(),
    resource_entry::<groups::RegisterDefaultPatchBaseline>(),
    resource_entry::<groups::RegisterPatchBaselineForPatchGroup>(),
    resource_entry::<baselines::UpdatePatchBaseline>(),
];

/// The operating system whose baselines apply to every node, as all of them use apt.
const DEBIAN: &str = "DEBIAN";
/// AWS's default for requests that name no operating system.
const WINDOWS: &str = "WINDOWS";
const PAGE_SIZE: usize = 100;

/// A request for a list with AWS's `PatchOrchestratorFilter`.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ListRequest {
    #[serde(default)]
    filters: Vec<ListFilter>,
    next_token: Option<String>,
    max_results: Option<usize>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ListFilter {
    #[serde(default)]
    key: String,
    #[serde(default)]
    values: Vec<String>,
}

impl ListRequest {
    fn check_keys(&self, keys: &[&str], error_code: &'static str) -> Result<(), AwsError> {
        let Some(ListFilter { key, .. }) = self.filters.iter().find(|filter| !keys.contains(&&*filter.key)) else {
            return Ok(());
        };
        Err(AwsError::client(error_code, format!("The filter key '{key}' is not one of {}.", keys.join(", "))))
    }

    /// Whether each filter has a value that `accepts` accepts with its key.
    fn matches(&self, accepts: impl Fn(&str, &str) -> bool) -> bool {
        self.filters.iter().all(|ListFilter { key, values }| values.iter().any(|value| accepts(key, value)))
    }

    fn page(&self, member: &str, items: Vec<(String, Value)>) -> Result<Value, AwsError> {
        crate::inventory::page_response(
            member,
            items,
            self.next_token.as_deref(),
            self.max_results.unwrap_or(PAGE_SIZE),
        )
    }
}
