//! What differs between the binary interfaces of PostgreSQL's major versions. The module is compiled once for each.

use core::ffi::c_int;

pub const MAJOR: c_int = select([15, 16, 17, 18]);

/// The number of 8-byte words before `utilityStmt` in a `PlannedStmt`.
pub const PLAN_WORDS: usize = select([14, 15, 15, 18]) as usize;

/// The values of `NodeTag`.
pub mod tags {
    use super::select;
    use core::ffi::c_int;

    pub const ALTER_DATABASE: c_int = select([294, 214, 230, 233]);
    pub const ALTER_EXTENSION: c_int = select([335, 148, 164, 167]);
    pub const CREATE_EVENT_TRIGGER: c_int = select([337, 163, 179, 182]);
    pub const CREATE_EXTENSION: c_int = select([334, 147, 163, 166]);
    pub const CREATE_PUBLICATION: c_int = select([346, 242, 258, 261]);
    pub const DROP_DATABASE: c_int = select([275, 217, 233, 236]);
    pub const RENAME: c_int = select([265, 196, 212, 215]);
    pub const SHOW: c_int = select([282, 140, 156, 159]);

    /// This command exists from version 17 on, and no tag is negative.
    pub const ALTER_SLOT: c_int = select([-1, -1, 448, 452]);
    pub const CREATE_SLOT: c_int = select([415, 429, 446, 450]);
    pub const DROP_SLOT: c_int = select([416, 430, 447, 451]);
    pub const IDENTIFY_SYSTEM: c_int = select([413, 427, 444, 448]);
    pub const START_REPLICATION: c_int = select([418, 431, 449, 453]);
}

/// Selects among the values of versions 15 to 18.
pub const fn select(values: [c_int; 4]) -> c_int {
    #[cfg(postgresql = "15")]
    return values[0];
    #[cfg(postgresql = "16")]
    return values[1];
    #[cfg(postgresql = "17")]
    return values[2];
    #[cfg(postgresql = "18")]
    return values[3];
}
