//! Checks changes to topics against the AWS Config rules that their owners enforce.

use crate::attributes::describe_topic;
use crate::record::Topic;
use breakwater_aws::{AwsError, Call, Proposed};
use breakwater_types::Scope;
use serde_json::json;

pub fn denial(message: String) -> AwsError {
    AwsError::new("AuthorizationError", 403, message)
}

pub fn propose(owner: &Scope, topic: &Topic) -> Proposed {
    Proposed::new("AWS::SNS::Topic", json!(describe_topic(owner, topic, &[]))).with_tags(&topic.tags)
}

/// `before` is None for a new topic.
pub async fn admit(call: &Call, owner: &Scope, before: Option<&Topic>, after: &Topic) -> Result<(), AwsError> {
    let Some(rules) = call.enforced_rules(&owner.account, "sns").await? else { return Ok(()) };
    rules.check(before.map(|before| propose(owner, before)), propose(owner, after), &[]).await
}
