//! The contents of a findings report.

use crate::findings::{Reader, parse_criteria};
use crate::prelude::*;
use breakwater_types::rfc3339;

pub const NO_FINDINGS: &str = "NoFindings";
/// A report is built in memory.
const REPORT_BYTES_MAX: usize = 64 << 20;

/// Each column's title, and the JSON pointer of its value in a finding.
const COLUMNS: &[(&str, &str)] = &[
    ("AWS Account Id", "/awsAccountId"),
    ("Severity", "/severity"),
    ("Fix Available", "/fixAvailable"),
    ("Finding Type", "/type"),
    ("Title", "/title"),
    ("Description", "/description"),
    ("Finding ARN", "/findingArn"),
    ("First Seen", "/firstObservedAt"),
    ("Last Seen", "/lastObservedAt"),
    ("Last Updated", "/updatedAt"),
    ("Resource ID", "/resources/0/id"),
    ("Region", "/resources/0/region"),
    ("Platform", "/resources/0/details/awsEc2Instance/platform"),
    ("Resource Type", "/resources/0/type"),
    ("Ami", "/resources/0/details/awsEc2Instance/imageId"),
    ("Inspector Score", "/inspectorScore"),
    ("Status", "/status"),
    ("Vulnerability Id", "/packageVulnerabilityDetails/vulnerabilityId"),
    ("Vendor Severity", "/packageVulnerabilityDetails/vendorSeverity"),
    ("Vendor Advisory", "/packageVulnerabilityDetails/sourceUrl"),
];
/// The columns that list a member of each vulnerable package.
const PACKAGE_COLUMNS: &[(&str, &str)] = &[
    ("Affected Packages", "name"),
    ("Package Installed Version", "version"),
    ("Fixed in Version", "fixedInVersion"),
    ("Package Remediation", "remediation"),
];
const TIMES: &[&str] =
    &["/firstObservedAt", "/lastObservedAt", "/updatedAt", "/resources/0/details/awsEc2Instance/launchedAt"];

/// Without criteria for the status, a report has the active findings, as at AWS.
pub async fn render(ctx: &Context, scope: &Scope, criteria: &Value, is_csv: bool) -> Result<Vec<u8>, AwsError> {
    let has_status = criteria["findingStatus"].as_array().is_some_and(|filters| !filters.is_empty());
    let mut reader = Reader::new(ctx, scope, parse_criteria(criteria)?).await?;
    let titles = COLUMNS.iter().chain(PACKAGE_COLUMNS).map(|(title, _)| (*title).to_owned());
    let (mut text, mut count) = (if is_csv { csv_row(titles) } else { "{\"findings\":[".to_owned() }, 0);
    while let Some(views) = reader.next().await? {
        for view in views.iter().filter(|view| has_status || view.is_active()) {
            let finding = with_dates(view.describe());
            match is_csv {
                true => text.push_str(&csv_row(cells(&finding))),
                false => text.extend([if count == 0 { "\n" } else { ",\n" }, &finding.to_string()]),
            }
            count += 1;
        }
        if text.len() > REPORT_BYTES_MAX {
            return Err(invalid("The report is larger than 64 MiB. Use narrower filter criteria."));
        }
    }
    if count == 0 {
        return Err(AwsError::client(NO_FINDINGS, "No finding matches the criteria."));
    }
    Ok((text + if is_csv { "" } else { "\n]}\n" }).into_bytes())
}

fn with_dates(mut finding: Value) -> Value {
    for pointer in TIMES {
        if let Some(time) = finding.pointer_mut(pointer)
            && let Some(unix_s) = time.as_f64()
        {
            *time = rfc3339(unix_s as i64).into();
        }
    }
    finding
}

fn cell(value: Option<&Value>) -> String {
    match value {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(other) => other.to_string(),
    }
}

fn cells(finding: &Value) -> impl Iterator<Item = String> {
    let packages = finding["packageVulnerabilityDetails"]["vulnerablePackages"].as_array();
    let list = move |member| packages.into_iter().flatten().map(|p| cell(p.get(member))).collect::<Vec<_>>().join(", ");
    let own = COLUMNS.iter().map(|(_, pointer)| cell(finding.pointer(pointer)));
    own.chain(PACKAGE_COLUMNS.iter().map(move |(_, member)| list(*member)))
}

fn csv_row(cells: impl Iterator<Item = String>) -> String {
    let quote = |cell: String| {
        // A spreadsheet would run such text as a formula, and an instance's root user may have written it.
        let guard = if cell.starts_with(['=', '+', '-', '@']) { "'" } else { "" };
        format!("\"{guard}{}\"", cell.replace('"', "\"\""))
    };
    cells.map(quote).collect::<Vec<_>>().join(",") + "\r\n"
}
