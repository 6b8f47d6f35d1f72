//! Paginates records in key order. Each page starts reading at its token, so a full listing takes linear time.

use crate::store::store_error;
use crate::{Blob, Page, Store};
use breakwater_aws::{AwsError, Call};
use breakwater_meta::RangeRequest;
use breakwater_meta::records::from_stored;
use serde::de::DeserializeOwned;

const BATCH_MAX: usize = 500;

/// Which records to list. A record's name is the part of its key after `prefix`.
pub struct ListQuery<'a> {
    pub prefix: &'a [u8],
    /// Only names that begin with this are read.
    pub name_prefix: &'a str,
    /// The token of the previous page, which holds its last name, as those of [`Page::of`] do.
    pub token: Option<&'a str>,
    pub limit: usize,
}

/// Returns the next records that `filter` accepts, or none if the token is invalid.
pub async fn list<T: DeserializeOwned>(
    store: Store<'_>,
    call: &Call,
    query: ListQuery<'_>,
    filter: impl Fn(&T) -> bool,
) -> Result<Option<Page<T>>, AwsError> {
    let limit = query.limit.max(1);
    // Reading one extra record reveals whether there is another page.
    let mut range = RangeRequest::prefix(&[query.prefix, query.name_prefix.as_bytes()].concat(), limit + 1);
    if let Some(token) = query.token {
        let Some(Blob(name)) = Blob::read(token).filter(|name| str::from_utf8(&name.0).is_ok()) else {
            return Ok(None);
        };
        range.start = range.start.max([query.prefix, &name, &[0]].concat());
    }
    let (mut items, mut last_key) = (Vec::new(), Vec::new());
    while range.start < range.end {
        let batch = store.meta.range(range.clone(), call.deadline).await.map_err(|e| store_error(&e))?;
        for entry in &batch.entries {
            let record = from_stored(&entry.value).map_err(AwsError::internal)?;
            if !filter(&record) {
                continue;
            }
            if items.len() == limit {
                return Ok(Some(Page { items, next: last_key.strip_prefix(query.prefix).map(Blob::text) }));
            }
            items.push(record);
            last_key = entry.key.to_vec();
        }
        let Some(last) = batch.entries.last().filter(|_| batch.more) else { break };
        range.start = [&last.key[..], &[0]].concat();
        // The filter rejected some records, so larger batches save round trips.
        range.limit = (range.limit * 2).min(BATCH_MAX);
    }
    Ok(Some(Page { items, next: None }))
}
