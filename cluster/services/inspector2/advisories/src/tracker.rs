//! The JSON of Debian's security tracker: source package, then vulnerability, then release.

use crate::feed::{Feed, Subject};
use crate::{Range, Vulnerability, shorten};
use serde::Deserialize;
use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, Visitor};
use std::collections::BTreeMap;

#[derive(Deserialize)]
struct Issue {
    description: Option<String>,
    releases: BTreeMap<String, Release>,
}

#[derive(Deserialize)]
struct Release {
    status: Status,
    fixed_version: Option<String>,
    urgency: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Status {
    Open,
    Resolved,
    Undetermined,
}

fn range((codename, release): (String, Release)) -> Option<Range> {
    let fixed = match release.status {
        Status::Open => None,
        // The version 0 means that the release was never affected.
        Status::Resolved => Some(release.fixed_version.filter(|version| !version.is_empty() && version != "0")?),
        Status::Undetermined => return None,
    };
    let urgency = release.urgency.unwrap_or_default();
    Some(Range { release: format!("debian {codename}"), fixed, urgency, ..Range::default() })
}

/// Adds the vulnerabilities of one source package, one at a time: the kernel's are a third of the file.
pub struct Package<'f> {
    pub feed: &'f mut Feed,
    pub source: &'f str,
}

impl<'de> DeserializeSeed<'de> for Package<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'de> Visitor<'de> for Package<'_> {
    type Value = ();

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "an object with the vulnerabilities of the package {:?}", shorten(self.source, 60))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut issues: A) -> Result<(), A::Error> {
        while let Some((id, issue)) = issues.next_entry::<String, Issue>()? {
            let vulnerability = Vulnerability {
                source: self.source.to_owned(),
                id,
                description: issue.description.unwrap_or_default(),
                cvss: None,
                ranges: issue.releases.into_iter().filter_map(range).collect(),
            };
            self.feed.add(vulnerability, Subject::Vulnerability).map_err(A::Error::custom)?;
        }
        Ok(())
    }
}
