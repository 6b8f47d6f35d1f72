//! The workloads and their requests.

use crate::tables::{COLLECTIONS, Table};

pub const VALUE_BYTES: usize = 1_000;
const NUMBER_DIGITS: usize = 6;
/// Stands for a number in a [`Template`].
const NUMBER: &str = "######";
/// A prime, so that a key gets another group each time it is written.
const INDEX_GROUPS: u64 = 997;
const TRANSACTION_ITEMS: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Workload {
    Put,
    Put4Partitions,
    Put16Partitions,
    Put16Groups,
    Update,
    GetStrong,
    GetEventual,
    Query,
    PutIndexed,
    QueryIndex,
    Transact,
    PutSustained,
    /// The same as `GetStrong`, but in turns with `GetLarge`.
    GetSmall,
    GetLarge,
    /// The same as `Put`, but in turns with `PutLarge`.
    PutSmall,
    PutLarge,
}

impl Workload {
    pub fn name(self) -> &'static str {
        match self {
            Workload::Put => "PutItem 1 KB",
            Workload::Put4Partitions => "PutItem 1 KB, 4 partitions",
            Workload::Put16Partitions => "PutItem 1 KB, 16 partitions",
            Workload::Put16Groups => "PutItem 1 KB, 16 groups",
            Workload::Update => "UpdateItem 1 KB",
            Workload::GetStrong => "GetItem 1 KB, strong",
            Workload::GetEventual => "GetItem 1 KB, eventual",
            Workload::Query => "Query of 25 items",
            Workload::PutIndexed => "PutItem 1 KB, one index",
            Workload::QueryIndex => "Query of 25 items, index",
            Workload::Transact => "TransactWriteItems of 4 x 1 KB",
            Workload::PutSustained => "PutItem 1 KB, sustained",
            Workload::GetSmall => "GetItem 1 KB, strong, 10 MB table",
            Workload::GetLarge => "GetItem 1 KB, strong, 170 MB table",
            Workload::PutSmall => "PutItem 1 KB, 10 MB table",
            Workload::PutLarge => "PutItem 1 KB, 170 MB table",
        }
    }

    pub fn table(self) -> Table {
        match self {
            Workload::Put4Partitions => Table::Partitioned(4),
            Workload::Put16Partitions => Table::Partitioned(16),
            Workload::Put16Groups => Table::Split(16),
            Workload::PutIndexed | Workload::QueryIndex => Table::Indexed,
            Workload::GetLarge | Workload::PutLarge => Table::Large,
            _ => Table::Plain,
        }
    }

    /// The workload with which this one runs in turns and is compared.
    pub fn baseline(self) -> Option<Workload> {
        match self {
            Workload::Put4Partitions | Workload::Put16Partitions | Workload::Put16Groups => Some(Workload::Put),
            Workload::GetLarge => Some(Workload::GetSmall),
            Workload::PutLarge => Some(Workload::PutSmall),
            _ => None,
        }
    }

    pub fn operation(self) -> &'static str {
        match self {
            Workload::Put
            | Workload::Put4Partitions
            | Workload::Put16Partitions
            | Workload::Put16Groups
            | Workload::PutIndexed
            | Workload::PutSustained
            | Workload::PutSmall
            | Workload::PutLarge => "PutItem",
            Workload::Update => "UpdateItem",
            Workload::GetStrong | Workload::GetEventual | Workload::GetSmall | Workload::GetLarge => "GetItem",
            Workload::Query | Workload::QueryIndex => "Query",
            Workload::Transact => "TransactWriteItems",
        }
    }

    pub fn template(self) -> Template {
        let (table, value) = (self.table().name(), "x".repeat(VALUE_BYTES));
        let key = format!(r#""pk":{{"S":"key-{NUMBER}"}},"sk":{{"N":"0"}}"#);
        let put = format!(r#"{{"TableName":"{table}","Item":{{{key},"v":{{"S":"{value}"}}}}}}"#);
        let keys = Sequence::Cycle(self.table().keys());
        let (text, sequences) = match self {
            Workload::Put
            | Workload::Put4Partitions
            | Workload::Put16Partitions
            | Workload::Put16Groups
            | Workload::PutSustained
            | Workload::PutSmall => (put, vec![keys]),
            Workload::PutLarge => (put, vec![Sequence::Random(self.table().keys())]),
            Workload::Update => (
                format!(
                    r#"{{"TableName":"{table}","Key":{{{key}}},"UpdateExpression":"SET v = :v","ExpressionAttributeValues":{{":v":{{"S":"{}"}}}}}}"#,
                    "y".repeat(VALUE_BYTES)
                ),
                vec![keys],
            ),
            Workload::GetStrong | Workload::GetEventual | Workload::GetSmall | Workload::GetLarge => (
                format!(
                    r#"{{"TableName":"{table}","Key":{{{key}}},"ConsistentRead":{}}}"#,
                    self != Workload::GetEventual
                ),
                vec![if self == Workload::GetLarge { Sequence::Random(self.table().keys()) } else { keys }],
            ),
            Workload::Query => (
                format!(
                    r#"{{"TableName":"{table}","KeyConditionExpression":"pk = :p","ExpressionAttributeValues":{{":p":{{"S":"q-{NUMBER}"}}}},"ConsistentRead":true}}"#
                ),
                vec![Sequence::Cycle(COLLECTIONS)],
            ),
            Workload::PutIndexed => (
                put_indexed(&format!("key-{NUMBER}"), &format!("g-{NUMBER}"), &value),
                vec![keys, Sequence::Cycle(INDEX_GROUPS)],
            ),
            Workload::QueryIndex => (query_index(&format!("q-{NUMBER}")), vec![Sequence::Cycle(COLLECTIONS)]),
            Workload::Transact => {
                let puts = vec![format!(r#"{{"Put":{put}}}"#); TRANSACTION_ITEMS as usize].join(",");
                let parts = (0..TRANSACTION_ITEMS).map(Sequence::TransactionItem).collect();
                (format!(r#"{{"TransactItems":[{puts}]}}"#), parts)
            }
        };
        let slots = text.match_indices(NUMBER).map(|(at, _)| at).zip(sequences).collect();
        Template { bytes: text.into_bytes(), slots }
    }
}

/// Returns a key as the templates write it.
pub fn numbered(prefix: &str, number: u64) -> String {
    format!("{prefix}-{number:0NUMBER_DIGITS$}")
}

/// Returns the PutItem of an item that the index finds under `group`.
pub fn put_indexed(pk: &str, group: &str, value: &str) -> String {
    format!(
        r#"{{"TableName":"{}","Item":{{"pk":{{"S":"{pk}"}},"sk":{{"N":"0"}},"g":{{"S":"{group}"}},"v":{{"S":"{value}"}}}}}}"#,
        Table::Indexed.name()
    )
}

pub fn query_index(group: &str) -> String {
    format!(
        r#"{{"TableName":"{}","IndexName":"by-g","KeyConditionExpression":"g = :g","ExpressionAttributeValues":{{":g":{{"S":"{group}"}}}}}}"#,
        Table::Indexed.name()
    )
}

/// The values of one number in successive requests.
#[derive(Clone, Copy)]
enum Sequence {
    Cycle(u64),
    Random(u64),
    TransactionItem(u64),
}

/// A request's body. Its numbers have a fixed width, so that they can be overwritten in place.
pub struct Template {
    bytes: Vec<u8>,
    slots: Vec<(usize, Sequence)>,
}

impl Template {
    /// Returns the body of request `n`.
    pub fn body(&mut self, n: u64) -> &[u8] {
        for &(at, sequence) in &self.slots {
            let mut number = match sequence {
                Sequence::Cycle(count) => n % count,
                Sequence::Random(count) => rand::random_range(0..count),
                Sequence::TransactionItem(part) => (n * TRANSACTION_ITEMS + part) % Table::Plain.keys(),
            };
            for digit in self.bytes[at..at + NUMBER_DIGITS].iter_mut().rev() {
                *digit = b'0' + (number % 10) as u8;
                number /= 10;
            }
        }
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::Value;

    #[test]
    fn a_template_writes_the_keys_that_were_loaded() {
        let mut template = Workload::Transact.template();
        template.body(2_499);
        let body: Value = serde_json::from_slice(template.body(2_501)).unwrap();
        for part in 0..4 {
            assert_eq!(body["TransactItems"][part]["Put"]["Item"]["pk"]["S"], numbered("key", 4 + part as u64));
        }
    }
}
