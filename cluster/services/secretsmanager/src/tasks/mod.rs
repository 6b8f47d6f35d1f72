//! Secrets Manager's background tasks.

mod delete_secrets;
mod rotate_secrets;

pub use delete_secrets::DeleteSecrets;
pub use rotate_secrets::RotateSecrets;

use std::time::Duration;
use tokio::time::Instant;

const STORE_TIMEOUT: Duration = Duration::from_secs(10);

fn deadline() -> Instant {
    Instant::now() + STORE_TIMEOUT
}
