//! The targets of `tests/fuzz` for upload forms.

use super::form::{Fields, parse_in_chunks};
use super::policy::Policy;

/// The result doesn't depend on how the network splits a form, whose boundary is `XyZ`.
pub fn form(data: &[u8]) {
    let whole = parse_in_chunks(data, data.len().max(1));
    for chunk_bytes in [1, 7] {
        assert_eq!(parse_in_chunks(data, chunk_bytes), whole);
    }
}

/// No policy allows a field that it doesn't mention. This field's name is longer than any input.
pub fn policy(data: &[u8]) {
    let Ok(policy) = Policy::parse(data) else { return };
    let fields = Fields::from([("key".to_owned(), "a/b".to_owned()), ("x".repeat(data.len()), String::new())]);
    assert!(policy.check(&fields, 0).is_err());
}
