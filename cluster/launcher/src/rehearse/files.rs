//! Writes the reports.

use anyhow::{Context, Result};
use breakwater_rehearsal_report::Report;
use std::fs;
use std::path::Path;

pub const TEXT: &str = "report.txt";
pub const JUNIT: &str = "junit.xml";
pub const HTML: &str = "report.html";

/// Replaces each file at once, so a browser can reload the page during the rehearsal.
pub fn write(folder: &Path, report: &Report) -> Result<()> {
    let write_all = || -> std::io::Result<()> {
        fs::create_dir_all(folder)?;
        for (name, content) in [(TEXT, report.text()), (JUNIT, report.junit()), (HTML, report.html())] {
            let partial = folder.join(format!(".{name}.partial"));
            fs::write(&partial, content)?;
            fs::rename(&partial, folder.join(name))?;
        }
        Ok(())
    };
    write_all().with_context(|| format!("failed to write the reports to {}", folder.display()))
}
