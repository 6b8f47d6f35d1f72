//! Queries apt for the versions that the package sources offer. Errors are messages for the user.

use super::dpkg;
use breakwater_commands_contract::inventory::Package;
use std::collections::{HashMap, HashSet};
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;
use tokio::time::Instant;

const QUERY_TIMEOUT: Duration = Duration::from_secs(600);
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(500);

/// An installed package, and what the sources offer for it.
#[derive(Clone, Debug)]
pub struct Installed {
    pub package: Package,
    pub is_configured: bool,
    /// Whether a security source offers the installed version.
    pub is_security: bool,
    pub update: Option<Update>,
}

#[derive(Clone, Debug)]
pub struct Update {
    /// The version that apt would upgrade to.
    pub candidate: Package,
    /// Whether a security source offers the candidate.
    pub is_security: bool,
}

/// A command of apt or dpkg that asks no questions and prints English.
pub fn command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.stdin(Stdio::null()).current_dir("/").envs([
        ("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"),
        ("LC_ALL", "C"),
        ("DEBIAN_FRONTEND", "noninteractive"),
        ("APT_LISTCHANGES_FRONTEND", "none"),
        ("UCF_FORCE_CONFFOLD", "1"),
    ]);
    command
}

/// Returns the standard output of a command that is safe to kill.
pub async fn query(command: &mut Command) -> Result<String, String> {
    let program = command.as_std().get_program().to_string_lossy().into_owned();
    let output = match tokio::time::timeout(QUERY_TIMEOUT, command.kill_on_drop(true).output()).await {
        Ok(Ok(output)) => output,
        Ok(Err(error)) => return Err(format!("failed to run {program}: {error}")),
        Err(_) => return Err(format!("{program} timed out")),
    };
    let (stdout, stderr) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    if output.status.success() {
        return Ok(stdout.into_owned());
    }
    // apt explains unmet dependencies on its standard output.
    let unmet = stdout.find("The following packages have unmet").map_or("", |start| &stdout[start..]);
    Err(format!("{program} failed ({}): {unmet}{}", output.status, stderr.trim()))
}

/// Refreshes the package lists. It fails if any source is unreachable, since old lists would hide updates.
pub async fn update() -> Result<(), String> {
    let deadline = Instant::now() + QUERY_TIMEOUT;
    loop {
        match query(command("apt-get").args(["update", "-q", "-o", "APT::Update::Error-Mode=any"])).await {
            // apt has no option to wait for the lock of its lists.
            Err(error) if error.contains("Could not get lock") && Instant::now() < deadline => {
                tokio::time::sleep(LOCK_RETRY_DELAY).await;
            }
            result => return result.map(drop),
        }
    }
}

/// Lists all installed packages with their updates in the current package lists, even if they are held.
pub async fn scan() -> Result<Vec<Installed>, String> {
    let installed =
        dpkg::installed().await.map_err(|error| format!("failed to read {}: {error}", dpkg::STATUS_FILE))?;
    let sources = query(command("apt-cache").arg("policy")).await?;
    let names = installed.iter().map(|paragraph| qualified_name(&paragraph.package));
    let tables = query(command("apt-cache").args(["policy", "--"]).args(names)).await?;
    let policies = parse_policies(&tables, &security_sources(&sources));
    // apt leaves out the architecture of native packages.
    let policy_of =
        |package: &Package| policies.get(&*qualified_name(package)).or_else(|| policies.get(&*package.name));
    let upgrades = installed.iter().filter_map(|dpkg::Paragraph { package, .. }| {
        Some(format!("{}={}", qualified_name(package), policy_of(package)?.upgrade()?))
    });
    let candidates = show(upgrades.collect()).await?;
    let describe = |paragraph: dpkg::Paragraph| {
        let (is_configured, package) = (paragraph.is_configured(), paragraph.package);
        let policy = policy_of(&package);
        let is_security = |version: &str| policy.is_some_and(|policy| policy.security_versions.contains(&version));
        let update = policy.and_then(Policy::upgrade).and_then(|version| {
            let same_version = candidates.iter().filter(|c| c.name == package.name && c.version == version);
            // A package may change between `all` and the native architecture.
            let candidate = same_version.max_by_key(|c| c.architecture == package.architecture)?.clone();
            Some(Update { candidate, is_security: is_security(version) })
        });
        Installed { is_security: is_security(&package.version), package, is_configured, update }
    };
    Ok(installed.into_iter().map(describe).collect())
}

fn qualified_name(package: &Package) -> String {
    format!("{}:{}", package.name, package.architecture)
}

async fn show(versions: Vec<String>) -> Result<Vec<Package>, String> {
    if versions.is_empty() {
        return Ok(Vec::new());
    }
    let text = query(command("apt-cache").args(["show", "--"]).args(versions)).await?;
    let paragraphs = dpkg::parse(text.as_bytes()).map_err(|error| error.to_string())?;
    Ok(paragraphs.into_iter().map(|paragraph| paragraph.package).collect())
}

/// Returns the description in a line such as `500 http://host/debian bookworm/main amd64 Packages`.
fn after_priority(line: &str) -> Option<&str> {
    let (priority, description) = line.trim().split_once(' ')?;
    priority.parse::<i32>().is_ok().then_some(description)
}

/// Reads the output of `apt-cache policy` without arguments.
fn security_sources(text: &str) -> HashSet<&str> {
    let is_security = |field: &str| match field.split_once('=') {
        Some(("l", label)) => label == "Debian-Security",
        Some(("a" | "n", suite)) => suite.ends_with("-security"),
        _ => false,
    };
    let sources = text.lines().zip(text.lines().skip(1)).filter_map(|(source, next)| {
        let release = next.trim().strip_prefix("release ")?;
        after_priority(source).filter(|_| release.split(',').any(is_security))
    });
    sources.collect()
}

#[derive(Debug, Default, PartialEq, Eq)]
struct Policy<'t> {
    installed: &'t str,
    candidate: &'t str,
    /// Newest first.
    versions: Vec<&'t str>,
    security_versions: Vec<&'t str>,
}

impl<'t> Policy<'t> {
    /// A pin can make an older version the candidate, which is no update.
    fn upgrade(&self) -> Option<&'t str> {
        let rank = |version| self.versions.iter().position(|listed| *listed == version);
        (rank(self.candidate)? < rank(self.installed)?).then_some(self.candidate)
    }
}

/// Reads the output of `apt-cache policy NAME…`. Indentation distinguishes a version from its sources.
fn parse_policies<'t>(text: &'t str, security_sources: &HashSet<&str>) -> HashMap<&'t str, Policy<'t>> {
    let mut policies: Vec<(&str, Policy)> = Vec::new();
    for line in text.lines() {
        if let Some(name) = line.strip_suffix(':').filter(|name| !name.starts_with(' ')) {
            policies.push((name, Policy::default()));
        }
        let Some((_, policy)) = policies.last_mut() else { continue };
        if let Some(version) = line.strip_prefix("  Installed: ") {
            policy.installed = version;
        } else if let Some(version) = line.strip_prefix("  Candidate: ") {
            policy.candidate = version;
        } else if line.starts_with("      ") {
            if after_priority(line).is_some_and(|source| security_sources.contains(source)) {
                policy.security_versions.extend(policy.versions.last());
            }
        } else if let Some(entry) = line.strip_prefix(" *** ").or_else(|| line.strip_prefix("     ")) {
            policy.versions.extend(entry.split(' ').next());
        }
    }
    policies.into_iter().collect()
}

/// A target of `tests/fuzz`, for dpkg's database and apt's output, which repeat what packages and mirrors contain.
pub fn fuzz_apt(data: &[u8]) {
    let paragraphs = super::dpkg::parse(data).expect("it is in memory");
    assert!(paragraphs.iter().all(|one| !one.package.source.is_empty() && !one.package.source_version.is_empty()));
    let text = String::from_utf8_lossy(data);
    for policy in parse_policies(&text, &security_sources(&text)).values() {
        assert!(policy.upgrade().is_none_or(|version| version != policy.installed));
    }
    // They become arguments of apt.
    assert!(super::advisories::parse_upgradable(&text).iter().all(|name| !name.contains(char::is_whitespace)));
    super::advisories::group_by_source(&text, &text);
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCES: &str = "Package files:
 100 /var/lib/dpkg/status
     release a=now
 500 file:/srv/fixes ./ Packages
     release l=Debian-Security,c=
 500 http://mirror/ubuntu noble-security/main amd64 Packages
     release v=24.04,o=Ubuntu,a=noble-security,n=noble,l=Ubuntu,c=main,b=amd64
     origin mirror
 500 http://mirror/debian-security bookworm/main amd64 Packages
     release o=Debian,a=stable,n=bookworm,l=Debian,c=main,b=amd64
Pinned packages:
";

    const TABLES: &str = "libc6:i386:
  Installed: 2.36-8
  Candidate: 2.36-10
  Version table:
     2.36-10 500
        500 http://mirror/debian-security bookworm/main amd64 Packages
        500 file:/srv/fixes ./ Packages
     2.36-9 -1
        500 http://mirror/debian-security bookworm/main amd64 Packages
 *** 2.36-8 100
        100 /var/lib/dpkg/status
pinned:
  Installed: 2
  Candidate: 1
  Version table:
 *** 2 100
        100 /var/lib/dpkg/status
     1 1001
       1001 file:/srv/fixes ./ Packages
";

    #[test]
    fn the_release_file_decides_what_a_security_source_is() {
        let expected = ["file:/srv/fixes ./ Packages", "http://mirror/ubuntu noble-security/main amd64 Packages"];
        assert_eq!(security_sources(SOURCES), HashSet::from(expected));
    }

    #[test]
    fn only_a_newer_candidate_is_an_update() {
        let policies = parse_policies(TABLES, &security_sources(SOURCES));
        let (libc, pinned) = (&policies["libc6:i386"], &policies["pinned"]);
        assert_eq!((libc.upgrade(), &libc.security_versions[..]), (Some("2.36-10"), &["2.36-10"][..]));
        assert_eq!((pinned.upgrade(), &pinned.security_versions[..]), (None, &["1"][..]));
    }

    #[test]
    fn truncated_output_invents_no_update() {
        for length in 0..TABLES.len() {
            for (name, policy) in parse_policies(&TABLES[..length], &HashSet::new()) {
                assert!(policy.upgrade().is_none_or(|version| (name, version) == ("libc6:i386", "2.36-10")));
            }
        }
    }
}
