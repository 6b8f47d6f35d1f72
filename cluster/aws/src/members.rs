//! The members of a request: those that an operation reads, and what becomes of the others.

use crate::error::AwsError;
use serde::de::{DeserializeOwned, Deserializer, Visitor};
use serde_json::Value;
use std::fmt::{Display, Formatter};

/// The members of a request that aren't fields of its type. See the methods of [`crate::OperationEntry`].
#[derive(Clone, Copy)]
pub struct OtherMembers {
    pub read: &'static [&'static str],
    pub ignored: &'static [&'static str],
    pub refused: &'static [&'static str],
    pub refusal: fn(String) -> AwsError,
    /// Whether the handler rejects the refused members itself, because each has its own error at AWS.
    pub is_refused_by_handler: bool,
}

impl OtherMembers {
    pub const NONE: OtherMembers = OtherMembers {
        read: &[],
        ignored: &[],
        refused: &[],
        refusal: AwsError::validation,
        is_refused_by_handler: false,
    };

    /// Fails if the request sets a refused member. A body that isn't JSON is left to the operation's own error.
    pub(crate) fn check(&self, body: &[u8]) -> Result<(), AwsError> {
        if self.refused.is_empty() || self.is_refused_by_handler {
            return Ok(());
        }
        // Requests such as KMS's Decrypt are frequent and seldom have such a member, so they aren't parsed twice. A name
        // may also be spelt with escapes.
        let text = String::from_utf8_lossy(body);
        if !text.contains("\\u") && !self.refused.iter().any(|name| text.contains(name)) {
            return Ok(());
        }
        let request: Value = serde_json::from_slice(body).unwrap_or_default();
        match self.refused.iter().find(|name| is_set(&request[**name])) {
            Some(name) => Err((self.refusal)(format!("The parameter {name} is not supported in this Region."))),
            None => Ok(()),
        }
    }
}

fn is_set(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::Bool(flag) => *flag,
        Value::Number(_) => true,
        // Handlers of the Query protocol get flags as text.
        Value::String(text) => !text.is_empty() && text != "false",
        Value::Array(values) => !values.is_empty(),
        Value::Object(members) => members.values().any(is_set),
    }
}

/// The error with which [`FieldProbe`] returns a struct's fields.
#[derive(Debug)]
struct Fields(Option<&'static [&'static str]>);

impl Display for Fields {
    fn fmt(&self, f: &mut Formatter<'_>) -> std::fmt::Result {
        f.write_str("nothing is read")
    }
}

impl std::error::Error for Fields {}

impl serde::de::Error for Fields {
    fn custom<T: Display>(_message: T) -> Self {
        Fields(None)
    }
}

struct FieldProbe;

impl<'de> Deserializer<'de> for FieldProbe {
    type Error = Fields;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _name: &'static str,
        fields: &'static [&'static str],
        _visitor: V,
    ) -> Result<V::Value, Fields> {
        Err(Fields(Some(fields)))
    }

    fn deserialize_any<V: Visitor<'de>>(self, _visitor: V) -> Result<V::Value, Fields> {
        Err(Fields(None))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

/// None where they can't be told, as of a request with flattened parts.
pub fn read_by<T: DeserializeOwned>() -> Option<&'static [&'static str]> {
    T::deserialize(FieldProbe).err()?.0
}

/// Leaves out of a request what the operation doesn't read: an event must not tell of what had no effect, least of all
/// in a spelling that passes for that of a member which had. AWS's members begin with a capital.
pub fn keep(request: &mut Value, read: Option<&'static [&'static str]>) {
    let Value::Object(members) = request else { return };
    members.retain(|name, _| match read {
        Some(read) => read.contains(&name.as_str()),
        None => !name.starts_with(|c: char| c.is_ascii_lowercase()),
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[derive(serde::Deserialize)]
    #[serde(rename_all = "PascalCase")]
    #[allow(dead_code)]
    struct Request {
        user_name: String,
        #[serde(rename = "SAMLAssertion")]
        assertion: Option<String>,
        #[serde(skip)]
        found: bool,
    }

    #[derive(serde::Deserialize)]
    #[allow(dead_code)]
    struct Flattened {
        #[serde(flatten)]
        request: Request,
    }

    #[test]
    fn a_refused_member_passes_only_if_it_asks_for_nothing() {
        let members = OtherMembers { refused: &["Recipient"], ..OtherMembers::NONE };
        let passes = |value: Value| members.check(json!({"Recipient": value}).to_string().as_bytes()).is_ok();
        assert_eq!([json!(null), json!(false), json!(""), json!([]), json!({"On": false})].map(passes), [true; 5]);
        assert_eq!([json!(true), json!(0), json!("x"), json!([{}]), json!({"On": true})].map(passes), [false; 5]);
        assert!(members.check(br#"{"\u0052ecipient": 1}"#).is_err());
        assert!(members.check(br#"{"KeyId": "Recipient"}"#).is_ok() && members.check(b"{}").is_ok());
    }

    #[test]
    fn what_is_not_read_is_not_told() {
        assert_eq!(read_by::<Request>(), Some(&["UserName", "SAMLAssertion"][..]));
        assert_eq!((read_by::<Flattened>(), read_by::<Value>()), (None, None));
        let sent = json!({"UserName": "ann", "userName": "bea", "SourceIdentity": "boss"});
        let mut request = sent.clone();
        keep(&mut request, read_by::<Request>());
        assert_eq!(request, json!({"UserName": "ann"}));
        let mut request = sent;
        keep(&mut request, read_by::<Flattened>());
        assert_eq!(request, json!({"UserName": "ann", "SourceIdentity": "boss"}));
    }
}
