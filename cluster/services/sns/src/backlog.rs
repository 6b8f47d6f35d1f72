//! Limits the pending deliveries of the region and of each account.

use crate::record::{DELIVERIES, Delivery, MESSAGES, message_key};
use breakwater_meta::Mirror;
use breakwater_meta::records::from_stored;
use breakwater_types::AccountId;
use parking_lot::Mutex;
use std::collections::{HashMap, HashSet};
use std::time::Duration;
use tokio::time::Instant;

const REGION_MAX: Usage = Usage { deliveries: 50_000, bytes: 1 << 30 };
const ACCOUNT_MAX: Usage = Usage { deliveries: 20_000, bytes: 256 << 20 };
/// Fewer deliveries can't reach a limit, so they aren't counted by account.
const COUNTED_DELIVERIES_MIN: usize = 1_000;
const RECOUNT_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Usage {
    deliveries: usize,
    bytes: usize,
}

impl Usage {
    fn is_below(self, limit: Usage, factor: usize) -> bool {
        self.deliveries < factor * limit.deliveries && self.bytes < factor * limit.bytes
    }
}

#[derive(Default)]
struct Counts {
    region: Usage,
    accounts: HashMap<String, Usage>,
}

/// The cached counts, and when they were computed.
#[derive(Default)]
pub struct Backlog(Mutex<Option<(Instant, Counts)>>);

fn count(pending: &Mirror) -> Counts {
    let mut counts = Counts::default();
    counts.region.bytes = pending.scan_prefix(MESSAGES).iter().map(|entry| entry.value.len()).sum();
    let mut messages = HashSet::new();
    for entry in pending.scan_prefix(DELIVERIES) {
        counts.region.deliveries += 1;
        let Ok(Delivery { subscription }) = from_stored(&entry.value) else { continue };
        // Only principals of the topic's account can subscribe.
        let account = subscription.principal.split(':').nth(4).unwrap_or_default().to_owned();
        let usage = counts.accounts.entry(account).or_default();
        usage.deliveries += 1;
        let id = entry.key.get(DELIVERIES.len()..).and_then(|rest| rest.split(|byte| *byte == b'/').next());
        if let Some(id) = id.and_then(|id| std::str::from_utf8(id).ok())
            && messages.insert(id.to_owned())
        {
            usage.bytes += pending.get(&message_key(id)).map_or(0, |message| message.value.len());
        }
    }
    counts
}

impl Backlog {
    pub fn has_capacity(&self, pending: &Mirror, account: &AccountId) -> bool {
        self.is_below(pending, account, 1)
    }

    /// A service that publishes in the transaction of its own change can't retry later, so it may use twice the limits.
    pub fn has_reserve(&self, pending: &Mirror, account: &AccountId) -> bool {
        self.is_below(pending, account, 2)
    }

    fn is_below(&self, pending: &Mirror, account: &AccountId, factor: usize) -> bool {
        if pending.count_prefix(DELIVERIES) < COUNTED_DELIVERIES_MIN {
            return true;
        }
        let mut counts = self.0.lock();
        if counts.as_ref().is_none_or(|(counted, _)| counted.elapsed() > RECOUNT_INTERVAL) {
            *counts = Some((Instant::now(), count(pending)));
        }
        counts.as_ref().is_none_or(|(_, counts)| {
            let own = counts.accounts.get(account.as_str()).copied().unwrap_or_default();
            counts.region.is_below(REGION_MAX, factor) && own.is_below(ACCOUNT_MAX, factor)
        })
    }
}
