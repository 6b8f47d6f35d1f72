//! Filters and paginates the responses of Describe operations. A page describes resources only until it is full.

use super::Invocation;
use crate::API;
use crate::errors::{invalid_combination, invalid_value};
use crate::filters::{FILTERS_ONLY, Filters};
use crate::store::Store;
use breakwater_aws::AwsError;
use breakwater_compute_contract::Resource;
use breakwater_resources::{Blob, Cursor, Page};
use serde_json::Value;
use std::collections::BTreeSet;
use std::sync::Arc;

const PAGE_SIZE_MAX: i64 = 1_000;

/// A description with the unique name by which it is sorted.
pub type Named = (String, Value);

impl Invocation<'_> {
    /// A complete, usual Describe operation: the records with these ids, or all, filtered and paged under `member`.
    pub async fn describe<R: Resource>(
        &self,
        member: &str,
        ids: &[String],
        describe: impl Fn(&Store<'_>, &R) -> Result<Value, AwsError> + Send,
    ) -> Result<Value, AwsError> {
        let store = self.read().await?;
        if ids.is_empty() {
            let named = |record: R| Ok((record.id().to_owned(), describe(&store, &record)?));
            let start = self.cursor()?.after.unwrap_or_default();
            return self.page_from(member, &mut store.starting_at(&start).map(|record| named(record?)));
        }
        if self.common.max_results.is_some() {
            return Err(invalid_combination("A list of ids cannot be used with the parameter maxResults"));
        }
        // The request may have named a new resource by something else than its id.
        if let Some(error) = self.stale_view.not_found(ids.iter().map(String::as_str)) {
            return Err(error);
        }
        let records = BTreeSet::from_iter(ids).into_iter().map(|id| Ok((id.clone(), store.get::<R>(id)?)));
        self.page_of(member, records.collect::<Result<_, AwsError>>()?, |record| describe(&store, &record))
    }

    /// Returns a page of a short list.
    pub fn page(&self, member: &str, all: Vec<Named>) -> Result<Value, AwsError> {
        self.page_of(member, all, Ok)
    }

    /// Returns a page of items in memory, in the order of their unique names.
    pub fn page_of<T>(
        &self,
        member: &str,
        mut all: Vec<(String, T)>,
        describe: impl Fn(T) -> Result<Value, AwsError>,
    ) -> Result<Value, AwsError> {
        let after = self.cursor()?.after;
        all.retain(|(name, _)| Some(name) > after.as_ref());
        all.sort_by(|a, b| a.0.cmp(&b.0));
        self.page_from(member, &mut all.into_iter().map(|(name, item)| Ok((name, describe(item)?))))
    }

    /// Returns a page of sorted descriptions, which should start at [`Invocation::cursor`].
    pub fn page_from(
        &self,
        member: &str,
        sorted: &mut dyn Iterator<Item = Result<Named, AwsError>>,
    ) -> Result<Value, AwsError> {
        self.respond(member, sorted, &|name| Blob::text(name.as_bytes()))
    }

    /// Returns a page of resources that aren't stored in the order of their names. `build_index` lists all names, each
    /// with the ids of the records that `describe` reads. That returns None for a resource that was deleted since.
    pub fn page_by_index(
        &self,
        member: &str,
        build_index: impl FnOnce() -> Result<Vec<(String, Vec<String>)>, AwsError>,
        mut describe: impl FnMut(&str, &[String]) -> Result<Option<Value>, AwsError>,
    ) -> Result<Value, AwsError> {
        let cursor = self.cursor()?;
        let owner = format!("{}/{}", self.call.scope.account, self.name).into_bytes();
        let index = match self.ctx.listings.index(&owner, &cursor) {
            Some(index) => index,
            None => {
                let mut entries = build_index()?;
                entries.sort();
                let index = Arc::new(entries);
                self.ctx.listings.insert(&owner, &cursor, index.clone());
                index
            }
        };
        let rest = &index[index.partition_point(|(name, _)| Some(name) <= cursor.after.as_ref())..];
        let mut sorted = rest.iter().filter_map(|(name, ids)| {
            Some(describe(name, ids).transpose()?.map(|description| (name.clone(), description)))
        });
        self.respond(member, &mut sorted, &|name| cursor.token(name))
    }

    pub fn cursor(&self) -> Result<Cursor, AwsError> {
        Cursor::parse(self.common.next_token.as_deref().filter(|token| !token.is_empty()))
            .ok_or_else(|| AwsError::client("InvalidPaginationToken", "The pagination token is invalid."))
    }

    fn respond(
        &self,
        member: &str,
        sorted: &mut dyn Iterator<Item = Result<Named, AwsError>>,
        token: &dyn Fn(&str) -> String,
    ) -> Result<Value, AwsError> {
        let filters = Filters::new(self.name, &self.common.filters)?;
        let size = match self.common.max_results {
            Some(size @ ..=0) => {
                return Err(invalid_value(format!("Value ( {size} ) for parameter maxResults is invalid.")));
            }
            Some(size) => size.min(PAGE_SIZE_MAX) as usize,
            None => usize::MAX,
        };
        let mut last_name = self.cursor()?.after;
        let mut page = Page { items: Vec::new(), next: None };
        for named in sorted {
            let (name, mut description) = named?;
            if Some(&name) <= last_name.as_ref()
                || !self.stale_view.apply(self.name, &mut description)
                || !filters.accept(&description)
            {
                continue;
            }
            if page.items.len() == size {
                page.next = last_name.as_deref().map(token);
                break;
            }
            if let Some(members) = description.as_object_mut() {
                members.remove(FILTERS_ONLY);
            }
            page.items.push(description);
            last_name = Some(name);
        }
        Ok(API.page_response(member, page, |description| description))
    }
}
