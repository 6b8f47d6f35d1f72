//! Fuzzes the parsing of vulnerability feeds and of changelogs.

use breakwater_advisories::{CHUNK_BYTES_MAX, Feed, Vulnerability, compare_versions, fixes_since, unpack};

/// A feed that is accepted can be stored and read again, and a changelog's fixes are newer than the installed version.
pub(crate) fn run(data: &[u8]) {
    let mut feed = Feed::default();
    if let Ok((_, chunks)) = feed.read_json(data).and_then(|()| feed.into_chunks()) {
        for chunk in chunks {
            assert!(chunk.packed.len() <= CHUNK_BYTES_MAX && unpack::<Vec<Vulnerability>>(&chunk.packed).is_ok());
        }
    }
    for fix in fixes_since(&String::from_utf8_lossy(data), "1.0-1") {
        assert!(compare_versions(&fix.fixed_version, "1.0-1").is_gt());
    }
}
