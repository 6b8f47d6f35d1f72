//! SNS's background tasks.

mod collect_garbage;
mod deliver;
mod load_signing_key;
mod publish_deferred;

pub use collect_garbage::CollectGarbage;
pub use deliver::Deliver;
pub use load_signing_key::LoadSigningKey;
pub use publish_deferred::PublishDeferred;
