//! Policy simulation: runs the evaluator that authorizes real requests, without performing the actions.

mod context;
mod evaluate;
mod get_context_keys_for_custom_policy;
mod get_context_keys_for_principal_policy;
pub mod input;
mod request;
mod scenario;
mod simulate_custom_policy;
mod simulate_principal_policy;

pub use get_context_keys_for_custom_policy::GetContextKeysForCustomPolicy;
pub use get_context_keys_for_principal_policy::GetContextKeysForPrincipalPolicy;
pub use simulate_custom_policy::SimulateCustomPolicy;
pub use simulate_principal_policy::SimulatePrincipalPolicy;
