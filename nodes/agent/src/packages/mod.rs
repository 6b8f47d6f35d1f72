//! The node's packages: inventory, patches and advisories.

mod advisories;
mod apt;
mod dpkg;
mod install;
mod inventory;
mod patch;

pub use apt::fuzz_apt;
pub use inventory::report as report_inventory;
pub use patch::patch;

use crate::commands::link::Link;
use tokio::sync::watch;

/// Reports the inventory and the advisories whenever they change. It starts once the node has registered.
pub async fn run(link: Link, may_run_apt: bool, wants_advisories: watch::Receiver<bool>) {
    let (changed, changes) = watch::channel(());
    if may_run_apt {
        tokio::spawn(advisories::run(link.clone(), wants_advisories, changes));
    }
    inventory::follow(&link, &changed).await;
}
