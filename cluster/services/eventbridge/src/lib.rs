//! EventBridge: event buses, rules and their targets.
//!
//! Buses and rules are records of the control store. An accepted event is a message in an internal queue. One entry of
//! that queue's log replaces it by a delivery for each matching target, so a failover can repeat a delivery but not lose
//! it.
//!
//! Start reading at `record`, then `routing`.

mod buses;
mod context;
mod event;
mod flows;
mod input;
mod permissions;
mod put_events;
mod record;
mod resource_types;
mod routing;
mod rules;
mod targets;
mod tasks;
#[cfg(test)]
mod tests;

pub use context::{Context, Parts};
pub use input::fuzz_input_transformer;
pub use resource_types::DESCRIPTION;

use breakwater_aws::{Protocol, Service, entry};
use breakwater_event_targets::timers::FireTimers;
use breakwater_resources::internal_queues::Channel;
use breakwater_resources::{AddTags, ListTags, Outbox, Platform, RemoveTags, resource_entry};
use context::API;
use std::sync::Arc;

/// Entries of 1 MiB with every character escaped.
const PUT_BYTES_MAX: usize = 7 << 20;

#[inline(never)]
pub fn service() -> &'static Service<Context> {
    &SERVICE
}

const SERVICE: Service<Context> = Service {
    name: "events",
    global: false,
    target_prefix: "",
    model_namespace: "",
    protocol: Protocol::Model("events"),
    operations: &[
        resource_entry::<buses::CreateEventBus>().refuses(&["EventSourceName", "KmsKeyIdentifier"], API.invalid),
        resource_entry::<buses::DeleteEventBus>(),
        // Force applies to managed rules, and no service creates those.
        resource_entry::<rules::DeleteRule>().ignores(&["Force"]),
        resource_entry::<buses::DescribeEventBus>(),
        resource_entry::<rules::DescribeRule>(),
        resource_entry::<rules::DisableRule>(),
        resource_entry::<rules::EnableRule>(),
        resource_entry::<buses::ListEventBuses>(),
        resource_entry::<rules::ListRuleNamesByTarget>(),
        resource_entry::<rules::ListRules>(),
        resource_entry::<ListTags<Context>>(),
        resource_entry::<targets::ListTargetsByRule>(),
        entry::<put_events::PutEvents>().refuses(&["EndpointId"], API.invalid).body_bytes_max(PUT_BYTES_MAX),
        resource_entry::<permissions::PutPermission>(),
        resource_entry::<rules::PutRule>(),
        resource_entry::<targets::PutTargets>(),
        resource_entry::<permissions::RemovePermission>(),
        resource_entry::<targets::RemoveTargets>().ignores(&["Force"]),
        resource_entry::<AddTags<Context>>(),
        resource_entry::<rules::TestEventPattern>(),
        resource_entry::<RemoveTags<Context>>(),
        resource_entry::<buses::UpdateEventBus>().refuses(&["KmsKeyIdentifier"], API.invalid),
    ],
    missing: &[],
};

pub fn start(platform: &Platform, parts: Parts) -> Arc<Context> {
    let context = Arc::new(Context::start(platform, parts));
    platform.tasks.spawn(Outbox::new(platform, context.mirror.clone(), tasks::DrainOutbox(context.clone())));
    platform.tasks.spawn(tasks::ForwardApiCalls(context.clone()));
    platform.tasks.spawn(FireTimers::<record::Rule>::new(platform, context.mirror.clone()));
    platform.internal_queues.consume(Channel::Events, Arc::new(routing::Matcher(context.clone())));
    platform.internal_queues.consume(Channel::Deliveries, Arc::new(routing::Deliverer(context.clone())));
    platform.events.provide(context.clone());
    let mirror = context.mirror.clone();
    platform.flows.add(move |scope| flows::nodes(&mirror, scope));
    platform.mount(service(), &context);
    context
}
