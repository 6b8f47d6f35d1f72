//! Scans the records of one kind in all accounts, for background tasks: `aws/ACCOUNT/REGION/KIND…`.

use breakwater_build::boxed;
use breakwater_meta::{Entry, MetaClient, MetaError, RangeRequest, prefix_end};
use breakwater_types::Scope;
use std::time::Duration;
use tokio::time::Instant;

const ROOT_PREFIX: &[u8] = b"aws/";
const PAGE_SIZE: usize = 200;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Reads page by page, and skips the records of other kinds.
pub struct Scan<'a> {
    meta: &'a MetaClient,
    /// The key prefix within a scope, such as `ssm/parameter/`.
    kind: &'static str,
    start: Vec<u8>,
}

/// Parses the account and the region from a key.
fn scope_of(key: &[u8]) -> Option<Scope> {
    let mut parts = std::str::from_utf8(key).ok()?.splitn(4, '/').skip(1);
    Some(Scope::new(parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

/// Returns where to continue after a key of another kind: at the kind's prefix in this scope, or after the scope.
fn skip(key: &[u8], prefix: &[u8], scope: Option<&Scope>) -> Vec<u8> {
    match scope {
        Some(_) if key < prefix => prefix.to_vec(),
        Some(scope) => prefix_end(format!("{}/", scope.key_prefix()).as_bytes()),
        None => [key, &[0]].concat(),
    }
}

impl<'a> Scan<'a> {
    pub fn new(meta: &'a MetaClient, kind: &'static str) -> Self {
        Scan { meta, kind, start: ROOT_PREFIX.to_vec() }
    }

    async fn range(&self, end: Vec<u8>, limit: usize) -> Result<(Vec<Entry>, bool), MetaError> {
        let range = RangeRequest { start: self.start.clone(), end, limit };
        self.meta.range(range, Instant::now() + REQUEST_TIMEOUT).await.map(|page| (page.entries, page.more))
    }

    /// Returns the next records, which all belong to one scope, or None at the end.
    #[boxed]
    pub async fn next(&mut self) -> Result<Option<(Scope, Vec<Entry>)>, MetaError> {
        loop {
            let (first, _) = self.range(prefix_end(ROOT_PREFIX), 1).await?;
            let Some(first) = first.first() else { return Ok(None) };
            let scope = scope_of(&first.key);
            let prefix = scope.as_ref().map(|scope| format!("{}/{}", scope.key_prefix(), self.kind).into_bytes());
            let prefix = prefix.unwrap_or_default();
            match scope {
                Some(scope) if first.key.starts_with(&prefix) => {
                    let end = prefix_end(&prefix);
                    let (entries, more) = self.range(end.clone(), PAGE_SIZE).await?;
                    let last = entries.last().filter(|_| more);
                    self.start = last.map_or(end, |last| [&last.key[..], &[0]].concat());
                    return Ok(Some((scope, entries)));
                }
                scope => self.start = skip(&first.key, &prefix, scope.as_ref()),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_kinds_and_malformed_keys_are_skipped() {
        let skipped = |key: &[u8]| {
            let scope = scope_of(key);
            let prefix = b"aws/111122223333/us-east-1/ssm/parameter/";
            String::from_utf8(skip(key, prefix, scope.as_ref())).unwrap()
        };
        assert_eq!(
            skipped(b"aws/111122223333/us-east-1/dynamodb/table/a"),
            "aws/111122223333/us-east-1/ssm/parameter/"
        );
        assert_eq!(skipped(b"aws/111122223333/us-east-1/ssm/version/a"), "aws/111122223333/us-east-10");
        assert_eq!(skipped(b"aws/x"), "aws/x\0");
    }
}
