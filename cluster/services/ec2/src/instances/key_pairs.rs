//! Key pairs. Only the public key is stored.

use super::given;
use super::key_formats::{SshPublicKey, generate_ed25519, generate_rsa};
use crate::ec2_operation;
use crate::errors::{invalid_value, missing, unsupported};
use crate::kinds::{self, Kind};
use crate::operation::{Ec2Operation, Invocation, Target};
use crate::store::Store;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_aws::AwsError;
use breakwater_compute_contract::resource;
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::sync::Semaphore;

const KEY_PAIRS_MAX: usize = 5_000;
const NAME_CHARS_MAX: usize = 255;
const MATERIAL_CHARS_MAX: usize = 8_192;
const CONDITION_KEYS: &[&str] = &["ec2:KeyPairName"];

/// Bounds the threads that generate keys.
static GENERATORS: Semaphore = Semaphore::const_new(2);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct KeyPair {
    id: String,
    account: AccountId,
    pub name: String,
    key_type: String,
    /// In OpenSSH's format, without a comment.
    public_key: String,
    fingerprint: String,
    created_unix_ms: i64,
}

resource!(KeyPair, "key-pair");

impl KeyPair {
    /// One line of `authorized_keys`.
    pub fn openssh(&self) -> String {
        format!("{} {}", self.public_key, self.name)
    }

    pub fn target(&self) -> Target {
        target(&self.id, &self.name)
    }
}

fn target(id: &str, name: &str) -> Target {
    Target::named(kinds::KEY_PAIR, id, name).with("ec2:KeyPairName", name)
}

fn not_found(name: &str) -> AwsError {
    let name: String = name.chars().take(NAME_CHARS_MAX).collect();
    AwsError::client("InvalidKeyPair.NotFound", format!("The key pair '{name}' does not exist"))
}

fn find_named(store: &Store<'_>, name: &str) -> Result<Option<KeyPair>, AwsError> {
    Ok(store.all::<KeyPair>()?.into_iter().find(|pair| pair.name == name))
}

pub fn named(store: &Store<'_>, name: &str) -> Result<KeyPair, AwsError> {
    find_named(store, name)?.ok_or_else(|| not_found(name))
}

/// The name in a key pair's ARN, or the id if there is no such key pair.
pub fn key_pair_name(store: &Store<'_>, id: &str) -> Result<String, AwsError> {
    Ok(store.find::<KeyPair>(id)?.map_or_else(|| id.to_owned(), |pair| pair.name))
}

fn check_new(store: &Store<'_>, name: &str) -> Result<(), AwsError> {
    // The name becomes the comment in `authorized_keys`, so it must not end the line.
    let is_printable = name.bytes().all(|byte| (b' '..=b'~').contains(&byte));
    if !is_printable || !(1..=NAME_CHARS_MAX).contains(&name.len()) || name.trim() != name {
        return Err(invalid_value(format!(
            "A key pair's name has 1 to {NAME_CHARS_MAX} printable ASCII characters, and no space at either end."
        )));
    }
    let all = store.all::<KeyPair>()?;
    if all.iter().any(|pair| pair.name == name) {
        return Err(AwsError::client("InvalidKeyPair.Duplicate", "The keypair already exists"));
    }
    if all.len() >= KEY_PAIRS_MAX {
        return Err(AwsError::client("KeyPairLimitExceeded", format!("Maximum of {KEY_PAIRS_MAX} keypairs reached.")));
    }
    Ok(())
}

fn create(store: &mut Store<'_>, name: &str, key: &SshPublicKey, fingerprint: &str) -> Result<Value, AwsError> {
    check_new(store, name)?;
    let pair = KeyPair {
        id: kinds::KEY_PAIR.new_id(),
        account: store.account(),
        name: name.to_owned(),
        key_type: key.key_type().to_owned(),
        public_key: key.openssh(),
        fingerprint: fingerprint.to_owned(),
        created_unix_ms: store.now_unix_ms,
    };
    store.create(&pair)?;
    let tags = store.describe_tags(&pair.id)?;
    Ok(json!({"KeyPairId": pair.id, "KeyName": name, "KeyFingerprint": fingerprint, "Tags": tags}))
}

/// Policies can name a new key pair, unlike resources whose ARN has a random id.
fn new_targets(name: &str) -> Vec<Target> {
    vec![Target::created_named(kinds::KEY_PAIR, name).with("ec2:KeyPairName", name)]
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    key_name: String,
    key_type: Option<String>,
    key_format: Option<String>,
}

pub struct CreateKeyPair;

impl Ec2Operation for CreateKeyPair {
    ec2_operation!(CreateKeyPair, CreateRequest, Write);
    const CREATES: &'static [Kind] = &[kinds::KEY_PAIR];
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn targets(_: &Store<'_>, request: &CreateRequest) -> Result<Vec<Target>, AwsError> {
        Ok(new_targets(&request.key_name))
    }

    async fn handle(op: &Invocation<'_>, request: &CreateRequest) -> Result<Value, AwsError> {
        if given(&request.key_format).is_some_and(|format| format != "pem") {
            return Err(unsupported("Only the key format pem is supported in this Region.".to_owned()));
        }
        check_new(&op.read().await?, &request.key_name)?;
        let generate = if given(&request.key_type) == Some("ed25519") { generate_ed25519 } else { generate_rsa };
        let permit = GENERATORS.acquire().await.map_err(AwsError::internal)?;
        let generated = tokio::task::spawn_blocking(move || (generate(), permit).0).await;
        let key =
            generated.map_err(AwsError::internal)?.ok_or_else(|| AwsError::internal("failed to generate a key"))?;
        let mut response = op.transact(|store| create(store, &request.key_name, &key.public, &key.fingerprint)).await?;
        // It is added after the transaction, which stores the audit event.
        response["KeyMaterial"] = key.private_pem.into();
        Ok(response)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ImportRequest {
    key_name: String,
    /// In base64.
    public_key_material: String,
}

pub struct ImportKeyPair;

impl Ec2Operation for ImportKeyPair {
    ec2_operation!(ImportKeyPair, ImportRequest, Write);
    const CREATES: &'static [Kind] = &[kinds::KEY_PAIR];
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn targets(_: &Store<'_>, request: &ImportRequest) -> Result<Vec<Target>, AwsError> {
        Ok(new_targets(&request.key_name))
    }

    async fn handle(op: &Invocation<'_>, request: &ImportRequest) -> Result<Value, AwsError> {
        let material = Some(&request.public_key_material).filter(|material| material.len() <= MATERIAL_CHARS_MAX);
        let text = material.and_then(|material| BASE64_STANDARD.decode(material).ok());
        let key = text.and_then(|text| SshPublicKey::parse(&String::from_utf8_lossy(&text)));
        let key =
            key.ok_or_else(|| AwsError::client("InvalidKey.Format", "Key is not in valid OpenSSH public key format"))?;
        op.transact(|store| create(store, &request.key_name, &key, &key.fingerprint())).await
    }
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct DescribeRequest {
    key_names: Vec<String>,
    key_pair_ids: Vec<String>,
    include_public_key: bool,
}

pub struct DescribeKeyPairs;

impl Ec2Operation for DescribeKeyPairs {
    ec2_operation!(DescribeKeyPairs, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        let mut ids = request.key_pair_ids.clone();
        if !request.key_names.is_empty() {
            let all = op.read().await?.all::<KeyPair>()?;
            let by_name: std::collections::BTreeMap<_, _> = all.iter().map(|pair| (&pair.name, &pair.id)).collect();
            for name in &request.key_names {
                ids.push((*by_name.get(name).ok_or_else(|| not_found(name))?).clone());
            }
        }
        op.describe("KeyPairs", &ids, |store, pair: &KeyPair| {
            Ok(json!({
                "KeyPairId": pair.id,
                "KeyName": pair.name,
                "KeyType": pair.key_type,
                "KeyFingerprint": pair.fingerprint,
                "PublicKey": request.include_public_key.then(|| pair.openssh() + "\n"),
                "CreateTime": pair.created_unix_ms / 1_000,
                "Tags": store.describe_tags(&pair.id)?,
            }))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    key_name: Option<String>,
    key_pair_id: Option<String>,
}

impl DeleteRequest {
    fn find(&self, store: &Store<'_>) -> Result<Option<KeyPair>, AwsError> {
        match (given(&self.key_pair_id), given(&self.key_name)) {
            (Some(id), _) => store.find(id),
            (None, Some(name)) => find_named(store, name),
            (None, None) => Err(missing("KeyName")),
        }
    }
}

pub struct DeleteKeyPair;

impl Ec2Operation for DeleteKeyPair {
    ec2_operation!(DeleteKeyPair, DeleteRequest, Write, kinds::KEY_PAIR);
    const CONDITION_KEYS: &'static [&'static str] = CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &DeleteRequest) -> Result<Vec<Target>, AwsError> {
        let requested = given(&request.key_pair_id).or(given(&request.key_name)).unwrap_or_default();
        Ok(vec![request.find(store)?.map_or_else(|| target("", requested), |pair| pair.target())])
    }

    async fn handle(op: &Invocation<'_>, request: &DeleteRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            // Deleting a key pair that doesn't exist succeeds.
            let id = request.find(store)?.map(|pair| pair.id);
            if let Some(id) = &id {
                store.delete::<KeyPair>(id);
            }
            Ok(json!({"Return": true, "KeyPairId": id}))
        })
        .await
    }
}
