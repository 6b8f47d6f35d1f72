//! The checks that rehearsal mode adds to the calls of clients.

use super::Front;
use crate::faults;
use crate::rate_limits::LimitedCall;
use breakwater_aws::call::Call;
use breakwater_aws::error::AwsError;
use breakwater_faults_contract::api::ErrorKind;
use breakwater_rehearsal::Behaviour;
use tokio::time::Instant;

/// Takes a call whose signature is valid, and its service. It may still reject the call's access key.
pub(super) type KeyCheck = Box<dyn Fn(&Call, &str) -> Result<(), AwsError> + Send + Sync>;

impl Front {
    pub(super) fn admit_in_rehearsal(
        &self,
        call: &Call,
        service: &'static str,
        operation: &'static str,
        request: &[u8],
    ) -> Result<(), AwsError> {
        if !call.provenance.is_from_client {
            return Ok(());
        }
        if self.rehearsals.is_on_anywhere(Behaviour::IamPropagation)
            && let Some(check) = &self.key_check
        {
            check(call, service)?;
        }
        let account = &call.principal.account;
        let Some(rehearsal) = self.rehearsals.active(account, Behaviour::ApiThrottling) else { return Ok(()) };
        let limited =
            LimitedCall { account, rehearsal_unix_ms: rehearsal.started_unix_ms, service, operation, request };
        match self.rate_limits.admit(&limited, Instant::now()) {
            true => Ok(()),
            false => Err(faults::error(service, ErrorKind::Throttling).with_cause("a rate limit of rehearsal mode")),
        }
    }
}
