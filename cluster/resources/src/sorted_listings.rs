//! Paginates records in an order other than that of their keys.
//!
//! Finding such a page takes reading all records. So a listing that continues past its first page gets an index of
//! names and keys, and its later pages read only their own records. The token has the last name too, so a node that
//! lacks the index builds its own. An index is never older than its listing: it can lack only records that were created
//! during the listing.

use crate::{Blob, Page, Store};
use breakwater_aws::{AwsError, Call};
use breakwater_meta::records::from_stored;
use futures::future::try_join_all;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const INDEXES_MAX: usize = 64;
/// The entries of all indexes together. The newest index stays, whatever its size.
const ENTRIES_MAX: usize = 250_000;
const INDEX_LIFETIME: Duration = Duration::from_secs(60);

/// The position of a listing.
pub struct Cursor {
    /// The last name of the previous page.
    pub after: Option<String>,
    listing_id: u64,
}

impl Cursor {
    /// Returns None if the token is invalid. It also reads the tokens of [`Page::of`], which have only a name.
    pub fn parse(token: Option<&str>) -> Option<Cursor> {
        let Some(token) = token else { return Some(Cursor { after: None, listing_id: rand::random() }) };
        let text = String::from_utf8(Blob::read(token)?.0).ok()?;
        let parts = text.rsplit_once('\0').and_then(|(name, id)| Some((name, id.parse().ok()?)));
        let (name, listing_id) = parts.unwrap_or_else(|| (&text, rand::random()));
        Some(Cursor { after: Some(name.to_owned()), listing_id })
    }

    /// The token of the page that follows `name`.
    pub fn token(&self, name: &str) -> String {
        Blob::text(format!("{name}\0{}", self.listing_id).as_bytes())
    }
}

/// Sorted names, each with what locates its record.
pub type Index<T> = Arc<Vec<(String, T)>>;

struct CachedIndex<T> {
    owner: Vec<u8>,
    listing_id: u64,
    expires: Instant,
    index: Index<T>,
}

/// The indexes of a service's listings in progress.
#[derive(Default)]
pub struct SortedListings<T = Vec<u8>>(Mutex<VecDeque<CachedIndex<T>>>);

impl<T> SortedListings<T> {
    /// `owner` names the account and what is listed, so that a token gives no access to another account's index.
    pub fn index(&self, owner: &[u8], cursor: &Cursor) -> Option<Index<T>> {
        let mut all = self.0.lock();
        all.retain(|cached| cached.expires > Instant::now());
        let cached = all.iter().rfind(|cached| cached.listing_id == cursor.listing_id && cached.owner == owner);
        cached.map(|cached| cached.index.clone())
    }

    /// Does nothing on a first page, because many callers read no other.
    pub fn insert(&self, owner: &[u8], cursor: &Cursor, index: Index<T>) {
        if cursor.after.is_none() {
            return;
        }
        let mut all = self.0.lock();
        let mut entries = index.len() + all.iter().map(|cached| cached.index.len()).sum::<usize>();
        while (all.len() >= INDEXES_MAX || entries > ENTRIES_MAX)
            && let Some(oldest) = all.pop_front()
        {
            entries -= oldest.index.len();
        }
        let expires = Instant::now() + INDEX_LIFETIME;
        all.push_back(CachedIndex { owner: owner.to_vec(), listing_id: cursor.listing_id, expires, index });
    }
}

/// Which records to list.
pub struct SortedQuery<'a> {
    /// The prefixes of their keys, within the caller's account.
    pub prefixes: &'a [&'a [u8]],
    pub token: Option<&'a str>,
    pub limit: usize,
    pub is_descending: bool,
}

impl SortedListings {
    /// Returns the next records in the order of their names, or None if the token is invalid. `name` gets a record and
    /// its key, and returns its unique name, or None to leave it out.
    pub async fn page<R: DeserializeOwned>(
        &self,
        store: Store<'_>,
        call: &Call,
        query: SortedQuery<'_>,
        name: impl Fn(&R, &[u8]) -> Option<String>,
    ) -> Result<Option<Page<R>>, AwsError> {
        let Some(cursor) = Cursor::parse(query.token) else { return Ok(None) };
        let owner = query.prefixes.concat();
        let limit = query.limit.max(1);
        let compare = |a: &String, b: &String| if query.is_descending { b.cmp(a) } else { a.cmp(b) };
        let is_listed = |name: &String| cursor.after.as_ref().is_some_and(|after| compare(name, after).is_le());
        let next = |rest: &[(String, Vec<u8>)]| (rest.len() > limit).then(|| cursor.token(&rest[limit - 1].0));

        if let Some(index) = self.index(&owner, &cursor) {
            let rest = &index[index.partition_point(|(name, _)| is_listed(name))..];
            let entries = try_join_all(rest.iter().take(limit).map(|(_, key)| store.entry(call, key))).await?;
            let items = entries.into_iter().zip(rest).map(|(entry, (indexed_name, key))| {
                from_stored(&entry?.value).ok().filter(|record| name(record, key).as_ref() == Some(indexed_name))
            });
            // If one of the records has moved or is gone, the index is built again.
            if let Some(items) = items.collect() {
                return Ok(Some(Page { items, next: next(rest) }));
            }
        }

        let mut all = Vec::new();
        for prefix in query.prefixes {
            for entry in store.entries(call, prefix).await? {
                let record = from_stored(&entry.value).map_err(AwsError::internal)?;
                let name = name(&record, &entry.key);
                all.extend(name.map(|name| ((name, entry.key.to_vec()), record)));
            }
        }
        all.sort_by(|((a, _), _), ((b, _), _)| compare(a, b));
        // The index has the earlier pages too, because a caller may send an earlier token again.
        let (index, records): (Vec<_>, Vec<R>) = all.into_iter().unzip();
        let start = index.partition_point(|(name, _)| is_listed(name));
        let items = records.into_iter().skip(start).take(limit).collect();
        let next = next(&index[start..]);
        if next.is_some() {
            self.insert(&owner, &cursor, Arc::new(index));
        }
        Ok(Some(Page { items, next }))
    }
}

#[cfg(test)]
mod tests {
    use super::{Cursor, ENTRIES_MAX, INDEXES_MAX, SortedListings};
    use std::sync::Arc;

    #[test]
    fn indexes_are_bounded_and_belong_to_one_owner() {
        let listings = SortedListings::<()>::default();
        let insert = |entries| {
            let cursor = Cursor::parse(Some(&Cursor::parse(None).unwrap().token("a"))).unwrap();
            listings.insert(b"own", &cursor, Arc::new(vec![(String::new(), ()); entries]));
            cursor
        };
        let cursors = Vec::from_iter((0..=INDEXES_MAX).map(|_| insert(1)));
        assert!(listings.index(b"own", &cursors[0]).is_none());
        assert!(listings.index(b"own", &cursors[1]).is_some());
        assert!(listings.index(b"other", &cursors[1]).is_none());
        let large = insert(ENTRIES_MAX + 1);
        assert!(listings.index(b"own", &large).is_some());
        assert_eq!(listings.0.lock().len(), 1);
    }
}
