//! Encryption, decryption and data keys, which kms-nodes perform. Nothing here checks the caller's permissions.

use crate::ciphertext::{HEADER_BYTES, Header};
use crate::context::EncryptionContext;
use crate::key::Key;
use crate::keys::{Keys, invalid_ciphertext};
use crate::message::{KmsRequest, KmsResponse, Secret};
use crate::spec::Algorithm;
use breakwater_aws::AwsError;
use breakwater_build::boxed;
use tokio::time::Instant;

impl Keys {
    /// Returns the header for a new ciphertext. The newest material encrypts.
    fn header_of(key: &Key) -> Header {
        Header { key: key.record.id, material: key.record.newest() }
    }

    fn material(key: &Key, number: u32) -> Result<crate::message::Material, AwsError> {
        key.record.material(number).ok_or_else(invalid_ciphertext)
    }

    #[boxed]
    pub async fn encrypt(
        &self,
        key: &Key,
        algorithm: Algorithm,
        context: &EncryptionContext,
        plaintext: Secret,
        deadline: Instant,
    ) -> Result<Vec<u8>, AwsError> {
        let header = Self::header_of(key);
        let with = Self::material(key, header.material)?;
        let context = context.to_bytes();
        match self.nodes.call(&KmsRequest::Encrypt { with, algorithm, plaintext, context }, deadline).await? {
            KmsResponse::Bytes(sealed) => Ok(with_header(algorithm, header, &sealed.0)),
            other => Err(unexpected(&other)),
        }
    }

    /// Builds the request that decrypts a ciphertext.
    pub fn decrypt_request(
        key: &Key,
        algorithm: Algorithm,
        context: &EncryptionContext,
        ciphertext: &[u8],
    ) -> Result<KmsRequest, AwsError> {
        let (number, ciphertext) = match algorithm {
            Algorithm::SymmetricDefault => {
                let header = Header::read(ciphertext).filter(|header| header.key == key.record.id);
                (header.ok_or_else(invalid_ciphertext)?.material, &ciphertext[HEADER_BYTES..])
            }
            _ => (key.record.newest(), ciphertext),
        };
        let with = Self::material(key, number)?;
        Ok(KmsRequest::Decrypt { with, algorithm, ciphertext: ciphertext.to_vec(), context: context.to_bytes() })
    }

    #[boxed]
    pub async fn decrypt(
        &self,
        key: &Key,
        algorithm: Algorithm,
        context: &EncryptionContext,
        ciphertext: &[u8],
        deadline: Instant,
    ) -> Result<Secret, AwsError> {
        match self.nodes.call(&Self::decrypt_request(key, algorithm, context, ciphertext)?, deadline).await? {
            KmsResponse::Bytes(plaintext) => Ok(plaintext),
            other => Err(unexpected(&other)),
        }
    }

    #[boxed]
    pub async fn re_encrypt(
        &self,
        from: KmsRequest,
        to: &Key,
        algorithm: Algorithm,
        context: &EncryptionContext,
        deadline: Instant,
    ) -> Result<Vec<u8>, AwsError> {
        let header = Self::header_of(to);
        let with = Self::material(to, header.material)?;
        let request = KmsRequest::ReEncrypt { from: Box::new(from), with, algorithm, context: context.to_bytes() };
        match self.nodes.call(&request, deadline).await? {
            KmsResponse::Bytes(sealed) => Ok(with_header(algorithm, header, &sealed.0)),
            other => Err(unexpected(&other)),
        }
    }

    /// Generates a data key, and returns it in plaintext and encrypted.
    #[boxed]
    pub async fn data_key(
        &self,
        key: &Key,
        bytes: u32,
        context: &EncryptionContext,
        deadline: Instant,
    ) -> Result<(Secret, Vec<u8>), AwsError> {
        let header = Self::header_of(key);
        let with = Self::material(key, header.material)?;
        match self.nodes.call(&KmsRequest::DataKey { with, bytes, context: context.to_bytes() }, deadline).await? {
            KmsResponse::DataKey { plain, sealed } => {
                Ok((plain, with_header(Algorithm::SymmetricDefault, header, &sealed)))
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Generates a key pair. Returns the private key in plaintext and encrypted, and the public key.
    #[boxed]
    pub async fn data_key_pair(
        &self,
        key: &Key,
        spec: crate::spec::KeySpec,
        context: &EncryptionContext,
        deadline: Instant,
    ) -> Result<(Secret, Vec<u8>, Vec<u8>), AwsError> {
        let header = Self::header_of(key);
        let with = Self::material(key, header.material)?;
        match self.nodes.call(&KmsRequest::DataKeyPair { with, spec, context: context.to_bytes() }, deadline).await? {
            KmsResponse::DataKeyPair { private, sealed, public } => {
                Ok((private, with_header(Algorithm::SymmetricDefault, header, &sealed), public))
            }
            other => Err(unexpected(&other)),
        }
    }
}

/// RSA ciphertexts have no header, so requests must name their key.
fn with_header(algorithm: Algorithm, header: Header, sealed: &[u8]) -> Vec<u8> {
    match algorithm {
        Algorithm::SymmetricDefault => [&header.to_bytes()[..], sealed].concat(),
        _ => sealed.to_vec(),
    }
}

/// Returns the error for a response that is not the result of its request.
pub fn unexpected(response: &KmsResponse) -> AwsError {
    match response {
        KmsResponse::InvalidCiphertext => invalid_ciphertext(),
        _ => AwsError::internal("unexpected response from a kms-node"),
    }
}
