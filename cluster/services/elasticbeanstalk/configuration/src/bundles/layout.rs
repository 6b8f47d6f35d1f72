//! The paths in a bundle: none may leave the application's folder, and the application must be at the top.

use super::zip::Entry;
use crate::{ConfigurationError, invalid, printable};
use std::collections::BTreeMap;

const UNPACKED_BYTES_MAX: u64 = 2 << 30;
pub const PATH_BYTES_MAX: usize = 1_024;
const LINKS_MAX: usize = 10_000;
/// Linux's limit of links in one path.
const LINK_DEPTH_MAX: usize = 40;
/// The parts of paths that are visited to resolve all links.
const LINK_STEPS_MAX: usize = 500_000;

/// The files and links of a bundle, by their paths with slashes.
pub type Files = BTreeMap<String, Entry>;

fn is_absolute(path: &str) -> bool {
    matches!(path.as_bytes(), [b'/' | b'\\', ..] | [b'A'..=b'Z' | b'a'..=b'z', b':', b'/' | b'\\', ..])
}

/// Whether macOS or Windows added the file.
fn is_clutter(parts: &[&str]) -> bool {
    let is_added = |name: &&str| name.starts_with("._") || [".DS_Store", "Thumbs.db", "desktop.ini"].contains(name);
    parts.first() == Some(&"__MACOSX") || parts.last().is_some_and(is_added)
}

pub fn files(entries: Vec<Entry>) -> Result<Files, ConfigurationError> {
    if entries.iter().fold(0, |sum: u64, entry| sum.saturating_add(entry.unpacked_bytes)) > UNPACKED_BYTES_MAX {
        return invalid(format!("The source bundle has more than {UNPACKED_BYTES_MAX} bytes when it is unpacked."));
    }
    if entries.iter().filter(|entry| entry.is_link).count() > LINKS_MAX {
        return invalid(format!("The source bundle has more than {LINKS_MAX} symbolic links."));
    }
    let mut files = Files::new();
    for entry in entries {
        let refuse =
            |reason: &str| invalid(format!("The path '{}' in the source bundle {reason}.", printable(&entry.name)));
        if entry.name.len() > PATH_BYTES_MAX || entry.name.contains('\0') {
            return refuse("is too long or has a null character");
        }
        // Windows PowerShell writes backslashes.
        let parts: Vec<&str> = entry.name.split(['/', '\\']).filter(|part| !["", "."].contains(part)).collect();
        if is_absolute(&entry.name) || parts.contains(&"..") {
            return refuse("leaves the application's folder");
        }
        let is_folder = entry.name.ends_with(['/', '\\']) || parts.is_empty();
        if !entry.is_link && (is_folder || is_clutter(&parts)) {
            continue;
        }
        let path = parts.join("/");
        if path.is_empty() || files.get(&path).is_some_and(|other| other.is_link || entry.is_link) {
            return refuse("is a link and also another file");
        }
        files.insert(path, entry);
    }
    check_top(&files).map(|()| files)
}

fn check_top(files: &Files) -> Result<(), ConfigurationError> {
    let Some(first) = files.keys().next() else { return invalid("The source bundle has no files.") };
    let Some((folder, _)) = first.split_once('/') else { return Ok(()) };
    let prefix = format!("{folder}/");
    let has = |name: &str| files.contains_key(&format!("{prefix}{name}"));
    // An application may consist of one Python package, or only of `.ebextensions`.
    let is_package = has("__init__.py") && !["application.py", "requirements.txt", "Procfile"].into_iter().any(has);
    if folder.starts_with('.') || is_package || !files.keys().all(|path| path.starts_with(&prefix)) {
        return Ok(());
    }
    invalid(format!(
        "All files of the source bundle are in the folder '{}'. Zip the contents of the folder, not the folder itself.",
        printable(folder)
    ))
}

/// Follows each link as the kernel would, because a target that looks harmless can leave through another link.
pub fn check_links(files: &Files, targets: &BTreeMap<&str, String>) -> Result<(), ConfigurationError> {
    let mut steps = 0..LINK_STEPS_MAX;
    for link in targets.keys() {
        let refuse = |reason: &str| invalid(format!("The link '{}' in the source bundle {reason}.", printable(link)));
        let prefix = format!("{link}/");
        if files.range(prefix.clone()..).next().is_some_and(|(path, _)| path.starts_with(&prefix)) {
            return refuse("is also a folder");
        }
        let (mut pending, mut path, mut depth): (Vec<&str>, _, _) = (link.rsplit('/').collect(), String::new(), 0);
        while let Some(part) = pending.pop() {
            if steps.next().is_none() || depth > LINK_DEPTH_MAX || path.len() > 2 * PATH_BYTES_MAX {
                return refuse("leads through too many links");
            }
            let parent_length = path.len();
            match part {
                "" | "." => {}
                ".." if path.is_empty() => return refuse("leaves the application's folder"),
                ".." => path.truncate(path.rfind('/').unwrap_or_default()),
                _ => {
                    path.extend([if path.is_empty() { "" } else { "/" }, part]);
                    let Some(target) = targets.get(path.as_str()) else { continue };
                    if is_absolute(target) {
                        return refuse("leaves the application's folder");
                    }
                    path.truncate(parent_length);
                    pending.extend(target.rsplit('/'));
                    depth += 1;
                }
            }
        }
    }
    Ok(())
}
