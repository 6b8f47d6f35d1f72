//! The default location of regions' files.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// Overrides the folder of all regions when `--root` is not given.
pub const ROOT: &str = "BREAKWATER_ROOT";

/// Returns `BREAKWATER_ROOT`, or `breakwater` in the user's data folder, or None if the user has no home.
/// <https://specifications.freedesktop.org/basedir-spec/latest/>
pub fn default_root() -> Option<PathBuf> {
    root_of(|name| std::env::var_os(name).filter(|value| !value.is_empty()))
}

fn root_of(variable: impl Fn(&str) -> Option<OsString>) -> Option<PathBuf> {
    if let Some(root) = variable(ROOT) {
        return std::path::absolute(root).ok();
    }
    // The specification requires that relative paths are ignored.
    let data = variable("XDG_DATA_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let data = data.or_else(|| Some(Path::new(&variable("HOME")?).join(".local/share")))?;
    Some(data.join("breakwater"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn regions_are_in_the_users_data_folder() {
        let root = |variables: &[(&str, &str)]| {
            root_of(|name| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| OsString::from(value)))
        };
        let home = ("HOME", "/home/ann");
        let is = |path: &str| Some(PathBuf::from(path));
        assert_eq!(root(&[home]), is("/home/ann/.local/share/breakwater"));
        assert_eq!(root(&[home, ("XDG_DATA_HOME", "/data")]), is("/data/breakwater"));
        assert_eq!(root(&[home, ("XDG_DATA_HOME", "data")]), is("/home/ann/.local/share/breakwater"));
        assert_eq!(root(&[home, (ROOT, "/srv/regions")]), is("/srv/regions"));
        assert_eq!(root(&[]), None);
    }
}
