//! Dynamic references such as `{{resolve:ssm:name}}`. They are resolved right before a call.
//!
//! A physical id and attributes get the values of plain parameters. In place of a secret they keep its reference, which
//! the calls of other resources resolve again.

use crate::prelude::*;
use crate::worker::Worker;
use breakwater_descriptions::ResourceType;
use breakwater_descriptions::stack::{Properties, REFERENCE_START, Stop, is_transient};
use serde::de::DeserializeOwned;

const END: &str = "}}";
/// The limit of different references in one request. AWS allows as many in a template.
const REFERENCES_MAX: usize = 60;
/// The limit of all values that references add to one request.
const BYTES_MAX: usize = 1 << 20;

/// The values of references, by the text between their delimiters.
type Resolved = BTreeMap<String, String>;

fn is_secret(reference: &str) -> bool {
    !reference.starts_with("ssm:")
}

fn has_secret(text: &str) -> bool {
    text.split(REFERENCE_START).skip(1).any(is_secret)
}

/// Calls `change` for each string in a value.
fn change_strings(value: &mut Value, change: &impl Fn(&mut String)) {
    match value {
        Value::String(text) => change(text),
        Value::Array(values) => values.iter_mut().for_each(|value| change_strings(value, change)),
        Value::Object(members) => members.values_mut().for_each(|value| change_strings(value, change)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Puts references back in place of their values. A value inside a longer word is there by chance, and stays.
fn conceal(secrets: &Resolved, text: &mut String) {
    let (mut concealed, mut rest) = (String::new(), text.as_str());
    while let Some(first) = rest.chars().next() {
        let follows_word = concealed.ends_with(char::is_alphanumeric);
        let is_here = |(_, value): &(&String, &String)| {
            let after = rest.strip_prefix(value.as_str()).filter(|_| !value.is_empty() && !follows_word);
            after.is_some_and(|after| !after.starts_with(char::is_alphanumeric))
        };
        let length =
            if let Some((reference, _)) = rest.strip_prefix(REFERENCE_START).and_then(|after| after.split_once(END)) {
                concealed.extend([REFERENCE_START, reference, END]);
                REFERENCE_START.len() + reference.len() + END.len()
            } else if let Some((reference, value)) = secrets.iter().find(is_here) {
                concealed.extend([REFERENCE_START, reference, END]);
                value.len()
            } else {
                concealed.push(first);
                first.len_utf8()
            };
        rest = &rest[length..];
    }
    *text = concealed;
}

impl Worker {
    /// Resolves the references in all strings of a request, and returns the secrets among their values.
    pub async fn resolve(&self, request: &mut Value) -> Result<Vec<String>, AwsError> {
        let resolved = self.resolve_selected(request, |_| true).await?.into_iter();
        Ok(resolved
            .filter(|(reference, value)| is_secret(reference) && !value.is_empty())
            .map(|(_, value)| value)
            .collect())
    }

    /// The result must not be stored.
    pub async fn resolve_text(&self, text: &str) -> Result<String, AwsError> {
        let mut value = Value::from(text);
        self.resolve(&mut value).await?;
        Ok(value.as_str().unwrap_or(text).to_owned())
    }

    /// Resolves only the references to plain parameters, so the result may be stored.
    pub async fn resolve_plain(&self, text: String) -> Result<String, AwsError> {
        let mut value = Value::from(text.as_str());
        let resolved = self.resolve_selected(&mut value, |reference| !is_secret(reference)).await?;
        // The result is resolved again, so permission to write a parameter would expose the stack's secrets.
        if resolved.values().any(|value| value.contains(REFERENCE_START)) {
            return Err(invalid("A parameter that names a resource can't contain a dynamic reference."));
        }
        Ok(value.as_str().map_or(text, str::to_owned))
    }

    /// The secrets that identify the resource. One that can no longer be read can't be recognized either.
    async fn secrets_in(&self, mut names: Value) -> Result<Resolved, Stop> {
        match self.resolve_selected(&mut names, is_secret).await {
            Err(e) if is_transient(&e) => Err(Stop::Retry),
            result => Ok(result.unwrap_or_default()),
        }
    }

    /// The id that a service has returned for a resource with this name, without the secrets in the name.
    pub async fn concealed_id(&self, name: &str, mut id: String) -> Result<String, Stop> {
        conceal(&self.secrets_in(name.into()).await?, &mut id);
        Ok(id)
    }

    /// The attributes without the secrets that they repeat from the resource's name, its id or a property.
    pub async fn concealed_attributes(
        &self,
        kind: &ResourceType,
        properties: &Properties,
        mut attributes: Value,
    ) -> Result<Value, Stop> {
        // The provider of a custom resource chooses its id and attributes, and gets the references unresolved.
        if kind.stack_type().rules.has_any_properties {
            return Ok(attributes);
        }
        let secrets = self.secrets_in(json!([self.name(kind, properties), self.resource.physical])).await?;
        if !secrets.is_empty() {
            change_strings(&mut attributes, &|text| conceal(&secrets, text));
        }
        for (name, attribute) in attributes.as_object_mut().into_iter().flatten() {
            if let Some(property) = properties.get(name).filter(|property| property.as_str().is_some_and(has_secret)) {
                attribute.clone_from(property);
            }
        }
        Ok(attributes)
    }

    async fn resolve_selected(&self, request: &mut Value, is_selected: fn(&str) -> bool) -> Result<Resolved, AwsError> {
        let (mut resolved, mut bytes) = (Resolved::new(), 0);
        let mut pending = vec![request];
        while let Some(value) = pending.pop() {
            match value {
                Value::String(text) if text.contains(REFERENCE_START) => {
                    let (mut out, mut rest) = (String::new(), text.as_str());
                    while let Some((before, after)) = rest.split_once(REFERENCE_START) {
                        let Some((reference, after)) = after.split_once(END) else { break };
                        out.push_str(before);
                        rest = after;
                        if !is_selected(reference) {
                            out.extend([REFERENCE_START, reference, END]);
                            continue;
                        }
                        if !resolved.contains_key(reference) {
                            if resolved.len() == REFERENCES_MAX {
                                return Err(invalid(format!(
                                    "A resource can have at most {REFERENCES_MAX} dynamic references."
                                )));
                            }
                            resolved.insert(reference.to_owned(), fetch(self, reference).await?);
                        }
                        bytes += resolved[reference].len();
                        if bytes > BYTES_MAX {
                            return Err(invalid(format!(
                                "The values of dynamic references have more than {BYTES_MAX} bytes."
                            )));
                        }
                        out.push_str(&resolved[reference]);
                    }
                    out.push_str(rest);
                    *text = out;
                }
                Value::Array(values) => pending.extend(values),
                Value::Object(members) => pending.extend(members.values_mut()),
                _ => {}
            }
        }
        Ok(resolved)
    }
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
pub async fn parameter_value(client: &Client, name: &str) -> Result<String, AwsError> {
    let request = json!({"Name": name, "WithDecryption": false});
    Ok(client.call::<ParameterResponse>("ssm", "GetParameter", request).await?.parameter.value)
}

/// A missing parameter or secret becomes a ValidationError, so that it isn't taken for a missing resource.
async fn read<R: DeserializeOwned>(
    worker: &Worker,
    service: &'static str,
    operation: &'static str,
    request: Value,
) -> Result<R, AwsError> {
    match worker.deliver(service, operation, request, None).await.result {
        // The parser's error could quote a secret.
        Ok(response) => {
            R::deserialize(response).map_err(|_| AwsError::internal(format!("the response of {operation}")))
        }
        Err(e) if is_transient(&e) => Err(e),
        Err(e) => Err(invalid(e.message)),
    }
}

async fn fetch(worker: &Worker, reference: &str) -> Result<String, AwsError> {
    let malformed = || invalid(format!("Incorrect format is used in the following dynamic reference: [{reference}]"));
    let (service, rest) = reference.split_once(':').ok_or_else(malformed)?;
    match service {
        "ssm" | "ssm-secure" => {
            let request = json!({"Name": rest, "WithDecryption": service == "ssm-secure"});
            Ok(read::<ParameterResponse>(worker, "ssm", "GetParameter", request).await?.parameter.value)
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
            let response: SecretResponse = read(worker, "secretsmanager", "GetSecretValue", request).await?;
            let secret = response.secret_string.ok_or_else(malformed)?;
            let Some(member) = part(1) else { return Ok(secret) };
            let members: Map<String, Value> = serde_json::from_str(&secret).unwrap_or_default();
            members.get(member).and_then(breakwater_templates::text).ok_or_else(|| {
                invalid(format!(
                    "Could not find a value associated with JSONKey in SecretString for the reference [{reference}]"
                ))
            })
        }
        _ => Err(malformed()),
    }
}

/// A target of `tests/fuzz`, for a secret, a newline and a text. Resolving the concealed text gives the text again.
pub fn fuzz_dynamic_reference(data: &[u8]) {
    let input = String::from_utf8_lossy(data);
    let Some((secret, text)) = input.split_once('\n') else { return };
    let (reference, mut concealed) = ("secretsmanager:name", text.to_owned());
    conceal(&Resolved::from([(reference.to_owned(), secret.to_owned())]), &mut concealed);
    if !text.contains(REFERENCE_START) {
        assert_eq!(has_secret(&concealed), concealed != text);
        assert_eq!(concealed.replace(&[REFERENCE_START, reference, END].concat(), secret), text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_concealed_once_and_only_as_a_whole_word() {
        let secrets = Resolved::from([("secretsmanager:shop".to_owned(), "shop".to_owned())]);
        let mut text = "arn:ä/shop-1/shopping/workshop".to_owned();
        for _ in 0..2 {
            conceal(&secrets, &mut text);
            assert_eq!(text, "arn:ä/{{resolve:secretsmanager:shop}}-1/shopping/workshop");
        }
    }
}
