//! Rehearsal mode's `pages`: listings return short or empty pages with a token.
//!
//! An operation first runs as it was requested, so that its authorization and its errors don't change. For a short page
//! it runs again with a lower limit, and issues the token itself. An empty page's token is that of its request behind a
//! prefix, so no token occurs twice.

mod listings;

use crate::mount::{Described, Mount};
use breakwater_aws::call::Call;
use breakwater_aws::error::AwsError;
use breakwater_aws::operation::{Access, Plane, Protocol};
use breakwater_rehearsal::{Behaviour, Draw, Rehearsals};
use bytes::Bytes;
use listings::Listing;
use serde_json::{Map, Value};

/// No token of a service begins like this: in Base64 it isn't UTF-8.
const AFTER_EMPTY_PAGE: &str = "Rehearsal0";
/// A search for one resource is spared, because tools read only its first page.
const EMPTY_PAGE_ITEMS_MIN: usize = 2;
const EMPTY_PAGE_CHANCE: f64 = 0.3;
/// A page with fewer items isn't shortened.
const SHORT_PAGE_ITEMS_MIN: usize = 5;
const LATER_PAGE_CHANCE: f64 = 0.5;

type Members = Map<String, Value>;

/// A client's call whose page may be cut.
pub struct PageCut {
    listing: &'static Listing,
    request: Members,
    draw: Draw,
    follows_empty_page: bool,
    /// The Query protocol has numbers as text.
    is_query: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Cut {
    None,
    Empty,
    /// The page ends after this many items.
    Short(usize),
}

fn count_items(response: &Members) -> usize {
    response.values().filter_map(Value::as_array).map(Vec::len).sum()
}

fn to_json(members: &Members) -> Result<Vec<u8>, AwsError> {
    serde_json::to_vec(members).map_err(AwsError::internal)
}

impl PageCut {
    /// Also removes the prefix from the token of an empty page, which stays valid after the mode is switched off.
    pub fn draw(
        rehearsals: &Rehearsals,
        mount: &Mount,
        index: usize,
        call: &Call,
        body: &mut Bytes,
    ) -> Option<Box<PageCut>> {
        let Described { name: operation, access, plane, .. } = mount.operation(index);
        let is_on = rehearsals.is_on_anywhere(Behaviour::Pages);
        if !is_on && plane == Plane::Data || !matches!(access, Access::List | Access::Read) {
            return None;
        }
        let listing = Listing::find(mount.names().service, operation)?;
        if !is_on && !str::from_utf8(body).is_ok_and(|body| body.contains(AFTER_EMPTY_PAGE)) {
            return None;
        }
        let mut request: Members = serde_json::from_slice(body).ok()?;
        let follows_empty_page = listing.may_be_empty && restore_token(&mut request, listing.token);
        if follows_empty_page {
            *body = to_json(&request).ok()?.into();
        }
        if listing.needs_limit() && !request.contains_key(listing.limit) {
            return None;
        }
        let draw = rehearsals.next_draw(&call.scope.account, Behaviour::Pages, operation)?;
        let is_query = mount.names().protocol == Protocol::Query;
        Some(Box::new(PageCut { listing, request, draw, follows_empty_page, is_query }))
    }

    fn token(&self) -> &str {
        self.request.get(self.listing.token).and_then(Value::as_str).unwrap_or_default()
    }

    /// A short page has at least half of its items, a listing's last page stays complete unless it is also the first,
    /// and no two empty pages follow each other. So a listing takes at most four times as many calls.
    fn choose(&mut self, items: usize, has_more: bool) -> Cut {
        let may_be_empty = self.listing.may_be_empty && !self.follows_empty_page && items >= EMPTY_PAGE_ITEMS_MIN;
        if may_be_empty && self.draw.chance(EMPTY_PAGE_CHANCE) {
            return Cut::Empty;
        }
        let is_short = self.token().is_empty() || has_more && self.draw.chance(LATER_PAGE_CHANCE);
        match is_short && items >= SHORT_PAGE_ITEMS_MIN {
            true => Cut::Short(items.div_ceil(2) + self.draw.index(items / 2)),
            false => Cut::None,
        }
    }

    /// Returns the page that the client gets instead of `complete`. `invoke` runs the operation with another request.
    pub async fn apply<F: Future<Output = Result<Vec<u8>, AwsError>>>(
        mut self: Box<Self>,
        complete: Vec<u8>,
        invoke: impl FnOnce(Bytes) -> F,
    ) -> Result<Vec<u8>, AwsError> {
        let Ok(mut response) = serde_json::from_slice::<Members>(&complete) else { return Ok(complete) };
        let Listing { limit, more, .. } = *self.listing;
        let has_more = response.get(more).is_some_and(|more| more.is_string() || *more == true);
        match self.choose(count_items(&response), has_more) {
            Cut::None => Ok(complete),
            Cut::Empty => {
                response.values_mut().filter_map(Value::as_array_mut).for_each(Vec::clear);
                response.insert(more.to_owned(), format!("{AFTER_EMPTY_PAGE}{}", self.token()).into());
                to_json(&response)
            }
            Cut::Short(items) => {
                let items = if self.is_query { Value::from(items.to_string()) } else { Value::from(items) };
                self.request.insert(limit.to_owned(), items);
                // A policy may allow only the limit that the client has named.
                let Ok(short) = invoke(to_json(&self.request)?.into()).await else { return Ok(complete) };
                let Some(requested_limit) = response.remove(limit) else { return Ok(short) };
                let mut short: Members = serde_json::from_slice(&short).map_err(AwsError::internal)?;
                short.insert(limit.to_owned(), requested_limit);
                to_json(&short)
            }
        }
    }
}

/// Replaces the token of an empty page by the one that it stands for. Returns false if the request has another token.
fn restore_token(request: &mut Members, member: &str) -> bool {
    let token = request.get(member).and_then(Value::as_str);
    match token.and_then(|token| token.strip_prefix(AFTER_EMPTY_PAGE)).map(str::to_owned) {
        None => return false,
        Some(token) if token.is_empty() => request.remove(member),
        Some(token) => request.insert(member.to_owned(), token.into()),
    };
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use breakwater_rehearsal::Rehearsal;
    use futures::FutureExt;
    use serde_json::json;
    use std::collections::BTreeSet;

    /// A listing of the numbers below `total`, in pages of ten.
    fn serve(request: &Members, total: u64) -> Vec<u8> {
        let start = request.get("NextToken").map_or(0, |token| token.as_str().unwrap().parse().unwrap());
        let end = total.min(start + request.get("MaxResults").map_or(10, |limit| limit.as_u64().unwrap()));
        let token = (end < total).then(|| end.to_string());
        json!({"SecretList": Vec::from_iter(start..end), "NextToken": token}).to_string().into_bytes()
    }

    fn list(total: u64, seed: u64) -> Vec<Vec<u64>> {
        let rehearsal = Rehearsal {
            account: None,
            behaviours: Behaviour::Pages.into(),
            scale: 1.0,
            seed,
            started_unix_ms: 0,
            changed_unix_ms: 0,
            source: String::new(),
        };
        let listing = Listing::find("secretsmanager", "ListSecrets").unwrap();
        let mut request = Members::new();
        let mut tokens = BTreeSet::new();
        let mut pages = Vec::new();
        loop {
            let follows_empty_page = restore_token(&mut request, "NextToken");
            let draw = rehearsal.draw(Behaviour::Pages, "ListSecrets", pages.len() as u64);
            let cut =
                Box::new(PageCut { listing, request: request.clone(), draw, follows_empty_page, is_query: false });
            let invoke = |body: Bytes| std::future::ready(Ok(serve(&serde_json::from_slice(&body).unwrap(), total)));
            let page = cut.apply(serve(&request, total), invoke).now_or_never().unwrap().unwrap();
            let page: Value = serde_json::from_slice(&page).unwrap();
            pages.push(serde_json::from_value(page["SecretList"].clone()).unwrap());
            let Some(token) = page["NextToken"].as_str() else { return pages };
            assert!(tokens.insert(token.to_owned()), "{token} was issued twice");
            request.insert("NextToken".to_owned(), token.into());
        }
    }

    #[test]
    fn a_listing_is_complete_and_takes_at_most_four_times_as_many_calls() {
        let mut empty_pages = 0;
        for (seed, total) in (0..2_000).zip((2..100).cycle()) {
            let pages = list(total, seed);
            assert_eq!(pages.concat(), Vec::from_iter(0..total));
            assert!(pages.len() as u64 <= 4 * total.div_ceil(10), "{pages:?}");
            assert!(total < 5 || (pages[0].len() as u64) < total.min(10), "{pages:?}");
            empty_pages += pages.iter().filter(|page| page.is_empty()).count();
        }
        assert!(empty_pages > 0);
    }

    #[test]
    fn a_search_for_one_resource_has_one_page() {
        assert!((0..100).all(|seed| list(1, seed) == [[0]] && list(0, seed).len() == 1));
        assert!(Listing::find("iam", "ListAttachedRolePolicies").is_none());
    }
}
