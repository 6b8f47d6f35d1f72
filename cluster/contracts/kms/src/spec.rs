//! Key specs, key usages, and the algorithms that they support.

use breakwater_aws::ConditionKeys;
use serde::{Deserialize, Serialize};

/// It is stored and sent between nodes, so add variants only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KeySpec {
    SymmetricDefault,
    Rsa2048,
    Rsa3072,
    Rsa4096,
    EccNistP256,
    EccNistP384,
    EccNistP521,
    EccSecgP256K1,
    Hmac224,
    Hmac256,
    Hmac384,
    Hmac512,
}

/// It is stored, so add variants only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum KeyUsage {
    EncryptDecrypt,
    SignVerify,
    GenerateVerifyMac,
}

/// It is sent between nodes, so add variants only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Algorithm {
    SymmetricDefault,
    OaepSha1,
    OaepSha256,
    PssSha256,
    PssSha384,
    PssSha512,
    Pkcs1Sha256,
    Pkcs1Sha384,
    Pkcs1Sha512,
    EcdsaSha256,
    EcdsaSha384,
    EcdsaSha512,
    HmacSha224,
    HmacSha256,
    HmacSha384,
    HmacSha512,
}

const SPECS: [(KeySpec, &str); 12] = [
    (KeySpec::SymmetricDefault, "SYMMETRIC_DEFAULT"),
    (KeySpec::Rsa2048, "RSA_2048"),
    (KeySpec::Rsa3072, "RSA_3072"),
    (KeySpec::Rsa4096, "RSA_4096"),
    (KeySpec::EccNistP256, "ECC_NIST_P256"),
    (KeySpec::EccNistP384, "ECC_NIST_P384"),
    (KeySpec::EccNistP521, "ECC_NIST_P521"),
    (KeySpec::EccSecgP256K1, "ECC_SECG_P256K1"),
    (KeySpec::Hmac224, "HMAC_224"),
    (KeySpec::Hmac256, "HMAC_256"),
    (KeySpec::Hmac384, "HMAC_384"),
    (KeySpec::Hmac512, "HMAC_512"),
];

const USAGES: [(KeyUsage, &str); 3] = [
    (KeyUsage::EncryptDecrypt, "ENCRYPT_DECRYPT"),
    (KeyUsage::SignVerify, "SIGN_VERIFY"),
    (KeyUsage::GenerateVerifyMac, "GENERATE_VERIFY_MAC"),
];

const ALGORITHMS: [(Algorithm, &str); 16] = [
    (Algorithm::SymmetricDefault, "SYMMETRIC_DEFAULT"),
    (Algorithm::OaepSha1, "RSAES_OAEP_SHA_1"),
    (Algorithm::OaepSha256, "RSAES_OAEP_SHA_256"),
    (Algorithm::PssSha256, "RSASSA_PSS_SHA_256"),
    (Algorithm::PssSha384, "RSASSA_PSS_SHA_384"),
    (Algorithm::PssSha512, "RSASSA_PSS_SHA_512"),
    (Algorithm::Pkcs1Sha256, "RSASSA_PKCS1_V1_5_SHA_256"),
    (Algorithm::Pkcs1Sha384, "RSASSA_PKCS1_V1_5_SHA_384"),
    (Algorithm::Pkcs1Sha512, "RSASSA_PKCS1_V1_5_SHA_512"),
    (Algorithm::EcdsaSha256, "ECDSA_SHA_256"),
    (Algorithm::EcdsaSha384, "ECDSA_SHA_384"),
    (Algorithm::EcdsaSha512, "ECDSA_SHA_512"),
    (Algorithm::HmacSha224, "HMAC_SHA_224"),
    (Algorithm::HmacSha256, "HMAC_SHA_256"),
    (Algorithm::HmacSha384, "HMAC_SHA_384"),
    (Algorithm::HmacSha512, "HMAC_SHA_512"),
];

fn name_of<T: PartialEq>(all: &[(T, &'static str)], one: &T) -> &'static str {
    all.iter().find(|(candidate, _)| candidate == one).map_or("", |(_, name)| name)
}

fn named<T: Copy>(all: &[(T, &str)], name: &str) -> Option<T> {
    all.iter().find(|(_, candidate)| *candidate == name).map(|(one, _)| *one)
}

impl KeySpec {
    pub fn name(self) -> &'static str {
        name_of(&SPECS, &self)
    }

    pub fn of(name: &str) -> Option<KeySpec> {
        named(&SPECS, name)
    }

    /// Sets the condition keys that describe a key of this spec, under their current and their deprecated names.
    pub fn set_conditions(self, usage: KeyUsage, keys: &mut ConditionKeys) {
        keys.set("kms:CustomerMasterKeySpec", self.name());
        keys.set("kms:CustomerMasterKeyUsage", usage.name());
        keys.set("kms:KeyOrigin", "AWS_KMS");
        keys.set("kms:KeySpec", self.name());
        keys.set("kms:KeyUsage", usage.name());
        keys.set("kms:MultiRegion", "false");
    }

    pub fn is_rsa(self) -> bool {
        matches!(self, KeySpec::Rsa2048 | KeySpec::Rsa3072 | KeySpec::Rsa4096)
    }

    /// Returns the usages that a key of this spec can have.
    pub fn usages(self) -> &'static [KeyUsage] {
        match self {
            KeySpec::SymmetricDefault => &[KeyUsage::EncryptDecrypt],
            KeySpec::Rsa2048 | KeySpec::Rsa3072 | KeySpec::Rsa4096 => &[KeyUsage::EncryptDecrypt, KeyUsage::SignVerify],
            KeySpec::EccNistP256 | KeySpec::EccNistP384 | KeySpec::EccNistP521 | KeySpec::EccSecgP256K1 => {
                &[KeyUsage::SignVerify]
            }
            KeySpec::Hmac224 | KeySpec::Hmac256 | KeySpec::Hmac384 | KeySpec::Hmac512 => &[KeyUsage::GenerateVerifyMac],
        }
    }

    pub fn algorithms(self, usage: KeyUsage) -> &'static [Algorithm] {
        use Algorithm::{
            EcdsaSha256, EcdsaSha384, EcdsaSha512, HmacSha224, HmacSha256, HmacSha384, HmacSha512, OaepSha1,
            OaepSha256, Pkcs1Sha256, Pkcs1Sha384, Pkcs1Sha512, PssSha256, PssSha384, PssSha512, SymmetricDefault,
        };
        match (self, usage) {
            (KeySpec::SymmetricDefault, _) => &[SymmetricDefault],
            (KeySpec::Rsa2048 | KeySpec::Rsa3072 | KeySpec::Rsa4096, KeyUsage::EncryptDecrypt) => {
                &[OaepSha1, OaepSha256]
            }
            (KeySpec::Rsa2048 | KeySpec::Rsa3072 | KeySpec::Rsa4096, _) => {
                &[Pkcs1Sha256, Pkcs1Sha384, Pkcs1Sha512, PssSha256, PssSha384, PssSha512]
            }
            (KeySpec::EccNistP256 | KeySpec::EccSecgP256K1, _) => &[EcdsaSha256],
            (KeySpec::EccNistP384, _) => &[EcdsaSha384],
            (KeySpec::EccNistP521, _) => &[EcdsaSha512],
            (KeySpec::Hmac224, _) => &[HmacSha224],
            (KeySpec::Hmac256, _) => &[HmacSha256],
            (KeySpec::Hmac384, _) => &[HmacSha384],
            (KeySpec::Hmac512, _) => &[HmacSha512],
        }
    }

    /// The length of an RSA key's modulus.
    fn modulus_bytes(self) -> usize {
        match self {
            KeySpec::Rsa2048 => 256,
            KeySpec::Rsa3072 => 384,
            KeySpec::Rsa4096 => 512,
            _ => 0,
        }
    }

    /// The longest plaintext that Encrypt accepts, in bytes.
    pub fn plaintext_max(self, algorithm: Algorithm) -> usize {
        match algorithm {
            Algorithm::OaepSha1 => self.modulus_bytes().saturating_sub(2 * 20 + 2),
            Algorithm::OaepSha256 => self.modulus_bytes().saturating_sub(2 * 32 + 2),
            _ => 4_096,
        }
    }
}

impl KeyUsage {
    pub fn name(self) -> &'static str {
        name_of(&USAGES, &self)
    }

    pub fn of(name: &str) -> Option<KeyUsage> {
        named(&USAGES, name)
    }

    /// The member of a key's description that lists its algorithms.
    pub fn algorithms_member(self) -> &'static str {
        match self {
            KeyUsage::EncryptDecrypt => "EncryptionAlgorithms",
            KeyUsage::SignVerify => "SigningAlgorithms",
            KeyUsage::GenerateVerifyMac => "MacAlgorithms",
        }
    }
}

impl Algorithm {
    pub fn name(self) -> &'static str {
        name_of(&ALGORITHMS, &self)
    }

    pub fn of(name: &str) -> Option<Algorithm> {
        named(&ALGORITHMS, name)
    }

    /// The length of the digest that it signs.
    pub fn digest_bytes(self) -> usize {
        match self {
            Algorithm::PssSha384 | Algorithm::Pkcs1Sha384 | Algorithm::EcdsaSha384 => 48,
            Algorithm::PssSha512 | Algorithm::Pkcs1Sha512 | Algorithm::EcdsaSha512 => 64,
            _ => 32,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_round_trip_and_each_spec_has_algorithms() {
        for (spec, name) in SPECS {
            assert_eq!((KeySpec::of(name), spec.name()), (Some(spec), name));
            for usage in spec.usages() {
                assert_eq!(KeyUsage::of(usage.name()), Some(*usage));
                for algorithm in spec.algorithms(*usage) {
                    assert_eq!(Algorithm::of(algorithm.name()), Some(*algorithm));
                }
            }
        }
        assert_eq!((KeySpec::of(""), KeySpec::of("rsa_2048")), (None, None));
    }

    #[test]
    fn plaintexts_are_as_long_as_aws_allows() {
        let max = |spec: KeySpec, algorithm| spec.plaintext_max(algorithm);
        assert_eq!(max(KeySpec::Rsa2048, Algorithm::OaepSha1), 214);
        assert_eq!(max(KeySpec::Rsa3072, Algorithm::OaepSha1), 342);
        assert_eq!(max(KeySpec::Rsa4096, Algorithm::OaepSha256), 446);
        assert_eq!(max(KeySpec::SymmetricDefault, Algorithm::SymmetricDefault), 4_096);
    }
}
