//! Finds the vulnerabilities of installed source packages in the feed.

use crate::feed::{Chunks, Manifest};
use crate::prelude::*;
use crate::store;
use breakwater_advisories::Cvss;
use breakwater_commands_contract::inventory::Package;
use breakwater_commands_contract::nodes::NodeFacts;
use std::collections::{BTreeMap, BTreeSet};

/// The cache is emptied when it has more versions and matches than this.
const CACHED_MAX: usize = 30_000;

/// A source package's name and version.
pub type Source = (String, String);
pub type Matches = BTreeMap<Source, Arc<[Match]>>;

/// A vulnerability that a version of a source package has.
#[derive(Clone)]
pub struct Match {
    pub id: String,
    pub description: String,
    pub urgency: String,
    pub cvss: Option<Cvss>,
    pub fixed_version: Option<String>,
}

pub fn source_of(package: &Package) -> Source {
    (package.source.clone(), package.source_version.clone())
}

/// Nodes have mostly the same packages, and an installation changes few, so most scans read little of the feed.
#[derive(Default)]
pub struct FeedCache {
    feed_id: String,
    /// By the names of a release.
    matches: BTreeMap<[String; 2], Matches>,
    size: usize,
}

impl FeedCache {
    /// Returns None if the feed has nothing about the node's release.
    pub async fn matches(
        &mut self,
        ctx: &Context,
        feed: &Manifest,
        facts: &NodeFacts,
        packages: &[Package],
    ) -> Result<Option<Matches>, AwsError> {
        let releases = [&facts.os_codename, &facts.os_version].map(|name| format!("{} {name}", facts.os_id));
        if !releases.iter().any(|release| feed.summary.releases.contains_key(release)) {
            return Ok(None);
        }
        if self.feed_id != feed.id || self.size > CACHED_MAX {
            *self = FeedCache { feed_id: feed.id.clone(), ..FeedCache::default() };
        }
        let installed: BTreeSet<Source> = packages.iter().map(source_of).collect();
        let cached = self.matches.entry(releases.clone()).or_default();
        let missing: Vec<&Source> = installed.iter().filter(|source| !cached.contains_key(*source)).collect();
        let mut found: Vec<Vec<Match>> = vec![Vec::new(); missing.len()];
        let names = missing.iter().map(|(name, _)| name.as_str()).collect();
        let add = |vulnerability: breakwater_advisories::Vulnerability| {
            let first = missing.partition_point(|(name, _)| *name < vulnerability.source);
            let versions = missing[first..].iter().take_while(|(name, _)| *name == vulnerability.source);
            for ((_, version), found) in versions.zip(&mut found[first..]) {
                found.extend(vulnerability.affecting(&releases, version).map(|range| Match {
                    id: vulnerability.id.clone(),
                    description: vulnerability.description.clone(),
                    urgency: range.urgency.clone(),
                    cvss: vulnerability.cvss.clone(),
                    fixed_version: range.fixed.clone(),
                }));
            }
        };
        Chunks::new(ctx, feed).visit(names, add).await?;
        if ctx.read::<Manifest>(store::FEED).await?.is_none_or(|current| current.id != feed.id) {
            return Err(AwsError::unavailable("the feed was replaced during the scan"));
        }
        for (source, found) in missing.into_iter().zip(found) {
            self.size += 1 + found.len();
            cached.insert(source.clone(), found.into());
        }
        Ok(Some(
            installed.into_iter().filter_map(|source| Some((source.clone(), cached.get(&source)?.clone()))).collect(),
        ))
    }
}
