//! The cluster's certificate authority.

use crate::IdentityError;
use crate::admission::Admission;
use crate::name::PeerIdentity;
use crate::signer::{SEALED_CA_KEY, Signer};
use arc_swap::ArcSwap;
use breakwater_types::{NodeKind, SharedClock};
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, DistinguishedName, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, SanType,
};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::sign::CertifiedKey;
use rustls_pki_types::{DnsName, PrivateKeyDer};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use time::{Duration, OffsetDateTime};
use zeroize::Zeroizing;

/// A node's certificate lives so long; it is renewed after two thirds.
pub const CERTIFICATE_LIFE_S: i64 = 24 * 3_600;
const CA_LIFE_DAYS: i64 = 3_650;
/// Clocks of two hosts may differ by this much.
pub(crate) const BACKDATED_S: i64 = 300;

/// Signs node certificates. Its key stands in memory on control nodes and with `init` only.
pub struct Ca {
    certificate_pem: String,
    signer: ArcSwap<Signer>,
    /// The identity folder that it was loaded from.
    dir: Option<PathBuf>,
    clock: SharedClock,
    front_names: Vec<SanType>,
}

/// By which names and addresses clients reach a front door, unless it is told otherwise.
pub const FRONT_NAMES: [&str; 3] = ["localhost", "127.0.0.1", "::1"];

/// A name, `*.name` too, or an address, as certificates have them.
fn front_name(name: &str) -> Result<SanType, IdentityError> {
    if let Ok(address) = name.parse() {
        return Ok(SanType::IpAddress(address));
    }
    DnsName::try_from(name.strip_prefix("*.").unwrap_or(name)).map_err(failed)?;
    Ok(SanType::DnsName(name.try_into().map_err(failed)?))
}

pub fn is_front_name(name: &str) -> bool {
    front_name(name).is_ok()
}

/// Whether a certificate for `certified`, whose first label may be `*`, is valid for `name`.
fn covers(certified: &str, name: &str) -> bool {
    let parent = name.split_once('.').map(|(_, parent)| parent);
    certified.strip_prefix("*.").map_or(certified == name, |domain| Some(domain) == parent)
}

fn failed(e: impl std::fmt::Display) -> IdentityError {
    IdentityError::Certificate(e.to_string())
}

fn at(clock: &SharedClock, offset_s: i64) -> Result<OffsetDateTime, IdentityError> {
    let now = OffsetDateTime::from_unix_timestamp(clock.unix_s()).map_err(failed)?;
    Ok(now + Duration::seconds(offset_s))
}

impl Ca {
    pub fn generate(region: &str, clock: SharedClock) -> Result<Self, IdentityError> {
        let key = KeyPair::generate().map_err(failed)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, format!("Breakwater {region} CA"));
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.not_before = at(&clock, -BACKDATED_S)?;
        params.not_after = at(&clock, CA_LIFE_DAYS * 86_400)?;
        let certificate_pem = params.self_signed(&key).map_err(failed)?.pem();
        Self::with_signer(Signer::new(&certificate_pem, &Zeroizing::new(key.serialize_pem()))?, None, clock)
    }

    /// `dir` is a control host's identity folder.
    pub fn load(dir: &Path, clock: SharedClock) -> Result<Self, IdentityError> {
        Self::with_signer(Signer::read(dir)?, Some(dir.to_owned()), clock)
    }

    fn with_signer(signer: Signer, dir: Option<PathBuf>, clock: SharedClock) -> Result<Self, IdentityError> {
        let certificate_pem = signer.certificate_pem.clone();
        let signer = ArcSwap::from_pointee(signer);
        Ca { certificate_pem, signer, dir, clock, front_names: Vec::new() }.with_front_names(&FRONT_NAMES)
    }

    fn signer(&self) -> Arc<Signer> {
        if let Some(dir) = &self.dir
            && std::fs::read(dir.join(SEALED_CA_KEY)).is_ok_and(|sealed| sealed != *self.signer.load().sealed)
        {
            match Signer::read(dir) {
                Ok(signer) => self.signer.store(Arc::new(signer)),
                Err(error) => tracing::warn!(%error, "failed to load the CA's new key, will retry"),
            }
        }
        self.signer.load_full()
    }

    /// The certificate of the key that signs now. After a rotation it differs from [`Ca::certificate_pem`].
    pub fn signer_pem(&self) -> String {
        self.signer().certificate_pem.clone()
    }

    /// The names that nodes which clients reach through the edge are certified for besides their own.
    pub fn with_front_names(mut self, names: &[impl AsRef<str>]) -> Result<Self, IdentityError> {
        self.front_names = names.iter().map(|name| front_name(name.as_ref())).collect::<Result<_, _>>()?;
        Ok(self)
    }

    pub fn certificate_pem(&self) -> &str {
        &self.certificate_pem
    }

    pub(crate) fn key_pem(&self) -> Zeroizing<String> {
        Zeroizing::new(self.signer().issuer.key().serialize_pem())
    }

    /// Signs the public key of a request under an identity that the caller has checked; nothing else of the request
    /// is believed.
    pub fn sign(&self, request_pem: &str, who: &PeerIdentity, address: IpAddr) -> Result<String, IdentityError> {
        let request = CertificateSigningRequestParams::from_pem(request_pem).map_err(failed)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, who.name.as_str());
        params.subject_alt_names = vec![
            SanType::DnsName(who.name.as_str().try_into().map_err(failed)?),
            SanType::IpAddress(address),
            SanType::URI(who.uri().as_str().try_into().map_err(failed)?),
        ];
        if let Some(uri) = self.dir.as_deref().map(Admission::read).transpose()?.and_then(|rules| rules.uri(who)) {
            params.subject_alt_names.push(SanType::URI(uri.as_str().try_into().map_err(failed)?));
        }
        let serves_clients =
            [NodeKind::Control, NodeKind::Dynamo, NodeKind::Sql, NodeKind::Cache, NodeKind::Dax].contains(&who.kind);
        if serves_clients {
            params.subject_alt_names.extend(self.front_names.iter().cloned());
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        // An agent only calls: nobody takes it for a node, whatever a node's name is.
        if who.kind != NodeKind::Agent {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        // Python 3.13 refuses a certificate without it.
        params.use_authority_key_identifier_extension = true;
        params.not_before = at(&self.clock, -BACKDATED_S)?;
        params.not_after = at(&self.clock, CERTIFICATE_LIFE_S)?;
        Ok(params.signed_by(&request.public_key, &self.signer().issuer).map_err(failed)?.pem())
    }

    /// Certifies a joined host or an operator for as long as a CA lives. Nodes refuse the certificate, because `uri` is not
    /// a node's identity.
    pub fn sign_member(&self, request_pem: &str, name: &str, uri: &str) -> Result<String, IdentityError> {
        let request = CertificateSigningRequestParams::from_pem(request_pem).map_err(failed)?;
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, name);
        params.subject_alt_names = vec![front_name(name)?, SanType::URI(uri.try_into().map_err(failed)?)];
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        params.not_before = at(&self.clock, -BACKDATED_S)?;
        params.not_after = at(&self.clock, CA_LIFE_DAYS * 86_400)?;
        Ok(params.signed_by(&request.public_key, &self.signer().issuer).map_err(failed)?.pem())
    }

    /// Certifies a new key for serving these DNS names. Its holder can't pass as a node: it has no identity, can't
    /// authenticate a client, and each of its names has a dot, which no node's name has.
    pub(crate) fn certify_server(&self, names: &[String]) -> Result<CertifiedKey, IdentityError> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, "Breakwater endpoint");
        for name in names {
            match front_name(name)? {
                certified @ SanType::DnsName(_) if name.trim_end_matches('.').contains('.') => {
                    params.subject_alt_names.push(certified);
                }
                _ => return Err(failed(format!("{name} could be the name or address of a node"))),
            }
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.use_authority_key_identifier_extension = true;
        params.not_before = at(&self.clock, -BACKDATED_S)?;
        params.not_after = at(&self.clock, CERTIFICATE_LIFE_S)?;
        let key = KeyPair::generate().map_err(failed)?;
        let certificate = params.signed_by(&key, &self.signer().issuer).map_err(failed)?;
        let signer = any_supported_type(&PrivateKeyDer::Pkcs8(key.serialized_der().into())).map_err(failed)?;
        Ok(CertifiedKey::new(vec![certificate.der().clone()], signer))
    }

    /// Whether a user's certificate with this DNS name couldn't pass for a node or a front door. The first label of the
    /// name may be `*`.
    pub fn is_user_name(&self, name: &str) -> bool {
        let name = name.to_ascii_lowercase();
        let domain = name.strip_prefix("*.").unwrap_or(&name);
        // No node's name has a dot, and some clients compare an address with DNS names.
        let is_domain = domain.rsplit_once('.').is_some_and(|(_, last)| last.starts_with(char::is_alphabetic));
        let overlaps = |own: &SanType| {
            let SanType::DnsName(own) = own else { return false };
            let own = own.as_str().trim_end_matches('.').to_ascii_lowercase();
            covers(&own, &name) || covers(&name, &own)
        };
        is_domain && DnsName::try_from(domain).is_ok() && !self.front_names.iter().any(overlaps)
    }

    /// Certifies a user's key for serving these names, and returns the certificate in PEM. It has no identity and can't
    /// authenticate a client, and each name must pass [`Ca::is_user_name`].
    pub fn sign_for_user(&self, key: &KeyPair, names: &[String], life_s: i64) -> Result<String, IdentityError> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, names.first().ok_or_else(|| failed("no name"))?.as_str());
        for name in names {
            if !self.is_user_name(name) {
                return Err(failed(format!("{name} could be the name of a node or a front door")));
            }
            params.subject_alt_names.push(front_name(name)?);
        }
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        if key.is_compatible(&rcgen::PKCS_RSA_SHA256) {
            params.key_usages.push(KeyUsagePurpose::KeyEncipherment);
        }
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        params.is_ca = IsCa::ExplicitNoCa;
        params.use_authority_key_identifier_extension = true;
        params.not_before = at(&self.clock, -BACKDATED_S)?;
        params.not_after = at(&self.clock, life_s)?;
        Ok(params.signed_by(key, &self.signer().issuer).map_err(failed)?.pem())
    }
}

/// A new key with a request to have it certified: `(key, request)`, both PEM.
pub fn new_request() -> Result<(Zeroizing<String>, String), IdentityError> {
    let key = KeyPair::generate().map_err(failed)?;
    let request = CertificateParams::default().serialize_request(&key).map_err(failed)?.pem().map_err(failed)?;
    Ok((Zeroizing::new(key.serialize_pem()), request))
}
