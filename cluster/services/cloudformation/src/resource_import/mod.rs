//! Imports existing resources into a stack, through a change set of the type `IMPORT`.
//!
//! An import only reads resources: neither it nor its rollback changes or deletes one.

mod execution;
pub mod identifiers;
mod request;

pub use identifiers::identifiers;
pub use request::{IMPORT_RESOURCE_TYPES, ImportInput};

use crate::prelude::*;

pub const IMPORTING: &str = "IMPORT_IN_PROGRESS";
pub const ROLLING_BACK: &str = "IMPORT_ROLLBACK_IN_PROGRESS";

impl Stack {
    pub fn is_importing(&self) -> bool {
        self.status == IMPORTING
    }

    /// Turns the creation or update that a change set has just begun into its import, if it is one.
    pub fn start_import(&mut self, imports: &[crate::record::ResourceImport]) {
        if !imports.is_empty() {
            (self.status, self.imports) = (IMPORTING.to_owned(), imports.to_vec());
        }
    }

    /// Refuses to delete a stack that holds resources which may still be released.
    pub fn check_no_import(&self) -> Result<(), AwsError> {
        match self.status.as_str() {
            IMPORTING | ROLLING_BACK => {
                Err(invalid(format!("Stack [{}] cannot be deleted while in status {}", self.name, self.status)))
            }
            _ => Ok(()),
        }
    }
}
