//! The background tasks of the leading control node.

mod execute_stacks;
mod expire_deleted_stacks;
mod publish_events;

pub use execute_stacks::ExecuteStacks;
pub use expire_deleted_stacks::ExpireDeletedStacks;
pub use publish_events::PublishEvents;
