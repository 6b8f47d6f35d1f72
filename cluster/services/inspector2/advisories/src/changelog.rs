//! The vulnerabilities that a Debian changelog (Debian Policy 4.4) names as fixed.

use crate::{compare_versions, is_identifier, shorten};
use std::collections::BTreeMap;

const DESCRIPTION_BYTES_MAX: usize = 300;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangelogFix {
    pub id: String,
    pub fixed_version: String,
    pub urgency: String,
    /// The start of the list item that names it.
    pub description: String,
}

/// Returns the version and the urgency of a line like `hello (2.10-3) bookworm-security; urgency=high`.
fn header(line: &str) -> Option<(&str, String)> {
    let (source, rest) = line.split_once(" (")?;
    let (version, rest) = rest.split_once(')')?;
    let (_, options) = rest.split_once(';').filter(|_| is_identifier(source) && is_identifier(version))?;
    let options = options.to_ascii_lowercase();
    let urgency = options.split_once("urgency=").map_or("", |(_, value)| value.trim_start());
    Some((version, urgency.chars().take_while(char::is_ascii_alphabetic).take(16).collect()))
}

fn cve_ids(text: &str) -> impl Iterator<Item = String> {
    text.split("CVE-").skip(1).filter_map(|rest| {
        let (year, rest) = rest.split_once('-')?;
        let number = &rest[..rest.bytes().take_while(u8::is_ascii_digit).count()];
        let is_valid = year.len() == 4 && year.bytes().all(|c| c.is_ascii_digit()) && (4..=12).contains(&number.len());
        is_valid.then(|| format!("CVE-{year}-{number}"))
    })
}

/// Returns the CVEs that are first named after the installed source version, ordered by id.
pub fn fixes_since(changelog: &str, installed: &str) -> Vec<ChangelogFix> {
    // Each list item with the version and the urgency of its entry. Entries are ordered from new to old.
    let mut items: Vec<(&str, String, String)> = Vec::new();
    let mut entry: Option<(&str, String)> = None;
    for line in changelog.lines() {
        let next = header(line);
        let bullet = ["* ", "+ ", "- "].iter().find_map(|bullet| line.trim_start().strip_prefix(bullet));
        let starts_item = next.is_some() || bullet.is_some();
        let text = if next.is_some() || line.starts_with(" -- ") { "" } else { bullet.unwrap_or(line) };
        if let Some((version, urgency)) = next {
            // A backport, as `1.2-1~deb12u1`, has the changes of the higher version whose entry stands below its own.
            let later = entry.map(|(later, _)| later).filter(|later| compare_versions(later, version).is_lt());
            entry = Some((later.unwrap_or(version), urgency));
        }
        if let Some((version, urgency)) = entry.as_ref().filter(|_| starts_item) {
            items.push((version, urgency.clone(), String::new()));
        }
        if let Some((_, _, item)) = items.last_mut() {
            item.extend([" ", text]);
        }
    }
    let mut fixes = BTreeMap::new();
    for (version, urgency, text) in &items {
        let mut description = None;
        for id in cve_ids(text) {
            if compare_versions(version, installed).is_le() {
                // A newer entry only refers to it, as for a regression of the fix.
                fixes.remove(&id);
            } else if fixes.get(&id).is_none_or(|fix: &ChangelogFix| fix.fixed_version != *version) {
                let description = description.get_or_insert_with(|| shorten(text, DESCRIPTION_BYTES_MAX)).clone();
                let (fixed_version, urgency) = ((*version).to_owned(), urgency.clone());
                fixes.insert(id.clone(), ChangelogFix { id, fixed_version, urgency, description });
            }
        }
    }
    fixes.into_values().collect()
}
