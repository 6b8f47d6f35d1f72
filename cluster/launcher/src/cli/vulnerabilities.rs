//! `breakwater vulnerabilities`.

use super::RegionArgs;
use super::output::{print, say};
use crate::Region;
use anyhow::{Context, Result};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_advisories::{Feed, Summary};
use breakwater_types::rfc3339;
use clap::Subcommand;
use serde::Deserialize;
use serde_json::{Value, json};
use std::path::PathBuf;

const NO_FEED: &str = "No vulnerability data is imported. Inspector reads the changelogs of pending updates.";

#[derive(Subcommand)]
pub enum Vulnerabilities {
    /// Imports Debian's tracker JSON or OSV records. They replace the data that was imported before.
    Import {
        /// JSON files, which may be gzipped, zip archives, or directories of JSON files.
        #[arg(required = true, value_name = "FILE")]
        files: Vec<PathBuf>,
    },
    /// Shows what is imported.
    Show,
    /// Removes the imported data, so that Inspector reads the changelogs of pending updates again.
    Remove,
}

#[derive(Deserialize)]
struct Manifest {
    imported_unix_ms: i64,
    summary: Summary,
}

impl Vulnerabilities {
    pub fn run(self, args: &RegionArgs) -> Result<()> {
        let region = args.existing()?;
        let manifest = match self {
            Vulnerabilities::Import { files } => import(&region, &files)?,
            Vulnerabilities::Show => call(&region, "show", &Value::Null)?,
            Vulnerabilities::Remove => call(&region, "remove", &Value::Null)?,
        };
        let Some(Manifest { imported_unix_ms, summary }) = serde_json::from_value(manifest)? else {
            return Ok(print(NO_FEED)?);
        };
        say(&format!(
            "Imported {} vulnerabilities at {}.\n",
            summary.vulnerabilities,
            rfc3339(imported_unix_ms / 1_000)
        ));
        say(&format!("  {:<24}ENTRIES", "RELEASE"));
        for (release, count) in &summary.releases {
            print(&format!("  {release:<24}{count}"))?;
        }
        Ok(())
    }
}

fn call(region: &Region, action: &str, request: &Value) -> Result<Value> {
    region.ask_control(&format!("/vulnerabilities/{action}"), &request.to_string())
}

fn import(region: &Region, files: &[PathBuf]) -> Result<Value> {
    let mut feed = Feed::default();
    for file in files {
        say(&format!("Reading {}.", file.display()));
        feed.read_path(file)?;
    }
    let (summary, chunks) = feed.into_chunks()?;
    let upload = || {
        let id = call(region, "begin", &Value::Null)?["id"].take();
        for (number, chunk) in chunks.iter().enumerate() {
            let packed = BASE64_STANDARD.encode(&chunk.packed);
            call(
                region,
                "add",
                &json!({"id": id, "number": number, "last_source": chunk.last_source, "packed": packed}),
            )?;
        }
        call(region, "finish", &json!({"id": id, "chunk_count": chunks.len(), "summary": summary}))
    };
    upload().context("failed to store the vulnerability data")
}
