//! Deletes an account and all its records in the control store. Tables are marked for deletion, as by DeleteTable.
//!
//! An account's keys have its id as one path segment. Access keys and buckets are looked up by their own names, so
//! they have the account in their value. The account's marker is deleted last, so an interrupted deletion can be repeated.

use breakwater_balancer_contract::names::{self, DnsName};
use breakwater_dynamodb::tables::{TableRecord, TableStatus};
use breakwater_iam::credentials;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Compare, Entry, MetaClient, MetaError, Op, RangeRequest, Txn, prefix_end};
use breakwater_node::Pages;
use breakwater_s3::record::{BUCKETS, Bucket};
use breakwater_types::AccountId;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::time::Instant;

const PAGE_SIZE: usize = 500;
const OPS_PER_TXN_MAX: usize = 200;

/// The keys under these prefixes grow with the number of objects, and continue with their owner's id.
const OBJECT_PREFIXES: [&[u8]; 2] = [b"s3/", b"control/blobs/blob/objects/"];
const ACCOUNT_ID_BYTES: usize = 12;

fn is_account_id(part: &[u8]) -> bool {
    part.len() == ACCOUNT_ID_BYTES && part.iter().all(u8::is_ascii_digit)
}

/// The first account id in a key is the owner's. Later segments are names, which may look like account ids.
fn belongs_to(key: &[u8], account: &AccountId) -> bool {
    key.split(|byte| *byte == b'/').find(|part| is_account_id(part)) == Some(account.as_str().as_bytes())
}

/// Returns where the scan continues after a key. It skips the objects of other accounts.
fn next_start(key: &[u8], account: &AccountId) -> Vec<u8> {
    for prefix in OBJECT_PREFIXES {
        let owner = key.strip_prefix(prefix).and_then(|rest| rest.get(..=ACCOUNT_ID_BYTES)?.strip_suffix(b"/"));
        if let Some(owner) = owner.filter(|owner| is_account_id(owner) && *owner != account.as_str().as_bytes()) {
            return prefix_end(&[prefix, owner, b"/"].concat());
        }
    }
    [key, &[0]].concat()
}

/// This is shorter than the launcher's timeout for the request.
const DELETE_TIMEOUT: Duration = Duration::from_secs(4);
/// After this time, a request that named its `start` returns where the next one continues.
const STEP_DURATION: Duration = Duration::from_secs(1);

/// Returns the operation that removes an entry, or None if the entry doesn't belong to the account.
fn removal(entry: &Entry, account: &AccountId) -> Option<Result<Op, String>> {
    if credentials::is_access_key(&entry.key) {
        let owner = credentials::account_of(&entry.value).ok()?;
        return (owner == *account).then(|| Ok(Op::Delete { key: entry.key.to_vec() }));
    }
    // A name is looked up by its address, so it too has the account in its value.
    if entry.key.starts_with(names::PREFIX.as_bytes()) {
        let owner = from_stored::<DnsName>(&entry.value).ok()?.account;
        return (owner == *account).then(|| Ok(Op::Delete { key: entry.key.to_vec() }));
    }
    if entry.key.starts_with(BUCKETS.as_bytes()) {
        let owner = from_stored::<Bucket>(&entry.value).ok()?.account;
        return (owner == *account).then(|| Ok(Op::Delete { key: entry.key.to_vec() }));
    }
    if !belongs_to(&entry.key, account) || credentials::is_mark(&entry.key) {
        return None;
    }
    let Ok(table) = TableRecord::from_stored(&entry.value) else {
        return Some(Ok(Op::Delete { key: entry.key.to_vec() }));
    };
    if !entry.key.starts_with(b"aws/") {
        return Some(Ok(Op::Delete { key: entry.key.to_vec() }));
    }
    // A copy belongs to an export, which may be another account's.
    if breakwater_dynamodb::tables::is_copy(&table.name) {
        return None;
    }
    // The record must stay in this status until the table's replicas have been removed.
    let deleting = TableRecord { status: TableStatus::Deleting, ..table };
    Some(deleting.to_stored().map(|value| Op::put(entry.key.to_vec(), value)))
}

/// Deletes the account's records from `start` on, or all of them. Returns the key to continue with, if it isn't done.
async fn delete(meta: &MetaClient, account: &AccountId, start: Option<Vec<u8>>) -> Result<Option<Vec<u8>>, String> {
    let (began, failed) = (Instant::now(), |e: MetaError| e.to_string());
    let (deadline, may_pause) = (began + DELETE_TIMEOUT, start.is_some());
    if !credentials::is_account(meta, account, deadline).await.map_err(failed)? {
        return Err(format!("there is no account {account}"));
    }
    let mut range = RangeRequest { start: start.unwrap_or_default(), end: vec![u8::MAX; 64], limit: PAGE_SIZE };
    loop {
        let page = meta.range(range.clone(), deadline).await.map_err(failed)?;
        let ops: Vec<Op> = page.entries.iter().filter_map(|entry| removal(entry, account)).collect::<Result<_, _>>()?;
        for batch in ops.chunks(OPS_PER_TXN_MAX) {
            let mut txn = Txn { success: batch.to_vec(), ..Txn::default() };
            // Otherwise a concurrent transaction of EC2, as for a host's report, could store a deleted instance again.
            if batch.iter().any(|op| matches!(op, Op::Delete { key } if key.starts_with(b"ec2/"))) {
                txn.success.push(Op::put(breakwater_ec2::VERSION_KEY, Vec::new()));
            }
            meta.txn(txn, deadline).await.map_err(failed)?;
        }
        let (true, Some(last)) = (page.more, page.entries.last()) else { break };
        range.start = next_start(&last.key, account);
        if may_pause && began.elapsed() >= STEP_DURATION {
            return Ok(Some(range.start));
        }
    }
    let mark = credentials::mark(account);
    let txn =
        Txn { compares: vec![Compare::Exists(mark.clone())], success: vec![Op::Delete { key: mark }], failure: vec![] };
    meta.txn(txn, deadline).await.map_err(failed)?;
    Ok(None)
}

/// Registers `/accounts/delete`. The region's first account can't be deleted.
pub fn serve(pages: &Pages, meta: &MetaClient, first: &AccountId) {
    let (meta, first) = (meta.clone(), first.clone());
    pages.action("/accounts/delete", move |body| {
        let (meta, first) = (meta.clone(), first.clone());
        async move {
            let request: Value = serde_json::from_slice(&body).map_err(|e| e.to_string())?;
            let account = request["account"].as_str().unwrap_or_default();
            let account = AccountId::new(account).map_err(|e| e.to_string())?;
            if account == first {
                return Err(format!("{account} is the region's first account: it can't be deleted"));
            }
            let start = serde_json::from_value(request["start"].clone()).map_err(|e| e.to_string())?;
            Ok(json!({ "next": delete(&meta, &account, start).await?, "account": account }))
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_objects_of_other_accounts_are_skipped() {
        let account: AccountId = "444455556666".parse().unwrap();
        assert_eq!(next_start(b"s3/111122223333/object/b/k", &account), b"s3/1111222233330");
        for key in ["s3/444455556666/object/b/k", "s3/bucket/.111122223333", "s3/111122223333", "iam/111122223333/a"] {
            assert_eq!(next_start(key.as_bytes(), &account), format!("{key}\0").as_bytes());
        }
    }

    #[test]
    fn keys_belong_to_an_account_by_a_part_of_their_path() {
        let account: AccountId = "444455556666".parse().unwrap();
        let entry = |key: &str| Entry {
            key: key.as_bytes().to_vec().into(),
            value: vec![99].into(),
            create_revision: 1,
            mod_revision: 1,
            lease: None,
        };
        let is_removed = |key: &str| removal(&entry(key), &account).is_some();
        assert!(is_removed("iam/aws/444455556666/user/ann") && is_removed("control/sts-preferences/444455556666"));
        assert!(
            is_removed("aws/444455556666/us-east-1/sns/topic") && is_removed("trail/aws/444455556666/us-east-1/audit")
        );
        assert!(
            !is_removed("iam/aws/111122223333/user/444455556666x") && !is_removed("control/account-made/444455556666")
        );
        assert!(!is_removed("aws/111122223333/us-east-1/sns/topic/444455556666"), "a name that looks like an account");
        assert!(!is_removed("control/access-key/AKIA"), "an access key whose owner can't be read");
    }
}
