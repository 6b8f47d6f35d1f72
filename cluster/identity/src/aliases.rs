//! A front door's second certificate, for names that aren't the region's own. Its key is only ever in memory.

use crate::ca::{CERTIFICATE_LIFE_S, Ca};
use breakwater_types::SharedClock;
use parking_lot::Mutex;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use std::sync::Arc;

/// It is issued when a client first asks for one of its names, and again after half of its life or a rotation of the CA.
pub struct AliasCertificate {
    ca: Arc<Ca>,
    names: Vec<String>,
    clock: SharedClock,
    /// With the time of its issue, in seconds since 1970, and the certificate of its CA.
    current: Mutex<Option<(Arc<CertifiedKey>, i64, String)>>,
}

impl std::fmt::Debug for AliasCertificate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("AliasCertificate").field("names", &self.names).finish_non_exhaustive()
    }
}

impl AliasCertificate {
    /// The first label of a name may be `*`.
    pub fn new(ca: Arc<Ca>, names: Vec<String>, clock: SharedClock) -> AliasCertificate {
        AliasCertificate { ca, names, clock, current: Mutex::default() }
    }

    fn covers(&self, requested: &str) -> bool {
        let parent = requested.split_once('.').map(|(_, parent)| parent);
        self.names.iter().any(|name| name.strip_prefix("*.").map_or(name == requested, |own| Some(own) == parent))
    }

    fn get(&self) -> Option<Arc<CertifiedKey>> {
        let now_s = self.clock.unix_s();
        let mut current = self.current.lock();
        let signer = self.ca.signer_pem();
        let is_recent = |issued_s: &i64| (0..CERTIFICATE_LIFE_S / 2).contains(&(now_s - issued_s));
        if !current.as_ref().is_some_and(|(_, issued_s, issuer)| is_recent(issued_s) && *issuer == signer) {
            match self.ca.certify_server(&self.names) {
                Ok(key) => *current = Some((Arc::new(key), now_s, signer)),
                Err(error) => tracing::warn!(%error, "failed to certify the front door's aliases, will retry"),
            }
        }
        current.as_ref().map(|(key, ..)| key.clone())
    }
}

#[derive(Debug)]
pub(crate) struct AliasResolver {
    pub aliases: Arc<AliasCertificate>,
    pub own: Arc<dyn ResolvesServerCert>,
}

impl ResolvesServerCert for AliasResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        match hello.server_name().is_some_and(|name| self.aliases.covers(name)) {
            true => self.aliases.get(),
            false => self.own.resolve(hello),
        }
    }
}
