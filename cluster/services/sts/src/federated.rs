//! The parts of assuming a role that SAML and web identity federation share.

use super::session;
use super::target::Target;
use breakwater_aws::{AwsError, Call, ConditionKeys};
use breakwater_iam::check::{self, Tag};
use breakwater_iam::{Context, errors};
use serde_json::Value;

pub fn role_arn<'a>(value: Option<&'a str>, at: &str) -> Result<&'a str, AwsError> {
    let arn = check::required(value, at)?;
    match (20..=2_048).contains(&arn.len()) && arn.starts_with("arn:") {
        true => Ok(arn),
        false => Err(errors::validation(format!("{} is invalid", arn.chars().take(2_048).collect::<String>()))),
    }
}

/// The attributes of a new session, from the identity provider or from the request.
#[derive(Default)]
pub struct SessionAttributes {
    pub name: String,
    pub tags: Vec<(String, String)>,
    pub transitive: Vec<String>,
    pub source_identity: Option<String>,
}

impl SessionAttributes {
    fn session_tags(&self) -> Vec<Tag> {
        self.tags.iter().map(|(key, value)| Tag { key: key.clone(), value: value.clone() }).collect()
    }

    /// Checks that the provider's tags and source identity are valid for a session.
    pub fn check(&self) -> Result<(), AwsError> {
        let fits = session::tags(&self.session_tags(), &self.transitive).and_then(|()| {
            let source = self.source_identity.as_deref();
            source.map_or(Ok(()), |name| session::session_name(Some(name), "sourceIdentity").map(|_| ()))
        });
        fits.map_err(|e| super::invalid_token(e.message))
    }

    /// Adds the attributes to the call's audit event.
    pub fn audit(&self, call: &Call) {
        let Some(audit) = &call.audit else { return };
        audit.adds("roleSessionName", self.name.as_str().into());
        if !self.tags.is_empty() {
            audit.adds("principalTags", session::audit_tags(&self.tags));
        }
        if !self.transitive.is_empty() {
            audit.adds("transitiveTagKeys", self.transitive.clone().into());
        }
        if let Some(source) = &self.source_identity {
            audit.adds("sourceIdentity", source.as_str().into());
        }
    }

    pub fn further_actions(&self) -> Vec<&'static str> {
        session::further_actions(!self.tags.is_empty(), self.source_identity.is_some())
    }

    pub fn conditions(&self, keys: &mut ConditionKeys) {
        check::request_tags(keys, Some(&self.session_tags()));
        if !self.transitive.is_empty() {
            keys.set_many("sts:TransitiveTagKeys", self.transitive.clone());
        }
        keys.set("sts:RoleSessionName", self.name.as_str());
        if let Some(source) = &self.source_identity {
            keys.set("sts:SourceIdentity", source.as_str());
        }
    }
}

/// A federated session that is about to be issued.
pub struct FederatedSession {
    pub target: Target,
    pub attributes: SessionAttributes,
    pub duration_s: i64,
    /// The session policies: documents and ARNs.
    pub policies: (Vec<String>, Vec<String>),
    pub provider: String,
    /// Condition keys that the session carries.
    pub keys: Vec<(String, String)>,
}

impl FederatedSession {
    /// Issues the session. Returns the response with its credentials and assumed-role user.
    pub fn begin(self, ctx: &Context, call: &Call) -> Result<Value, AwsError> {
        session::assumed(ctx, call, &self.target, self.attributes, self.duration_s, self.policies, |session| {
            session.more.provider = Some(self.provider);
            session.more.keys = self.keys;
        })
    }
}
