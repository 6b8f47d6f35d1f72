//! `breakwater trail-files`.

use super::RegionArgs;
use super::output::{print, say};
use crate::Region;
use anyhow::{Result, bail};
use clap::Subcommand;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

#[derive(Subcommand)]
pub enum TrailFiles {
    /// Lists files: creation time, size, path.
    List {
        /// BUCKET or BUCKET/PREFIX. All files if omitted.
        #[arg(default_value = "", hide_default_value = true)]
        prefix: String,
    },
    /// Copies files to a folder, each with its metadata beside it.
    Copy {
        /// BUCKET or BUCKET/PREFIX.
        prefix: String,
        folder: PathBuf,
    },
    /// Validates digests, their chain, and the log files that they name, as `aws cloudtrail validate-logs` does. Exits with 1
    /// if one is invalid, or if there are none.
    Validate {
        /// Buckets, or folders written by copy. If a name matches both, the folder is used.
        #[arg(required = true, value_name = "BUCKET|FOLDER")]
        sources: Vec<String>,
    },
}

impl TrailFiles {
    pub fn run(&self, args: &RegionArgs) -> Result<ExitCode> {
        let region = args.existing()?;
        match self {
            TrailFiles::List { prefix } => list(&region, prefix)?,
            TrailFiles::Copy { prefix, folder } => copy(&region, prefix, folder)?,
            TrailFiles::Validate { sources } => {
                let mut valid = true;
                for source in sources {
                    valid &= validate(&region, source)?;
                }
                return Ok(if valid { ExitCode::SUCCESS } else { ExitCode::FAILURE });
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn list(region: &Region, prefix: &str) -> Result<()> {
    print("CREATED (ms since 1970)\tSIZE (bytes)\tBUCKET/OBJECT")?;
    for file in region.trail_files(prefix)? {
        print(&format!("{}\t{}\t{}", file.created_unix_ms, file.bytes, file.path))?;
    }
    Ok(())
}

fn copy(region: &Region, prefix: &str, folder: &Path) -> Result<()> {
    let copied = region.copy_trail_files(prefix, folder)?;
    if copied == 0 {
        let list = region.hints.command("trail-files list");
        bail!("there is nothing under {prefix:?}: {list} lists all files");
    }
    say(&format!("{copied} files copied"));
    Ok(())
}

/// Returns whether all files are valid.
fn validate(region: &Region, what: &str) -> Result<bool> {
    let is_folder = Path::new(what).is_dir();
    let report = if is_folder { region.validate_folder(Path::new(what))? } else { region.validate_bucket(what)? };
    // Output may fail: the exit status reports the result too.
    say(&format!("Validating the {} {what}", if is_folder { "folder" } else { "bucket" }));
    report.invalid.iter().chain(&report.summaries).for_each(|line| say(line));
    if report.summaries.is_empty() {
        say("No digests found: a trail created with --enable-log-file-validation delivers one every hour");
    }
    if report.unnamed > 0 {
        let files = if report.unnamed == 1 { "log file is" } else { "log files are" };
        say(&format!("{} {files} not yet covered by a valid digest, and can't be validated", report.unnamed));
    }
    Ok(report.is_valid())
}
