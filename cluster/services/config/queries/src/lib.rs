//! The subset of SQL that AWS Config's advanced queries use.
