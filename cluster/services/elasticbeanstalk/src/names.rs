//! The names and ARNs of resources. One that belongs to an application is named `APPLICATION/NAME`.

use crate::API;
use crate::errors::invalid;
use breakwater_aws::{Arn, AwsError};
use breakwater_resources::{ResourceKind, Tagged};
use std::sync::OnceLock;

pub const fn kind<R: Tagged>(word: &'static str) -> ResourceKind {
    ResourceKind {
        // Requests name these resources without ARNs, and a name may look like one.
        canonical_name: str::to_owned,
        format_arn: |kind, scope, name| Arn::new(scope, API.name, &format!("{}/{name}", kind.word)),
        ..ResourceKind::tagged::<R>(&API, word)
    }
}

pub fn nested(application: &str, name: &str) -> String {
    format!("{application}/{name}")
}

/// Holds the result of [`nested`] in a request, because the service kit borrows a resource's name from it.
#[derive(Default)]
pub struct NestedName(OnceLock<String>);

impl NestedName {
    pub fn of(&self, application: &str, name: &str) -> &str {
        self.0.get_or_init(|| nested(application, name))
    }
}

/// `member` is the request's member that has the name. The model checks its length.
pub fn check(member: &str, name: &str) -> Result<(), AwsError> {
    if name.contains(|c: char| c == '/' || c.is_control()) || name.trim().is_empty() {
        return Err(invalid(format!("{member} can't be blank, or contain a slash or a control character.")));
    }
    Ok(())
}
