//! Key pairs. As in AWS, the private key of a new one is stored in Parameter Store.

use super::*;
use crate::calls::{is_missing, status_reason};
use crate::worker::is_transient;
use base64::prelude::{BASE64_STANDARD, Engine as _};

const MATERIAL: &str = "PublicKeyMaterial";
const PARAMETER_STORE: Kind = Kind { service: "ssm", model: "ssm", ..DEFAULT };

pub const KEY_PAIR: Kind = Kind {
    name: "AWS::EC2::KeyPair",
    naming: Some(Naming { property: "KeyName", chars_max: 255, is_lowercase: false }),
    handler: Some(&KeyPair),
    create: |properties| {
        let mut request = tagged(properties, &["key-pair"]);
        request[MATERIAL] = BASE64_STANDARD.encode(string(properties, MATERIAL)).into();
        Some((if has(properties, MATERIAL) { "ImportKeyPair" } else { "CreateKeyPair" }, request))
    },
    find: |id| Some(("DescribeKeyPairs", json!({"KeyNames": [id]}))),
    description_pointer: "/KeyPairs/0",
    attributes: |_, pair| json!({"KeyPairId": pair["KeyPairId"], "KeyFingerprint": pair["KeyFingerprint"]}),
    // AWS replaces the key pair, which fails unless its name changes too.
    effect: |name, _, _| (name == "Tags").then_some(Effect::InPlace),
    tagging: tagging(|_, pair| json!({"Resources": [pair["KeyPairId"]]})),
    ..EC2
};

struct KeyPair;

fn failed(e: AwsError) -> Stop {
    Stop::Failed(status_reason(&KEY_PAIR, &e))
}

fn parameter_name(pair: &Value) -> String {
    format!("/ec2/keypair/{}", pair["KeyPairId"].as_str().unwrap_or_default())
}

async fn delete(worker: &Worker, name: &str, properties: &Properties) -> Result<(), Stop> {
    let Some(pair) = worker.describe(&KEY_PAIR, name).await.map_err(failed)? else { return Ok(()) };
    if !has(properties, MATERIAL) {
        match worker.call(&PARAMETER_STORE, "DeleteParameter", json!({"Name": parameter_name(&pair)})).await {
            // The creation may have failed because the stack can't use Parameter Store.
            Err(e) if e.code.starts_with("AccessDenied") && worker.resource.physical.is_empty() => {}
            Err(e) if !is_missing(&e) => return Err(Stop::Failed(status_reason(&PARAMETER_STORE, &e))),
            _ => {}
        }
    }
    worker.call(&KEY_PAIR, "DeleteKeyPair", json!({"KeyPairId": pair["KeyPairId"]})).await.map(drop).map_err(failed)
}

/// The private key is returned only once, so the key pair of an interrupted attempt is deleted first.
async fn create(worker: &mut Worker, name: &str, properties: &Properties) -> Result<(), Stop> {
    delete(worker, name, properties).await?;
    // References must be resolved before the public key is encoded.
    let mut resolved = Value::Object(properties.clone());
    worker.resolve(&mut resolved).await?;
    let Some((operation, request)) = resolved.as_object().and_then(KEY_PAIR.create) else { return Ok(()) };
    let attempted = worker.attempt(&KEY_PAIR, operation, request).await;
    if attempted.was_retried && attempted.result.as_ref().is_err_and(|e| e.code == "InvalidKeyPair.Duplicate") {
        // The response with the private key was lost.
        return Err(Stop::Retry);
    }
    worker.resource.may_exist = attempted.was_retried || attempted.result.as_ref().err().is_none_or(is_transient);
    let pair = attempted.result.map_err(failed)?;
    if let Some(key) = pair["KeyMaterial"].as_str() {
        let request = json!({"Name": parameter_name(&pair), "Type": "SecureString", "Value": key, "Overwrite": true});
        let stored = worker.call(&PARAMETER_STORE, "PutParameter", request).await;
        stored.map_err(|e| Stop::Failed(status_reason(&PARAMETER_STORE, &e)))?;
    }
    Ok(())
}

impl Handler for KeyPair {
    fn create<'w>(&self, worker: &'w mut Worker, properties: &'w Properties) -> BoxFuture<'w, Result<Value, Stop>> {
        Box::pin(async move {
            let name = worker.name(&KEY_PAIR, properties);
            if worker.resource.physical.is_empty() {
                create(worker, &name, properties).await?;
                worker.resource.physical.clone_from(&name);
                worker.set_status("CREATE_IN_PROGRESS", "Resource creation Initiated").await?;
            }
            worker.wait_until_ready(&KEY_PAIR, &name).await
        })
    }

    /// Only tags change in place.
    fn update<'w>(&self, worker: &'w mut Worker, _: &'w Comparison) -> BoxFuture<'w, Result<Value, Stop>> {
        Box::pin(async move { Ok(serde_json::from_str(&worker.resource.attributes).unwrap_or_default()) })
    }

    fn delete<'w>(&self, worker: &'w mut Worker, properties: &'w Properties) -> BoxFuture<'w, Result<(), Stop>> {
        Box::pin(async move {
            let name = match worker.resource.physical.as_str() {
                "" if !worker.resource.may_exist => return Ok(()),
                "" => worker.name(&KEY_PAIR, properties),
                name => name.to_owned(),
            };
            delete(worker, &name, properties).await
        })
    }
}
