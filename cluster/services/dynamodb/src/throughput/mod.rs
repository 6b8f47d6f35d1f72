//! Throughput limits: provisioned capacity, on-demand maximums, and the limit of a partition.
//!
//! Each limit is a token bucket. A request is admitted while its buckets' balances are positive, and its real cost is
//! debited afterwards. Every data node has its own copy of the buckets that it uses, so admission never waits for
//! another node. While a table is busy, the nodes send their debits to one holder, and adopt its balances. What they
//! admitted too much in between becomes debt, so the total is right however the load is spread. Nothing is stored.
//!
//! [`rules`] and [`buckets`] are pure. [`throttles`] runs them on a data node, and `node::admission` applies them to
//! requests.

mod bucket;
pub mod buckets;
pub(crate) mod counted;
mod exceeded;
pub(crate) mod metrics;
pub mod rules;
pub(crate) mod throttles;

pub use exceeded::Exceeded;
