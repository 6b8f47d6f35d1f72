//! Feeds and changelogs.

use breakwater_advisories::{CHUNK_BYTES_MAX, Feed, Severity, Vulnerability, fixes_since, unpack};
use flate2::Compression;
use flate2::read::GzEncoder;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use serde_json::{Value, json};
use std::io::Read;

fn read(bytes: &[u8]) -> Result<Vec<Vulnerability>, String> {
    let mut feed = Feed::default();
    feed.read_json(bytes).map_err(|e| e.to_string())?;
    Ok(feed.into_vulnerabilities())
}

fn affecting(document: &Value, release: &str, version: &str) -> Vec<String> {
    let all = read(document.to_string().as_bytes()).unwrap();
    all.into_iter().filter(|one| one.affecting(&[release.to_owned()], version).is_some()).map(|one| one.id).collect()
}

fn osv(id: &str, upstream: &[&str], ecosystem: &str, events: Value) -> Value {
    let package = json!({"ecosystem": ecosystem, "name": "sample"});
    json!({"id": id, "upstream": upstream, "affected": [{"package": package, "ranges": [{"type": "ECOSYSTEM", "events": events}]}]})
}

#[test]
fn the_tracker_has_open_resolved_and_unaffected_releases() {
    let issue = |release: Value| json!({"scope": "local", "debianbug": 1, "releases": {"bookworm": release}});
    let tracker = json!({"sample": {
        "CVE-2026-0001": issue(json!({"status": "resolved", "fixed_version": "1.10-1", "urgency": "high"})),
        "CVE-2026-0002": issue(json!({"status": "open", "urgency": "low**", "nodsa": "Minor issue"})),
        "CVE-2026-0003": issue(json!({"status": "resolved", "fixed_version": "0"})),
        "CVE-2026-0004": issue(json!({"status": "undetermined"})),
    }});
    assert_eq!(affecting(&tracker, "debian bookworm", "0~beta1"), ["CVE-2026-0001", "CVE-2026-0002"]);
    assert_eq!(affecting(&tracker, "debian bookworm", "1.10-1"), ["CVE-2026-0002"]);
    assert!(affecting(&tracker, "debian trixie", "1.9-1").is_empty());
    assert_eq!(Severity::of("low**", None), Severity::Low);
}

#[test]
fn osv_events_are_ordered_and_a_cve_record_overrides_an_update() {
    let events = json!([{"introduced": "3"}, {"last_affected": "4"}, {"fixed": "2"}, {"introduced": "0"}]);
    let mut withdrawn = osv("DEBIAN-CVE-2026-0003", &[], "Debian:12", json!([{"introduced": "0"}]));
    withdrawn["withdrawn"] = "2026-01-01T00:00:00Z".into();
    let records = json!([
        osv(
            "DSA-1-1",
            &["CVE-2026-0001", "CVE-2026-0002"],
            "Debian:12",
            json!([{"introduced": "0"}, {"fixed": "2.5"}])
        ),
        osv("DEBIAN-CVE-2026-0001", &["CVE-2026-0001"], "Debian:12", events),
        osv("GHSA-1", &[], "npm", json!([{"introduced": "0"}])),
        withdrawn,
    ]);
    let found = ["0~1", "2", "4", "4.1"].map(|version| affecting(&records, "debian 12", version).join(" "));
    assert_eq!(found, ["CVE-2026-0001 CVE-2026-0002", "CVE-2026-0002", "CVE-2026-0001", ""]);
}

#[test]
fn documents_may_follow_each_other_and_errors_have_their_line() {
    let record = |id| osv(id, &[], "Ubuntu:24.04:LTS", json!([{"introduced": "0"}]));
    let lines = format!("{}\n{}\n", record("UBUNTU-CVE-2026-0001"), record("UBUNTU-CVE-2026-0002"));
    assert_eq!(read(lines.as_bytes()).unwrap().len(), 2);
    let error = read(format!("{lines}{{\"sample\": 1}}").as_bytes()).unwrap_err();
    assert!(error.contains("package \"sample\" at line 3"), "{error}");
    assert!(read(&lines.as_bytes()[..lines.len() - 5]).is_err());
}

#[test]
fn chunks_are_small_and_hold_everything_in_order() {
    let noise = |seed: u64| (1..40).map(|n| format!("{:x}", (seed * 64 + n).wrapping_pow(23))).collect::<String>();
    let issue =
        |n| (format!("CVE-2026-{n:04}"), json!({"description": noise(n), "releases": {"sid": {"status": "open"}}}));
    let tracker = json!({"linux": Value::Object((0..900).map(issue).collect())}).to_string();
    let mut feed = Feed::default();
    feed.read_json(tracker.as_bytes()).unwrap();
    let (summary, chunks) = feed.into_chunks().unwrap();
    assert_eq!((summary.vulnerabilities, summary.releases["debian sid"]), (900, 900));
    assert!(chunks.len() > 3 && chunks.iter().all(|chunk| chunk.packed.len() <= CHUNK_BYTES_MAX));
    let stored = chunks.iter().flat_map(|chunk| unpack::<Vec<Vulnerability>>(&chunk.packed).unwrap());
    assert_eq!(stored.collect::<Vec<_>>(), read(tracker.as_bytes()).unwrap());
}

const CHANGELOG: &str = "\
sample (2.0-1~deb12u1) bookworm-security; urgency=HIGH

  * Rebuild for bookworm.
  * Mend a regression of the fix for CVE-2025-0001.

 -- A Maintainer <a@example.invalid>  Thu, 01 Jan 2026 00:00:00 +0000

sample (2.0-1) unstable; urgency=medium

  * New upstream version.
    + Check the length of a name.

      It could overflow a buffer. (CVE-2026-0002, CVE-2026-12345)

sample (1.0-1) unstable; urgency=low

  * Fix CVE-2025-0001.
";

#[test]
fn a_backport_fixes_what_the_entry_below_it_names() {
    let fixes = fixes_since(CHANGELOG, "1.0-1");
    let found: Vec<_> = fixes.iter().map(|fix| [&*fix.id, &*fix.fixed_version, &*fix.urgency]).collect();
    assert_eq!(found, [["CVE-2026-0002", "2.0-1~deb12u1", "medium"], ["CVE-2026-12345", "2.0-1~deb12u1", "medium"]]);
    assert!(fixes[0].description.starts_with("Check the length of a name. It could overflow"));
    assert_eq!(fixes_since(CHANGELOG, "2.0-1~deb12u1"), []);
    assert_eq!(fixes_since(CHANGELOG, "0.9")[0].fixed_version, "1.0-1");
}

proptest! {
    #![proptest_config(Config { cases: 64, rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

    #[test]
    fn the_encoding_of_a_file_does_not_matter(description in "[aé🙂]{1,200}", padding in 3_800..4_100_usize) {
        let tracker = json!({"sample": {"CVE-2026-0001": {"description": description, "releases": {"sid": {"status": "open"}}}}});
        let text = format!("{}{tracker:#}", " ".repeat(padding)).replace('\n', "\r\n");
        let expected = read(text.as_bytes()).unwrap();
        prop_assert_eq!(&expected[0].description, &description);
        for text in [format!("\u{feff}{text}"), text] {
            let utf16 = |bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect::<Vec<u8>>();
            for plain in [text.as_bytes().to_vec(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
                let mut gzipped = Vec::new();
                GzEncoder::new(&plain[..], Compression::fast()).read_to_end(&mut gzipped).unwrap();
                prop_assert_eq!((&read(&plain).unwrap(), &read(&gzipped).unwrap()), (&expected, &expected));
            }
        }
    }

    #[test]
    fn a_changelog_yields_the_ids_of_its_newer_entries(count in 1..12_usize, installed in 0..12_usize, text in "[é( )*+-]{0,9}") {
        let entry = |n| format!("sample (1.{n}-1) sid; urgency=low\n\n  * {text}CVE-2026-{n:04}{text}\n\n");
        let changelog: String = (1..=count).rev().map(entry).collect();
        let fixes = fixes_since(&changelog, &format!("1.{installed}-1"));
        let found: Vec<_> = fixes.into_iter().map(|fix| (fix.id, fix.fixed_version)).collect();
        let expected: Vec<_> = (installed + 1..=count).map(|n| (format!("CVE-2026-{n:04}"), format!("1.{n}-1"))).collect();
        prop_assert_eq!(found, expected);
    }
}
