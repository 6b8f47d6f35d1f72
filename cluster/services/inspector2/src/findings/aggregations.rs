//! ListFindingAggregations: the counts of active findings, by group.

use super::view::FINDING_TYPE;
use super::{Reader, View};
use crate::criteria::{Criteria, Field};
use crate::prelude::*;
use crate::scans::RESOURCE_TYPE;
use breakwater_advisories::Severity;
use std::collections::{BTreeMap, BTreeSet};

const CRITERIA: &[&str] =
    &["amis", "operatingSystems", "instanceIds", "instanceTags", "packageNames", "titles", "vulnerabilityIds"];

#[derive(Clone, Copy)]
enum Grouping {
    Account,
    Image,
    Instance,
    Package,
    Title,
}

impl Grouping {
    /// Also returns the member of the request and of the response.
    fn parse(name: &str) -> Result<(Grouping, &'static str), AwsError> {
        Ok(match name {
            "ACCOUNT" => (Grouping::Account, "accountAggregation"),
            // All findings have one type.
            "FINDING_TYPE" => (Grouping::Account, "findingTypeAggregation"),
            "AMI" => (Grouping::Image, "amiAggregation"),
            "AWS_EC2_INSTANCE" => (Grouping::Instance, "ec2InstanceAggregation"),
            "PACKAGE" => (Grouping::Package, "packageAggregation"),
            "TITLE" => (Grouping::Title, "titleAggregation"),
            _ => return Err(invalid(format!("The aggregation type {name} is not supported in this Region."))),
        })
    }

    /// The names of the groups that a finding counts in.
    fn names(self, view: &View) -> BTreeSet<String> {
        match self {
            Grouping::Account => [String::new()].into(),
            Grouping::Image => view.node.resource.image_id.iter().cloned().collect(),
            Grouping::Instance => [view.node.resource.id.clone()].into(),
            Grouping::Package => view.finding.details.packages.iter().map(|package| package.name.clone()).collect(),
            Grouping::Title => [view.title()].into(),
        }
    }

    fn describe(self, name: &str, group: &Group) -> Value {
        let resource = &group.node.resource;
        let mut description = match self {
            Grouping::Account => json!({"fixAvailableCount": group.fixable}),
            Grouping::Image => json!({"ami": name, "affectedInstances": group.node_count}),
            Grouping::Instance => json!({
                "instanceId": name,
                "ami": resource.image_id,
                "operatingSystem": resource.platform,
                "instanceTags": resource.tags,
                "networkFindings": 0,
            }),
            Grouping::Package => json!({"packageName": name}),
            Grouping::Title => json!({"title": name, "vulnerabilityId": name.split(' ').next()}),
        };
        description["accountId"] = group.node.scope.account.as_str().into();
        description["severityCounts"] =
            json!({"all": group.all, "medium": group.medium, "high": group.high, "critical": group.critical});
        description
    }
}

struct Group {
    /// The node of the last finding. A node's findings are read in a row.
    node: Arc<super::Node>,
    node_count: u64,
    all: u64,
    medium: u64,
    high: u64,
    critical: u64,
    fixable: u64,
}

impl Group {
    fn new(view: &View) -> Group {
        Group { node: view.node.clone(), node_count: 1, all: 0, medium: 0, high: 0, critical: 0, fixable: 0 }
    }

    fn count(&mut self, view: &View) {
        let severity = view.finding.details.severity();
        self.node_count += u64::from(!Arc::ptr_eq(&self.node, &view.node));
        self.node = view.node.clone();
        self.all += 1;
        self.medium += u64::from(severity == Severity::Medium);
        self.high += u64::from(severity == Severity::High);
        self.critical += u64::from(severity == Severity::Critical);
        self.fixable += u64::from(view.fix_available() != "NO");
    }

    fn rank(&self, sort_by: Option<&str>) -> u64 {
        match sort_by {
            Some("CRITICAL") => self.critical,
            Some("HIGH") => self.high,
            Some("AFFECTED_INSTANCES") => self.node_count,
            Some("NETWORK_FINDINGS") => 0,
            _ => self.all,
        }
    }
}

fn field<'v>(view: &'v View, group_name: &'v str, name: &str) -> Field<'v> {
    let resource = &view.node.resource;
    match name {
        "amis" => Field::optional(resource.image_id.as_ref()),
        "operatingSystems" => Field::optional(resource.platform.as_ref()),
        "instanceTags" => Field::Tags(&resource.tags),
        "vulnerabilityIds" => Field::text(&view.finding.details.vulnerability_id),
        _ => Field::text(group_name),
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Request {
    aggregation_type: String,
    #[serde(default)]
    aggregation_request: Value,
    #[serde(default)]
    account_ids: Value,
    max_results: Option<usize>,
    next_token: Option<String>,
}

pub struct ListFindingAggregations;

impl ResourceOperation for ListFindingAggregations {
    operation!(ListFindingAggregations, Request, Access::List);

    async fn handle(ctx: &Arc<Context>, call: &Call, request: Request) -> Result<Value, AwsError> {
        let (grouping, member) = Grouping::parse(&request.aggregation_type)?;
        if request.aggregation_request.as_object().into_iter().flatten().any(|(name, _)| name != member) {
            return Err(invalid(format!("The aggregation type {} takes only {member}.", request.aggregation_type)));
        }
        let options = &request.aggregation_request[member];
        let criteria = Criteria::parse(options, &[CRITERIA])?;
        let has_findings = [("findingType", FINDING_TYPE), ("resourceType", RESOURCE_TYPE)]
            .iter()
            .all(|(name, only)| options[name].as_str().is_none_or(|value| value == *only));
        // The reader skips the findings of other nodes without decoding them.
        let nodes =
            super::parse_criteria(&json!({"awsAccountId": request.account_ids, "resourceId": options["instanceIds"]}))?;
        let (mut reader, mut groups) = (Reader::new(ctx, &call.scope, nodes).await?, BTreeMap::new());
        while has_findings && let Some(views) = reader.next().await? {
            for view in views.iter().filter(|view| view.is_active()) {
                for name in grouping.names(view) {
                    if criteria.matches(|member| Some(field(view, &name, member))) {
                        groups.entry(name).or_insert_with(|| Group::new(view)).count(view);
                    }
                }
            }
        }
        let ranked = groups.into_iter().map(|(name, group)| {
            let rank = group.rank(options["sortBy"].as_str());
            let rank = if options["sortOrder"] == "ASC" { rank } else { u64::MAX - rank };
            (format!("{rank:020} {name}"), (name, group))
        });
        let page = API.page(ranked.collect(), request.next_token.as_deref(), request.max_results)?;
        let mut response =
            API.page_response("responses", page, |(name, group)| json!({member: grouping.describe(&name, &group)}));
        response["aggregationType"] = request.aggregation_type.into();
        Ok(response)
    }
}
