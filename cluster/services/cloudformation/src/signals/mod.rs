//! Messages that a resource waits for: signals, and the responses of custom resources.
//!
//! They arrive by SignalResource, from an instance or at a secret URL, and are stored in an [`inbox`]. An inbox is a
//! record of its own, so a message doesn't interrupt the stack's execution. The resource's worker polls it.

mod creation_policy;
mod inbox;
mod instances;
mod operation;
mod quorum;
mod urls;
mod waiting;

pub use creation_policy::{CreationPolicy, check_members, duration_s, whole_number};
pub use inbox::handles_prefix;
pub use instances::{InstanceRequests, Sender};
pub use operation::SignalResource;
pub use quorum::Quorum;
pub use urls::{Address, PATH, Purpose, Urls, new_secret};
pub use waiting::{Outcome, Wait};
