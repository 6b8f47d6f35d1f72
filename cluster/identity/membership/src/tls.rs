//! TLS between agents and operators. Each side sends the CA's certificate after its own, and the other pins its hash.

use crate::sha256_hex;
use anyhow::{Context, Result};
use breakwater_identity::Ca;
use breakwater_types::{NodeKind, NodeName};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs, verify_tls13_signature};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, PeerIncompatible, RootCertStore,
    ServerConfig, SignatureScheme,
};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use x509_parser::prelude::{FromDer, GeneralName, X509Certificate};

/// All members have this DNS name. Users' certificates can't, because theirs need a dot.
pub(crate) const NAME: &str = "breakwater-member";

/// A host or an operator, as its certificate states it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub epoch: u64,
    pub kind: NodeKind,
    pub name: NodeName,
    pub generation: u32,
}

impl Member {
    /// Returns the member's certificate, followed by the CA's.
    pub fn certify(&self, ca: &Ca, request_pem: &str) -> Result<String> {
        let Member { epoch, kind, name, generation } = self;
        Ok(ca.sign_member(request_pem, NAME, &format!("{NAME}://epoch-{epoch}/{kind}/{name}/{generation}"))?
            + ca.certificate_pem())
    }

    pub(crate) fn of(certificate: &CertificateDer<'_>) -> Option<Member> {
        let (_, certificate) = X509Certificate::from_der(certificate).ok()?;
        certificate.subject_alternative_name().ok()??.value.general_names.iter().find_map(|name| {
            let GeneralName::URI(uri) = name else { return None };
            let mut parts = uri.strip_prefix(NAME)?.strip_prefix("://epoch-")?.split('/');
            Some(Member {
                epoch: parts.next()?.parse().ok()?,
                kind: parts.next()?.parse().ok()?,
                name: parts.next()?.parse().ok()?,
                generation: parts.next()?.parse().ok()?,
            })
        })
    }
}

/// Of the last certificate in the text.
pub fn ca_fingerprint(pem: &str) -> Result<String> {
    Ok(sha256_hex(&CertificateDer::pem_slice_iter(pem.as_bytes()).last().context("there is no certificate")??))
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Certificate {
    pub chain_pem: String,
    pub key_pem: String,
}

impl Certificate {
    /// For an empty host, which proves itself with its token.
    pub fn self_signed() -> Result<Certificate> {
        let key = rcgen::KeyPair::generate()?;
        let chain_pem = rcgen::CertificateParams::new([NAME.to_owned()])?.self_signed(&key)?.pem();
        Ok(Certificate { chain_pem, key_pem: key.serialize_pem() })
    }

    pub fn member(&self) -> Result<Member> {
        Member::of(&CertificateDer::from_pem_slice(self.chain_pem.as_bytes())?)
            .context("the certificate names no member")
    }

    fn parse(&self) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)> {
        let chain = CertificateDer::pem_slice_iter(self.chain_pem.as_bytes()).collect::<Result<_, _>>()?;
        Ok((chain, PrivateKeyDer::from_pem_slice(self.key_pem.as_bytes()).ok().context("the private key is damaged")?))
    }
}

#[derive(Clone)]
pub struct Tls {
    pub(crate) client: Arc<ClientConfig>,
    pub(crate) server: Option<Arc<ServerConfig>>,
    pub(crate) verifies_peers: bool,
}

impl Tls {
    /// Without a fingerprint, any server is accepted, and none counts as a member.
    pub fn new(own: Option<&Certificate>, ca_fingerprint: Option<&str>) -> Result<Tls> {
        let provider = Arc::new(aws_lc_rs::default_provider());
        let pin = Arc::new(Pin { fingerprint: ca_fingerprint.map(str::to_owned), provider: provider.clone() });
        let client = ClientConfig::builder_with_provider(provider.clone()).with_protocol_versions(&[&TLS13])?;
        let client = client.dangerous().with_custom_certificate_verifier(pin.clone());
        let (mut client, server) = match own.map(Certificate::parse).transpose()? {
            None => (client.with_no_client_auth(), None),
            Some((chain, key)) => {
                let server = ServerConfig::builder_with_provider(provider).with_protocol_versions(&[&TLS13])?;
                let mut server =
                    server.with_client_cert_verifier(pin).with_single_cert(chain.clone(), key.clone_key())?;
                server.send_tls13_tickets = 0;
                (client.with_client_auth_cert(chain, key)?, Some(Arc::new(server)))
            }
        };
        client.resumption = Resumption::disabled();
        Ok(Tls { client: Arc::new(client), server, verifies_peers: ca_fingerprint.is_some() })
    }

    pub fn of_member(own: &Certificate) -> Result<Tls> {
        Tls::new(Some(own), Some(&ca_fingerprint(&own.chain_pem)?))
    }
}

#[derive(Debug)]
struct Pin {
    fingerprint: Option<String>,
    provider: Arc<CryptoProvider>,
}

impl Pin {
    fn roots(&self, presented: &[CertificateDer<'_>]) -> Result<Arc<RootCertStore>, Error> {
        let ca = presented.iter().find(|certificate| Some(sha256_hex(certificate)) == self.fingerprint);
        let mut roots = RootCertStore::empty();
        roots.add(ca.ok_or(CertificateError::UnknownIssuer)?.clone())?;
        Ok(Arc::new(roots))
    }
}

/// The methods that both kinds of verifier have.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(PeerIncompatible::Tls12NotOffered.into())
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            certificate: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            verify_tls13_signature(message, certificate, signature, &self.provider.signature_verification_algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.provider.signature_verification_algorithms.supported_schemes()
        }
    };
}

impl ServerCertVerifier for Pin {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.fingerprint.is_none() {
            return Ok(ServerCertVerified::assertion());
        }
        let verifier = WebPkiServerVerifier::builder_with_provider(self.roots(others)?, self.provider.clone()).build();
        verifier.map_err(|error| Error::General(error.to_string()))?.verify_server_cert(
            certificate,
            &[],
            name,
            ocsp,
            now,
        )
    }

    verify_signatures!();
}

impl ClientCertVerifier for Pin {
    /// A joining host has none.
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verifier = WebPkiClientVerifier::builder_with_provider(self.roots(others)?, self.provider.clone()).build();
        verifier.map_err(|error| Error::General(error.to_string()))?.verify_client_cert(certificate, &[], now)
    }

    verify_signatures!();
}
