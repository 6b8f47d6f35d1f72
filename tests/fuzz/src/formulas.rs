//! The formulas of RDS's parameter groups.

use breakwater_rds::formula::{Variables, evaluate};

/// A formula that has a value has the same one as the argument of a function, unless that exceeds a bound.
pub(crate) fn run(data: &[u8]) {
    let Ok(formula) = std::str::from_utf8(data) else { return };
    let variables = Variables { memory_bytes: 8 << 30, vcpus: 2, storage_bytes: 20 << 30 };
    let Ok(value) = evaluate(formula, variables) else { return };
    match evaluate(&format!("LEAST({formula},{formula})"), variables) {
        Ok(least) => assert_eq!(least, value),
        Err(reason) => assert!(reason.contains("too long") || reason.contains("too deeply"), "{reason}"),
    }
}
