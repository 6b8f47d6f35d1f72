//! Tests of the decisions to split partitions and to remove retired ones.
