//! Lists the names of series.

use crate::epochs::take_epoch;
use crate::layout::names_prefix;
use crate::machine::{NameRecord, corrupt};
use crate::read::{StateLocation, view};
use breakwater_meta::records::from_stored;
use breakwater_metrics::MetricName;
use breakwater_storage::{Direction, KeyRange, StorageError};
use breakwater_types::AccountId;

/// The maximum number of names that one request scans.
const SCAN_MAX: usize = 2_000_000;

#[derive(Debug, Default)]
pub struct NamePage {
    pub names: Vec<MetricName>,
    /// The token of the next page, if there is one.
    pub next: Option<Vec<u8>>,
}

/// Returns up to `limit` names of an account's epoch that pass `accepts`, starting after the page token `after`. This call blocks.
pub(crate) fn list(
    location: &dyn StateLocation,
    (account, epoch): (&AccountId, u64),
    namespace: Option<&str>,
    after: Option<&[u8]>,
    limit: usize,
    accepts: &dyn Fn(&MetricName) -> bool,
) -> Result<NamePage, StorageError> {
    let (view, prefix) = view(location)?;
    let of_account = prefix.key(&names_prefix(account, None));
    let start = prefix.key(&names_prefix(account, namespace));
    let mut end = start.clone();
    // Names are UTF-8, so they never contain this byte.
    end.push(0xff);
    let first = match after {
        Some(after) => [&of_account[..], after, &[0]].concat().max(start),
        None => start,
    };
    let mut page = NamePage::default();
    let mut last = Vec::new();
    if first >= end {
        return Ok(page);
    }
    for found in view.scan(KeyRange::new(first, end), Direction::Forward)?.take(SCAN_MAX) {
        let (key, value) = found?;
        let rest = key.get(of_account.len()..).ok_or_else(|| corrupt("a name's key"))?;
        let mut metric = read(account, rest, &value).ok_or_else(|| corrupt("a name"))?;
        if take_epoch(&mut metric.dimensions) != epoch || !accepts(&metric) {
            continue;
        }
        if page.names.len() == limit {
            page.next = Some(last);
            return Ok(page);
        }
        last = rest.to_vec();
        page.names.push(metric);
    }
    Ok(page)
}

/// Decodes a key, `namespace | 0 | name | 0 | id`, and its value.
fn read(account: &AccountId, key: &[u8], value: &[u8]) -> Option<MetricName> {
    let (text, _id) = key.split_last_chunk::<16>()?;
    let mut parts = text.split(|byte| *byte == 0);
    let mut part = || String::from_utf8(parts.next()?.to_vec()).ok();
    let named: NameRecord = from_stored(value).ok()?;
    Some(MetricName { account: account.clone(), namespace: part()?, name: part()?, dimensions: named.dimensions })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::{NAME, name_key};
    use breakwater_meta::records::to_stored;

    #[test]
    fn a_name_is_read_from_its_key() {
        let account = AccountId::new("111122223333").unwrap();
        let metric = MetricName::new(&account, "Shop/Orders", "Größe", &[("b", "2"), ("a", "1")]);
        let key = name_key(&metric, &metric.id());
        let value = to_stored(&NameRecord { day: 1, dimensions: metric.dimensions.clone() }).unwrap();
        assert_eq!(key[0], NAME);
        assert_eq!(read(&account, &key[13..], &value), Some(metric));
    }
}
