//! What operations of the control plane share: reading a record, checking it and writing it together with the call's audit
//! event; tags, pages, and values as requests have them.
//!
//! This crate must not: know a service's records or its wording.

pub mod crash_guard;
mod events;
mod page;
mod scan;
mod store;
mod tags;
mod wire;

pub use events::{EventRecord, Period, event, forget_events};
pub use page::Page;
pub use scan::Scan;
pub use store::{Change, Found, Store, put};
pub use tags::{Tag, request_tags, tagging};
pub use wire::{Blob, seconds};
