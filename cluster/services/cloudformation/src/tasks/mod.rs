//! The background tasks of the leading control node.

mod execute_stacks;
mod expire_deleted_stacks;

pub use execute_stacks::ExecuteStacks;
pub use expire_deleted_stacks::ExpireDeletedStacks;
