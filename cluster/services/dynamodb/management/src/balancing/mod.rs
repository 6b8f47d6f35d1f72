//! Decides where replicas live after they were created: it replaces those of lost and draining nodes, and evens out
//! each zone. It only writes plans into tables' records, which the leaders of the groups carry out (`node/repair.rs`).
//!
//! Start reading at [`planner`], which is pure. [`task`] runs it on the leader of the control store.

mod admin;
mod layout;
mod planner;
mod silence;
mod task;

use crate::splitting::admin::serve;
use breakwater_dynamodb::node::Context;
use breakwater_node::Pages;
use breakwater_resources::Tasks;
use std::sync::Arc;

/// Starts the task that plans moves, and serves the operator's actions.
pub fn start(context: &Arc<Context>, tasks: &Tasks, pages: &Pages) {
    tasks.spawn(task::BalanceTask::new(context.clone()));
    serve(context, pages, "/dynamodb/move", admin::move_replica);
    serve(context, pages, "/dynamodb/nodes", admin::nodes_action);
}
