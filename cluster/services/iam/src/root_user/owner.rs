//! The owner of the access keys or MFA devices that a request refers to.

use super::{NAME, RootUser};
use crate::prelude::*;
use crate::store::Versioned;
use breakwater_types::AccountId;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner<'a> {
    Root,
    User(&'a str),
}

impl<'a> Owner<'a> {
    /// For operations whose user name defaults to the caller.
    pub fn named_or_caller(call: &'a Call, user_name: Option<&'a str>) -> Result<Owner<'a>, AwsError> {
        match super::is_meant(&call.principal.identity, user_name) {
            true => Owner::root(call),
            false => user_or_caller(call, user_name, 128).map(Owner::User),
        }
    }

    /// For operations that require a user name from every caller but the root user.
    pub fn named(call: &Call, user_name: Option<&'a str>) -> Result<Owner<'a>, AwsError> {
        if !super::is_meant(&call.principal.identity, user_name) {
            return check::name(user_name, "userName", 128).map(Owner::User);
        }
        if let (None, Some(audit)) = (user_name, &call.audit) {
            audit.adds("userName", NAME.into());
        }
        Owner::root(call)
    }

    /// Refuses calls that a service makes for the root user. A runbook keeps its caller's identity for as long as it runs,
    /// so it could otherwise create an access key after a reset.
    pub fn root(call: &Call) -> Result<Owner<'a>, AwsError> {
        let Some(service) = call.provenance.called_via else { return Ok(Owner::Root) };
        Err(AwsError::new(
            "AccessDenied",
            403,
            format!("The root user's credentials can't be managed through {service}"),
        ))
    }

    /// The name under which its MFA devices are stored.
    pub fn name(self) -> &'a str {
        match self {
            Owner::Root => NAME,
            Owner::User(name) => name,
        }
    }

    /// Fails if the user doesn't exist.
    pub async fn get(self, ctx: &Context, call: &Call) -> Result<OwnerRecord, AwsError> {
        match self {
            Owner::Root => super::get(ctx, call).await.map(OwnerRecord::Root),
            Owner::User(name) => Ok(OwnerRecord::User(Box::new(ctx.named(call, Kind::User, name).await?))),
        }
    }
}

pub(crate) enum OwnerRecord {
    Root(Versioned<RootUser>),
    User(Box<Versioned<User>>),
}

impl OwnerRecord {
    /// The name as it was spelled at creation. The root user has none.
    pub fn user_name(&self) -> Option<&str> {
        match self {
            OwnerRecord::Root(_) => None,
            OwnerRecord::User(user) => Some(&user.record.name),
        }
    }

    pub fn arn(&self, account: &AccountId) -> String {
        match self {
            OwnerRecord::Root(_) => super::arn(account),
            OwnerRecord::User(user) => records::arn(account, Kind::User, &user.record.path, &user.record.name),
        }
    }

    pub fn access_keys(&mut self) -> &mut Vec<AccessKey> {
        match self {
            OwnerRecord::Root(root) => &mut root.record.access_keys,
            OwnerRecord::User(user) => &mut user.record.access_keys,
        }
    }

    pub fn unchanged(&self) -> Compare {
        match self {
            OwnerRecord::Root(root) => root.unchanged(),
            OwnerRecord::User(user) => user.unchanged(),
        }
    }

    pub fn put(&self) -> Result<Op, AwsError> {
        match self {
            OwnerRecord::Root(root) => root.put(),
            OwnerRecord::User(user) => user.put(),
        }
    }
}
