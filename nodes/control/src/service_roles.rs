//! Lets AWS services assume roles. Only the trust policy is evaluated, and CloudTrail records the call.

use breakwater_aws::audit::{answer_time, new_id, uuid};
use breakwater_aws::{ConditionKeys, Event, Recorder, Session, SessionMore};
use breakwater_guard::records::{self, Kind, Role};
use breakwater_iam::secrets;
use breakwater_iam::shapes::{temporary_id, time};
use breakwater_policy::{Caller, CallerKind, Named, Policy, Question, Sources, Use, decide};
use breakwater_types::{AccountId, Region};
use serde_json::{Value, json};
use tokio::time::Instant;

/// A service's request to assume a role.
pub struct RoleAssumption<'a> {
    /// The service principal, such as `ec2.amazonaws.com`.
    pub service: &'static str,
    pub region: &'a Region,
    pub account: &'a AccountId,
    pub role: &'a Role,
    /// The resource on whose behalf the service acts.
    pub source_arn: String,
    pub session_name: String,
    pub unix_ms: i64,
}

impl RoleAssumption<'_> {
    pub fn role_arn(&self) -> String {
        records::arn(self.account, Kind::Role, &self.role.path, &self.role.name)
    }

    /// Whether the role's trust policy allows the request. A service has no policies of its own.
    pub fn is_trusted(&self) -> bool {
        let Ok(policy) = Policy::parse(&self.role.trust, Use::Trust) else { return false };
        let (arn, now) = (self.role_arn(), self.unix_ms.div_euclid(1_000));
        let mut keys = ConditionKeys::default();
        keys.set("aws:PrincipalIsAWSService", "true");
        keys.set("aws:PrincipalServiceName", self.service);
        keys.set("aws:SourceAccount", self.account.as_str());
        keys.set("aws:SourceArn", self.source_arn.as_str());
        keys.set("aws:RequestedRegion", self.region.as_str());
        keys.set("aws:CurrentTime", time(now));
        keys.set("aws:EpochTime", now.to_string());
        keys.set("aws:SecureTransport", "true");
        keys.set("sts:RoleSessionName", self.session_name.as_str());
        for (tag, value) in &self.role.tags {
            keys.set(format!("aws:ResourceTag/{tag}"), value.as_str());
            keys.set(format!("iam:ResourceTag/{tag}"), value.as_str());
        }
        let caller = Caller {
            arn: self.service.to_owned(),
            account: String::new(),
            kind: CallerKind::Service { name: self.service.to_owned() },
        };
        let question = Question {
            caller: &caller,
            action: "sts:AssumeRole",
            resource: &arn,
            account: self.account.as_str(),
            context: &keys,
        };
        let sources = Sources {
            resource: Some(Named { name: "trust policy", policy: &policy }),
            resource_must_allow: true,
            ..Sources::default()
        };
        decide(&question, &sources).is_allowed()
    }

    /// Returns the AssumeRole event. Without a session, it records that the trust policy denied the request.
    pub fn event(&self, session: Option<&Session>) -> Event {
        let (role_arn, id) = (self.role_arn(), new_id());
        let mut record = json!({
            "eventVersion": "1.11",
            "userIdentity": {"type": "AWSService", "invokedBy": self.service},
            "eventTime": time(self.unix_ms.div_euclid(1_000)),
            "eventSource": "sts.amazonaws.com",
            "eventName": "AssumeRole",
            "awsRegion": self.region,
            "sourceIPAddress": self.service,
            "userAgent": self.service,
            "requestParameters": {"roleArn": role_arn, "roleSessionName": self.session_name},
            // The secret and the token are omitted.
            "responseElements": session.map(|s| json!({"credentials": {
                "accessKeyId": s.access_key_id,
                "expiration": answer_time(s.expires_unix_s),
            }})),
            "requestID": uuid(new_id()),
            "eventID": uuid(id),
            "readOnly": true,
            "resources": [{"accountId": self.account, "type": "AWS::IAM::Role", "ARN": role_arn}],
            "eventType": "AwsApiCall",
            "managementEvent": true,
            "recipientAccountId": self.account,
            "eventCategory": "Management",
        });
        if session.is_none() {
            record["errorCode"] = "AccessDenied".into();
            record["errorMessage"] = Value::from(format!(
                "User: {} is not authorized to perform: sts:AssumeRole on resource: {role_arn}",
                self.service
            ));
        }
        Event {
            account: self.account.clone(),
            unix_ms: self.unix_ms,
            id,
            done: session.is_some(),
            access_key_id: String::new(),
            user_name: String::new(),
            resources: vec![role_arn],
            record: record.to_string(),
        }
    }

    pub fn unrecorded_session(&self, duration_s: i64) -> Session {
        let (role, account, now) = (self.role, self.account, self.unix_ms.div_euclid(1_000));
        Session {
            access_key_id: temporary_id(account),
            secret: secrets::new_secret().to_string(),
            account: account.clone(),
            arn: format!("arn:aws:sts::{account}:assumed-role/{}/{}", role.name, self.session_name),
            role: Some((role.name.clone(), self.role_arn())),
            user_id: format!("{}:{}", role.id, self.session_name),
            issued_unix_s: now,
            expires_unix_s: now + duration_s,
            mfa_unix_s: None,
            policies: Vec::new(),
            policy_arns: Vec::new(),
            tags: Vec::new(),
            source_identity: None,
            more: SessionMore::default(),
        }
    }

    /// Creates a session of the role, and returns it once its audit event is stored.
    pub async fn session(
        &self,
        recorder: &dyn Recorder,
        duration_s: i64,
        deadline: Instant,
    ) -> Result<Session, String> {
        let session = self.unrecorded_session(duration_s);
        if recorder.is_active() {
            let recorded = recorder.record(vec![self.event(Some(&session))], deadline).await;
            recorded.map_err(|e| e.to_string())?;
        }
        Ok(session)
    }
}
