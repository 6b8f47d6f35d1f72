//! The operations, in one file for each part of a group.

mod activities;
mod catalogs;
mod describe;
mod group_request;
mod groups;
mod hooks;
mod instances;
mod launch_configurations;
mod notifications;
mod policies;
mod processes;
mod refreshes;
mod scheduled_actions;
mod tags;
mod target_groups;

pub use processes::METRICS;

use crate::prelude::Operations;

pub const ALL: &[Operations] = &[
    groups::OPERATIONS,
    describe::OPERATIONS,
    launch_configurations::OPERATIONS,
    instances::OPERATIONS,
    activities::OPERATIONS,
    target_groups::OPERATIONS,
    tags::OPERATIONS,
    processes::OPERATIONS,
    policies::OPERATIONS,
    scheduled_actions::OPERATIONS,
    refreshes::OPERATIONS,
    hooks::OPERATIONS,
    notifications::OPERATIONS,
    catalogs::OPERATIONS,
];
