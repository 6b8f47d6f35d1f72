//! The stored throughput limits of a table or global index, besides its provisioned capacity.

use serde::{Deserialize, Serialize};

/// It may get fields at its end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ThroughputLimits {}
