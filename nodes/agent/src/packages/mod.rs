//! The node's packages: inventory, patches and advisories.

use crate::commands::link::Link;
use breakwater_commands_contract::Failure;
use breakwater_commands_contract::patches::PatchStep;
use tokio::sync::watch;

pub struct PatchOutcome {
    /// 194 asks for a reboot, after which the step runs again.
    pub exit_code: i32,
    pub stdout: String,
    pub stderr: String,
}

/// Reports the inventory and the advisories whenever they change. It starts once the node has registered.
pub async fn run(_link: Link, _may_run_apt: bool, _wants_advisories: watch::Receiver<bool>) {
    todo!()
}

pub async fn report_inventory(_link: &Link) -> Result<(), Failure> {
    todo!()
}

/// The future is dropped when the step times out or is cancelled.
pub async fn patch(_link: &Link, _command_id: &str, _step: &PatchStep, _is_after_reboot: bool) -> PatchOutcome {
    todo!()
}
