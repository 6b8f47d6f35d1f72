//! Writing and reading events.

mod block;
mod put;
mod read;
mod scan;
mod service_writer;
mod spans;

pub use block::trace_header_of;
pub use put::{PutLogEvents, sequence_token};
pub use read::{FilterLogEvents, GetLogEvents};
pub use scan::{Event, Position, Scan, Selection};
pub use spans::SpanCache;

/// What an event counts for in batches and pages, besides its message.
const EVENT_BYTES: usize = 26;
const BATCH_BYTES_MAX: usize = 1 << 20;
