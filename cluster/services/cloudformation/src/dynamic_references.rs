//! Dynamic references such as `{{resolve:ssm:name}}`. They are resolved right before a call, and their values aren't
//! stored.

use crate::prelude::*;

pub const BEGIN: &str = "{{resolve:";
const END: &str = "}}";
/// The limit of different references in one request. AWS allows as many in a template.
const REFERENCES_MAX: usize = 60;
/// The limit of all values that references add to one request.
const BYTES_MAX: usize = 1 << 20;

/// Resolves the references in all strings of a request.
pub async fn resolve(client: &Client, request: &mut Value) -> Result<(), String> {
    let (mut resolved, mut bytes) = (BTreeMap::<String, String>::new(), 0);
    let mut pending = vec![request];
    while let Some(value) = pending.pop() {
        match value {
            Value::String(text) if text.contains(BEGIN) => {
                let (mut out, mut rest) = (String::new(), text.as_str());
                while let Some((before, after)) = rest.split_once(BEGIN) {
                    let Some((reference, after)) = after.split_once(END) else { break };
                    if !resolved.contains_key(reference) {
                        if resolved.len() == REFERENCES_MAX {
                            return Err(format!("A resource can have at most {REFERENCES_MAX} dynamic references."));
                        }
                        resolved.insert(reference.to_owned(), fetch(client, reference).await?);
                    }
                    bytes += resolved[reference].len();
                    if bytes > BYTES_MAX {
                        return Err(format!("The values of dynamic references have more than {BYTES_MAX} bytes."));
                    }
                    out.push_str(before);
                    out.push_str(&resolved[reference]);
                    rest = after;
                }
                out.push_str(rest);
                *text = out;
            }
            Value::Array(values) => pending.extend(values),
            Value::Object(members) => pending.extend(members.values_mut()),
            _ => {}
        }
    }
    Ok(())
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ParameterResponse {
    parameter: Parameter,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Parameter {
    value: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct SecretResponse {
    secret_string: Option<String>,
}

/// Reads a parameter from Parameter Store.
pub async fn parameter_value(client: &Client, name: &str, decrypts: bool) -> Result<String, AwsError> {
    let request = json!({"Name": name, "WithDecryption": decrypts});
    Ok(client.call::<ParameterResponse>("ssm", "GetParameter", request).await?.parameter.value)
}

async fn fetch(client: &Client, reference: &str) -> Result<String, String> {
    let malformed = || format!("Incorrect format is used in the following dynamic reference: [{reference}]");
    let (service, rest) = reference.split_once(':').ok_or_else(malformed)?;
    match service {
        "ssm" | "ssm-secure" => {
            parameter_value(client, rest, service == "ssm-secure").await.map_err(|e| e.message.into_owned())
        }
        "secretsmanager" => {
            // An ARN has seven parts.
            let parts: Vec<&str> = rest.split(':').collect();
            let (id, more) = parts.split_at(if rest.starts_with("arn:") { 7 } else { 1 }.min(parts.len()));
            let part = |index: usize| more.get(index).copied().filter(|part| !part.is_empty());
            let mut request = json!({"SecretId": id.join(":")});
            if let Some(stage) = part(2) {
                request["VersionStage"] = stage.into();
            }
            if let Some(version) = part(3) {
                request["VersionId"] = version.into();
            }
            let response = client.call::<SecretResponse>("secretsmanager", "GetSecretValue", request).await;
            let secret = response.map_err(|e| e.message.into_owned())?.secret_string.ok_or_else(malformed)?;
            let Some(member) = part(1) else { return Ok(secret) };
            let members: Map<String, Value> = serde_json::from_str(&secret).unwrap_or_default();
            members.get(member).and_then(breakwater_templates::text).ok_or_else(|| {
                format!(
                    "Could not find a value associated with JSONKey in SecretString for the reference [{reference}]"
                )
            })
        }
        _ => Err(malformed()),
    }
}
