//! Describes each type of resource once, for everything that handles resources of all services.
//!
//! A service has its [`ResourceType`]s in `src/resource_types`, and lists them in a [`ServiceDescription`].
//!
//! | part of a description | used by |
//! | --- | --- |
//! | [`ArnForm`] | CloudTrail, the Tagging API |
//! | [`Find`], [`Listing`] | stacks and their drift, AWS Config, the Tagging API, the console |
//! | [`Tagging`] | the same |
//! | [`stack::StackType`] | CloudFormation |
//! | [`config::ConfigType`] | AWS Config's recorder |
//!
//! A description speaks of a service's operations, never of its records. So its users act with their own permissions.
//!
//! This crate must not: know a service's types. Start reading at [`ResourceType`].

pub mod catalog;
pub mod config;
pub mod json;
pub mod proposal;
mod query;
mod reading;
mod resource_type;
pub mod stack;
pub mod tags;

pub use breakwater_aws::audit::NameInArn;
pub use catalog::ServiceDescription;
pub use query::{Caller, PageToken, Query, Resource, is_absent, query};
pub use resource_type::{ArnForm, Facet, Find, Listing, NOT_AT_AWS, ResourceType};
pub use tags::{Form, TagSource, Tagging};
