//! Which accounts have names.

use breakwater_rehearsal::{Behaviour, Behaviours, Rehearsal, Rehearsals};
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use std::net::SocketAddr;
use std::sync::Arc;

/// A key is this prefix and the account's id.
pub const PREFIX: &str = "faults/rehearsal/names/";

/// An account whose resources have had names, which programs may have stored. The leader deletes the record when the
/// last of these resources is gone. New fields go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedAccount {
    pub account: AccountId,
    /// Those that are on, or have been.
    pub behaviours: Behaviours,
    /// For the routers of instances, which can't read the records of databases and caches.
    pub aliases: Vec<Alias>,
}

impl NamedAccount {
    #[must_use]
    pub fn key(account: &AccountId) -> Vec<u8> {
        format!("{PREFIX}{account}").into_bytes()
    }
}

/// The address of one member of a database or a cache.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alias {
    pub address: SocketAddr,
    /// The endpoint whose security groups apply.
    pub constant: SocketAddr,
    pub is_retired: bool,
}

#[derive(Clone, Debug)]
pub enum Mode {
    /// The behaviour is on.
    Moving(Arc<Rehearsal>),
    /// It has been switched off. The name has the constant address, and no address is retired.
    Constant,
}

impl Mode {
    #[must_use]
    pub fn rehearsal(&self) -> Option<&Rehearsal> {
        match self {
            Mode::Moving(rehearsal) => Some(rehearsal),
            Mode::Constant => None,
        }
    }
}

/// Determines for each account whether its resources have names.
pub struct Naming<'a> {
    pub rehearsals: &'a Rehearsals,
    pub accounts: Vec<NamedAccount>,
}

impl<'a> Naming<'a> {
    /// None if no resource has a name, which spares the caller all other work.
    #[must_use]
    pub fn read(rehearsals: &'a Rehearsals) -> Option<Naming<'a>> {
        let accounts: Vec<NamedAccount> = rehearsals.records(PREFIX);
        let is_on = Behaviours::NAMES.iter().any(|behaviour| rehearsals.is_on_anywhere(behaviour));
        (is_on || !accounts.is_empty()).then_some(Naming { rehearsals, accounts })
    }

    #[must_use]
    pub fn account(&self, account: &AccountId) -> Option<&NamedAccount> {
        self.accounts.iter().find(|named| named.account == *account)
    }

    /// None if the account's resources of this behaviour have no names.
    #[must_use]
    pub fn mode(&self, account: &AccountId, behaviour: Behaviour) -> Option<Mode> {
        let was_on = || self.account(account).is_some_and(|named| named.behaviours.contains(behaviour));
        self.rehearsals.active(account, behaviour).map(Mode::Moving).or_else(|| was_on().then_some(Mode::Constant))
    }
}
