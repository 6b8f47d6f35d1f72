//! A use of a KMS key by a service principal: its authorization and its audit event.

use breakwater_aws::audit::{new_id, uuid};
use breakwater_aws::{AwsError, ConditionKeys, Event};
use breakwater_kms_contract::spec::Algorithm;
use breakwater_kms_contract::{EncryptionContext, Key};
use breakwater_policy::{Caller, CallerKind, Named, Question, Sources, decide};
use breakwater_types::{AccountId, Region, rfc3339};
use serde_json::{Value, json};
use tokio::time::Instant;

/// What allows a service to use a key.
#[derive(Clone, Copy)]
pub enum Authority<'a> {
    /// The grant that [`crate::ServiceKeys::create_grant`] created for the resource.
    Grant,
    /// The key policy must allow this principal, as `cloudwatch.amazonaws.com`.
    KeyPolicy { principal: &'a str, source_arn: &'a str },
    /// A caller was authorized for this data key earlier, as the publisher of a message that is being delivered.
    Earlier,
}

/// A call that no client's credentials stand behind.
#[derive(Clone, Copy)]
pub struct ServiceCall<'a> {
    pub authority: Authority<'a>,
    /// The account that the service acts for.
    pub account: &'a AccountId,
    pub deadline: Instant,
}

/// One operation of a [`ServiceCall`].
pub(crate) struct KeyUse<'a> {
    pub call: ServiceCall<'a>,
    /// The service that stores the data, as `rds`.
    pub service: &'static str,
    pub region: &'a Region,
    pub operation: &'static str,
    pub key: &'a Key,
    pub context: &'a EncryptionContext,
}

pub(crate) fn grantee(service: &str, region: &Region) -> String {
    format!("{service}.{region}.amazonaws.com")
}

impl KeyUse<'_> {
    pub fn authorize(&self) -> Result<(), AwsError> {
        let (account, mut keys) = (self.call.account, ConditionKeys::default());
        let name = match self.call.authority {
            Authority::Earlier => return Ok(()),
            Authority::Grant => grantee(self.service, self.region),
            Authority::KeyPolicy { principal, source_arn } => {
                keys.set("aws:SourceArn", source_arn);
                principal.to_owned()
            }
        };
        let action = format!("kms:{}", self.operation);
        self.key.set_conditions(account, Some(self.service), &mut keys);
        self.context.set_conditions(&mut keys);
        keys.set("kms:EncryptionAlgorithm", Algorithm::SymmetricDefault.name());
        keys.set("aws:PrincipalIsAWSService", "true");
        keys.set("aws:PrincipalServiceName", name.as_str());
        keys.set("aws:SourceAccount", account.as_str());
        keys.set("aws:RequestedRegion", self.region.as_str());
        keys.set("aws:SecureTransport", "true");
        let caller = Caller { arn: name.clone(), account: String::new(), kind: CallerKind::Service { name } };
        let (resource, owner) = (self.key.arn.as_str(), self.key.account.as_str());
        let question = Question { caller: &caller, action: &action, resource, account: owner, context: &keys };
        let sources = Sources {
            resource: Some(Named { name: "key policy", policy: &self.key.policy }),
            resource_must_allow: true,
            ..Sources::default()
        };
        // The key policy of an AWS managed key names every principal of the account, which a service isn't.
        let is_excluded = self.key.record.service.is_some() && !matches!(self.call.authority, Authority::Grant);
        if !is_excluded && decide(&question, &sources).is_allowed() {
            return Ok(());
        }
        let message = format!("User: {} is not authorized to perform: {action} on resource: {resource}", caller.arn);
        Err(AwsError::access_denied(message))
    }

    /// Returns the event for the account that the service acts for, and for the key's account if that is another.
    pub fn events(&self, unix_ms: i64, error: Option<&AwsError>) -> Vec<Event> {
        let principal = match self.call.authority {
            Authority::KeyPolicy { principal, .. } => principal.to_owned(),
            Authority::Grant | Authority::Earlier => format!("{}.amazonaws.com", self.service),
        };
        let mut record = json!({
            "eventVersion": "1.11",
            "userIdentity": {"type": "AWSService", "invokedBy": principal},
            "eventTime": rfc3339(unix_ms.div_euclid(1_000)),
            "eventSource": "kms.amazonaws.com",
            "eventName": self.operation,
            "awsRegion": self.region,
            "sourceIPAddress": principal,
            "userAgent": principal,
            "requestParameters": {"keyId": self.key.arn, "encryptionContext": self.context.0},
            "responseElements": Value::Null,
            "requestID": uuid(new_id()),
            "readOnly": self.operation != "RetireGrant",
            "resources": [{"accountId": self.key.account, "type": "AWS::KMS::Key", "ARN": self.key.arn}],
            "eventType": "AwsApiCall",
            "managementEvent": true,
            "eventCategory": "Management",
        });
        if let Some(error) = error {
            record["errorCode"] = json!(error.code);
            record["errorMessage"] = json!(error.message);
        }
        let mut accounts = vec![self.call.account, &self.key.account];
        accounts.dedup();
        let event = |account: &AccountId| {
            let id = new_id();
            record["eventID"] = json!(uuid(id));
            record["recipientAccountId"] = json!(account);
            Event {
                account: account.clone(),
                unix_ms,
                id,
                done: error.is_none(),
                access_key_id: String::new(),
                user_name: String::new(),
                resources: vec![self.key.arn.clone()],
                record: record.to_string(),
            }
        };
        accounts.into_iter().map(event).collect()
    }
}
