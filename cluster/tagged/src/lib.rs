//! Resources of a service that have names, ARNs and tags, and the operations on one of them.
//!
//! This crate must not: know a service's records or its wording.
//!
//! Start reading at [`Kind`]; an operation is an [`OnResource`], listed as [`On`].

mod kind;
mod list;
mod on_resource;
mod query;
mod resources;
mod window;

pub use kind::{Kind, name_of};
pub use list::{ListQuery, list};
pub use on_resource::{CONDITION_KEYS, On, OnResource};
pub use query::{add_tags, page, paged};
pub use resources::{Edit, Resource, Resources, Tags, listed};
pub use window::{name_with_time, window_began};
