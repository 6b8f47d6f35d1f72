//! The AWS profile that `breakwater up` writes, beside those that are there.

use crate::signed_calls::Credentials;
use anyhow::{Context, Result};
use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

fn path_of(variable: &str, name: &str) -> Result<PathBuf> {
    match std::env::var_os(variable) {
        Some(path) => Ok(path.into()),
        None => {
            let home = std::env::var_os("HOME").context("HOME is not set")?;
            Ok(Path::new(&home).join(".aws").join(name))
        }
    }
}

/// A section of one of AWS's files: its header, and its lines.
type Section = (String, Vec<String>);

/// The text with the section replaced, or added at its end.
fn with_section(text: &str, (header, lines): &Section) -> String {
    let mut out = String::new();
    let mut inside = false;
    for line in text.lines() {
        if line.trim_start().starts_with('[') {
            inside = line.trim() == header;
        }
        if !inside {
            out.push_str(line);
            out.push('\n');
        }
    }
    if !out.is_empty() && !out.ends_with("\n\n") {
        out.push('\n');
    }
    out.push_str(header);
    out.push('\n');
    for line in lines {
        out.push_str(line);
        out.push('\n');
    }
    out
}

/// The text without the section.
fn without_section(text: &str, header: &str) -> String {
    let mut inside = false;
    let keep = |line: &&str| {
        if line.trim_start().starts_with('[') {
            inside = line.trim() == header;
        }
        !inside
    };
    text.lines().filter(keep).map(|line| format!("{line}\n")).collect()
}

fn rewrite(path: &Path, sections: &[Section]) -> Result<()> {
    write_file(path, |old| sections.iter().fold(old, |text, section| with_section(&text, section)))
}

/// Serializes changes of `path` until the returned file is dropped. The lock is on another file, since a rename replaces `path`.
fn lock(path: &Path) -> std::io::Result<fs::File> {
    if let Some(dir) = path.parent() {
        fs::create_dir_all(dir)?;
    }
    let path = path.with_extension("breakwater-lock");
    let file = fs::OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(path)?;
    file.lock()?;
    Ok(file)
}

fn write_file(path: &Path, change: impl FnOnce(String) -> String) -> Result<()> {
    let failed = || format!("can't write the AWS profile to {}", path.display());
    let _lock = lock(path).with_context(failed)?;
    let old = match fs::read_to_string(path) {
        Ok(text) => text,
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => String::new(),
        Err(e) => return Err(e).with_context(|| path.display().to_string()),
    };
    let new = change(old);
    let part = path.with_extension("breakwater-part");
    let write = || {
        let mut file = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&part)?;
        file.write_all(new.as_bytes())?;
        file.sync_all()?;
        fs::rename(&part, path)
    };
    write().with_context(failed)
}

/// Where a profile's clients find the region.
pub struct Endpoints {
    /// Of all services.
    pub all: String,
    /// The data nodes' own, which is there while no control node is.
    pub dynamodb: String,
}

/// Clients put the account's id before the host of S3 Control's endpoint, so that host must be a name. Many systems
/// resolve every name below `localhost`.
pub fn s3_control_endpoint(endpoint: &str) -> String {
    endpoint.replacen("://127.0.0.1:", "://localhost:", 1)
}

/// With as many attempts, a region that is down is reported after 7 seconds at most, and a change of leaders is survived:
/// botocore waits for up to 1, 2 and 4 seconds between them.
const ATTEMPTS_MAX: u32 = 4;

/// The sections of AWS's configuration file. SDKs know an endpoint for one service from a `services` section only.
/// <https://docs.aws.amazon.com/sdkref/latest/guide/feature-ss-endpoints.html>
fn configuration(name: &str, endpoints: &Endpoints, region: &str, ca_pem: &Path) -> [Section; 2] {
    let profile = vec![
        format!("region = {region}"),
        format!("endpoint_url = {}", endpoints.all),
        format!("services = {name}"),
        format!("ca_bundle = {}", ca_pem.display()),
        "retry_mode = standard".to_owned(),
        format!("max_attempts = {ATTEMPTS_MAX}"),
        // Some operations have a name of their own before the endpoint's, which an address can't have.
        "disable_host_prefix_injection = true".to_owned(),
        "output = json".to_owned(),
    ];
    let services = vec![
        "dynamodb =".to_owned(),
        format!("  endpoint_url = {}", endpoints.dynamodb),
        "s3_control =".to_owned(),
        format!("  endpoint_url = {}", s3_control_endpoint(&endpoints.all)),
    ];
    [(format!("[profile {name}]"), profile), (format!("[services {name}]"), services)]
}

/// Writes `[profile NAME]` with the endpoints, and its credentials.
pub fn write(
    name: &str,
    endpoints: &Endpoints,
    region: &str,
    ca_pem: &Path,
    access_key_id: &str,
    secret: &str,
) -> Result<()> {
    let key = vec![format!("aws_access_key_id = {access_key_id}"), format!("aws_secret_access_key = {secret}")];
    rewrite(&path_of("AWS_SHARED_CREDENTIALS_FILE", "credentials")?, &[(format!("[{name}]"), key)])?;
    rewrite(&path_of("AWS_CONFIG_FILE", "config")?, &configuration(name, endpoints, region, ca_pem))
}

/// Removes what [`write`] wrote.
pub fn remove(name: &str) -> Result<()> {
    write_file(&path_of("AWS_SHARED_CREDENTIALS_FILE", "credentials")?, |old| {
        without_section(&old, &format!("[{name}]"))
    })?;
    write_file(&path_of("AWS_CONFIG_FILE", "config")?, |old| {
        let old = without_section(&old, &format!("[profile {name}]"));
        without_section(&old, &format!("[services {name}]"))
    })
}

/// Returns the value of a setting in a section.
fn setting(text: &str, header: &str, name: &str) -> Option<String> {
    let lines = text.lines().map(str::trim).skip_while(|line| *line != header).skip(1);
    let mut settings = lines.take_while(|line| !line.starts_with('[')).filter_map(|line| line.split_once('='));
    settings.find(|(key, _)| key.trim().eq_ignore_ascii_case(name)).map(|(_, value)| value.trim().to_owned())
}

/// Returns the access key of a profile, if it has one.
pub fn credentials(name: &str) -> Option<Credentials> {
    let config_header = if name == "default" { "[default]".to_owned() } else { format!("[profile {name}]") };
    let files = [
        ("AWS_SHARED_CREDENTIALS_FILE", "credentials", format!("[{name}]")),
        ("AWS_CONFIG_FILE", "config", config_header),
    ];
    files.into_iter().find_map(|(variable, file, header)| {
        let text = fs::read_to_string(path_of(variable, file).ok()?).ok()?;
        credentials_in(&text, &header)
    })
}

/// Returns the access key in a section of one of AWS's files.
pub fn credentials_in(text: &str, header: &str) -> Option<Credentials> {
    Some(Credentials {
        access_key_id: setting(text, header, "aws_access_key_id")?,
        secret_access_key: setting(text, header, "aws_secret_access_key")?,
        session_token: setting(text, header, "aws_session_token"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn concurrent_writers_lose_no_profile() {
        let folder = std::env::temp_dir().join(format!("breakwater-profiles-{}", std::process::id()));
        let path = folder.join("config");
        std::thread::scope(|scope| {
            for n in 0..16 {
                let path = &path;
                scope.spawn(move || rewrite(path, &[(format!("[p{n}]"), vec![format!("n = {n}")])]).unwrap());
            }
        });
        let text = fs::read_to_string(&path).unwrap();
        assert!((0..16).all(|n| text.contains(&format!("[p{n}]\nn = {n}\n"))), "{text}");
        fs::remove_dir_all(folder).unwrap();
    }

    #[test]
    fn other_profiles_stay_and_ours_is_replaced() {
        let old = "[default]\na = 1\n\n[breakwater]\nold = 1\n\n[other]\nb = 2\n";
        let section = ("[breakwater]".to_owned(), vec!["new = 1".to_owned()]);
        let new = with_section(old, &section);
        assert_eq!(new, "[default]\na = 1\n\n[other]\nb = 2\n\n[breakwater]\nnew = 1\n");
        assert_eq!(with_section(&new, &section), new);
        assert_eq!(without_section(&new, "[breakwater]"), "[default]\na = 1\n\n[other]\nb = 2\n\n");
    }
}
