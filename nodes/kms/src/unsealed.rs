//! Unsealed key material, and the operations on it.

use crate::seal::{CryptoError, SealingKey};
use aws_lc_rs::digest::{self, Digest};
use aws_lc_rs::encoding::{AsDer, Pkcs8V1Der, PublicKeyX509Der};
use aws_lc_rs::rsa::{
    KeySize, OAEP_SHA1_MGF1SHA1, OAEP_SHA256_MGF1SHA256, OaepAlgorithm, OaepPrivateDecryptingKey,
    OaepPublicEncryptingKey, PrivateDecryptingKey,
};
use aws_lc_rs::signature::{self, EcdsaKeyPair, EcdsaSigningAlgorithm, KeyPair, RsaKeyPair, UnparsedPublicKey};
use aws_lc_rs::{hmac, rand};
use breakwater_kms_contract::spec::{Algorithm, KeySpec};
use zeroize::Zeroizing;

pub enum UnsealedKey {
    Symmetric(SealingKey),
    Rsa(Box<Rsa>),
    Ecdsa(EcdsaKeyPair),
    Hmac(Box<hmac::Key>),
}

pub struct Rsa {
    signing: RsaKeyPair,
    encrypting: OaepPublicEncryptingKey,
    decrypting: OaepPrivateDecryptingKey,
}

/// Generates key material. Returns the secret part, and the public key in DER, which is empty for symmetric keys.
pub fn generate(spec: KeySpec) -> Result<(Zeroizing<Vec<u8>>, Vec<u8>), CryptoError> {
    let random = |length| {
        let mut bytes = Zeroizing::new(vec![0; length]);
        rand::fill(&mut bytes).map_err(|_| CryptoError)?;
        Ok((bytes, Vec::new()))
    };
    let rsa = |size| {
        let pair = PrivateDecryptingKey::generate(size).map_err(|_| CryptoError)?;
        let private = AsDer::<Pkcs8V1Der>::as_der(&pair).map_err(|_| CryptoError)?;
        let public = AsDer::<PublicKeyX509Der>::as_der(&pair.public_key()).map_err(|_| CryptoError)?;
        Ok((Zeroizing::new(private.as_ref().to_vec()), public.as_ref().to_vec()))
    };
    match spec {
        KeySpec::SymmetricDefault | KeySpec::Hmac256 => random(32),
        KeySpec::Hmac224 => random(28),
        KeySpec::Hmac384 => random(48),
        KeySpec::Hmac512 => random(64),
        KeySpec::Rsa2048 => rsa(KeySize::Rsa2048),
        KeySpec::Rsa3072 => rsa(KeySize::Rsa3072),
        KeySpec::Rsa4096 => rsa(KeySize::Rsa4096),
        KeySpec::EccNistP256 | KeySpec::EccNistP384 | KeySpec::EccNistP521 | KeySpec::EccSecgP256K1 => {
            let pair = EcdsaKeyPair::generate(curve(spec).ok_or(CryptoError)?).map_err(|_| CryptoError)?;
            let private = pair.to_pkcs8v1().map_err(|_| CryptoError)?;
            let public = AsDer::<PublicKeyX509Der>::as_der(pair.public_key()).map_err(|_| CryptoError)?;
            Ok((Zeroizing::new(private.as_ref().to_vec()), public.as_ref().to_vec()))
        }
    }
}

fn curve(spec: KeySpec) -> Option<&'static EcdsaSigningAlgorithm> {
    Some(match spec {
        KeySpec::EccNistP256 => &signature::ECDSA_P256_SHA256_ASN1_SIGNING,
        KeySpec::EccNistP384 => &signature::ECDSA_P384_SHA384_ASN1_SIGNING,
        KeySpec::EccNistP521 => &signature::ECDSA_P521_SHA512_ASN1_SIGNING,
        KeySpec::EccSecgP256K1 => &signature::ECDSA_P256K1_SHA256_ASN1_SIGNING,
        _ => return None,
    })
}

fn digest_of(algorithm: Algorithm) -> &'static digest::Algorithm {
    match algorithm.digest_bytes() {
        48 => &digest::SHA384,
        64 => &digest::SHA512,
        _ => &digest::SHA256,
    }
}

fn padding(algorithm: Algorithm) -> Option<&'static dyn signature::RsaEncoding> {
    Some(match algorithm {
        Algorithm::PssSha256 => &signature::RSA_PSS_SHA256,
        Algorithm::PssSha384 => &signature::RSA_PSS_SHA384,
        Algorithm::PssSha512 => &signature::RSA_PSS_SHA512,
        Algorithm::Pkcs1Sha256 => &signature::RSA_PKCS1_SHA256,
        Algorithm::Pkcs1Sha384 => &signature::RSA_PKCS1_SHA384,
        Algorithm::Pkcs1Sha512 => &signature::RSA_PKCS1_SHA512,
        _ => return None,
    })
}

pub(crate) fn verification(
    algorithm: Algorithm,
    pair: Option<&EcdsaKeyPair>,
) -> Option<&'static dyn signature::VerificationAlgorithm> {
    let is_secg = || pair.is_some_and(|pair| pair.algorithm() == &signature::ECDSA_P256K1_SHA256_ASN1_SIGNING);
    Some(match algorithm {
        Algorithm::PssSha256 => &signature::RSA_PSS_2048_8192_SHA256,
        Algorithm::PssSha384 => &signature::RSA_PSS_2048_8192_SHA384,
        Algorithm::PssSha512 => &signature::RSA_PSS_2048_8192_SHA512,
        Algorithm::Pkcs1Sha256 => &signature::RSA_PKCS1_2048_8192_SHA256,
        Algorithm::Pkcs1Sha384 => &signature::RSA_PKCS1_2048_8192_SHA384,
        Algorithm::Pkcs1Sha512 => &signature::RSA_PKCS1_2048_8192_SHA512,
        Algorithm::EcdsaSha256 if is_secg() => &signature::ECDSA_P256K1_SHA256_ASN1,
        Algorithm::EcdsaSha256 => &signature::ECDSA_P256_SHA256_ASN1,
        Algorithm::EcdsaSha384 => &signature::ECDSA_P384_SHA384_ASN1,
        Algorithm::EcdsaSha512 => &signature::ECDSA_P521_SHA512_ASN1,
        _ => return None,
    })
}

fn oaep(algorithm: Algorithm) -> Option<&'static OaepAlgorithm> {
    match algorithm {
        Algorithm::OaepSha1 => Some(&OAEP_SHA1_MGF1SHA1),
        Algorithm::OaepSha256 => Some(&OAEP_SHA256_MGF1SHA256),
        _ => None,
    }
}

/// Returns the digest of a message, or the message itself if it is already a digest.
fn digested(algorithm: Algorithm, message: &[u8], is_digest: bool) -> Result<Digest, CryptoError> {
    let parameters = digest_of(algorithm);
    match is_digest {
        true => Digest::import_less_safe(message, parameters).map_err(|_| CryptoError),
        false => Ok(digest::digest(parameters, message)),
    }
}

impl UnsealedKey {
    /// Parses the material that [`generate`] returned.
    pub fn new(spec: KeySpec, plain: Zeroizing<Vec<u8>>) -> Result<UnsealedKey, CryptoError> {
        Ok(match spec {
            KeySpec::SymmetricDefault => UnsealedKey::Symmetric(SealingKey::new(plain, "breakwater kms data 1")),
            KeySpec::Hmac224 => UnsealedKey::Hmac(Box::new(hmac::Key::new(hmac::HMAC_SHA224, &plain))),
            KeySpec::Hmac256 => UnsealedKey::Hmac(Box::new(hmac::Key::new(hmac::HMAC_SHA256, &plain))),
            KeySpec::Hmac384 => UnsealedKey::Hmac(Box::new(hmac::Key::new(hmac::HMAC_SHA384, &plain))),
            KeySpec::Hmac512 => UnsealedKey::Hmac(Box::new(hmac::Key::new(hmac::HMAC_SHA512, &plain))),
            KeySpec::Rsa2048 | KeySpec::Rsa3072 | KeySpec::Rsa4096 => {
                let pair = PrivateDecryptingKey::from_pkcs8(&plain).map_err(|_| CryptoError)?;
                UnsealedKey::Rsa(Box::new(Rsa {
                    signing: RsaKeyPair::from_pkcs8(&plain).map_err(|_| CryptoError)?,
                    encrypting: OaepPublicEncryptingKey::new(pair.public_key()).map_err(|_| CryptoError)?,
                    decrypting: OaepPrivateDecryptingKey::new(pair).map_err(|_| CryptoError)?,
                }))
            }
            KeySpec::EccNistP256 | KeySpec::EccNistP384 | KeySpec::EccNistP521 | KeySpec::EccSecgP256K1 => {
                UnsealedKey::Ecdsa(
                    EcdsaKeyPair::from_pkcs8(curve(spec).ok_or(CryptoError)?, &plain).map_err(|_| CryptoError)?,
                )
            }
        })
    }

    pub fn encrypt(&self, algorithm: Algorithm, bound_to: &[u8], plain: &[u8]) -> Result<Vec<u8>, CryptoError> {
        match self {
            UnsealedKey::Symmetric(key) => key.seal(bound_to, plain),
            UnsealedKey::Rsa(rsa) => {
                let mut out = vec![0; rsa.encrypting.ciphertext_size()];
                let parameters = oaep(algorithm).ok_or(CryptoError)?;
                Ok(rsa.encrypting.encrypt(parameters, plain, &mut out, None).map_err(|_| CryptoError)?.to_vec())
            }
            UnsealedKey::Ecdsa(_) | UnsealedKey::Hmac(_) => Err(CryptoError),
        }
    }

    /// Returns None if the ciphertext wasn't encrypted under this key.
    pub fn decrypt(&self, algorithm: Algorithm, bound_to: &[u8], ciphertext: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        match self {
            UnsealedKey::Symmetric(key) => key.open(bound_to, ciphertext),
            UnsealedKey::Rsa(rsa) => {
                let mut out = Zeroizing::new(vec![0; rsa.decrypting.min_output_size()]);
                let length = rsa.decrypting.decrypt(oaep(algorithm)?, ciphertext, &mut out, None).ok()?.len();
                out.truncate(length);
                Some(out)
            }
            UnsealedKey::Ecdsa(_) | UnsealedKey::Hmac(_) => None,
        }
    }

    pub fn sign(&self, algorithm: Algorithm, message: &[u8], is_digest: bool) -> Result<Vec<u8>, CryptoError> {
        let digest = digested(algorithm, message, is_digest)?;
        match self {
            UnsealedKey::Rsa(rsa) => {
                let mut out = vec![0; rsa.signing.public_modulus_len()];
                rsa.signing
                    .sign_digest(padding(algorithm).ok_or(CryptoError)?, &digest, &mut out)
                    .map_err(|_| CryptoError)?;
                Ok(out)
            }
            UnsealedKey::Ecdsa(pair) => Ok(pair.sign_digest(&digest).map_err(|_| CryptoError)?.as_ref().to_vec()),
            UnsealedKey::Symmetric(_) | UnsealedKey::Hmac(_) => Err(CryptoError),
        }
    }

    pub fn verify(
        &self,
        algorithm: Algorithm,
        message: &[u8],
        is_digest: bool,
        signature: &[u8],
    ) -> Result<bool, CryptoError> {
        let digest = digested(algorithm, message, is_digest)?;
        let (public, pair): (&[u8], _) = match self {
            UnsealedKey::Rsa(rsa) => (rsa.signing.public_key().as_ref(), None),
            UnsealedKey::Ecdsa(pair) => (pair.public_key().as_ref(), Some(pair)),
            UnsealedKey::Symmetric(_) | UnsealedKey::Hmac(_) => return Err(CryptoError),
        };
        let parameters = verification(algorithm, pair).ok_or(CryptoError)?;
        Ok(UnparsedPublicKey::new(parameters, public).verify_digest(&digest, signature).is_ok())
    }

    pub fn mac(&self, message: &[u8]) -> Result<Vec<u8>, CryptoError> {
        match self {
            UnsealedKey::Hmac(key) => Ok(hmac::sign(key, message).as_ref().to_vec()),
            _ => Err(CryptoError),
        }
    }

    pub fn verify_mac(&self, message: &[u8], mac: &[u8]) -> Result<bool, CryptoError> {
        match self {
            UnsealedKey::Hmac(key) => Ok(hmac::verify(key, message, mac).is_ok()),
            _ => Err(CryptoError),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pair(spec: KeySpec) -> UnsealedKey {
        let (private, public) = generate(spec).unwrap();
        assert_eq!(public.is_empty(), matches!(spec.name().split('_').next(), Some("SYMMETRIC" | "HMAC")));
        UnsealedKey::new(spec, private).unwrap()
    }

    #[test]
    fn each_signing_key_signs_by_each_of_its_algorithms() {
        let specs = [
            KeySpec::Rsa2048,
            KeySpec::EccNistP256,
            KeySpec::EccNistP384,
            KeySpec::EccNistP521,
            KeySpec::EccSecgP256K1,
        ];
        for spec in specs {
            let key = pair(spec);
            for algorithm in spec.algorithms(breakwater_kms_contract::spec::KeyUsage::SignVerify) {
                let signature = key.sign(*algorithm, b"message", false).unwrap();
                let digest = digest::digest(digest_of(*algorithm), b"message");
                assert!(key.verify(*algorithm, digest.as_ref(), true, &signature).unwrap(), "{spec:?} {algorithm:?}");
                assert!(!key.verify(*algorithm, b"another", false, &signature).unwrap());
                assert!(key.sign(*algorithm, b"no digest", true).is_err());
            }
        }
    }

    #[test]
    fn rsa_keys_decrypt_what_they_encrypted() {
        let (key, other) = (pair(KeySpec::Rsa2048), pair(KeySpec::Rsa2048));
        for algorithm in [Algorithm::OaepSha1, Algorithm::OaepSha256] {
            let longest = vec![7; KeySpec::Rsa2048.plaintext_max(algorithm)];
            let sealed = key.encrypt(algorithm, b"", &longest).unwrap();
            assert_eq!(&key.decrypt(algorithm, b"", &sealed).unwrap()[..], &longest[..]);
            assert!(
                other.decrypt(algorithm, b"", &sealed).is_none() && key.decrypt(algorithm, b"", &sealed[1..]).is_none()
            );
            assert!(key.encrypt(algorithm, b"", &[&longest[..], &[7]].concat()).is_err());
        }
    }

    /// RFC 4231, test case 2.
    #[test]
    fn macs_match_rfc_4231() {
        let mac = |spec| {
            let key = UnsealedKey::new(spec, Zeroizing::new(b"Jefe".to_vec())).unwrap();
            let mac = key.mac(b"what do ya want for nothing?").unwrap();
            assert!(key.verify_mac(b"what do ya want for nothing?", &mac).unwrap());
            assert!(!key.verify_mac(b"what do ya want for nothing", &mac).unwrap());
            hex::encode(mac)
        };
        assert_eq!(mac(KeySpec::Hmac224), "a30e01098bc6dbbf45690f3a7e9e6d0f8bbea2a39e6148008fd05e44");
        assert_eq!(mac(KeySpec::Hmac256), "5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843");
        let long = mac(KeySpec::Hmac512);
        assert!(long.starts_with("164b7a7bfcf819e2e395fbe73b56e0a387bd64222e831fd610270cd7ea250554"), "{long}");
    }
}
