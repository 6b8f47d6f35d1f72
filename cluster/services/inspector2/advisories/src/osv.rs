//! Records of the Open Source Vulnerability format (<https://ossf.github.io/osv-schema/>), for Debian and Ubuntu.

use crate::feed::{Feed, Subject};
use crate::{Range, Vulnerability, compare_versions, cvss};
use serde::Deserialize;
use serde::de::{IgnoredAny, MapAccess};
use serde_json::Value;

#[derive(Default)]
pub struct Record {
    id: Option<String>,
    summary: Option<String>,
    details: Option<String>,
    is_withdrawn: bool,
    /// `aliases` and `upstream`.
    other_ids: Vec<String>,
    ratings: Vec<Rating>,
    affected: Vec<Affected>,
}

#[derive(Deserialize)]
struct Rating {
    #[serde(rename = "type")]
    kind: String,
    score: String,
}

#[derive(Deserialize)]
struct Affected {
    package: Option<Package>,
    ranges: Option<Vec<Events>>,
    versions: Option<Vec<String>>,
    #[serde(default)]
    ecosystem_specific: Value,
}

#[derive(Deserialize)]
struct Package {
    ecosystem: String,
    name: String,
}

#[derive(Deserialize)]
struct Events {
    #[serde(rename = "type")]
    kind: String,
    events: Vec<Event>,
}

#[derive(Deserialize)]
struct Event {
    introduced: Option<String>,
    fixed: Option<String>,
    last_affected: Option<String>,
}

impl Event {
    fn version(&self) -> &str {
        self.introduced.as_ref().or(self.fixed.as_ref()).or(self.last_affected.as_ref()).map_or("", String::as_str)
    }

    /// The version 0 stands for the first one, although `0~beta` is lower in Debian's order.
    fn is_start(&self) -> bool {
        self.introduced.as_deref() == Some("0")
    }
}

/// Returns `debian 12` for `Debian:12`, and `ubuntu 24.04` for `Ubuntu:24.04:LTS`. Ubuntu Pro has other packages.
fn release_of(ecosystem: &str) -> Option<String> {
    match ecosystem.split(':').collect::<Vec<_>>()[..] {
        [distribution @ ("Debian" | "Ubuntu"), version] | [distribution @ "Ubuntu", version, "LTS"] => {
            Some(format!("{} {version}", distribution.to_ascii_lowercase()))
        }
        _ => None,
    }
}

impl Affected {
    fn into_ranges(self, open: &Range) -> Vec<Range> {
        let mut ranges = Vec::new();
        let lists: Vec<Events> = self.ranges.into_iter().flatten().filter(|list| list.kind == "ECOSYSTEM").collect();
        if lists.is_empty() {
            let exact = |version: String| Range {
                introduced: Some(version.clone()),
                last_affected: Some(version),
                ..open.clone()
            };
            return self.versions.into_iter().flatten().map(exact).collect();
        }
        for Events { mut events, .. } in lists {
            events.retain(|event| !event.version().is_empty());
            events.sort_by(|a, b| {
                b.is_start().cmp(&a.is_start()).then_with(|| compare_versions(a.version(), b.version()))
            });
            let mut current: Option<Range> = None;
            for event in events {
                if event.introduced.is_some() {
                    let introduced = if event.is_start() { None } else { event.introduced };
                    current.get_or_insert_with(|| Range { introduced, ..open.clone() });
                } else if let Some(range) = current.take().filter(|_| event.fixed.as_deref() != Some("0")) {
                    ranges.push(Range { fixed: event.fixed, last_affected: event.last_affected, ..range });
                }
            }
            ranges.extend(current);
        }
        ranges
    }
}

impl Record {
    /// Reads the value of a member. Returns false, without reading it, if the member isn't OSV's.
    pub fn read_member<'de, A: MapAccess<'de>>(&mut self, name: &str, members: &mut A) -> Result<bool, A::Error> {
        match name {
            "id" => self.id = Some(members.next_value()?),
            "summary" => self.summary = members.next_value()?,
            "details" => self.details = members.next_value()?,
            "withdrawn" => self.is_withdrawn = members.next_value::<Option<String>>()?.is_some(),
            "aliases" | "upstream" => {
                self.other_ids.extend(members.next_value::<Option<Vec<_>>>()?.unwrap_or_default())
            }
            "severity" => self.ratings = members.next_value::<Option<_>>()?.unwrap_or_default(),
            "affected" => self.affected = members.next_value::<Option<_>>()?.unwrap_or_default(),
            // A package's name has no underscore, and later versions of the format may add members.
            _ if self.id.is_some()
                || name.contains('_')
                || ["modified", "published", "related", "references", "credits"].contains(&name) =>
            {
                members.next_value::<IgnoredAny>()?;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    pub fn add_to(self, feed: &mut Feed) -> Result<(), String> {
        let Some(id) = self.id else {
            return if self.affected.is_empty() { Ok(()) } else { Err("an OSV record has no id".to_owned()) };
        };
        if self.is_withdrawn {
            return Ok(());
        }
        let own_id = id.strip_prefix("DEBIAN-").or(id.strip_prefix("UBUNTU-")).unwrap_or(&id);
        let cve_ids: Vec<&str> =
            self.other_ids.iter().map(String::as_str).filter(|id| id.starts_with("CVE-")).collect();
        let (ids, subject) = match own_id.starts_with("CVE-") || cve_ids.is_empty() {
            true => (vec![own_id], Subject::Vulnerability),
            false => (cve_ids, Subject::Update),
        };
        let description = self.details.filter(|text| !text.trim().is_empty()).or(self.summary).unwrap_or_default();
        let cvss = self.ratings.iter().find_map(|rating| cvss::parse(&rating.score));
        let priority = self.ratings.iter().find(|rating| rating.kind == "Ubuntu").map(|rating| rating.score.as_str());
        for mut affected in self.affected {
            let Some(Package { ecosystem, name }) = affected.package.take() else { continue };
            let Some(release) = release_of(&ecosystem) else { continue };
            let specific = &affected.ecosystem_specific;
            let urgency = specific["urgency"].as_str().or(specific["ubuntu_priority"].as_str()).or(priority);
            let open = Range { release, urgency: urgency.unwrap_or_default().to_owned(), ..Range::default() };
            let ranges = affected.into_ranges(&open);
            for id in &ids {
                let (source, id, description) = (name.clone(), (*id).to_owned(), description.clone());
                feed.add(
                    Vulnerability { source, id, description, cvss: cvss.clone(), ranges: ranges.clone() },
                    subject,
                )?;
            }
        }
        Ok(())
    }
}
