//! Decides when and where partitions split, and removes retired ones. The parent's leader carries out each split
//! ([`breakwater_dynamodb::partition::split`]).
//!
//! [`policy`] and [`retirement`] are pure. [`task`] applies them on the leader of the control store.

pub(crate) mod admin;
mod plan;
mod policy;
mod retirement;
mod task;
mod view;

#[cfg(test)]
mod tests;

pub use policy::mark_raised_throughput;
pub use view::describe_table;

use breakwater_dynamodb::node::Context;
use breakwater_node::Pages;
use breakwater_resources::Tasks;
use std::sync::Arc;

/// Starts the task that plans splits, and serves the operator's actions.
pub fn start(context: &Arc<Context>, tasks: &Tasks, pages: &Pages) {
    tasks.spawn(task::SplitTask { context: context.clone() });
    pages.register(plan::register_metrics);
    admin::serve(context, pages, "/dynamodb/split", admin::split);
    admin::serve(context, pages, "/dynamodb/partitions", admin::partitions);
}
