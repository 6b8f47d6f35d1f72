//! Query protocol responses as JSON, which AWS sends to clients that accept JSON but not XML, such as
//! aws-iam-authenticator. XML elements become members, lists become arrays, and times become seconds since 1970.

use super::{ENTRIES, result_wrapper, spelled};
use crate::audit::elements::TIMES;
use crate::error::AwsError;
use breakwater_protocols::Model;
use serde_json::{Map, Value, json};
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Converts a timestamp to whole seconds, which AWS writes with a decimal point.
fn seconds(text: &str) -> Option<Value> {
    let at = OffsetDateTime::parse(text, &Rfc3339).ok()?;
    Some(Value::from(at.unix_timestamp() as f64))
}

fn member(name: &str, value: Value) -> Value {
    match value {
        Value::String(text) if TIMES.contains(&name) => seconds(&text).unwrap_or(Value::String(text)),
        other => convert(other),
    }
}

fn convert(value: Value) -> Value {
    match value {
        Value::Array(members) => members.into_iter().map(convert).collect(),
        Value::Object(mut fields) => match fields.remove(ENTRIES) {
            // The caller chooses a map's keys, so they don't identify timestamps.
            Some(Value::Object(entries)) => {
                Value::Object(entries.into_iter().map(|(key, value)| (key, convert(value))).collect())
            }
            _ => {
                let present = fields.into_iter().filter(|(_, value)| !value.is_null());
                Value::Object(present.map(|(name, value)| (name.clone(), member(&name, value))).collect())
            }
        },
        scalar => scalar,
    }
}

/// Builds the response body from an operation's output.
pub fn answer(model: Option<&Model>, operation: &str, request_id: &str, json: &[u8]) -> Result<String, AwsError> {
    let value: Value = serde_json::from_slice(json).map_err(AwsError::internal)?;
    let mut response = Map::new();
    if let Some(wrapper) = result_wrapper(model, operation) {
        response.insert(wrapper.to_owned(), convert(value));
    }
    response.insert("ResponseMetadata".to_owned(), json!({ "RequestId": request_id }));
    Ok(json!({ format!("{operation}Response"): response }).to_string())
}

/// Returns the status code and the body of an error response.
pub fn error(e: &AwsError, request_id: &str) -> (u16, String) {
    let (code, status) = spelled(e);
    let kind = if status >= 500 { "Receiver" } else { "Sender" };
    let body = json!({"Error": {"Code": code, "Message": e.message, "Type": kind}, "RequestId": request_id});
    (status, body.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Value {
        serde_json::from_str(text).unwrap()
    }

    #[test]
    fn responses_have_the_elements_of_the_xml() {
        let from = json!({"User": {"UserName": "a<b", "CreateDate": "2018-01-02T05:04:05Z", "Path": null,
            "Tags": [{"Key": "Expiration", "Value": "2018-01-02T05:04:05Z"}]}, "Summary": {"#entries": {"Expiration": 1}}});
        let got = answer(breakwater_models::get("iam"), "GetUser", "id-1", from.to_string().as_bytes()).unwrap();
        assert!(got.contains("1514869445.0"), "{got}");
        assert_eq!(
            read(&got),
            json!({"GetUserResponse": {
                "GetUserResult": {
                    "User": {"UserName": "a<b", "CreateDate": 1_514_869_445.0,
                        "Tags": [{"Key": "Expiration", "Value": "2018-01-02T05:04:05Z"}]},
                    "Summary": {"Expiration": 1},
                },
                "ResponseMetadata": {"RequestId": "id-1"},
            }})
        );
        let nothing = answer(breakwater_models::get("iam"), "DeleteUser", "id-1", b"{}").unwrap();
        assert_eq!(read(&nothing), json!({"DeleteUserResponse": {"ResponseMetadata": {"RequestId": "id-1"}}}));
    }

    #[test]
    fn errors_use_the_codes_of_the_query_protocol() {
        let (status, body) = error(&AwsError::access_denied("no \"x\""), "i");
        let expected =
            json!({"Error": {"Code": "AccessDenied", "Message": "no \"x\"", "Type": "Sender"}, "RequestId": "i"});
        assert_eq!((status, read(&body)), (403, expected));
    }
}
