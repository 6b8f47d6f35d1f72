//! What binds this crate to a node: replicas on data nodes, and the context of the front door on both kinds.

mod admission;
mod archive;
mod cache_invalidation;
mod commits;
mod configuration;
mod consumption;
mod context;
mod encrypting;
mod expirer;
mod feeder;
mod feeds;
mod forwarding;
mod index_metrics;
mod load;
mod rebuilding;
mod repair;
mod replica;
mod replicas;
mod rounds;
mod serving;
mod split_child;
mod split_parent;
mod stale_reads;
mod streams;
mod supervisor;
mod table_keys;
mod transactions;

pub use context::{Context, Front, FrontSettings};
pub use encrypting::EncryptionTask;
pub use index_metrics::IndexMetrics;
pub use load::{Loads, PartitionLoad, PartitionSize, Rate, ReplicaLoad, Stats, stats_key};
pub use rebuilding::work_without_me;
pub use replicas::{Replicas, status_of};
pub use streams::event_name;
pub use table_keys::{KeyStateTask, TableKeysHandler, context as key_context};
