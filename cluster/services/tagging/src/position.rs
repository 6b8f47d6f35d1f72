//! Where a scan continues, and its form as a page token.
//!
//! A client can write any token. So nothing in it becomes part of a request, except the service's own page token.

use breakwater_resources::Blob;
use serde::{Deserialize, Serialize};
use std::hash::{DefaultHasher, Hash, Hasher};

/// How many resources on each side mark a position.
const NEIGHBORS_MAX: usize = 4;

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    /// The name of the type.
    pub kind: String,
    /// Identifies one of the type's lists.
    pub list: String,
    /// See [`breakwater_descriptions::PageToken::member`].
    pub token_member: Option<String>,
    /// The service's token for the page.
    #[serde(skip)]
    pub token: String,
    pub mark: Mark,
}

/// A position within a page. An index wouldn't do, because clients delete resources while they page through them.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    passed: Vec<u64>,
    upcoming: Vec<u64>,
}

pub fn digest(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Mark {
    /// `page` has a digest of each resource.
    pub fn before(page: &[u64], index: usize) -> Mark {
        let (passed, upcoming) = page.split_at(index);
        Mark {
            passed: passed[index.saturating_sub(NEIGHBORS_MAX)..].to_vec(),
            upcoming: upcoming.iter().take(NEIGHBORS_MAX).copied().collect(),
        }
    }

    /// Returns the index at which to continue in the page as it is now.
    pub fn index_in(&self, page: &[u64]) -> usize {
        let after_passed = || page.iter().rposition(|one| self.passed.contains(one)).map(|index| index + 1);
        page.iter().position(|one| self.upcoming.contains(one)).or_else(after_passed).unwrap_or(0)
    }
}

impl Position {
    /// The service's token isn't encoded again, because ours may have only 2,048 characters.
    pub fn to_token(&self) -> String {
        let head = serde_json::to_vec(self).expect("a position has only strings and numbers");
        format!("{}.{}", Blob::text(&head), self.token)
    }

    pub fn from_token(text: &str) -> Option<Position> {
        let (head, token) = text.split_once('.')?;
        Some(Position { token: token.to_owned(), ..serde_json::from_slice(&Blob::read(head)?.0).ok()? })
    }
}
