//! `breakwater check`: what a template, a CDK assembly or a Terraform plan needs that a region lacks or only records.
//!
//! It knows what the coverage table is written from: the services' lists of operations, and their descriptions of
//! resource types. So a new operation or stack type needs no change here.
//!
//! This crate must not: call a region, or print a value that may be a secret.
//!
//! Start reading at [`main`], then `requests`, which templates and plans share.

mod assembly;
mod files;
mod json;
mod report;
mod requests;
mod stack_resources;
mod templates;
mod terraform;

use anyhow::{Context, Result, bail, ensure};
use breakwater_aws::coverage::Covered;
use breakwater_types::{AccountId, Region, Scope};
use report::Report;
use requests::Services;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::Write;
use std::path::Path;
use std::process::ExitCode;
use templates::TemplateChecker;

/// The account that templates see. It is that of a new region.
const ACCOUNT: &str = "111122223333";

/// `arguments` come from the launcher: `json` or `text`, the Region, the path, and `NAME=VALUE` for each parameter. The
/// services' descriptions must be installed.
#[must_use]
pub fn main(services: Vec<&'static dyn Covered>, arguments: &[OsString]) -> ExitCode {
    let [format, region, path, parameters @ ..] = arguments else {
        eprintln!("control-node: run `breakwater check` instead");
        return ExitCode::from(2);
    };
    match check(&Services(services), &region.to_string_lossy(), Path::new(path), parameters) {
        Ok(report) => {
            let text = if format == "json" { report.to_json() } else { report.to_text() };
            // A closed pipe doesn't change the result.
            let _ = writeln!(std::io::stdout(), "{text}");
            ExitCode::from(u8::from(report.is_blocked()))
        }
        Err(e) => {
            eprintln!("breakwater: {e:#}");
            ExitCode::from(2)
        }
    }
}

fn check(services: &Services, region: &str, path: &Path, parameters: &[OsString]) -> Result<Report> {
    let parameters = parse_parameters(parameters)?;
    let scope = Scope::new(AccountId::new(ACCOUNT)?, Region::new(region)?);
    let mut checker = TemplateChecker::new(services, scope);
    if path.is_dir() {
        ensure!(parameters.is_empty(), "--parameter applies only to a single template");
        assembly::check(&mut checker, path)?;
        return Ok(checker.report);
    }
    let text = files::read_text(path)?;
    match json::members(&text, ["format_version", "planned_values", "terraform_version", "resource_changes"]) {
        [Some(_), Some(_), _, changes] => {
            ensure!(parameters.is_empty(), "--parameter applies only to a template");
            terraform::check(services, changes.unwrap_or_default())
        }
        [Some(_), ..] | [_, _, Some(_), _] => bail!("{}", terraform::NOT_A_PLAN),
        _ => {
            checker.check_file(path, &text, &parameters)?;
            Ok(checker.report)
        }
    }
}

fn parse_parameters(arguments: &[OsString]) -> Result<BTreeMap<String, String>> {
    let parse = |argument: &OsString| {
        let (name, value) = argument.to_str()?.split_once('=')?;
        Some((name.to_owned(), value.to_owned()))
    };
    arguments.iter().map(parse).collect::<Option<_>>().context("--parameter takes NAME=VALUE")
}
