//! Validation and renewal. Both end by issuing a certificate for a new key.

mod renew_certificates;
mod validate_domains;

pub use renew_certificates::RenewCertificates;
pub use validate_domains::ValidateDomains;

use crate::context::Context;
use crate::domains::validation_record;
use crate::record::{Certificate, DAY_S, Issued, KeyAlgorithm, State};
use crate::x509::{self, Verified};
use breakwater_identity::Ca;
use breakwater_meta::Op;
use breakwater_resources::{Evaluator, TaskError, Versioned, evaluate};
use breakwater_types::Scope;
use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_RSA_SHA256, RsaKeySize};
use std::time::Duration;
use tokio::time::Instant;
use zeroize::Zeroizing;

const LIFE_S: i64 = 198 * DAY_S;
const READ_TIMEOUT: Duration = Duration::from_secs(10);
const KEY_GENERATION: Evaluator = Evaluator::new("acm.key_generation");

fn deadline() -> Instant {
    Instant::now() + READ_TIMEOUT
}

/// Whether the region's public zones have the record that validates the name for this account.
fn has_validation_record(ctx: &Context, scope: &Scope, name: &str) -> bool {
    let record = validation_record(&scope.account, name);
    breakwater_zones_contract::has_public_cname(&ctx.zones, &record.name, &record.value)
}

fn generate(ca: &Ca, names: &[String], algorithm: KeyAlgorithm) -> Result<Verified, TaskError> {
    let key = match algorithm {
        KeyAlgorithm::Rsa2048 => KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, RsaKeySize::_2048),
        KeyAlgorithm::P256 => KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256),
        KeyAlgorithm::P384 => KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384),
        KeyAlgorithm::Rsa3072 | KeyAlgorithm::Rsa4096 | KeyAlgorithm::P521 => {
            return Err(TaskError::other(format!("only imported certificates have keys of {}", algorithm.name())));
        }
    };
    let key = key.map_err(TaskError::other)?;
    let certificate = ca.sign_for_user(&key, names, LIFE_S).map_err(TaskError::other)?;
    let key = Zeroizing::new(key.serialize_pem());
    Ok(x509::verify(certificate.as_bytes(), ca.signer_pem().as_bytes(), key.as_bytes())?)
}

/// Returns the writes that store the certificate as issued.
async fn issue(ctx: &Context, scope: &Scope, stored: &mut Versioned<Certificate>) -> Result<Vec<Op>, TaskError> {
    let (ca, names, algorithm) = (ctx.ca.clone(), stored.record.names.clone(), stored.record.key_algorithm);
    let generated = evaluate(&KEY_GENERATION, scope, move |_| generate(&ca, &names, algorithm)).await??;
    let mut ops = Vec::from(generated.body.writes(scope, &stored.record.id, &generated.private_key)?);
    let is_renewed = stored.record.issued().is_some();
    let issued = Issued { unix_ms: ctx.clock.unix_ms(), is_renewed, fields: generated.fields };
    stored.record.state = State::Issued(Box::new(issued));
    ops.push(stored.put()?);
    Ok(ops)
}
