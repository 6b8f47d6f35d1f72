//! Key pairs. As in AWS, the private key of a new one is stored in Parameter Store.

use super::{BASE, on_error, tagged, tagging};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_descriptions::stack::{
    Calls, Delivery, DynWork, Effect, Lifecycle, Naming, Pending, Properties, Rules, StackType, Stop, has, is_missing,
    is_transient, string,
};
use breakwater_descriptions::{ArnForm, Find, Listing, ResourceType, query};
use serde_json::{Value, json};

const MATERIAL: &str = "PublicKeyMaterial";

const PARAMETER_STORE: ResourceType = ResourceType::of_service("ssm", "ssm");

pub const KEY_PAIR: ResourceType = ResourceType {
    name: "AWS::EC2::KeyPair",
    arn: Some(ArnForm { has_id: false, ..ArnForm::new("key-pair") }),
    find: Some(Find::new("DescribeKeyPairs", "/KeyPairs/0", |id| json!({"KeyNames": [id]}))),
    listing: Some(Listing {
        id: "/KeyName",
        arn_id: "/KeyPairId",
        created: "/CreateTime",
        columns: &[("Type", "/KeyType"), ("Fingerprint", "/KeyFingerprint")],
        ..Listing::new("Key pairs", query("ec2", "DescribeKeyPairs", "/KeyPairs/*"))
    }),
    tagging: tagging(|_, pair| json!({"Resources": [pair["KeyPairId"]]})),
    stack: Some(&KEY_PAIR_STACK),
    ..BASE
};

const KEY_PAIR_STACK: StackType = StackType {
    naming: Some(Naming { property: "KeyName", chars_max: 255, is_lowercase: false }),
    calls: Calls {
        create: |properties| {
            let mut request = tagged(properties, &["key-pair"]);
            request[MATERIAL] = BASE64_STANDARD.encode(string(properties, MATERIAL)).into();
            Some((if has(properties, MATERIAL) { "ImportKeyPair" } else { "CreateKeyPair" }, request))
        },
        on_error,
        ..Calls::NONE
    },
    lifecycle: &KeyPair,
    attributes: |_, pair| json!({"KeyPairId": pair["KeyPairId"], "KeyFingerprint": pair["KeyFingerprint"]}),
    rules: Rules {
        // AWS replaces the key pair, which fails unless its name changes too.
        effect: |name, _, _| (name == "Tags").then_some(Effect::InPlace),
        ..Rules::NONE
    },
    ..StackType::DEFAULT
};

fn parameter_name(pair: &Value) -> String {
    format!("/ec2/keypair/{}", pair["KeyPairId"].as_str().unwrap_or_default())
}

async fn delete(work: &DynWork, name: &str, properties: &Properties) -> Result<(), Stop> {
    let Some(pair) = work.read(&KEY_PAIR, name).await? else { return Ok(()) };
    if !has(properties, MATERIAL) {
        let step = ("DeleteParameter", json!({"Name": parameter_name(&pair)}));
        match work.dispatch(&PARAMETER_STORE, step, Delivery::Idempotent).await.result {
            // The creation may have failed because the stack can't use Parameter Store.
            Err(e) if e.code.starts_with("AccessDenied") && work.progress().id.is_empty() => {}
            Err(e) if !is_missing(&e) => return Err(PARAMETER_STORE.failure(&e)),
            _ => {}
        }
    }
    work.request(&KEY_PAIR, ("DeleteKeyPair", json!({"KeyPairId": pair["KeyPairId"]}))).await.map(drop)
}

/// The private key is returned only once, so the key pair of an interrupted attempt is deleted first.
async fn create(work: &mut DynWork, name: &str, properties: Properties) -> Result<(), Stop> {
    delete(work, name, &properties).await?;
    // References must be resolved before the public key is encoded.
    let mut resolved = Value::Object(properties);
    work.resolve_references(&mut resolved).await?;
    let Some(step) = resolved.as_object().and_then(KEY_PAIR_STACK.calls.create) else { return Ok(()) };
    let attempted = work.dispatch(&KEY_PAIR, step, Delivery::Idempotent).await;
    match &attempted.result {
        // The response with the private key was lost.
        Err(e) if attempted.was_retried && e.code == "InvalidKeyPair.Duplicate" => return Err(Stop::Retry),
        Err(e) if !attempted.was_retried && !is_transient(e) => work.record_absence(),
        _ => {}
    }
    let pair = attempted.result.map_err(|e| KEY_PAIR.failure(&e))?;
    if let Some(key) = pair["KeyMaterial"].as_str() {
        let request = json!({"Name": parameter_name(&pair), "Type": "SecureString", "Value": key, "Overwrite": true});
        work.request(&PARAMETER_STORE, ("PutParameter", request)).await?;
    }
    Ok(())
}

/// Only tags change in place, so an update needs no calls.
struct KeyPair;

impl Lifecycle for KeyPair {
    fn create<'w>(
        &self,
        work: &'w mut DynWork,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, Value> {
        Box::pin(async move {
            let name = work.resource_name(kind, &properties);
            if work.progress().id.is_empty() {
                create(work, &name, properties).await?;
                work.record_id(name.clone()).await?;
            }
            work.ready(kind, &name).await
        })
    }

    fn delete<'w>(
        &self,
        work: &'w mut DynWork,
        kind: &'static ResourceType,
        properties: Properties,
    ) -> Pending<'w, ()> {
        Box::pin(async move {
            let Some(name) = work.existing_id(kind, &properties).await? else { return Ok(()) };
            delete(work, &name, &properties).await
        })
    }
}
