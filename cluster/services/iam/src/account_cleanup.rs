//! IAM's part in the reset and the deletion of an account.
//!
//! A reset retains what lets the owner in: the administrator with its access keys and the permissions of a new account,
//! and the root user's password, access keys and MFA devices.

use crate::credentials::{self, ADMINISTRATOR};
use crate::passwords::guesses::Place;
use crate::passwords::login;
use crate::{account, mfa, root_user, secrets, store};
use breakwater_aws::Identity;
use breakwater_guard::records::{self, Kind, User};
use breakwater_meta::{Compare, Entry, Op};
use breakwater_resources::TaskError;
use breakwater_resources::account_cleanup::{AccountCleanup, Purge};
use breakwater_types::{AccountId, SharedClock};
use futures::future::BoxFuture;

pub struct IamCleanup(pub SharedClock);

fn administrator_key(account: &AccountId) -> Vec<u8> {
    records::key(account, Kind::User, ADMINISTRATOR)
}

fn is_root_credential(purge: &Purge, key: &[u8]) -> Result<bool, TaskError> {
    let account = purge.account();
    let device_prefixes = [records::prefix(account, Kind::Mfa), mfa::seed_key(account, "")];
    if let Some(device) = device_prefixes.iter().find_map(|prefix| key.strip_prefix(&prefix[..])) {
        let assignment = store::user_mfa_key(account, root_user::NAME, &String::from_utf8_lossy(device));
        return Ok(purge.get(&assignment)?.is_some());
    }
    Ok(key == root_user::key(account)
        || key == login::key(account, login::ROOT)
        || key.starts_with(&store::user_mfa_prefix(account, root_user::NAME))
        // A reset must not lift a lockout.
        || key == Place::known(account, login::ROOT).key())
}

/// Returns None if the record is unreadable, so that a new one replaces it.
fn restore_administrator(entry: &Entry) -> Result<Option<Vec<Op>>, TaskError> {
    let Ok(user) = records::read::<User>(&entry.value) else { return Ok(None) };
    let restored =
        User { id: user.id.clone(), ..credentials::administrator(user.access_keys.clone(), user.created_unix_s) };
    if restored == user {
        return Ok(Some(Vec::new()));
    }
    Ok(Some(vec![Op::put(entry.key.to_vec(), records::write(&restored).map_err(TaskError::Other)?)]))
}

/// Returns the write that an access key needs, if it is one of the account's.
fn access_key_change(purge: &Purge, entry: &Entry) -> Option<Op> {
    let (account, arn) = credentials::owner_of(&entry.value).ok()?;
    if account != *purge.account() {
        return None;
    }
    match Identity::of_arn(&arn).filter(|_| !purge.is_deletion) {
        Some(Identity::Root) => None,
        Some(Identity::User(name)) if name.eq_ignore_ascii_case(ADMINISTRATOR) => {
            let restored = records::arn(&account, Kind::User, "/", ADMINISTRATOR);
            let value = credentials::with_arn(&entry.value, &restored).ok().filter(|_| restored != arn)?;
            Some(Op::put(entry.key.to_vec(), value))
        }
        _ => Some(Op::Delete { key: entry.key.to_vec() }),
    }
}

impl AccountCleanup for IamCleanup {
    fn own_prefixes(&self) -> Vec<Vec<u8>> {
        vec![credentials::PREFIX.into(), secrets::INACTIVE.into(), credentials::MADE.into(), account::owner_key("")]
    }

    fn replace(&self, purge: &Purge, entry: &Entry) -> Result<Option<Vec<Op>>, TaskError> {
        if entry.key == account::key(purge.account()) {
            let owner = records::read::<String>(&entry.value).ok().map(|alias| account::owner_key(&alias));
            return Ok(Some(owner.into_iter().chain([entry.key.to_vec()]).map(|key| Op::Delete { key }).collect()));
        }
        if purge.is_deletion {
            return Ok(None);
        }
        if entry.key == administrator_key(purge.account()) {
            return restore_administrator(entry);
        }
        Ok(is_root_credential(purge, &entry.key)?.then(Vec::new))
    }

    fn clean<'a>(&'a self, purge: &'a Purge) -> BoxFuture<'a, Result<(), TaskError>> {
        Box::pin(async move {
            let mut ops = Vec::new();
            for prefix in [credentials::PREFIX, secrets::INACTIVE] {
                purge.scan(prefix, &mut |entry| ops.extend(access_key_change(purge, entry))).await?;
            }
            purge.write_all(ops).await?;
            let key = administrator_key(purge.account());
            if !purge.is_deletion && purge.get(&key)?.is_none() {
                let user = records::write(&credentials::administrator(Vec::new(), self.0.unix_s()));
                let put = Op::put(key.clone(), user.map_err(TaskError::Other)?);
                purge.write(vec![Compare::Absent(key)], vec![put]).await?;
            }
            Ok(())
        })
    }
}
