//! SearchVulnerabilities: what the feed knows about a vulnerability, or without a feed the account's findings.

use crate::feed::{Chunks, Manifest};
use crate::findings::{Reader, parse_criteria, severity_name, source_of};
use crate::prelude::*;
use crate::store;
use breakwater_advisories::{Cvss, Severity};
use std::collections::BTreeSet;

pub const OPERATIONS: &[OperationEntry<Context>] = &[resource_entry::<SearchVulnerabilities>()];

/// What the entries of one vulnerability have together.
#[derive(Default)]
struct Summary {
    description: String,
    cvss: Option<Cvss>,
    severity: Option<Severity>,
    /// As `DEBIAN_12`.
    platforms: BTreeSet<String>,
}

impl Summary {
    fn add(&mut self, description: &str, cvss: Option<&Cvss>, urgency: &str, platform: &str) {
        if description.len() > self.description.len() {
            description.clone_into(&mut self.description);
        }
        self.cvss = self.cvss.take().or_else(|| cvss.cloned());
        self.severity = self.severity.max(Some(Severity::of(urgency, cvss)));
        self.platforms.insert(platform.replace([' ', '.'], "_").to_uppercase());
    }

    fn describe(self, id: &str) -> Option<Value> {
        let cvss = self
            .cvss
            .map(|cvss| json!({"baseScore": f64::from(cvss.score_tenths) / 10.0, "scoringVector": cvss.vector}));
        Some(json!({
            "id": id,
            "description": self.description,
            "vendorSeverity": severity_name(self.severity?),
            "cvss3": cvss,
            "sourceUrl": source_of(self.platforms.first()?, id).1,
            "detectionPlatforms": self.platforms,
        }))
    }
}

async fn search(ctx: &Context, scope: &Scope, id: &str) -> Result<Summary, AwsError> {
    let mut summary = Summary::default();
    let Some(feed) = ctx.read::<Manifest>(store::FEED).await? else {
        let criteria = parse_criteria(&json!({"vulnerabilityId": [{"comparison": "EQUALS", "value": id}]}))?;
        let mut reader = Reader::new(ctx, scope, criteria).await?;
        while let Some(views) = reader.next().await? {
            for view in &views {
                let (details, platform) = (&view.finding.details, view.node.resource.platform.as_deref());
                summary.add(
                    &details.description,
                    details.cvss.as_ref(),
                    &details.urgency,
                    platform.unwrap_or_default(),
                );
            }
        }
        return Ok(summary);
    };
    let mut chunks = Chunks::new(ctx, &feed);
    while let Some(chunk) = chunks.next_from("").await? {
        for entry in chunk.iter().filter(|entry| entry.id == id) {
            for range in &entry.ranges {
                summary.add(&entry.description, entry.cvss.as_ref(), &range.urgency, &range.release);
            }
        }
    }
    match ctx.read::<Manifest>(store::FEED).await? {
        Some(current) if current.id == feed.id => Ok(summary),
        _ => Err(AwsError::unavailable("the feed was replaced during the search")),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Request {
    filter_criteria: SearchCriteria,
    next_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct SearchCriteria {
    /// The model allows one.
    vulnerability_ids: Vec<String>,
}

pub struct SearchVulnerabilities;

impl ResourceOperation for SearchVulnerabilities {
    operation!(SearchVulnerabilities, Request, Access::Read);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        if request.next_token.is_some_and(|token| !token.is_empty()) {
            return Err(API.invalid_token());
        }
        let mut found = Vec::new();
        for id in &request.filter_criteria.vulnerability_ids {
            found.extend(search(ctx, &call.scope, id).await?.describe(id));
        }
        Ok(json!({"vulnerabilities": found}))
    }
}
