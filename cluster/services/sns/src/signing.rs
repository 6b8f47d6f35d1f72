//! The region's key for signing messages. Subscribers fetch its certificate. Signatures have version 2 (SHA-256).

use crate::record::SIGNING;
use aws_lc_rs::encoding::{AsDer as _, Pkcs8V1Der};
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::rsa::{KeyPair, KeySize};
use aws_lc_rs::signature::{RSA_PKCS1_SHA256, RsaKeyPair};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_meta::records::{from_stored, to_stored};
use breakwater_meta::{Compare, MetaClient, Op, Txn};
use rcgen::{CertificateParams, DistinguishedName, DnType};
use rustls_pki_types::PrivatePkcs8KeyDer;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::Instant;

const STORE_TIMEOUT: Duration = Duration::from_secs(5);
const CERTIFICATE_YEARS: i64 = 20;

#[derive(Serialize, Deserialize)]
struct SigningKeyRecord {
    /// PKCS #8.
    key: Vec<u8>,
    certificate_pem: String,
}

pub struct Signer {
    pair: RsaKeyPair,
    pub certificate_pem: String,
}

fn generate(now_unix_s: i64) -> Result<SigningKeyRecord, String> {
    let pair = KeyPair::generate(KeySize::Rsa2048).map_err(|_| "failed to generate a key")?;
    let der: Pkcs8V1Der<'_> = pair.as_der().map_err(|_| "failed to generate a key")?;
    let key = der.as_ref().to_vec();
    let certificate_key =
        rcgen::KeyPair::from_pkcs8_der_and_sign_algo(&PrivatePkcs8KeyDer::from(&key[..]), &rcgen::PKCS_RSA_SHA256);
    let certificate_key = certificate_key.map_err(|e| e.to_string())?;
    let mut params = CertificateParams::new(vec!["sns.amazonaws.com".to_owned()]).map_err(|e| e.to_string())?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, "sns.amazonaws.com");
    let now = time::OffsetDateTime::from_unix_timestamp(now_unix_s).map_err(|e| e.to_string())?;
    params.not_before = now - time::Duration::days(1);
    params.not_after = now + time::Duration::days(365 * CERTIFICATE_YEARS);
    let certificate_pem = params.self_signed(&certificate_key).map_err(|e| e.to_string())?.pem();
    Ok(SigningKeyRecord { key, certificate_pem })
}

impl Signer {
    /// Reads the region's key. The first node that finds none creates it.
    pub async fn load_or_create(meta: &MetaClient, now_unix_s: i64) -> Result<Signer, String> {
        loop {
            let found = meta.get(SIGNING, Instant::now() + STORE_TIMEOUT).await.map_err(|e| e.to_string())?;
            if let Some(entry) = found {
                let SigningKeyRecord { key, certificate_pem } = from_stored(&entry.value)?;
                let pair = RsaKeyPair::from_pkcs8(&key).map_err(|e| e.to_string())?;
                return Ok(Signer { pair, certificate_pem });
            }
            let created =
                tokio::task::spawn_blocking(move || generate(now_unix_s)).await.map_err(|e| e.to_string())??;
            let txn = Txn {
                compares: vec![Compare::Absent(SIGNING.to_vec())],
                success: vec![Op::put(SIGNING.to_vec(), to_stored(&created)?)],
                failure: vec![],
            };
            meta.txn(txn, Instant::now() + STORE_TIMEOUT).await.map_err(|e| e.to_string())?;
        }
    }

    /// Signs the fields, with each name and each value on a line of its own.
    pub fn sign(&self, fields: &[(&str, &str)]) -> Result<String, String> {
        let text: String = fields.iter().map(|(name, value)| format!("{name}\n{value}\n")).collect();
        let mut signature = vec![0; self.pair.public_modulus_len()];
        let signed = self.pair.sign(&RSA_PKCS1_SHA256, &SystemRandom::new(), text.as_bytes(), &mut signature);
        signed.map_err(|_| "failed to sign the message".to_owned())?;
        Ok(BASE64_STANDARD.encode(signature))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_key_signs() {
        let SigningKeyRecord { key, certificate_pem } = generate(1_700_000_000).unwrap();
        let signer = Signer { pair: RsaKeyPair::from_pkcs8(&key).unwrap(), certificate_pem };
        assert_eq!(signer.sign(&[("Message", "hi")]).unwrap().len(), 344);
        assert!(signer.certificate_pem.starts_with("-----BEGIN CERTIFICATE-----"));
    }
}
