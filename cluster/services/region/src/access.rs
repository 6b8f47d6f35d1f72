//! The resources on which calls are authorized, and what only the region's first account may do.

use crate::{Context, NAME};
use breakwater_aws::{Arn, AwsError, Call};
use breakwater_types::AccountId;

/// Stands for every account, and for hosts that couldn't be resolved.
pub const ANY: &str = "*";

/// What a fault affects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// Empty if the target couldn't be resolved.
    Hosts(Vec<String>),
    /// Without an account, the calls of all accounts.
    Services {
        account: Option<AccountId>,
        names: Vec<&'static str>,
    },
    Table {
        account: AccountId,
        name: String,
    },
    Instance {
        account: AccountId,
        id: String,
    },
    LoadBalancer {
        account: AccountId,
        name: String,
    },
    /// What the account has in a zone.
    Zone {
        account: AccountId,
        name: String,
    },
}

impl Default for Subject {
    fn default() -> Subject {
        Subject::Hosts(Vec::new())
    }
}

impl Subject {
    /// None if it affects all accounts.
    pub fn owner(&self) -> Option<&AccountId> {
        match self {
            Subject::Hosts(_) => None,
            Subject::Services { account, .. } => account.as_ref(),
            Subject::Zone { account, .. } | Subject::LoadBalancer { account, .. } => Some(account),
            Subject::Table { account, .. } | Subject::Instance { account, .. } => Some(account),
        }
    }

    /// There is always at least one, so that no call goes unauthorized.
    pub fn arns(&self, call: &Call) -> Vec<Arn> {
        let account = self.owner().map_or(ANY, AccountId::as_str);
        let (prefix, mut names) = match self {
            Subject::Hosts(names) => ("host".to_owned(), names.iter().map(String::as_str).collect()),
            Subject::Services { names, .. } => (format!("account/{account}/service"), names.clone()),
            Subject::LoadBalancer { name, .. } => (format!("account/{account}/load-balancer"), vec![name.as_str()]),
            Subject::Zone { name, .. } => (format!("account/{account}/zone"), vec![name.as_str()]),
            Subject::Table { name, .. } => (format!("account/{account}/table"), vec![name.as_str()]),
            Subject::Instance { id, .. } => (format!("account/{account}/instance"), vec![id.as_str()]),
        };
        if names.is_empty() {
            names.push(ANY);
        }
        names.into_iter().map(|name| Arn::new(&call.scope, NAME, &format!("{prefix}/{name}"))).collect()
    }
}

/// Without an account, it stands for all.
pub fn account_arn(call: &Call, account: Option<&AccountId>) -> Vec<Arn> {
    vec![Arn::new(&call.scope, NAME, &format!("account/{}", account.map_or(ANY, AccountId::as_str)))]
}

impl Context {
    pub(crate) fn is_operator(&self, call: &Call) -> bool {
        call.scope.account == self.parts.first_account
    }

    /// Whether the caller's account may affect what belongs to `owner`, or with None what all accounts share.
    pub(crate) fn may_affect(&self, call: &Call, owner: Option<&AccountId>) -> bool {
        self.is_operator(call) || owner == Some(&call.scope.account)
    }

    pub(crate) fn check_owner(&self, call: &Call, owner: Option<&AccountId>) -> Result<(), AwsError> {
        if self.may_affect(call, owner) {
            return Ok(());
        }
        Err(AwsError::access_denied(format!(
            "User: {} is not authorized to act on hosts or on other accounts: only the region's first account is.",
            call.principal.arn
        )))
    }

    /// The account to which a listing is limited. By default the first account sees all, and another one itself.
    pub(crate) fn listed_account(&self, call: &Call, requested: Option<&AccountId>) -> Option<AccountId> {
        requested.or((!self.is_operator(call)).then_some(&call.scope.account)).cloned()
    }
}
