//! Managed nodes with their patch states and findings.

use super::*;

/// A filter of Inspector takes this many values.
const IDS_PER_FILTER: usize = 10;
const FINDINGS_PER_PAGE: u32 = 100;

fn findings_request(ids: &[&str], token: Option<&str>) -> Value {
    let equals = |value: &&str| json!({"comparison": "EQUALS", "value": value});
    let mut request = json!({
        "filterCriteria": {"findingStatus": [equals(&"ACTIVE")], "resourceId": ids.iter().map(equals).collect::<Value>()},
        "sortCriteria": {"field": "SEVERITY", "sortOrder": "DESC"},
        "maxResults": FINDINGS_PER_PAGE,
    });
    if let Some(token) = token {
        request["nextToken"] = token.into();
    }
    request
}

struct FindingCount {
    all: u64,
    /// Those that are critical or high.
    severe: u64,
    is_scanned: bool,
}

/// Returns the ids of the nodes that Inspector has scanned completely. For the others, a lack of findings says nothing.
async fn scanned_nodes(visitor: &Visitor<'_>, ids: &[&str]) -> Result<Vec<String>, AwsError> {
    let filters: Value = ids.iter().map(|id| json!({"comparison": "EQUALS", "value": id})).collect();
    let request = json!({"filterCriteria": {"resourceId": filters}});
    let response = visitor.call("inspector2", "ListCoverage", request).await?;
    let scanned = list(&response, "coveredResources")
        .iter()
        .filter(|node| !node["lastScannedAt"].is_null() && node["scanStatus"]["reason"] != "STALE_INVENTORY");
    Ok(scanned.map(|node| text(node, "resourceId").to_owned()).collect())
}

/// Returns a count of active findings for each id.
async fn count_findings(visitor: &Visitor<'_>, ids: &[&str]) -> Result<Vec<FindingCount>, AwsError> {
    let filters: Value = ids.iter().map(|id| json!({"comparison": "EQUALS", "value": id})).collect();
    let request = json!({
        "aggregationType": "AWS_EC2_INSTANCE",
        "aggregationRequest": {"ec2InstanceAggregation": {"instanceIds": filters}},
    });
    let response = visitor.call("inspector2", "ListFindingAggregations", request).await?;
    let scanned = scanned_nodes(visitor, ids).await?;
    let count = |id: &&str| {
        let mut groups = list(&response, "responses").iter().map(|group| &group["ec2InstanceAggregation"]);
        let group = groups.find(|group| group["instanceId"] == *id);
        let of = |severity: &str| group.and_then(|group| group["severityCounts"][severity].as_u64()).unwrap_or(0);
        let is_scanned = scanned.iter().any(|scanned| scanned == id);
        FindingCount { all: of("all"), severe: of("critical") + of("high"), is_scanned }
    };
    Ok(ids.iter().map(count).collect())
}

fn finding_summary(count: &FindingCount) -> Markup {
    html! {
        @if count.all > 0 || count.is_scanned { (count.all) } @else { span.faint { "not scanned" } }
        @if count.severe > 0 { " " span.tag.bad { (count.severe) " critical or high" } }
    }
}

async fn patch_states(visitor: &Visitor<'_>, ids: &[&str]) -> Result<Value, AwsError> {
    if ids.is_empty() {
        return Ok(json!({}));
    }
    visitor.call("ssm", "DescribeInstancePatchStates", json!({"InstanceIds": ids, "MaxResults": PAGE_SIZE})).await
}

fn patch_summary(states: &Result<Value, AwsError>, id: &str) -> Markup {
    let Ok(states) = states else { return html! { "–" } };
    let Some(state) = list(states, "InstancePatchStates").iter().find(|state| state["InstanceId"] == id) else {
        return html! { span.faint { "not scanned" } };
    };
    let problems = [
        ("MissingCount", "missing"),
        ("FailedCount", "failed"),
        ("InstalledPendingRebootCount", "pending reboot"),
        ("InstalledRejectedCount", "rejected"),
    ];
    let problems = problems.map(|(member, word)| (state[member].as_u64().unwrap_or_default(), word));
    html! {
        @for (count, word) in problems { @if count > 0 { span.tag.bad { (count) " " (word) } " " } }
        @if problems.iter().all(|(count, _)| *count == 0) { span.tag.on { "compliant" } }
    }
}

fn platform(node: &Value) -> String {
    format!("{} {}", text(node, "PlatformName"), text(node, "PlatformVersion"))
}

pub async fn show_all(visitor: &Visitor<'_>) -> Reply {
    let response = match visitor.call("ssm", "DescribeInstanceInformation", paged(visitor, json!({}))).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, "Fleet", SECTION, &e),
    };
    let nodes = list(&response, "InstanceInformationList");
    let ids: Vec<&str> = nodes.iter().map(|node| text(node, "InstanceId")).collect();
    let counts = futures::future::try_join_all(ids.chunks(IDS_PER_FILTER).map(|ids| count_findings(visitor, ids)));
    let (states, counts) = futures::join!(patch_states(visitor, &ids), counts);
    let rows = nodes.iter().enumerate().map(|(index, node)| {
        let id = text(node, "InstanceId");
        html! {
            td.id { (layout::link("node", "id", id)) }
            td.name { (or_dash(text(node, "ComputerName"))) }
            td { (platform(node)) }
            td { (status_tag(text(node, "PingStatus"))) }
            td { (patch_summary(&states, id)) }
            td { @match counts.iter().flatten().flatten().nth(index) { Some(count) => (finding_summary(count)), None => "–" } }
        }
    });
    let headings = ["Node", "Computer name", "Platform", "Agent", "Patches", "Active findings"];
    let content = html! {
        @for e in [states.as_ref().err(), counts.as_ref().err()].into_iter().flatten() {
            p.notice.failed role="alert" { (layout::words(e)) }
        }
        div.card {
            (table("nodes", "Managed nodes", &headings, rows.collect()))
            (next_page(&format!("{PATH}/fleet"), &response["NextToken"]))
        }
    };
    fleet_page(visitor, "Fleet", false, &content).again()
}

fn finding_table(response: &Value) -> Markup {
    let rows = list(response, "findings").iter().map(|finding| {
        let details = &finding["packageVulnerabilityDetails"];
        let packages = list(details, "vulnerablePackages");
        html! {
            td.id { (text(details, "vulnerabilityId")) }
            td { (status_tag(text(finding, "severity"))) }
            td.name { @for package in packages { div { (text(package, "name")) " " (installed_version(package)) } } }
            td.name { @for package in packages { div { (or_dash(text(package, "fixedInVersion").trim_start_matches("0:"))) } } }
            td.name { (text(finding, "description")) }
        }
    });
    let headings = ["Vulnerability", "Severity", "Installed", "Fixed in", "Description"];
    table("findings", "Active findings", &headings, rows.collect())
}

/// Inspector returns the parts of a version separately.
fn installed_version(package: &Value) -> String {
    let epoch = package["epoch"].as_u64().filter(|epoch| *epoch > 0).map(|epoch| format!("{epoch}:"));
    let release =
        package["release"].as_str().filter(|release| !release.is_empty()).map(|release| format!("-{release}"));
    format!("{}{}{}", epoch.unwrap_or_default(), text(package, "version"), release.unwrap_or_default())
}

fn patch_table(response: &Value) -> Markup {
    let rows = list(response, "Patches").iter().map(|patch| {
        html! {
            td.name { (text(patch, "Title")) }
            td { (or_dash(text(patch, "Classification"))) }
            td { (or_dash(text(patch, "Severity"))) }
            td.name { (or_dash(text(patch, "CVEIds"))) }
        }
    });
    table("patches", "Missing patches", &["Patch", "Classification", "Severity", "Fixes"], rows.collect())
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let ids = [visitor.asked.query.get("id").unwrap_or_default()];
    let [id] = ids;
    let missing = json!({"InstanceId": id, "Filters": [{"Key": "State", "Values": ["Missing"]}]});
    let (nodes, states, scanned, findings, patches) = futures::join!(
        visitor.call("ssm", "DescribeInstanceInformation", json!({"Filters": [{"Key": "InstanceIds", "Values": ids}]})),
        patch_states(visitor, &ids),
        scanned_nodes(visitor, &ids),
        visitor.call("inspector2", "ListFindings", findings_request(&ids, visitor.asked.query.get("findings"))),
        visitor.call("ssm", "DescribeInstancePatches", paged(visitor, missing)),
    );
    let nodes = match nodes {
        Ok(nodes) => nodes,
        Err(e) => return failed(visitor, id, SECTION, &e),
    };
    let Some(node) = list(&nodes, "InstanceInformationList").first() else { return refused::missing(visitor) };
    let address = layout::address("node", "id", id);
    let findings = findings.map(|response| {
        html! {
            @if scanned.is_ok_and(|scanned| scanned.is_empty()) {
                p.faint { "Inspector has no complete scan of this node, so findings may be missing." }
            }
            (finding_table(&response))
            @if let Some(token) = response["nextToken"].as_str() {
                p.more { a href={(address) "&findings=" (encoded(token))} { "More findings" } }
            }
        }
    });
    let patches =
        patches.map(|response| html! { (patch_table(&response)) (next_page(&address, &response["NextToken"])) });
    let content = html! {
        div.card {
            dl {
                dt { "Agent" } dd #state { (status_tag(text(node, "PingStatus"))) }
                dt { "Last ping" } dd { (second(node, "LastPingDateTime")) }
                dt { "Computer name" } dd { (or_dash(text(node, "ComputerName"))) }
                dt { "Address" } dd { (or_dash(text(node, "IPAddress"))) }
                dt { "Platform" } dd { (platform(node)) }
                dt { "Patches" } dd { (patch_summary(&states, id)) }
            }
        }
        (part("Active findings", findings))
        (part("Missing patches", patches))
    };
    fleet_page(visitor, id, false, &content).again()
}
