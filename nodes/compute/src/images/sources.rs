//! The machine's Debian mirrors and download settings, for building the base image.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

const DEBIAN_SUITES: &[&str] = &["bookworm", "trixie", "bullseye", "forky", "sid", "stable", "oldstable", "testing"];
const OPTIONS: &[&str] = &["acquire::http::", "acquire::https::", "acquire::check-", "acquire::forceipv"];
const PROXY_VARIABLES: &[&str] = &["http_proxy", "https_proxy", "no_proxy"];

fn output_of(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program).args(arguments).output();
    output.map(|output| String::from_utf8_lossy(&output.stdout).into_owned()).unwrap_or_default()
}

/// The variables that `base.sh` reads.
pub fn environment() -> Vec<(String, String)> {
    let targets = output_of("apt-get", &["indextargets", "--no-release-info", "--format", "$(REPO_URI) $(RELEASE)"]);
    let configuration = output_of("apt-config", &["dump"]);
    let is_copied = |line: &&str| OPTIONS.iter().any(|prefix| line.to_ascii_lowercase().starts_with(prefix));
    let own = [
        ("MIRROR", mirror(&targets, "").unwrap_or("http://deb.debian.org/debian").to_owned()),
        (
            "SECURITY_MIRROR",
            mirror(&targets, "-security").unwrap_or("http://deb.debian.org/debian-security").to_owned(),
        ),
        ("APT_OPTIONS", configuration.lines().filter(is_copied).collect::<Vec<_>>().join("\n")),
    ];
    let proxies = PROXY_VARIABLES.iter().filter_map(|name| Some((*name, std::env::var(name).ok()?)));
    own.into_iter().chain(proxies).map(|(name, value)| (name.to_owned(), value)).collect()
}

/// The parts of apt's `auth.conf` that the user may read.
pub fn credentials() -> Vec<u8> {
    let parts = fs::read_dir("/etc/apt/auth.conf.d").into_iter().flatten().flatten().map(|entry| entry.path());
    let paths = parts.filter(|path| path.extension().is_some_and(|extension| extension == "conf"));
    let files = [PathBuf::from("/etc/apt/auth.conf")].into_iter().chain(paths).filter_map(|path| fs::read(path).ok());
    files.collect::<Vec<_>>().join(&b'\n')
}

/// Each line is `URI SUITE`. Other vendors use Debian's suite names too, but only Debian also has `SUITE-updates` or
/// `SUITE-security`. Failing that, the first source with such a suite is taken, and its signature decides.
fn mirror<'a>(targets: &'a str, suffix: &str) -> Option<&'a str> {
    let with_suffix = |suffix: &str| {
        let is_debian = |suite: &str| suite.strip_suffix(suffix).is_some_and(|name| DEBIAN_SUITES.contains(&name));
        let sources = targets.lines().filter_map(|line| line.split_once(' '));
        sources.filter(|(_, suite)| is_debian(suite)).map(|(uri, _)| uri).collect::<Vec<_>>()
    };
    let (candidates, updated) = (with_suffix(suffix), with_suffix("-updates"));
    let is_certain = |uri: &&str| !suffix.is_empty() || updated.contains(uri);
    let is_debian_machine = || fs::read_to_string("/etc/os-release").is_ok_and(|text| text.contains("\nID=debian"));
    candidates.iter().copied().find(is_certain).or_else(|| candidates.first().copied().filter(|_| is_debian_machine()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mirror_is_debians_and_not_another_vendors() {
        let targets = "https://vendor.example/ bookworm\nhttp://mirror.example/debian/ bookworm\n\
                       http://mirror.example/debian/ bookworm-updates\nhttp://mirror.example/sec/ bookworm-security\n";
        assert_eq!(mirror(targets, ""), Some("http://mirror.example/debian/"));
        assert_eq!(mirror(targets, "-security"), Some("http://mirror.example/sec/"));
        assert_eq!(
            mirror("http://mirror.example/ubuntu/ noble\nhttp://mirror.example/ubuntu/ noble-updates", ""),
            None
        );
    }
}
