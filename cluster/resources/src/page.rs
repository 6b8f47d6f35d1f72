//! Paginates a list that is held in memory.

use crate::wire::Blob;

/// A page of items, and the token for the next page.
#[derive(Debug, PartialEq, Eq)]
pub struct Page<T> {
    pub items: Vec<T>,
    pub next: Option<String>,
}

impl<T> Page<T> {
    /// Returns at most `limit` items after `token`, ordered by name, or None if the token is invalid.
    pub fn of(mut all: Vec<(String, T)>, token: Option<&str>, limit: usize) -> Option<Page<T>> {
        all.sort_by(|(a, _), (b, _)| a.cmp(b));
        let after = match token {
            Some(token) => Some(String::from_utf8(Blob::read(token)?.0).ok()?),
            None => None,
        };
        let mut rest = all.into_iter().filter(|(name, _)| after.as_ref().is_none_or(|after| name > after));
        let (mut items, mut last) = (Vec::new(), None);
        for (name, item) in rest.by_ref().take(limit) {
            items.push(item);
            last = Some(name);
        }
        let next = last.filter(|_| rest.next().is_some()).map(|name| Blob::text(name.as_bytes()));
        Some(Page { items, next })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_continue_after_their_token_and_invalid_tokens_are_rejected() {
        let all = || ["c", "a", "b"].map(|name| (name.to_owned(), name)).to_vec();
        let first = Page::of(all(), None, 2).unwrap();
        assert_eq!((&first.items[..], first.next.is_some()), (&["a", "b"][..], true));
        assert_eq!(Page::of(all(), first.next.as_deref(), 2), Some(Page { items: vec!["c"], next: None }));
        assert_eq!(Page::of(all(), Some("%"), 2), None);
        assert_eq!(Page::of(Vec::<(String, u8)>::new(), None, 2), Some(Page { items: vec![], next: None }));
    }
}
