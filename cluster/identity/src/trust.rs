//! Verifies peers against the CAs and the [`Admission`] in a host's identity folder, which change while it runs.

#[cfg(test)]
mod tests;

use crate::IdentityError;
use crate::admission::Admission;
use crate::files::file_error;
use arc_swap::ArcSwap;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore, SignatureScheme};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, ServerName, UnixTime};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use x509_parser::prelude::{FromDer, X509Certificate};

/// The certificates of the trusted CAs. During a rotation there are two, and the first signs.
pub(crate) const CA_BUNDLE: &str = "ca.pem";

fn failed(error: impl std::fmt::Display) -> IdentityError {
    IdentityError::Certificate(error.to_string())
}

pub(crate) fn read_bundle(dir: &Path) -> Result<String, IdentityError> {
    let path = dir.join(CA_BUNDLE);
    std::fs::read_to_string(&path).map_err(file_error(&path))
}

/// Each of a region's CAs has a different common name.
pub(crate) fn issuer(certificate: &CertificateDer<'_>) -> Option<String> {
    let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
    Some(certificate.issuer().iter_common_name().next()?.as_str().ok()?.to_owned())
}

/// The common name of the issuer of the first certificate in a PEM text. That of `ca.pem` is the CA that signs.
pub fn issuer_name(pem: &str) -> Option<String> {
    issuer(&CertificateDer::from_pem_slice(pem.as_bytes()).ok()?)
}

#[derive(Debug)]
pub(crate) struct Rules {
    bundle: String,
    pub issuers: Vec<String>,
    admission: Admission,
    clients: Arc<dyn ClientCertVerifier>,
    servers: Arc<dyn ServerCertVerifier>,
}

impl Rules {
    fn new(bundle: String, admission: Admission) -> Result<Rules, IdentityError> {
        let mut roots = RootCertStore::empty();
        let mut issuers = Vec::new();
        for certificate in CertificateDer::pem_slice_iter(bundle.as_bytes()) {
            let certificate = certificate.map_err(failed)?;
            issuers.extend(issuer(&certificate));
            roots.add(certificate).map_err(failed)?;
        }
        let roots = Arc::new(roots);
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build();
        let servers = WebPkiServerVerifier::builder_with_provider(roots, provider).build();
        Ok(Rules { bundle, issuers, admission, clients: clients.map_err(failed)?, servers: servers.map_err(failed)? })
    }

    /// For a certificate whose signature has been verified. Its expiry doesn't end a connection.
    pub fn still_admits(&self, certificate: &CertificateDer<'_>) -> bool {
        issuer(certificate).is_some_and(|name| self.issuers.contains(&name)) && self.admission.admits(certificate)
    }

    fn check_admission(&self, certificate: &CertificateDer<'_>) -> Result<(), Error> {
        self.admission.admits(certificate).then_some(()).ok_or(CertificateError::Revoked.into())
    }
}

#[derive(Debug)]
pub(crate) struct Trust {
    pub dir: Option<PathBuf>,
    rules: ArcSwap<Rules>,
}

impl Trust {
    pub fn fixed(ca_pem: &str) -> Result<Arc<Trust>, IdentityError> {
        let rules = Rules::new(ca_pem.to_owned(), Admission::default())?;
        Ok(Arc::new(Trust { dir: None, rules: ArcSwap::from_pointee(rules) }))
    }

    pub fn of_host(dir: &Path) -> Result<Arc<Trust>, IdentityError> {
        let rules = Rules::new(read_bundle(dir)?, Admission::read(dir)?)?;
        Ok(Arc::new(Trust { dir: Some(dir.to_owned()), rules: ArcSwap::from_pointee(rules) }))
    }

    /// Reads the files again. While that fails, the previous rules apply.
    pub fn reload(&self) -> Arc<Rules> {
        let reload = |dir: &Path| {
            let admission = Admission::read(dir)?;
            let bundle = read_bundle(dir)?;
            let current = self.rules.load();
            if current.bundle != bundle || current.admission != admission {
                self.rules.store(Arc::new(Rules::new(bundle, admission)?));
            }
            Ok::<(), IdentityError>(())
        };
        if let Some(Err(error)) = self.dir.as_deref().map(reload) {
            tracing::debug!(%error, "failed to reload the trusted CAs, will retry");
        }
        self.rules.load_full()
    }
}

/// Ends an open connection once its peer is no longer admitted.
pub(crate) struct PeerCheck {
    trust: Arc<Trust>,
    certificate: CertificateDer<'static>,
    passed: Option<Arc<Rules>>,
}

impl PeerCheck {
    pub fn new(trust: Arc<Trust>, chain: Option<&[CertificateDer<'static>]>) -> Option<PeerCheck> {
        Some(PeerCheck { trust, certificate: chain?.first()?.clone(), passed: None })
    }

    pub fn run(&mut self) -> io::Result<()> {
        let rules = self.trust.rules.load();
        if self.passed.as_ref().is_some_and(|passed| Arc::ptr_eq(passed, &rules)) {
            return Ok(());
        }
        if !rules.still_admits(&self.certificate) {
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, "the peer's certificate was revoked"));
        }
        self.passed = Some(rules.clone());
        Ok(())
    }
}

impl ClientCertVerifier for Trust {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let rules = self.reload();
        let verified = rules.clients.verify_client_cert(certificate, intermediates, now)?;
        rules.check_admission(certificate).map(|()| verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.rules.load().clients.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.rules.load().clients.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.rules.load().clients.supported_verify_schemes()
    }
}

impl ServerCertVerifier for Trust {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let rules = self.reload();
        let verified = rules.servers.verify_server_cert(certificate, intermediates, name, ocsp, now)?;
        rules.check_admission(certificate).map(|()| verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.rules.load().servers.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.rules.load().servers.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.rules.load().servers.supported_verify_schemes()
    }
}
