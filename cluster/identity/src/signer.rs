//! The CA's key and certificate. A rotation replaces them while control nodes run.

use crate::IdentityError;
use crate::files::{CA_KEY, read_secret, unseal};
use crate::trust::read_bundle;
use rcgen::{Issuer, KeyPair};
use std::path::Path;
use zeroize::Zeroizing;

pub(crate) const SEALED_CA_KEY: &str = "ca.key.sealed";
/// The key that seals the CA's.
pub(crate) const SEALING_KEY: &str = "dev.key";

fn failed(error: impl std::fmt::Display) -> IdentityError {
    IdentityError::Certificate(error.to_string())
}

pub(crate) struct Signer {
    pub certificate_pem: String,
    pub issuer: Issuer<'static, KeyPair>,
    /// The contents of the file that the key was read from.
    pub sealed: Zeroizing<Vec<u8>>,
}

pub(crate) fn certificates(bundle: &str) -> impl Iterator<Item = &str> {
    bundle.split_inclusive("-----END CERTIFICATE-----\n")
}

fn certifies(certificate_pem: &str, key: &KeyPair) -> bool {
    let Ok((_, pem)) = x509_parser::pem::parse_x509_pem(certificate_pem.as_bytes()) else { return false };
    pem.parse_x509().is_ok_and(|parsed| *parsed.public_key().subject_public_key.data == *key.public_key_raw())
}

impl Signer {
    pub fn new(bundle: &str, key_pem: &str) -> Result<Signer, IdentityError> {
        let key = KeyPair::from_pem(key_pem).map_err(failed)?;
        let certificate = certificates(bundle).find(|certificate| certifies(certificate, &key));
        let certificate_pem = certificate.ok_or_else(|| failed("ca.pem lacks the certificate of the CA's key"))?;
        let issuer = Issuer::from_ca_cert_pem(certificate_pem, key).map_err(failed)?;
        Ok(Signer { certificate_pem: certificate_pem.to_owned(), issuer, sealed: Zeroizing::default() })
    }

    /// `dir` is a control host's identity folder.
    pub fn read(dir: &Path) -> Result<Signer, IdentityError> {
        let sealed = read_secret(&dir.join(SEALED_CA_KEY))?;
        let key = unseal(&read_secret(&dir.join(SEALING_KEY))?, CA_KEY, &sealed)?;
        let key_pem = std::str::from_utf8(&key).map_err(|_| failed("the CA key isn't text"))?;
        Ok(Signer { sealed, ..Signer::new(&read_bundle(dir)?, key_pem)? })
    }
}
