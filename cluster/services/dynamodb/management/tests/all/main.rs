//! Runs operations against a whole region in one process. The tests share one binary, because each binary links the
//! whole region.

mod addresses;
mod global_indexes;
mod items;
mod leftovers;
mod loss;
mod region;
mod spread;
mod streams;
mod tables;
mod transactions;
mod validation;
