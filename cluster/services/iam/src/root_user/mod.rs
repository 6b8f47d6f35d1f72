//! The account's root user, who has a password, MFA devices and access keys, but no [`User`] record.
//!
//! Only the root user manages these credentials, and the region's operator can [`reset`] them.

mod owner;
pub mod reset;

pub(crate) use owner::Owner;

use crate::passwords::login::{self, Login};
use crate::prelude::*;
use crate::store::Versioned;
use breakwater_aws::Identity;
use breakwater_types::AccountId;

/// CloudTrail's name for the root user. The records of its MFA devices have it as their user. It contains spaces, so no
/// IAM user can have it.
pub const NAME: &str = "AWS ROOT USER";

/// Enabling an MFA device also writes this record, so that concurrent calls can't exceed the quota.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct RootUser {
    pub access_keys: Vec<AccessKey>,
}

impl RootUser {
    /// A record that was never written is empty, and has revision 0.
    fn or_empty(account: &AccountId, stored: Option<Versioned<RootUser>>) -> Versioned<RootUser> {
        stored.unwrap_or_else(|| Versioned { key: key(account), revision: 0, record: RootUser::default() })
    }
}

pub(crate) fn key(account: &AccountId) -> Vec<u8> {
    format!("control/root-user/{account}").into_bytes()
}

pub(crate) fn arn(account: &AccountId) -> String {
    format!("arn:aws:iam::{account}:root")
}

/// Whether the caller is the root user, and the request's user name refers to itself. It may send [`NAME`], because SDKs
/// require a user name for EnableMFADevice and ResyncMFADevice.
pub(crate) fn is_meant(caller: &Identity, user_name: Option<&str>) -> bool {
    *caller == Identity::Root && user_name.is_none_or(|name| name == NAME)
}

pub(crate) fn has_device(device: &MfaDevice) -> bool {
    device.user.as_deref() == Some(NAME)
}

pub(crate) async fn get(ctx: &Context, call: &Call) -> Result<Versioned<RootUser>, AwsError> {
    let account = &call.principal.account;
    Ok(RootUser::or_empty(account, ctx.find(call, key(account)).await?))
}

/// Temporary accounts have no password.
pub(crate) async fn find_login(ctx: &Context, call: &Call) -> Result<Option<Versioned<Login>>, AwsError> {
    ctx.find(call, login::key(&call.principal.account, login::ROOT)).await
}

/// Returns the `User` structure of responses. The root user is as old as the account's first user.
pub(crate) async fn describe(ctx: &Context, call: &Call) -> Result<Value, AwsError> {
    let account = &call.principal.account;
    let users: Vec<User> = ctx.all(call, &store::prefix(call, Kind::User)).await?;
    let created = users.iter().map(|user| user.created_unix_s).min().unwrap_or_default();
    let mut shape = json!({"UserId": account, "Arn": arn(account), "Path": "/", "CreateDate": shapes::time(created)});
    if let Some(used) = find_login(ctx, call).await?.and_then(|login| login.record.used_unix_s) {
        shape["PasswordLastUsed"] = shapes::time(used).into();
    }
    Ok(shape)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_root_user_can_refer_to_itself() {
        assert!(is_meant(&Identity::Root, None) && is_meant(&Identity::Root, Some(NAME)));
        assert!(!is_meant(&Identity::Root, Some("root")));
        let name = || "root".to_owned();
        for caller in [Identity::User(name()), Identity::Role(name()), Identity::Federated(name()), Identity::Anonymous]
        {
            assert!(!is_meant(&caller, None) && !is_meant(&caller, Some(NAME)), "{caller:?}");
        }
    }

    #[test]
    fn no_user_can_have_the_root_users_name() {
        for name in [NAME, &NAME.to_lowercase()] {
            assert!(check::name(Some(name), "userName", 128).is_err());
        }
    }
}
