//! Verifies a provider's server certificate against this machine's certificate authorities or the provider's
//! thumbprints.

use super::https::Failed;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use sha1::{Digest as _, Sha1};
use std::sync::Arc;

/// IAM's thumbprint: the SHA-1 of a certificate, in hexadecimal.
pub fn thumbprint(certificate: &CertificateDer<'_>) -> String {
    Sha1::digest(certificate).iter().map(|b| format!("{b:02x}")).collect()
}

#[derive(Debug)]
pub struct Trust {
    provider: Arc<CryptoProvider>,
    /// None if the machine has no trusted authorities.
    authorities: Option<Arc<WebPkiServerVerifier>>,
}

impl Trust {
    pub fn of_machine() -> Trust {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut roots = RootCertStore::empty();
        let found = rustls_native_certs::load_native_certs();
        for e in &found.errors {
            tracing::debug!(error = %e, "failed to load some of this machine's root certificates");
        }
        roots.add_parsable_certificates(found.certs);
        let authorities = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone()).build().ok();
        Trust { provider, authorities }
    }

    fn config(&self, verifier: Arc<dyn ServerCertVerifier>) -> Result<Arc<ClientConfig>, Error> {
        let config =
            ClientConfig::builder_with_provider(self.provider.clone()).with_safe_default_protocol_versions()?;
        Ok(Arc::new(config.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth()))
    }

    /// A TLS configuration that also trusts the certificates with these thumbprints.
    pub fn with(&self, thumbprints: &[String]) -> Result<Arc<ClientConfig>, Failed> {
        let verifier = ProviderVerifier {
            provider: self.provider.clone(),
            authorities: self.authorities.clone(),
            thumbprints: Some(thumbprints.to_vec()),
        };
        self.config(Arc::new(verifier)).map_err(|e| Failed::Unreachable(e.to_string()))
    }

    /// A TLS configuration that accepts any certificate. Use it only to read the server's chain.
    pub fn accept_any(&self) -> Result<Arc<ClientConfig>, Failed> {
        let verifier = ProviderVerifier { provider: self.provider.clone(), authorities: None, thumbprints: None };
        self.config(Arc::new(verifier)).map_err(|e| Failed::Unreachable(e.to_string()))
    }
}

#[derive(Debug)]
struct ProviderVerifier {
    provider: Arc<CryptoProvider>,
    authorities: Option<Arc<WebPkiServerVerifier>>,
    /// None accepts any certificate.
    thumbprints: Option<Vec<String>>,
}

impl ProviderVerifier {
    /// Verifies the chain against one of its own certificates that matches a thumbprint.
    fn by_thumbprint(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let is_named = |certificate: &CertificateDer<'_>| match &self.thumbprints {
            Some(thumbprints) => thumbprints.contains(&thumbprint(certificate)),
            None => false,
        };
        if let Some(authority) = intermediates.iter().find(|certificate| is_named(certificate)) {
            let mut roots = RootCertStore::empty();
            roots.add(authority.clone().into_owned())?;
            let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), self.provider.clone()).build();
            let verifier = verifier.map_err(|e| Error::General(e.to_string()))?;
            return verifier.verify_server_cert(end_entity, intermediates, name, &[], now).map(|_| ());
        }
        if !is_named(end_entity) {
            return Err(CertificateError::UnknownIssuer.into());
        }
        // The thumbprint matches the server's own certificate. It needs no issuer, but its name and dates must be
        // valid.
        rustls::client::verify_server_name(&ParsedCertificate::try_from(end_entity)?, name)?;
        let (_, parsed) = x509_parser::parse_x509_certificate(end_entity).map_err(|_| CertificateError::BadEncoding)?;
        let now = i64::try_from(now.as_secs()).map_err(|_| CertificateError::Expired)?;
        let (from, to) = (parsed.validity().not_before.timestamp(), parsed.validity().not_after.timestamp());
        match (from..=to).contains(&now) {
            true => Ok(()),
            false => Err(CertificateError::Expired.into()),
        }
    }
}

impl ServerCertVerifier for ProviderVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.thumbprints.is_none() {
            return Ok(ServerCertVerified::assertion());
        }
        if let Some(authorities) = &self.authorities
            && let Ok(verified) = authorities.verify_server_cert(end_entity, intermediates, name, ocsp, now)
        {
            return Ok(verified);
        }
        self.by_thumbprint(end_entity, intermediates, name, now).map(|()| ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}
