//! `breakwater env`.

use super::RegionArgs;
use super::identity::IdentityArgs;
use super::output::print;
use crate::environment::{ClientEnvironment, ClientIdentity, PROFILE_VARIABLES, Scheme};
use anyhow::{Result, ensure};
use clap::{Args, ValueEnum};

#[derive(Args)]
pub struct Env {
    #[command(flatten)]
    identity: IdentityArgs,
    /// Print the access key itself instead of the profile's name, for programs that read no profile.
    #[arg(long)]
    keys: bool,
    /// Print plain HTTP endpoints, for programs that can't be given the region's CA certificate.
    #[arg(long)]
    http: bool,
    /// The syntax of the output.
    #[arg(long, value_enum, default_value_t = Format::Shell)]
    format: Format,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    /// Commands for `eval` in a POSIX shell.
    Shell,
    /// A .env file, with quotes where a value needs them.
    Dotenv,
    /// NAME=VALUE without quotes, for $GITHUB_ENV and `docker run --env-file`.
    Github,
}

impl Env {
    pub fn run(&self, args: &RegionArgs) -> Result<()> {
        let region = args.existing()?;
        let profile = self.identity.profile(&region)?;
        let identity = match self.keys {
            true => ClientIdentity::Key(self.identity.credentials(&region)?),
            false => ClientIdentity::Profile(profile.clone()),
        };
        let environment = region.client_environment(identity, if self.http { Scheme::Http } else { Scheme::Https });
        let lines = match self.format {
            Format::Shell => shell_lines(&environment),
            format => file_lines(&environment, format, &profile, |name| std::env::var_os(name).is_some())?,
        };
        Ok(print(&lines.join("\n"))?)
    }
}

fn shell_lines(environment: &ClientEnvironment) -> Vec<String> {
    let exports = environment.set.iter().map(|(name, value)| format!("export {name}={}", shell_quoted(value)));
    std::iter::once(format!("unset {}", environment.unset.join(" "))).chain(exports).collect()
}

fn shell_quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// A file can't unset a variable, so it empties those that are set now. An empty profile name is an error for botocore.
fn file_lines(
    environment: &ClientEnvironment,
    format: Format,
    profile: &str,
    is_set: impl Fn(&str) -> bool,
) -> Result<Vec<String>> {
    let replaced = environment.unset.iter().map(String::as_str).filter(|name| is_set(name));
    let replaced = replaced.map(|name| (name, if PROFILE_VARIABLES.contains(&name) { profile } else { "" }));
    let assigned = environment.set.iter().map(|(name, value)| (*name, value.as_str()));
    replaced.chain(assigned).map(|(name, value)| file_line(format, name, value)).collect()
}

fn file_line(format: Format, name: &str, value: &str) -> Result<String> {
    ensure!(!value.contains(['\n', '\r']), "the value of {name} has a line break: use --format shell");
    if format == Format::Github || value.chars().all(|c| c.is_ascii_alphanumeric() || "/:._-+,=@".contains(c)) {
        return Ok(format!("{name}={value}"));
    }
    // The readers of .env files agree on single quotes, but not on escapes or substitutions within them.
    let is_portable = !value.contains(['\'', '\\']) && !value.contains("${");
    ensure!(is_portable, "the value of {name} has characters that a .env file can't hold: use --format shell");
    Ok(format!("{name}='{value}'"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_reads_a_quoted_value_unchanged() {
        let path = "/home/o'hara/my $HOME `files`/ca.pem";
        let script = format!("printf %s {}", shell_quoted(path));
        assert_eq!(std::process::Command::new("sh").args(["-c", &script]).output().unwrap().stdout, path.as_bytes());
    }

    #[test]
    fn a_file_overrides_the_variables_that_it_cannot_unset() {
        let environment = ClientEnvironment {
            unset: ["AWS_PROFILE", "AWS_ROLE_ARN", "AWS_SESSION_TOKEN"].map(str::to_owned).into(),
            set: vec![("AWS_CA_BUNDLE", "/my #1/ca.pem".to_owned())],
        };
        let lines = |format| file_lines(&environment, format, "second", |name| name != "AWS_ROLE_ARN").unwrap();
        assert_eq!(lines(Format::Github), ["AWS_PROFILE=second", "AWS_SESSION_TOKEN=", "AWS_CA_BUNDLE=/my #1/ca.pem"]);
        assert_eq!(lines(Format::Dotenv)[2], "AWS_CA_BUNDLE='/my #1/ca.pem'");
    }

    #[test]
    fn a_value_that_a_file_cannot_hold_is_refused_without_showing_it() {
        for (format, value) in
            [(Format::Github, "hidden\nPATH=x"), (Format::Dotenv, "hidden'"), (Format::Dotenv, "${hidden}")]
        {
            let error = file_line(format, "AWS_SECRET_ACCESS_KEY", value).unwrap_err().to_string();
            assert!(error.contains("AWS_SECRET_ACCESS_KEY") && !error.contains("hidden"), "{error}");
        }
    }
}
