//! The service kit: what every service of the control plane is built from.
//!
//! | to | use |
//! | --- | --- |
//! | describe a service and its resources | [`Api`], [`ResourceKind`], [`Record`], [`Tagged`] |
//! | declare an operation | [`ResourceOperation`], [`operation!`]; [`AddTags`], [`RemoveTags`], [`ListTags`] |
//! | read, change and list records | [`ServiceContext`]; [`SortedListings`] for another order than that of keys |
//! | work in the background | [`Task`], [`Pass`]; [`Expire`] |
//! | evaluate or expand users' input | [`evaluate`], [`Evaluator`], [`Budget`] |
//! | call another service | [`Clients`], [`Client`]; [`queues`] as a service principal |
//! | invoke a function; publish an event | [`functions`]; [`bus_events`] |
//! | deliver what a transaction has queued | [`Delivery`], [`Outbox`]; [`Drops`] |
//! | queue work durably | [`internal_queues`] |
//! | store what grows with users' load | [`service_group`] |
//! | take part in the reset or deletion of an account | [`account_cleanup`] |
//! | start a service | [`Platform`] |
//!
//! This crate must not: know a service's records. `docs/development/add-a-service.md` builds a small service with it.

pub mod account_cleanup;
mod api;
pub mod bus_events;
mod client;
mod context;
pub mod crash_guard;
mod direct;
mod drops;
mod evaluate;
mod events;
pub mod flows;
mod flushes;
pub mod functions;
pub mod internal_queues;
mod list;
mod operation;
mod page;
mod platform;
pub mod queues;
mod resource_kind;
pub mod resource_policies;
mod scan;
pub mod service_group;
mod sorted_listings;
mod store;
mod stored_caller;
mod tags;
mod task;
pub mod vpcs;
mod window;
mod wire;
pub mod zones;

pub use api::{Api, Paging, Tagging};
pub use breakwater_evaluation::{Budget, Evaluator, Exceeded, Limits};
pub use client::{
    Attempted, Client, Clients, Connection, Credentials, CredentialsRequest, Gateway, RoleRequest, ServiceRequest,
};
pub use context::{Location, ServiceContext};
pub use direct::DirectReads;
pub use drops::Drops;
pub use evaluate::evaluate;
pub use events::{EventRecord, ExpireEvents, Period, event};
pub use flushes::Flushes;
pub use list::{ListQuery, list};
pub use operation::names::{Action, Names};
pub use operation::tagging::{AddTags, ListTags, RemoveTags};
pub use operation::{
    RequestTags, ResourceOperation, count_operations, join_operations, resource_entry, resource_policy,
};
pub use page::Page;
pub use platform::Platform;
pub use resource_kind::{Record, ResourceKind, TagAccess, Tagged, name_in};
pub use scan::Scan;
pub use sorted_listings::{Cursor, SortedListings, SortedQuery};
pub use store::{Change, Store, Versioned, put};
pub use stored_caller::StoredCaller;
pub use tags::{Tag, Tags, is_system_tag, list_or_map, request_tags, resource_tags, system_tags, tagging, user_tags};
pub use task::{
    Delivered, Delivery, Envelope, Expire, Expiring, Leadership, Outbox, Pass, RecordScan, Task, TaskError,
    TaskMetrics, TaskStatus, Tasks,
};
pub use window::{name_with_time, window_began};
pub use wire::{Blob, seconds};
