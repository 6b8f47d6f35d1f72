//! Parameters: their names, values and upkeep.

pub mod describe;
pub mod get;
pub mod labels;
pub mod put;
pub mod record;
pub mod remove;
pub mod tags;
mod upkeep;

pub use upkeep::keep;

use crate::prelude::*;
use breakwater_kms_contract::message::Secret;
use breakwater_kms_contract::{EncryptionContext, Key};
use breakwater_types::Scope;
use record::parameter_key;

pub const CONDITION_KEYS: &[&str] = &[
    "aws:RequestTag/${TagKey}",
    "aws:ResourceTag/${TagKey}",
    "aws:TagKeys",
    "kms:CallerAccount",
    "kms:EncryptionContext:${EncryptionContextKey}",
    "kms:EncryptionContextKeys",
    "kms:ViaService",
    "ssm:Overwrite",
    "ssm:Recursive",
];

const SERVICE_NAME: &str = "ssm";

pub fn not_found() -> AwsError {
    AwsError::client("ParameterNotFound", "")
}

/// The slash that a path begins with isn't said twice.
pub fn arn(scope: &Scope, name: &str) -> String {
    scope.arn(SERVICE_NAME, &format!("parameter/{}", name.strip_prefix('/').unwrap_or(name)))
}

/// The parameter's name without the version or label that may follow it, and that selector.
pub fn name_of<'n>(scope: &Scope, named: &'n str) -> (String, Option<&'n str>) {
    let resource = arn(scope, "");
    let (name, is_arn) = match named.strip_prefix(&resource) {
        Some(rest) => (rest, true),
        None => (named, false),
    };
    let (name, selector) = match name.split_once(':') {
        Some((name, selector)) => (name, Some(selector)),
        None => (name, None),
    };
    // An ARN doesn't tell a path of one part from a name: more than one part is a path.
    let is_path = is_arn && name.contains('/');
    (if is_path { format!("/{name}") } else { name.to_owned() }, selector)
}

pub fn arn_of(call: &Call, named: &str) -> Arn {
    Arn::raw(arn(&call.scope, &name_of(&call.scope, named).0))
}

fn context(arn: &str) -> EncryptionContext {
    EncryptionContext::of(&[("PARAMETER_ARN", arn)])
}

fn invalid_key(e: AwsError) -> AwsError {
    match e.status {
        400 => AwsError::client("InvalidKeyId", e.message.into_owned()),
        _ => e,
    }
}

/// The right to a customer's key that a request for a parameter needs.
fn right<'r>(key: &Key, action: &'static str, call: &Call, name: &str) -> Option<Part<'r>> {
    key.permission(action, SERVICE_NAME, &call.principal.account, context(&arn(&call.scope, name)))
}

impl Context {
    /// As it is now.
    pub async fn find(&self, call: &Call, name: &str) -> Result<Option<ParameterRecord>, AwsError> {
        let found = self.store().find::<ParameterRecord>(call, parameter_key(&call.scope, name)).await?;
        Ok(found.map(|found| found.record).filter(|record| !record.is_over(self.clock.unix_s())))
    }

    /// A version's value; one that is sealed stays so without its key.
    async fn value(
        &self,
        call: &Call,
        name: &str,
        version: &VersionRecord,
        key: Option<&Key>,
    ) -> Result<String, AwsError> {
        if version.key.is_none() {
            return String::from_utf8(version.value.clone()).map_err(AwsError::internal);
        }
        let Some(key) = key else { return Ok(breakwater_resources::Blob::text(&version.value)) };
        key.must_be_enabled().map_err(invalid_key)?;
        let Secret(opened) =
            &self.keys.open(key, &context(&arn(&call.scope, name)), &version.value, call.deadline).await?;
        String::from_utf8(opened.clone()).map_err(AwsError::internal)
    }

    /// Parameter, as answers show it.
    async fn shown(
        &self,
        call: &Call,
        name: &str,
        version: &VersionRecord,
        key: Option<&Key>,
    ) -> Result<Value, AwsError> {
        Ok(json!({
            "Name": name,
            "Type": version.kind,
            "Value": self.value(call, name, version, key).await?,
            "Version": version.number,
            "LastModifiedDate": seconds(version.modified_unix_ms),
            "ARN": arn(&call.scope, name),
            "DataType": version.data_type,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parameters_are_named_by_name_version_label_and_arn() {
        let scope = Scope::new("111122223333".parse().unwrap(), "us-east-1".parse().unwrap());
        let named = |text: &'static str| {
            let (name, selector) = name_of(&scope, text);
            (name, selector)
        };
        assert_eq!(named("/app/db"), ("/app/db".to_owned(), None));
        assert_eq!(named("db:3"), ("db".to_owned(), Some("3")));
        assert_eq!(
            named("arn:aws:ssm:us-east-1:111122223333:parameter/app/db:live"),
            ("/app/db".to_owned(), Some("live"))
        );
        assert_eq!(named("arn:aws:ssm:us-east-1:111122223333:parameter/db"), ("db".to_owned(), None));
        assert_eq!(arn(&scope, "/app/db"), "arn:aws:ssm:us-east-1:111122223333:parameter/app/db");
    }
}
