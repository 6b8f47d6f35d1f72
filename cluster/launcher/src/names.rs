//! Validates the names of regions and AWS profiles, and the length of a region's path.

use crate::Region;
use anyhow::{Result, bail};
use breakwater_types::NodeKind;

const CHARACTERS_MAX: usize = 64;

/// The name is used for a folder and for a section in AWS's config files, where a space or bracket would break it.
pub fn must_fit(what: &str, name: &str) -> Result<()> {
    let fits = |c: char| c.is_alphanumeric() || "-_.".contains(c);
    let begins = name.chars().next().is_some_and(|c| c.is_alphanumeric() || c == '_');
    if !begins || !name.chars().all(fits) || name.chars().count() > CHARACTERS_MAX {
        bail!(
            "{name:?} can't be the name of {what}: use letters, digits, \"-\", \"_\" and \".\", with a letter or a digit \
             first, {CHARACTERS_MAX} characters at most"
        );
    }
    Ok(())
}

/// The address of a Unix socket has 108 bytes, including the terminating NUL.
const SOCKET_PATH_BYTES_MAX: usize = 107;

/// Fails if the path of an admin socket would be too long.
pub fn sockets_must_fit(region: &Region) -> Result<()> {
    let sockets = region.hosts.iter().flat_map(|host| {
        let run = host.dir(&region.root).join("run");
        [host.kind, NodeKind::Agent].map(|kind| run.join(format!("{}.sock", kind.binary())).as_os_str().len())
    });
    let over = sockets.max().unwrap_or_default().saturating_sub(SOCKET_PATH_BYTES_MAX);
    if over > 0 {
        bail!(
            "the path {} is too long for the Unix sockets in it, by {over} bytes: choose a shorter --name, or another \
             folder with --root",
            region.root.display()
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_those_that_folders_and_profiles_can_have() {
        for good in ["breakwater", "own-14100", "a", "test_2.b", "_x", "9"] {
            assert!(must_fit("a region", good).is_ok(), "{good}");
        }
        for bad in ["", "a b", "../x", "a/b", "a]", "-a", ".", "..", ".a", "a\n", "a\"", &"a".repeat(65)] {
            assert!(must_fit("a region", bad).is_err(), "{bad}");
        }
    }
}
