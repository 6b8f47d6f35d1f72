//! DynamoDB's operations on items, one a file, and what they share with the operations on tables.

pub mod attribute_names;
mod batch_execute_statement;
mod batch_get_item;
mod batch_write_item;
pub mod conditions;
mod delete_item;
pub mod encryption;
pub mod errors;
mod execute_statement;
mod execute_transaction;
mod expressions;
mod get_item;
pub mod global_indexes;
mod global_reads;
mod legacy;
pub mod new_partitions;
mod partiql;
mod partiql_reads;
mod put_item;
mod query;
pub mod read;
mod rehearsal;
mod scan;
pub mod shapes;
pub mod stream_specification;
pub mod table_schema;
pub mod throughput;
mod transact_get_items;
mod transact_write_items;
mod update_item;
pub mod validate;
pub mod write;

use crate::node::Context;
use crate::throughput::counted::Counted;
use breakwater_aws::{OperationEntry, entry};

/// A function that isn't inlined, so that the handlers are compiled here, with this package's optimization.
#[inline(never)]
pub fn on_items() -> &'static [OperationEntry<Context>] {
    ON_ITEMS
}

const ON_ITEMS: &[OperationEntry<Context>] = &[
    entry::<batch_execute_statement::BatchExecuteStatement>(),
    entry::<Counted<batch_get_item::BatchGetItem>>(),
    entry::<Counted<batch_write_item::BatchWriteItem>>(),
    entry::<Counted<delete_item::DeleteItem>>(),
    entry::<Counted<execute_statement::ExecuteStatement>>(),
    entry::<Counted<execute_transaction::ExecuteTransaction>>(),
    entry::<Counted<get_item::GetItem>>(),
    entry::<Counted<put_item::PutItem>>(),
    entry::<Counted<query::Query>>(),
    entry::<Counted<scan::Scan>>(),
    entry::<Counted<transact_get_items::TransactGetItems>>(),
    entry::<Counted<transact_write_items::TransactWriteItems>>(),
    entry::<Counted<update_item::UpdateItem>>(),
];
