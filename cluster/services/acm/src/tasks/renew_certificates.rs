//! Renews each requested certificate that expires soon, if it is in use and its DNS records still exist. After a
//! rotation of the CA, it renews all that are valid.

use super::{deadline, has_validation_record, issue};
use crate::context::Context;
use crate::listeners::Users;
use crate::record::{Certificate, DAY_S};
use breakwater_identity::issuer_name;
use breakwater_resources::{Pass, Task, TaskError, Versioned};
use breakwater_types::Scope;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long before it expires a certificate is renewed.
const RENEWAL_PERIOD_S: i64 = 45 * DAY_S;

const SCAN_INTERVAL: Duration = Duration::from_secs(3_600);

pub struct RenewCertificates(pub Arc<Context>);

impl RenewCertificates {
    fn has_previous_ca(&self, certificate: &Certificate, ca: &str) -> bool {
        let valid = certificate.issued().filter(|issued| issued.fields.not_after_unix_s > self.0.clock.unix_s());
        certificate.request.is_some() && valid.is_some_and(|issued| issued.fields.issuer != ca)
    }

    fn is_due(&self, certificate: &Certificate) -> bool {
        let remaining_s = certificate.issued().map(|issued| issued.fields.not_after_unix_s - self.0.clock.unix_s());
        certificate.request.is_some() && remaining_s.is_some_and(|seconds| (0..RENEWAL_PERIOD_S).contains(&seconds))
    }

    async fn renew(
        &self,
        pass: &Pass,
        scope: &Scope,
        mut stored: Versioned<Certificate>,
        ca: &str,
    ) -> Result<(), TaskError> {
        let ctx = &*self.0;
        let is_validated = stored.record.names.iter().all(|name| has_validation_record(ctx, scope, name));
        if !self.has_previous_ca(&stored.record, ca)
            && (!is_validated || Users::read(&ctx.meta, scope, deadline()).await?.of(&stored.record.id).is_empty())
        {
            return Ok(());
        }
        let ops = issue(ctx, scope, &mut stored).await?;
        pass.write_if_unchanged(&stored, ops).await
    }
}

impl Task for RenewCertificates {
    const NAME: &'static str = "acm.renew_certificates";
    const INTERVAL: Duration = Duration::from_secs(5);
    /// The time and the CA of the last scan that found no certificate of another CA.
    type State = Option<(Instant, String)>;

    async fn run_once(&self, pass: &Pass, last_scan: &mut Self::State) -> Result<(), TaskError> {
        let ca = issuer_name(&self.0.ca.signer_pem()).ok_or_else(|| TaskError::other("the CA has no name"))?;
        if last_scan.as_ref().is_some_and(|(at, previous)| at.elapsed() < SCAN_INTERVAL && *previous == ca) {
            return Ok(());
        }
        let mut is_rotating = false;
        let mut certificates = pass.scan::<Certificate>("acm/certificate/");
        while let Some((scope, stored)) = certificates.next().await? {
            let has_previous_ca = self.has_previous_ca(&stored.record, &ca);
            is_rotating |= has_previous_ca;
            if has_previous_ca || self.is_due(&stored.record) {
                let (key, revision) = (stored.key.clone(), stored.revision);
                pass.process("task.certificate_renewal", (&key, revision), self.renew(pass, &scope, stored, &ca)).await;
            }
        }
        *last_scan = (!is_rotating).then(|| (Instant::now(), ca));
        Ok(())
    }
}
