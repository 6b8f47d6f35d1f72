//! The credential report: a CSV file of all users and the state of their credentials, generated at most every four
//! hours.

mod csv;
mod generate_credential_report;
mod get_credential_report;

pub use generate_credential_report::GenerateCredentialReport;
pub use get_credential_report::GetCredentialReport;

use super::prelude::*;
use breakwater_types::AccountId;

/// A report is returned, and not regenerated, for this long.
const VALID_FOR_S: i64 = 4 * 3_600;
/// A report is stored in pieces, because an entry of the control store holds at most 1 MiB.
const PIECE_BYTES: usize = 512 * 1024;

#[derive(Serialize, Deserialize)]
struct Report {
    generated_unix_s: i64,
    pieces: u32,
}

fn key(account: &AccountId) -> Vec<u8> {
    format!("control/credential-report/{account}/head").into_bytes()
}

fn piece_key(account: &AccountId, number: u32) -> Vec<u8> {
    format!("control/credential-report/{account}/piece/{number:04}").into_bytes()
}
