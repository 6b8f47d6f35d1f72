//! The evaluation of runbooks.
