//! The role to be assumed, and its trust policy.

use breakwater_aws::{Arn, AwsError, ResourcePolicy};
use breakwater_guard::records::{self, Kind, Role};
use breakwater_iam::roles::trusted;
use breakwater_iam::{Context, errors};
use breakwater_policy::{Policy, Use};
use breakwater_types::AccountId;
use std::sync::Arc;

#[derive(Clone)]
pub struct Target {
    pub account: AccountId,
    pub role: Role,
}

/// The account in a role's ARN.
pub fn account_of(role_arn: &str) -> Option<AccountId> {
    let (account, _) = role_arn.strip_prefix("arn:aws:iam::")?.split_once(":role/")?;
    AccountId::new(account).ok()
}

impl Target {
    /// Reads the role from the local mirror.
    pub fn find(ctx: &Context, role_arn: &str) -> Option<Target> {
        let account = account_of(role_arn)?;
        let entry = ctx.mirror.get(&records::key(&account, Kind::Role, role_arn.rsplit('/').next()?))?;
        let role: Role = records::read(&entry.value).ok()?;
        (records::arn(&account, Kind::Role, &role.path, &role.name) == role_arn).then_some(Target { account, role })
    }

    /// Fails if the duration exceeds the role's MaxSessionDuration.
    pub fn check_duration(&self, duration_s: i64) -> Result<(), AwsError> {
        match duration_s <= i64::from(self.role.max_session_s) {
            true => Ok(()),
            false => Err(errors::validation(
                "The requested DurationSeconds exceeds the MaxSessionDuration set for this role.",
            )),
        }
    }
}

/// The role's trust policy. A missing role gets an empty one, which allows nothing.
pub fn trust(ctx: &Context, target: Option<&Target>) -> ResourcePolicy {
    let effective_policy = target.map(|target| trusted::effective_policy(&ctx.mirror, &target.account, &target.role));
    let unreadable = |e: &_| tracing::error!(error = ?e, "failed to parse a role's trust policy, denying access");
    let trust = effective_policy
        .and_then(|effective_policy| Policy::parse(&effective_policy, Use::Trust).inspect_err(unreadable).ok());
    let policy = trust.unwrap_or(Policy { id: None, statements: Vec::new() });
    ResourcePolicy { policy: Arc::new(policy), must_allow: true }
}

/// The resource of an unsigned call. It is `*` for a missing role, so that nothing about the account is revealed.
pub fn resource(target: Option<&Target>, role_arn: Option<&str>) -> Arn {
    Arn::raw(target.and(role_arn).unwrap_or("*").to_owned())
}
