//! Replaces the region's CA in three steps: trust both, sign with the new one, and drop the old one.
//!
//! The steps change files, which running nodes reload. After an interruption, all of them can be repeated from the first.

use crate::files::{CA_KEY, control_dirs, file_error, identity_dirs, read_secret, seal, write_secret};
use crate::signer::{SEALED_CA_KEY, SEALING_KEY, certificates};
use crate::trust::{CA_BUNDLE, issuer, issuer_name, read_bundle};
use crate::{Ca, Credentials, IdentityError, Joining};
use breakwater_net::idle;
use breakwater_types::{NodeKind, Region, SharedClock};
use serde::{Deserialize, Serialize};
use std::fs;
use std::path::Path;
use std::time::Duration;
use tokio::time::Instant;

/// Control hosts have this file during a rotation.
pub(crate) const NEXT_CA: &str = "ca-next.json";
const FIRST_BUNDLE: &str = "ca-first.pem";
/// During a rotation, it names the issuer of the certificate that the host's node uses.
const ISSUER: &str = "node.issuer";
/// Within this time, a node acts on a changed CA or a revocation.
pub const RELOAD_INTERVAL: Duration = Duration::from_secs(2);

/// The contents of `ca.pem` before the host's first rotation, for values that are derived from it.
pub fn first_ca_pem(dir: &Path) -> std::io::Result<Vec<u8>> {
    let current = fs::read(dir.join(CA_BUNDLE))?;
    if dir.join(FIRST_BUNDLE).try_exists()? { fs::read(dir.join(FIRST_BUNDLE)) } else { Ok(current) }
}

#[derive(Serialize, Deserialize)]
pub struct Rotation {
    certificate_pem: String,
    sealed_key: Vec<u8>,
}

impl Rotation {
    /// Creates the next CA unless there is one, and makes all hosts trust it.
    pub fn prepare(root: &Path, region: &Region, clock: SharedClock) -> Result<Rotation, IdentityError> {
        let controls = control_dirs(root)?;
        let first = controls.first().ok_or_else(|| IdentityError::Refused("no control host is here".to_owned()))?;
        let invalid = |error: serde_json::Error| IdentityError::File(NEXT_CA.to_owned(), error.into());
        let rotation = match controls.iter().map(|dir| dir.join(NEXT_CA)).find(|path| path.exists()) {
            Some(path) => serde_json::from_slice(&read_secret(&path)?).map_err(invalid)?,
            None => {
                let ca = Ca::generate(&format!("{region} {:08x}", rand::random::<u32>()), clock)?;
                let sealed_key = seal(&read_secret(&first.join(SEALING_KEY))?, CA_KEY, ca.key_pem().as_bytes())?;
                Rotation { certificate_pem: ca.certificate_pem().to_owned(), sealed_key }
            }
        };
        let stored = serde_json::to_vec(&rotation).map_err(invalid)?;
        controls.iter().try_for_each(|dir| write_secret(&dir.join(NEXT_CA), &stored))?;
        for dir in identity_dirs(root)? {
            let bundle = read_bundle(&dir)?;
            if !dir.join(FIRST_BUNDLE).exists() {
                write_secret(&dir.join(FIRST_BUNDLE), bundle.as_bytes())?;
            }
            if !bundle.contains(&rotation.certificate_pem) {
                write_secret(&dir.join(CA_BUNDLE), (bundle + &rotation.certificate_pem).as_bytes())?;
            }
        }
        Ok(rotation)
    }

    /// Makes the control hosts sign with the new key, and all hosts renew their certificates.
    pub fn switch(&self, root: &Path) -> Result<(), IdentityError> {
        control_dirs(root)?.iter().try_for_each(|dir| write_secret(&dir.join(SEALED_CA_KEY), &self.sealed_key))?;
        for dir in identity_dirs(root)? {
            let previous: String = certificates(&read_bundle(&dir)?).filter(|it| *it != self.certificate_pem).collect();
            write_secret(&dir.join(CA_BUNDLE), format!("{}{previous}", self.certificate_pem).as_bytes())?;
        }
        Ok(())
    }

    /// Whether the node with this identity folder uses a certificate of the new CA.
    pub fn is_renewed(&self, dir: &Path) -> bool {
        fs::read_to_string(dir.join(ISSUER)).ok() == issuer_name(&self.certificate_pem)
            || read_bundle(dir).is_ok_and(|bundle| bundle == self.certificate_pem)
    }

    /// The host closes the connections that it has verified with the previous CA.
    pub fn drop_previous(&self, dir: &Path) -> Result<(), IdentityError> {
        write_secret(&dir.join(CA_BUNDLE), self.certificate_pem.as_bytes())
    }

    pub fn finish(self, root: &Path) -> Result<(), IdentityError> {
        control_dirs(root)?.iter().try_for_each(|dir| fs::remove_file(dir.join(NEXT_CA)).map_err(file_error(dir)))
    }
}

impl Joining {
    /// Reloads what the host trusts until the timeout. Returns true as soon as another CA signs than the one that has
    /// issued these credentials.
    pub(crate) async fn wait_for_rotation(&self, credentials: &Credentials, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        let own = issuer(&credentials.certificate());
        while Instant::now() < deadline {
            tokio::time::sleep_until(deadline.min(Instant::now() + idle::aligned(RELOAD_INTERVAL))).await;
            let rules = credentials.trust.reload();
            let Some(own) = own.as_ref().filter(|own| rules.issuers.first() == Some(own)) else { return true };
            if rules.issuers.len() > 1
                && credentials.identity().kind != NodeKind::Agent
                && let Err(error) = write_secret(&self.dir.join(ISSUER), own.as_ref())
            {
                tracing::warn!(%error, "failed to record the certificate's issuer, will retry");
            }
        }
        false
    }
}
