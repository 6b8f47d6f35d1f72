//! Reads one page of a listing, which may span several queries and the lists of many parents.

use super::reader::limit_page;
use breakwater_aws::AwsError;
use breakwater_descriptions::{Caller, Listing, PageToken, Resource, is_absent};
use data_encoding::BASE64URL_NOPAD;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub const PAGE_SIZE: usize = 50;
/// A page ends early if this many responses for one parent don't fill it.
const CALLS_MAX: usize = 20;

/// Where an element is in a listing.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Position {
    parent: Option<Box<Position>>,
    /// An index into the listing's queries.
    query: usize,
    /// The member and the value of the request's page token.
    token: Option<(String, String)>,
    /// How many elements of that response precede it. Some operations have no pages.
    skip: usize,
}

impl Position {
    pub fn to_marker(&self) -> String {
        BASE64URL_NOPAD.encode(&serde_json::to_vec(self).expect("a position has only strings and numbers"))
    }

    pub fn from_marker(marker: &str) -> Result<Position, AwsError> {
        let json = BASE64URL_NOPAD.decode(marker.as_bytes()).ok();
        let position = json.and_then(|json| serde_json::from_slice(&json).ok());
        position.ok_or_else(|| AwsError::validation("The marker is not that of a page of this list."))
    }

    fn under(self, parent: &Position) -> Position {
        Position { parent: Some(Box::new(parent.clone())), ..self }
    }
}

#[derive(Default)]
pub struct Page {
    pub elements: Vec<(Position, Value)>,
    pub next: Option<Position>,
}

/// Reads at most `limit` elements, of all parents if the listing has any.
pub fn read<'c>(
    caller: &'c dyn Caller,
    listing: &'c Listing,
    mut from: Position,
    limit: usize,
) -> BoxFuture<'c, Result<Page, AwsError>> {
    Box::pin(async move {
        let Some(of_parents) = listing.parent.and_then(|parent| parent.listing.as_ref()) else {
            return read_below(caller, listing, Resource::NONE, from, limit).await;
        };
        let first_parent = from.parent.take().map(|position| *position).unwrap_or_default();
        let parents = read(caller, of_parents, first_parent, PAGE_SIZE).await?;
        let mut elements = Vec::new();
        for (position, description) in &parents.elements {
            let parent = Resource { id: of_parents.id_of(description)?, description };
            let start = std::mem::take(&mut from);
            let page = match read_below(caller, listing, parent, start, limit - elements.len()).await {
                // The parent was deleted after it was listed.
                Err(e) if is_absent(&e) => continue,
                page => page?,
            };
            elements.extend(page.elements.into_iter().map(|(own, element)| (own.under(position), element)));
            if let Some(next) = page.next {
                return Ok(Page { elements, next: Some(next.under(position)) });
            }
        }
        Ok(Page { elements, next: parents.next.map(|parent| Position::default().under(&parent)) })
    })
}

/// Reads at most `limit` elements of one parent.
pub async fn read_below(
    caller: &dyn Caller,
    listing: &Listing,
    parent: Resource<'_>,
    mut at: Position,
    limit: usize,
) -> Result<Page, AwsError> {
    let mut elements = Vec::new();
    let mut calls = 0;
    while let Some(query) = [&listing.query].into_iter().chain(listing.more).nth(at.query) {
        if elements.len() == limit || calls == CALLS_MAX {
            return Ok(Page { elements, next: Some(at) });
        }
        let mut request = (query.request)(parent);
        if request.is_null() {
            at = Position { query: at.query + 1, ..Position::default() };
            continue;
        }
        limit_page(query, &mut request, PAGE_SIZE as u64);
        if let Some(token) = at.token.as_ref().and_then(|(member, value)| PageToken::new(member, value)) {
            token.add_to(&mut request);
        }
        let (matches, next_request) = query.page(caller, request).await?;
        calls += 1;
        for (skip, element) in matches.into_iter().enumerate().skip(at.skip) {
            let position = Position { skip, ..at.clone() };
            if elements.len() == limit {
                return Ok(Page { elements, next: Some(position) });
            }
            elements.push((position, (listing.with_parent)(element, parent)));
        }
        let token = PageToken::of(&next_request).map(|token| (token.member.to_owned(), token.value.to_owned()));
        at = Position { query: at.query + usize::from(token.is_none()), token, ..Position::default() };
    }
    Ok(Page { elements, next: None })
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_descriptions::{ResourceType, query};
    use serde_json::json;
    use std::sync::atomic::{AtomicUsize, Ordering};

    const PARENT: ResourceType = ResourceType {
        listing: Some(Listing::new("Parents", query("test", "List", "/All/*").with(|_| json!({"Count": 70})))),
        ..ResourceType::of_service("test", "test")
    };
    /// Parent `n` has `n % 9` children from the first query, and one from the second.
    const CHILDREN: Listing = Listing {
        parent: Some(&PARENT),
        more: &[query("test", "List", "/All/*").with(|_| json!({"Count": 1, "Prefix": "more"}))],
        with_parent: |child, parent| json!([parent.id, child]),
        ..Listing::new(
            "Children",
            query("test", "List", "/All/*").with(|parent| json!({"Count": parent.id.parse::<u64>().unwrap() % 9})),
        )
    };

    /// Lists numbers in pages of four, and counts its calls.
    #[derive(Default)]
    struct Numbers(AtomicUsize);

    impl Caller for Numbers {
        fn send(&self, _: &'static str, _: &'static str, request: Value) -> BoxFuture<'_, Result<Value, AwsError>> {
            self.0.fetch_add(1, Ordering::Relaxed);
            let count = request["Count"].as_u64().unwrap();
            let start = request["NextToken"].as_str().map_or(0, |token| token.parse().unwrap());
            let prefix = request["Prefix"].as_str().unwrap_or("");
            let all = Vec::from_iter((start..count.min(start + 4)).map(|number| format!("{prefix}{number}")));
            let token = (start + 4 < count).then(|| (start + 4).to_string());
            Box::pin(std::future::ready(Ok(json!({"All": all, "NextToken": token}))))
        }
    }

    #[test]
    fn pages_of_any_size_have_each_element_once_and_in_order() {
        futures::executor::block_on(async {
            let caller = Numbers::default();
            let expected = CHILDREN.all(&caller).await.unwrap();
            for limit in [1, 3, 4, PAGE_SIZE, 1_000] {
                let mut all = Vec::new();
                let mut next = Some(Position::default());
                while let Some(position) = next {
                    let position = Position::from_marker(&position.to_marker()).unwrap();
                    let page = read(&caller, &CHILDREN, position, limit).await.unwrap();
                    assert!(page.elements.len() <= limit);
                    all.extend(page.elements.into_iter().map(|(_, element)| element));
                    next = page.next;
                }
                assert_eq!(all, expected, "{limit}");
            }
        });
    }

    #[test]
    fn a_page_makes_only_the_calls_that_fill_it() {
        let caller = Numbers::default();
        let listing = PARENT.listing.unwrap();
        let page = futures::executor::block_on(read(&caller, &listing, Position::default(), 8)).unwrap();
        assert_eq!((page.elements.len(), caller.0.into_inner()), (8, 2));
        assert!(page.next.is_some());
    }
}
