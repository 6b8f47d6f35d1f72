//! Reads the changelogs of pending updates, and reports the vulnerabilities that they fix.
//!
//! apt runs with package lists and a cache of its own, and without locks or hooks, so it never disturbs the user's apt.

use crate::commands::link::Link;
use anyhow::{Context, Result, bail};
use breakwater_advisories::{fixes_since, is_identifier, shorten};
use breakwater_commands_contract::AgentRequest;
use breakwater_commands_contract::inventory::{Advisories, Fix, InventoryRequest};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::{Duration, SystemTime};
use tokio::process::Command;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const DIRECTORY: &str = "/var/cache/breakwater-advisories";
const SCAN_INTERVAL: Duration = Duration::from_secs(12 * 3_600);
/// It doubles with each failure in a row.
const RETRY_DELAY: Duration = Duration::from_secs(30);
const REPORT_RETRY_DELAY: Duration = Duration::from_secs(2);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(600);
/// A change of one of these starts a scan.
const WATCHED: &[&str] = &["/var/lib/apt/lists", "/etc/apt/sources.list", "/etc/apt/sources.list.d"];
/// A package's documentation may be a link to that of another package of its source.
const DOWNLOADS_PER_SOURCE_MAX: usize = 4;
const FIXES_MAX: usize = 2_000;
const PROBLEM_BYTES_MAX: usize = 500;

/// Prints the start of the changelog named `$2` in the package `$1`, or nothing.
const EXTRACT: &str =
    r#"dpkg-deb --fsys-tarfile "$1" | tar -xO --wildcards "*usr/share/doc/*/$2" | gzip -dcf | head -c 524288"#;

/// A source package's name, its installed version and the offered one.
type Update = (String, String, String);

/// A binary package of an update.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub struct Download {
    size_bytes: u64,
    /// As `libpq5:amd64=15.20-0+deb12u1`.
    specifier: String,
}

/// Runs as long as the agent does.
pub async fn run(link: Link, mut wants: watch::Receiver<bool>, mut inventory_changed: watch::Receiver<()>) {
    let (mut cache, mut reported, mut failures) = (BTreeMap::new(), None, 0);
    while wants.wait_for(|wants| *wants).await.is_ok() {
        inventory_changed.mark_unchanged();
        let modified = modification_times();
        let advisories = scan(&mut cache).await;
        failures = if advisories.problem.is_some() { (failures + 1).min(16) } else { 0 };
        if reported.as_ref() != Some(&advisories) {
            reported = report(&link, advisories).await;
        }
        let delay =
            if failures == 0 { SCAN_INTERVAL } else { (RETRY_DELAY * (1 << (failures - 1))).min(SCAN_INTERVAL) };
        let due = Instant::now() + delay;
        while Instant::now() < due && modification_times() == modified {
            tokio::select! {
                () = sleep(POLL_INTERVAL) => {}
                Ok(()) = inventory_changed.changed() => break,
                _ = async { wants.wait_for(|wants| !*wants).await.is_ok() } => {
                    reported = None;
                    break;
                }
            }
        }
    }
}

fn modification_times() -> Vec<Option<SystemTime>> {
    let sources = fs::read_dir("/etc/apt/sources.list.d").into_iter().flatten().flatten().map(|entry| entry.path());
    let paths = WATCHED.iter().map(PathBuf::from).chain(sources);
    paths.map(|path| fs::metadata(path).and_then(|metadata| metadata.modified()).ok()).collect()
}

/// Returns the advisories if they were stored.
async fn report(link: &Link, advisories: Advisories) -> Option<Advisories> {
    if let Some(error) = &advisories.problem {
        tracing::warn!(error, "failed to read the changelogs of updates, will retry");
    }
    loop {
        match link.call::<()>(AgentRequest::Inventory(InventoryRequest::Advisories(advisories.clone()))).await {
            Ok(()) => return Some(advisories),
            Err(failure) if failure.is_retryable => sleep(REPORT_RETRY_DELAY).await,
            Err(error) => {
                tracing::warn!(%error, "failed to report advisories, will retry after the next scan");
                return None;
            }
        }
    }
}

/// `cache` has the fixes of the updates that were pending in the previous scan.
async fn scan(cache: &mut BTreeMap<Update, Vec<Fix>>) -> Advisories {
    let mut problem = None;
    if let Err(error) = update_cache(cache, &mut problem).await {
        problem.get_or_insert(error);
    }
    let count: usize = cache.values().map(Vec::len).sum();
    let problem = problem.map(|error| shorten(&format!("{error:#}"), PROBLEM_BYTES_MAX));
    let problem =
        problem.or_else(|| (count > FIXES_MAX).then(|| format!("the updates fix more than {FIXES_MAX} CVEs")));
    Advisories { fixes: cache.values().flatten().take(FIXES_MAX).cloned().collect(), problem }
}

/// Continues after a source or a download has failed, and stores the first such error in `problem`.
async fn update_cache(cache: &mut BTreeMap<Update, Vec<Fix>>, problem: &mut Option<anyhow::Error>) -> Result<()> {
    let apt = PrivateApt::prepare().context("failed to create apt's directory")?;
    *problem = apt.run("apt-get", &["update", "-qq"]).await.err();
    let updates = apt.pending_updates().await?;
    cache.retain(|update, _| problem.is_some() || updates.contains_key(update));
    for (update, downloads) in updates {
        if cache.contains_key(&update) {
            continue;
        }
        match apt.changelog(downloads).await {
            Ok(changelog) => {
                let fixes = fixes_since(&changelog, &update.1).into_iter().map(|fix| Fix {
                    source: update.0.clone(),
                    fixed_version: fix.fixed_version,
                    vulnerability_id: fix.id,
                    urgency: fix.urgency,
                    description: fix.description,
                });
                let fixes = fixes.collect();
                cache.insert(update, fixes);
            }
            Err(error) => drop(problem.get_or_insert(error)),
        }
    }
    Ok(())
}

struct PrivateApt {
    directory: PathBuf,
}

impl PrivateApt {
    fn prepare() -> Result<PrivateApt> {
        let directory = PathBuf::from(DIRECTORY);
        for name in ["lists/partial", "archives/partial"] {
            fs::create_dir_all(directory.join(name))?;
        }
        // Hooks may clean the user's cache of packages, or start services that take apt's locks.
        let settings = format!(
            "Dir::State::lists \"{DIRECTORY}/lists\";\nDir::Cache \"{DIRECTORY}\";\nDir::Cache::archives \"archives\";\n\
             Dir::Cache::pkgcache \"pkgcache.bin\";\nDir::Cache::srcpkgcache \"\";\nDebug::NoLocking \"true\";\n\
             Acquire::Languages \"none\";\nAcquire::Retries \"1\";\nAPT::Update::Error-Mode \"any\";\n\
             #clear APT::Update::Pre-Invoke;\n#clear APT::Update::Post-Invoke;\n\
             #clear APT::Update::Post-Invoke-Success;\n#clear APT::Update::Post-Invoke-Stats;\n"
        );
        fs::write(directory.join("apt.conf"), settings)?;
        Ok(PrivateApt { directory })
    }

    async fn run(&self, program: &str, args: &[&str]) -> Result<String> {
        self.run_in(&self.directory, program, args).await
    }

    async fn run_in(&self, directory: &Path, program: &str, args: &[&str]) -> Result<String> {
        let settings = self.directory.join("apt.conf");
        output(directory, program, &[&["-c", &settings.to_string_lossy()], args].concat()).await
    }

    /// Includes the updates of held packages, which an upgrade would skip.
    async fn pending_updates(&self) -> Result<BTreeMap<Update, Vec<Download>>> {
        let specifiers = parse_upgradable(&self.run("apt", &["list", "--upgradable"]).await?);
        if specifiers.is_empty() {
            return Ok(BTreeMap::new());
        }
        let args: Vec<&str> = ["show", "--"].into_iter().chain(specifiers.iter().map(String::as_str)).collect();
        let offered = self.run("apt-cache", &args).await?;
        let format = "${Package}:${Architecture} ${source:Package} ${source:Version}\\n";
        Ok(group_by_source(&offered, &output(&self.directory, "dpkg-query", &["-W", "-f", format]).await?))
    }

    /// Downloads the smallest packages until one has a changelog. It is empty if none has.
    async fn changelog(&self, mut downloads: Vec<Download>) -> Result<String> {
        downloads.sort();
        downloads.dedup();
        for download in downloads.iter().take(DOWNLOADS_PER_SOURCE_MAX) {
            let directory = self.directory.join("download");
            // The directory is left over if the agent was stopped during a download.
            let _ = fs::remove_dir_all(&directory);
            fs::create_dir_all(&directory)?;
            let changelog = self.download_changelog(&directory, download).await;
            fs::remove_dir_all(&directory)?;
            if !changelog.as_ref().is_ok_and(String::is_empty) {
                return changelog;
            }
        }
        Ok(String::new())
    }

    async fn download_changelog(&self, directory: &Path, download: &Download) -> Result<String> {
        // apt downloads as the unprivileged owner of `partial` only if that user can write to the directory.
        std::os::unix::fs::chown(directory, Some(fs::metadata(self.directory.join("lists/partial"))?.uid()), None)?;
        self.run_in(directory, "apt-get", &["download", "-qq", "--", &download.specifier]).await?;
        let file = fs::read_dir(directory)?.next().context("apt-get downloaded no file")??.path();
        // A native package has only the second file.
        for name in ["changelog.Debian.gz", "changelog.gz"] {
            let changelog = output(directory, "sh", &["-c", EXTRACT, "sh", &file.to_string_lossy(), name]).await?;
            if !changelog.is_empty() {
                return Ok(changelog);
            }
        }
        Ok(String::new())
    }
}

/// Runs a program at the lowest priority, and returns its standard output.
async fn output(directory: &Path, program: &str, args: &[&str]) -> Result<String> {
    let mut command = Command::new("nice");
    command.args(["-n", "19", program]).args(args).current_dir(directory).env("LC_ALL", "C");
    let running = command.stdin(Stdio::null()).kill_on_drop(true).output();
    let result =
        tokio::time::timeout(COMMAND_TIMEOUT, running).await.with_context(|| format!("{program} timed out"))?;
    let output = result.with_context(|| format!("failed to run {program}"))?;
    if !output.status.success() {
        bail!("{program} failed: {}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Reads lines like `libpq5/stable-security 15.20-0+deb12u1 amd64 [upgradable from: 15.18-0+deb12u1]`.
pub fn parse_upgradable(listing: &str) -> Vec<String> {
    let specifier = |line: &str| {
        let (before, _) = line.split_once(" [upgradable from")?;
        let mut words = before.rsplit(' ');
        let (architecture, version, name) = (words.next()?, words.next()?, before.split('/').next()?);
        [name, architecture, version].into_iter().all(is_identifier).then(|| format!("{name}:{architecture}={version}"))
    };
    listing.lines().filter_map(specifier).collect()
}

/// `offered` has the paragraphs of `apt-cache show`. `installed` has a line with the name, source and source version of
/// each package.
pub fn group_by_source(offered: &str, installed: &str) -> BTreeMap<Update, Vec<Download>> {
    let installed: BTreeMap<&str, &str> = installed.lines().filter_map(|line| line.split_once(' ')).collect();
    let parse = |paragraph: &str| {
        let field = |name: &str| paragraph.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
        let (name, version) = (format!("{}:{}", field("Package")?, field("Architecture")?), field("Version")?);
        let (source, installed_version) = installed.get(name.as_str())?.split_once(' ')?;
        // `Source` has a version in parentheses only if it differs from the package's.
        let source_version = field("Source").and_then(|source| source.split_once(" (")?.1.strip_suffix(')'));
        let update = (source.to_owned(), installed_version.to_owned(), source_version.unwrap_or(version).to_owned());
        Some((update, Download { size_bytes: field("Size")?.parse().ok()?, specifier: format!("{name}={version}") }))
    };
    let mut updates: BTreeMap<Update, Vec<Download>> = BTreeMap::new();
    for (update, download) in offered.split("\n\n").filter_map(parse) {
        updates.entry(update).or_default().push(download);
    }
    updates
}
