//! What operations of the control plane share: reading a record, checking it and writing it together with the call's audit
//! event; tags, pages, and values as requests have them.
//!
//! This crate must not: know a service's records or its wording.

pub mod crash_guard;
mod events;
mod kind;
mod list;
mod on_resource;
mod page;
mod query;
mod resources;
mod scan;
mod store;
mod tags;
mod window;
mod wire;

pub use events::{EventRecord, Period, event, forget_events};
pub use kind::{Kind, name_of};
pub use list::{ListQuery, list};
pub use on_resource::{CONDITION_KEYS, On, OnResource};
pub use page::Page;
pub use query::{add_tags, page, paged};
pub use resources::{Edit, Resource, Resources, Tags, listed};
pub use scan::Scan;
pub use store::{Change, Store, Versioned, put};
pub use tags::{Tag, request_tags, tagging};
pub use window::{name_with_time, window_began};
pub use wire::{Blob, seconds};
