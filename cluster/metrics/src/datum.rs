//! A data point, the name of its metric, and the messages that carry data points.

use crate::stats::Stats;
use crate::unit::Unit;
use aws_lc_rs::digest;
use breakwater_types::{AccountId, NodeName};
use serde::{Deserialize, Serialize};

/// Identifies a series: the first bytes of a hash of its account, namespace, name and dimensions.
pub type SeriesId = [u8; 16];

#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct MetricName {
    pub account: AccountId,
    pub namespace: String,
    pub name: String,
    /// Sorted by name.
    pub dimensions: Vec<(String, String)>,
}

impl MetricName {
    pub fn new(account: &AccountId, namespace: &str, name: &str, dimensions: &[(&str, &str)]) -> MetricName {
        let mut dimensions: Vec<(String, String)> =
            dimensions.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        dimensions.sort();
        MetricName { account: account.clone(), namespace: namespace.to_owned(), name: name.to_owned(), dimensions }
    }

    pub fn id(&self) -> SeriesId {
        let mut hash = digest::Context::new(&digest::SHA256);
        let mut take = |text: &str| {
            // The length prefix keeps different names from hashing the same bytes.
            hash.update(&(text.len() as u64).to_be_bytes());
            hash.update(text.as_bytes());
        };
        take(self.account.as_str());
        take(&self.namespace);
        take(&self.name);
        for (name, value) in &self.dimensions {
            take(name);
            take(value);
        }
        let hash = hash.finish();
        hash.as_ref().first_chunk().copied().unwrap_or_default()
    }

    pub fn bytes(&self) -> usize {
        let dimensions = self.dimensions.iter().map(|(name, value)| name.len() + value.len() + 2);
        self.namespace.len() + self.name.len() + 16 + dimensions.sum::<usize>()
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Datum {
    pub metric: MetricName,
    pub unit: Unit,
    pub unix_s: i64,
    /// Whether the value has a resolution of one second (`StorageResolution` 1) instead of one minute.
    pub by_second: bool,
    pub stats: Stats,
}

impl Datum {
    pub fn bytes(&self) -> usize {
        self.metric.bytes() + 40 + self.stats.values.len() * 16
    }
}

/// The data points that a source sends in one message. `number` increases with each batch, and the store ignores a
/// number that it has already applied.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DataBatch {
    pub source: [u8; 16],
    pub number: u64,
    pub data: Vec<Datum>,
}

/// The response to a batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// A quorum has stored the batch.
    Stored,
    NotLeader(Option<NodeName>),
    Busy(String),
    /// The limit on the number of series is reached.
    Full,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_series_has_one_id_whatever_the_order_of_its_dimensions() {
        let account = AccountId::new("111122223333").unwrap();
        let id = |dimensions: &[(&str, &str)]| MetricName::new(&account, "n", "m", dimensions).id();
        assert_eq!(id(&[("a", "1"), ("b", "2")]), id(&[("b", "2"), ("a", "1")]));
        let different = [&[][..], &[("a", "1")], &[("a", "1"), ("b", "2")], &[("a1", "b"), ("", "2")], &[("a", "1b2")]];
        let ids: std::collections::HashSet<SeriesId> = different.iter().map(|dimensions| id(dimensions)).collect();
        assert_eq!(ids.len(), different.len());
    }
}
