//! The key and the certificate of a database's server on this host.
//!
//! The key is generated here, and the region's CA certifies it for a day. Both are stored next to the server's folder,
//! so restarts and failovers need no control node.

use crate::error::SqlError;
use crate::node::Host;
use breakwater_identity::{CERTIFICATE_LIFE_S, issuer_name, new_request, write_secret};
use breakwater_sql_contract::DatabaseRecord;
use breakwater_supervisor::Programs;
use breakwater_types::formats::INTEGRITY;
use rustls::pki_types::{CertificateDer, pem::PemObject};
use rustls::server::ParsedCertificate;
use serde::{Deserialize, Serialize};
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// The files in a server's folder.
pub const CA: &str = "ca.crt";
pub const CERTIFICATE: &str = "server.crt";
pub const KEY: &str = "server.key";

const STORED: &str = "certificate.json";
/// This leaves 16 hours for control nodes to become reachable.
const RENEWAL_AGE_S: i64 = CERTIFICATE_LIFE_S / 3;
/// Certificates are backdated by more than this. An older clock has been moved back, and the certificate isn't valid yet.
const CLOCK_SKEW_MAX_S: i64 = 60;
const RETRY_DELAY: Duration = Duration::from_secs(5);

#[derive(Serialize, Deserialize)]
pub struct Certificate {
    key_pem: String,
    certificate_pem: String,
    name: String,
    issued_unix_s: i64,
    /// The server has used its node's certificate until this one, and its replicas may still use theirs.
    pub replaces_node_certificate: bool,
}

impl Certificate {
    /// A damaged file counts as missing, so that it is replaced.
    pub fn read(host: &Host, id: &str) -> io::Result<Option<Certificate>> {
        match fs::read(host.folder(id).join(STORED)) {
            Ok(text) => Ok(serde_json::from_slice(&text).ok()),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn store(&self, host: &Host, id: &str) -> Result<(), SqlError> {
        fs::create_dir_all(host.folder(id))?;
        let text = serde_json::to_vec(self).map_err(io::Error::other)?;
        Ok(write_secret(&host.folder(id).join(STORED), &text).map_err(io::Error::other)?)
    }

    async fn request(
        host: Arc<Host>,
        record: DatabaseRecord,
        replaces_node_certificate: bool,
    ) -> Result<Self, SqlError> {
        let (key_pem, request_pem) = new_request().map_err(io::Error::other)?;
        let issued_unix_s = host.power.clock.unix_s();
        let certificate_pem = host.region.certificate(&record.id, request_pem).await?;
        let name = record.certificate_name();
        Ok(Certificate {
            key_pem: key_pem.to_string(),
            certificate_pem,
            name,
            issued_unix_s,
            replaces_node_certificate,
        })
    }

    /// The name changes when a read replica is promoted.
    fn is_current(&self, name: &str, now_unix_s: i64) -> bool {
        self.name == name && (-CLOCK_SKEW_MAX_S..RENEWAL_AGE_S).contains(&now_unix_s.saturating_sub(self.issued_unix_s))
    }

    /// Replicas verify the address, and a joined host's may have changed.
    fn has_address(&self, address: IpAddr) -> bool {
        let Ok(der) = CertificateDer::from_pem_slice(self.certificate_pem.as_bytes()) else { return false };
        ParsedCertificate::try_from(&der)
            .and_then(|it| rustls::client::verify_server_name(&it, &address.into()))
            .is_ok()
    }

    /// Copies it into a server's folder, with the CA's certificate. Returns true if anything has changed.
    pub fn install(&self, host: &Host, programs: &Programs, folder: &Path) -> io::Result<bool> {
        let ca_pem = fs::read_to_string(host.identity.join("ca.pem"))?;
        let mut has_changed = false;
        for (name, text) in [(CA, &ca_pem), (CERTIFICATE, &self.certificate_pem), (KEY, &self.key_pem)] {
            if !fs::read(folder.join(name)).is_ok_and(|existing| existing == text.as_bytes()) {
                programs.write(folder, name, text.as_bytes())?;
                has_changed = true;
            }
        }
        Ok(has_changed)
    }
}

/// Obtains a database's certificate, and renews it in the background.
#[derive(Default)]
pub struct Renewal {
    /// The task stores nothing, because it may outlive the database's folder.
    request: Option<JoinHandle<Result<Certificate, SqlError>>>,
    failed_at: Option<Instant>,
}

impl Renewal {
    /// This waits for a control node only while the database has neither a certificate nor files on this host.
    pub async fn step(&mut self, host: &Arc<Host>, record: &DatabaseRecord, has_files: bool) -> Result<(), SqlError> {
        if host.region.formats.active() < INTEGRITY {
            return Ok(());
        }
        let id = &record.id;
        if let Some(request) = self.request.take_if(|request| request.is_finished())
            && let Err(error) = request.await?.and_then(|certificate| certificate.store(host, id))
        {
            tracing::warn!(database = id, %error, "failed to renew the server's certificate, will retry");
            self.failed_at = Some(Instant::now());
        }
        let stored = Certificate::read(host, id)?;
        if stored.is_none() && !has_files {
            let certificate = Certificate::request(host.clone(), record.clone(), false).await;
            let result = certificate.and_then(|certificate| certificate.store(host, id));
            return result.map_err(|error| SqlError::context("failed to obtain the server's certificate", error));
        }
        let is_first = stored.is_none();
        let signer = issuer_name(&fs::read_to_string(host.identity.join("ca.pem"))?);
        let stored = stored.filter(|it| issuer_name(&it.certificate_pem) == signer && it.has_address(host.address));
        let is_current = stored.is_some_and(|it| it.is_current(&record.certificate_name(), host.power.clock.unix_s()));
        if !is_current && self.request.is_none() && self.failed_at.is_none_or(|at| at.elapsed() > RETRY_DELAY) {
            self.request = Some(tokio::spawn(Certificate::request(host.clone(), record.clone(), is_first)));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_renewed_early_after_a_promotion_and_when_the_clock_moves_back() {
        let certificate = Certificate {
            key_pem: String::new(),
            certificate_pem: String::new(),
            name: "db-a-of-db-b".to_owned(),
            issued_unix_s: 100_000,
            replaces_node_certificate: false,
        };
        let at_age = |age_s: i64| certificate.is_current("db-a-of-db-b", 100_000 + age_s);
        assert_eq!([-3_600, -1, 0, 7 * 3_600, 9 * 3_600].map(at_age), [false, true, true, true, false]);
        assert!(!certificate.is_current("db-a", 100_000));
    }
}
