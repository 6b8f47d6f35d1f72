//! Collects vulnerabilities from JSON documents, and cuts them into chunks for storage.

use crate::{Range, Vulnerability, encoding, is_identifier, osv, pack, shorten, tracker};
use serde::de::{DeserializeSeed, Deserializer, Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, BufRead, BufReader, Read};

/// In base64, a chunk fits into a request to a node's admin socket.
pub const CHUNK_BYTES_MAX: usize = 44 << 10;
pub const CHUNKS_MAX: usize = 2_000;
const CHUNK_VULNERABILITIES_MAX: usize = 400;
const VULNERABILITIES_MAX: usize = 500_000;
const RANGES_MAX: usize = 64;
const RELEASES_MAX: usize = 100;
/// Inspector's limit for a finding's description.
const DESCRIPTION_BYTES_MAX: usize = 1_024;
const URGENCY_BYTES_MAX: usize = 32;

#[derive(Debug, thiserror::Error)]
pub enum FeedError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("not valid as Debian's tracker JSON or as OSV: {0}")]
    Json(#[from] serde_json::Error),
    #[error("not a valid zip archive: {0}")]
    Zip(#[from] zip::result::ZipError),
    #[error("{0}")]
    Invalid(String),
    #[error("{name}: {error}")]
    InFile { name: String, error: Box<FeedError> },
}

/// A packed list of vulnerabilities. A feed's chunks are ordered by source package.
pub struct Chunk {
    pub last_source: String,
    pub packed: Vec<u8>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Summary {
    /// The number of distinct ids.
    pub vulnerabilities: usize,
    /// For each release, the number of pairs of a source package and a vulnerability.
    pub releases: BTreeMap<String, usize>,
}

/// What a record is about.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    /// A security update, which names all vulnerabilities that it fixes.
    Update,
    /// One vulnerability. Such a record is more exact, so it replaces what updates say about its releases.
    Vulnerability,
}

#[derive(Default)]
pub struct Feed {
    /// By source package and id.
    entries: BTreeMap<(String, String), BTreeMap<Subject, Vulnerability>>,
}

impl Feed {
    /// Reads the tracker's object, an OSV record, an array of records, or several of these in a row.
    pub fn read_json(&mut self, stream: impl Read) -> Result<(), FeedError> {
        let mut text = BufReader::new(encoding::as_utf8(stream)?);
        match text.fill_buf()?.trim_ascii_start().first() {
            Some(b'{' | b'[') => {}
            Some(b'<') => return Err(FeedError::Invalid("this is HTML or XML, not JSON".to_owned())),
            Some(_) => return Err(FeedError::Invalid("this is not JSON, gzipped JSON or a zip archive".to_owned())),
            None => {}
        }
        let mut json = serde_json::Deserializer::from_reader(text);
        Document(self).deserialize(&mut json)?;
        // `end` only peeks, so the next document can still be read.
        while let Err(error) = json.end() {
            if error.is_io() {
                return Err(error.into());
            }
            Document(self).deserialize(&mut json)?;
        }
        Ok(())
    }

    pub(crate) fn add(&mut self, mut added: Vulnerability, subject: Subject) -> Result<(), String> {
        if added.ranges.is_empty() {
            return Ok(());
        }
        let versions = added.ranges.iter().flat_map(|range| [&range.introduced, &range.fixed, &range.last_affected]);
        let words = added.ranges.iter().flat_map(|range| range.release.splitn(2, ' '));
        let mut names =
            [&added.source, &added.id].into_iter().chain(versions.flatten()).map(String::as_str).chain(words);
        if let Some(name) = names.find(|name| !is_identifier(name)) {
            let (id, name) = (shorten(&added.id, 60), shorten(name, 60));
            return Err(format!("{id} has the invalid name or version {name:?}"));
        }
        drop(names);
        added.description = shorten(&added.description, DESCRIPTION_BYTES_MAX);
        let ranges = std::mem::take(&mut added.ranges);
        let by_subject = self.entries.entry((added.source.clone(), added.id.clone())).or_default();
        let stored = by_subject.entry(subject).or_insert(added);
        for range in ranges {
            let range = Range { urgency: shorten(&range.urgency, URGENCY_BYTES_MAX).to_ascii_lowercase(), ..range };
            if !stored.ranges.contains(&range) {
                stored.ranges.push(range);
            }
            if stored.ranges.len() > RANGES_MAX {
                return Err(format!("{} has more than {RANGES_MAX} version ranges of {}", stored.id, stored.source));
            }
        }
        if self.entries.len() > VULNERABILITIES_MAX {
            return Err(format!("there are more than {VULNERABILITIES_MAX} pairs of a package and a vulnerability"));
        }
        Ok(())
    }

    pub fn into_vulnerabilities(self) -> Vec<Vulnerability> {
        let merge = |of_updates: Vulnerability, mut own: Vulnerability| {
            let releases: BTreeSet<String> = own.ranges.iter().map(|range| range.release.clone()).collect();
            own.ranges.extend(of_updates.ranges.into_iter().filter(|range| !releases.contains(&range.release)));
            own
        };
        self.entries.into_values().filter_map(|by_subject| by_subject.into_values().reduce(merge)).collect()
    }

    pub fn into_chunks(self) -> Result<(Summary, Vec<Chunk>), FeedError> {
        let all = self.into_vulnerabilities();
        let ids: BTreeSet<&str> = all.iter().map(|vulnerability| vulnerability.id.as_str()).collect();
        let mut summary = Summary { vulnerabilities: ids.len(), releases: BTreeMap::new() };
        for vulnerability in &all {
            for release in vulnerability.ranges.iter().map(|range| &range.release).collect::<BTreeSet<_>>() {
                *summary.releases.entry(release.clone()).or_default() += 1;
            }
        }
        let mut chunks = Vec::new();
        all.chunks(CHUNK_VULNERABILITIES_MAX).try_for_each(|part| split_into(part, &mut chunks))?;
        let problem = if all.is_empty() {
            "there is no vulnerability of a Debian or Ubuntu package in the data".to_owned()
        } else if summary.releases.len() > RELEASES_MAX {
            format!("the data names more than {RELEASES_MAX} releases")
        } else if chunks.len() > CHUNKS_MAX {
            format!("the data is too large: it needs more than {CHUNKS_MAX} compressed chunks of 44 KiB")
        } else {
            return Ok((summary, chunks));
        };
        Err(FeedError::Invalid(problem))
    }
}

fn split_into(part: &[Vulnerability], chunks: &mut Vec<Chunk>) -> io::Result<()> {
    let packed = pack(part)?;
    if packed.len() > CHUNK_BYTES_MAX && part.len() > 1 {
        let (first, second) = part.split_at(part.len() / 2);
        return split_into(first, chunks).and_then(|()| split_into(second, chunks));
    }
    chunks.extend(part.last().map(|last| Chunk { last_source: last.source.clone(), packed }));
    Ok(())
}

/// Adds a JSON document to a feed while it is parsed, so that the document is never in memory as a whole.
pub(crate) struct Document<'f>(pub &'f mut Feed);

impl<'de> DeserializeSeed<'de> for Document<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Document<'_> {
    type Value = ();

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut records: A) -> Result<(), A::Error> {
        while records.next_element_seed(Document(self.0))?.is_some() {}
        Ok(())
    }

    /// An object's members are OSV's, or the source packages of Debian's tracker. No package has one of OSV's names.
    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        let mut record = osv::Record::default();
        while let Some(name) = members.next_key::<String>()? {
            if name == "vulns" {
                // This is a response of OSV's query API.
                members.next_value_seed(Document(self.0))?;
            } else if !record.read_member(&name, &mut members)? {
                members.next_value_seed(tracker::Package { feed: self.0, source: &name })?;
            }
        }
        record.add_to(self.0).map_err(A::Error::custom)
    }
}
