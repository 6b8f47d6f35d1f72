//! Fails a call during an API outage, at once or after it has hung.

use breakwater_aws::call::Call;
use breakwater_aws::error::AwsError;
use breakwater_faults_contract::api::{ApiFault, ApiFaults};
use breakwater_types::SharedClock;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A call that hangs holds one of the front door's slots, which other accounts and EndFault need too. Further calls
/// fail at once.
static HANGING_CALLS: Semaphore = Semaphore::const_new(256);

/// The outage's effect on one call.
pub struct Outage {
    faults: Arc<ApiFaults>,
    clock: SharedClock,
    fault_id: String,
    pub hang: Duration,
}

impl Outage {
    /// Half of the calls hang.
    pub fn draw(faults: &Arc<ApiFaults>, fault: &ApiFault, hang_ms: u64, call: &Call) -> Outage {
        let hang = Duration::from_millis(if rand::random() { hang_ms } else { 0 });
        Outage { faults: faults.clone(), clock: call.clock.clone(), fault_id: fault.id.clone(), hang }
    }

    /// The call stops hanging when the outage ends.
    pub async fn fail(&self) -> AwsError {
        if let Ok(_permit) = HANGING_CALLS.try_acquire()
            && !self.hang.is_zero()
        {
            let _ = tokio::time::timeout(self.hang, self.ended()).await;
        }
        AwsError::unavailable("").with_cause("an injected outage")
    }

    async fn ended(&self) {
        let is_own = |fault: &ApiFault| fault.id == self.fault_id && fault.is_active(self.clock.unix_ms());
        while self.faults.all().is_some_and(|faults| faults.iter().any(is_own)) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
