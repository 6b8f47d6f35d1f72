//! Visits the tagged resources of several types, one page of a service at a time.

use crate::API;
use crate::position::{Mark, Position, digest};
use crate::taggable::{TaggableType, unless_refused};
use breakwater_aws::AwsError;
use breakwater_descriptions::json::text_at;
use breakwater_descriptions::{Caller, PageToken, Query, Resource, is_absent};
use breakwater_resources::Tags;
use breakwater_types::Scope;
use futures::future::try_join_all;
use serde_json::Value;
use std::ops::ControlFlow;

/// The number of resources that are read at once.
pub const CONCURRENCY_MAX: usize = 16;
/// These services return a complete list unless a request has this member, so each of our pages would read it all.
const PAGE_SIZE_MEMBERS: [(&str, &str); 2] = [("ec2", "MaxResults"), ("s3", "MaxBuckets")];
const PAGE_SIZE: usize = 100;

/// Takes the ARN and the tags of a resource, which may be none. After a break, the next scan begins with that resource.
pub type Visit<'v> = dyn FnMut(TaggableType, String, Tags) -> ControlFlow<()> + Send + 'v;

/// A type has a list for each of its queries and each of its parents.
struct List {
    key: String,
    query: &'static Query,
    parent_id: String,
    parent: Value,
}

pub struct Scan<'s> {
    pub reader: &'s dyn Caller,
    pub scope: &'s Scope,
}

impl Scan<'_> {
    /// `types` are in the order of their names. Returns None once all resources have been visited.
    pub async fn run(
        &self,
        types: &[TaggableType],
        start: &Position,
        visit: &mut Visit<'_>,
    ) -> Result<Option<Position>, AwsError> {
        for &of_type in types {
            let name = of_type.kind.name;
            if name < start.kind.as_str() {
                continue;
            }
            for list in self.lists(of_type).await? {
                if name == start.kind && list.key < start.list {
                    continue;
                }
                let start = (name == start.kind && list.key == start.list).then_some(start);
                if let Some(next) = self.scan_list(of_type, &list, start, visit).await? {
                    return Ok(Some(next));
                }
            }
        }
        Ok(None)
    }

    /// Returns the lists in the order of their keys.
    async fn lists(&self, of_type: TaggableType) -> Result<Vec<List>, AwsError> {
        let listing = of_type.listing;
        let mut parents = Vec::new();
        match listing.parent.and_then(|parent| parent.listing.as_ref()) {
            None => parents.push((String::new(), Value::Null)),
            Some(of_parents) => {
                for parent in of_parents.all(self.reader).await? {
                    parents.push((of_parents.id_of(&parent)?.to_owned(), parent));
                }
            }
        }
        let mut lists = Vec::new();
        for (parent_id, parent) in parents {
            for (index, query) in [&listing.query].into_iter().chain(listing.more).enumerate() {
                let key = format!("{index} {parent_id}");
                lists.push(List { key, query, parent_id: parent_id.clone(), parent: parent.clone() });
            }
        }
        lists.sort_by(|a, b| a.key.cmp(&b.key));
        Ok(lists)
    }

    async fn scan_list(
        &self,
        of_type: TaggableType,
        list: &List,
        mut start: Option<&Position>,
        visit: &mut Visit<'_>,
    ) -> Result<Option<Position>, AwsError> {
        let parent = Resource { id: &list.parent_id, description: &list.parent };
        let mut request = (list.query.request)(parent);
        if let Some((_, member)) = PAGE_SIZE_MEMBERS.iter().find(|(service, _)| *service == list.query.service) {
            request[*member] = PAGE_SIZE.into();
        }
        if let Some(Position { token_member: Some(member), token, .. }) = start {
            PageToken::new(member, token).ok_or_else(|| API.invalid_token())?.add_to(&mut request);
        }
        while !request.is_null() {
            let (elements, next) = match list.query.page(self.reader, request.clone()).await {
                Ok(page) => page,
                // The parent was deleted after it was listed.
                Err(e) if is_absent(&e) && !list.parent_id.is_empty() => break,
                Err(e) if e.status == 400 && start.is_some() => return Err(API.invalid_token()),
                Err(e) => return Err(e),
            };
            let listing = of_type.listing;
            let elements = Vec::from_iter(elements.into_iter().map(|element| (listing.with_parent)(element, parent)));
            if let Some(mark) = self.scan_page(of_type, &elements, start.take().map(|at| &at.mark), visit).await? {
                let token = PageToken::of(&request);
                return Ok(Some(Position {
                    kind: of_type.kind.name.to_owned(),
                    list: list.key.clone(),
                    token_member: token.map(|token| token.member.to_owned()),
                    token: token.map(|token| token.value.to_owned()).unwrap_or_default(),
                    mark,
                }));
            }
            request = next;
        }
        Ok(None)
    }

    async fn scan_page(
        &self,
        of_type: TaggableType,
        elements: &[Value],
        start: Option<&Mark>,
        visit: &mut Visit<'_>,
    ) -> Result<Option<Mark>, AwsError> {
        // An id alone may be unique only within a parent, as a version's label is.
        let listing = of_type.listing;
        let identify = |element: &Value| digest((listing.id_of(element).ok(), text_at(element, listing.arn)));
        let digests = Vec::from_iter(elements.iter().map(identify));
        let mut index = start.map_or(0, |mark| mark.index_in(&digests));
        for chunk in elements[index..].chunks(CONCURRENCY_MAX) {
            let reads = Vec::from_iter(chunk.iter().map(|element| self.read(of_type, element)));
            for resource in try_join_all(reads).await? {
                if resource.is_some_and(|(arn, tags)| visit(of_type, arn, tags).is_break()) {
                    return Ok(Some(Mark::before(&digests, index)));
                }
                index += 1;
            }
        }
        Ok(None)
    }

    async fn read(&self, of_type: TaggableType, element: &Value) -> Result<Option<(String, Tags)>, AwsError> {
        let Some(resource) = of_type.describe(self.reader, self.scope, element).await? else { return Ok(None) };
        let tags = unless_refused(resource.read_tags(self.reader).await)?;
        Ok(tags.map(|tags| (resource.arn, tags)))
    }
}
