//! RDS instances, with their replicas, events and snapshots.

use super::monitoring::{chart, read};
use super::*;
use layout::{button, or_dash, part, scrolled};

const HOURS: i64 = 24;
const LAG_HOURS: f64 = 3.0;

pub async fn show_all(visitor: &Visitor<'_>) -> Reply {
    let mut request = json!({"MaxRecords": 50});
    if let Some(marker) = visitor.asked.query.get("marker") {
        request["Marker"] = marker.into();
    }
    let response = match visitor.call("rds", "DescribeDBInstances", request).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, "Databases", "databases", &e),
    };
    let all = list(&response, "DBInstances");
    let rows = html! {
        table {
            thead {
                tr {
                    th scope="col" { "Instance" } th scope="col" { "State" } th scope="col" { "Endpoint" }
                    th scope="col" { "Primary zone" } th scope="col" { "Standby zone" } th scope="col" { "Replica of" }
                }
            }
            tbody {
                @for one in all {
                    tr {
                        td.name { (layout::link("database", "name", text(one, "DBInstanceIdentifier"))) }
                        td { (text(one, "DBInstanceStatus")) }
                        td { (or_dash(&endpoint(&one["Endpoint"]))) }
                        td { (or_dash(text(one, "AvailabilityZone"))) }
                        td { (or_dash(text(one, "SecondaryAvailabilityZone"))) }
                        td.name { (or_dash(text(one, "ReadReplicaSourceDBInstanceIdentifier"))) }
                    }
                }
            }
        }
    };
    let content = html! {
        div.card { @if all.is_empty() { p.faint { "There are no databases." } } @else { (scrolled("Databases", &rows)) } }
    };
    page(visitor, "Databases", "databases", &html! { (content) (more("databases", &response)) })
}

/// Renders the lag of a read replica.
async fn lag(visitor: &Visitor<'_>, name: &str) -> Result<Markup, AwsError> {
    let dimensions = json!([{"Name": "DBInstanceIdentifier", "Value": name}]);
    let metric = json!({"Namespace": "AWS/RDS", "MetricName": "ReplicaLag", "Dimensions": dimensions});
    let query = json!({"Id": "lag", "MetricStat": {"Metric": metric, "Period": 60, "Stat": "Maximum"}});
    let lines = read(visitor, vec![query], LAG_HOURS).await?.into_iter().map(|(_, line)| line).collect();
    Ok(html! { div #lag { (chart("Seconds behind the source", lines, LAG_HOURS, 60.0, vec![])) } })
}

/// An instance of another account or Region is named by its ARN, and has no page here.
fn instance_link(name: &str) -> maud::Markup {
    html! { @if name.starts_with("arn:") { (name) } @else { (layout::link("database", "name", name)) } }
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let name = visitor.asked.query.get("name").unwrap_or_default();
    let events = json!({"SourceIdentifier": name, "SourceType": "db-instance", "Duration": HOURS * 60});
    let (instance, events, snapshots) = futures::join!(
        visitor.call("rds", "DescribeDBInstances", json!({"DBInstanceIdentifier": name})),
        visitor.call("rds", "DescribeEvents", events),
        visitor.call("rds", "DescribeDBSnapshots", json!({"DBInstanceIdentifier": name}))
    );
    let instance = match &instance {
        Ok(response) => &response["DBInstances"][0],
        Err(e) => return failed(visitor, name, "databases", e),
    };
    let name = text(instance, "DBInstanceIdentifier");
    let replicas = list(instance, "ReadReplicaDBInstanceIdentifiers");
    let source = text(instance, "ReadReplicaSourceDBInstanceIdentifier");
    let snapshots = snapshots.map(|response| {
        html! {
            table {
                thead { tr { th scope="col" { "Snapshot" } th scope="col" { "State" } th scope="col" { "Created" } } }
                tbody {
                    @for one in list(&response, "DBSnapshots") {
                        tr {
                            td.name { (text(one, "DBSnapshotIdentifier")) } td { (text(one, "Status")) }
                            td { (second(one, "SnapshotCreateTime")) }
                        }
                    }
                }
            }
        }
    });
    let lag = match source.is_empty() {
        true => None,
        false => Some(lag(visitor, name).await),
    };
    let content = html! {
        section.card {
            dl {
                dt { "State" } dd #state { (text(instance, "DBInstanceStatus")) }
                dt { "Endpoint" } dd { (or_dash(&endpoint(&instance["Endpoint"]))) }
                dt { "Primary zone" } dd #primary { (or_dash(text(instance, "AvailabilityZone"))) }
                dt { "Standby zone" } dd #standby { (or_dash(text(instance, "SecondaryAvailabilityZone"))) }
                @if !source.is_empty() { dt { "Replica of" } dd.name { (instance_link(source)) } }
                dt { "Read replicas" }
                dd.name {
                    @if replicas.is_empty() { "–" }
                    @for replica in replicas.iter().filter_map(Value::as_str) {
                        (instance_link(replica)) " "
                    }
                }
                dt { "Latest restorable time" } dd { (second(instance, "LatestRestorableTime")) }
                dt { "PostgreSQL" } dd { (text(instance, "EngineVersion")) }
                dt { "Created" } dd { (second(instance, "InstanceCreateTime")) }
            }
            @if instance["SecondaryAvailabilityZone"].is_string() {
                (button(visitor, "database/failover", &[("name", name)], "quiet", "Fail over to the standby"))
            }
        }
        @if let Some(lag) = lag { (part("Replica lag", lag)) }
        (part("Events", events.map(|response| timeline(&response))))
        (part("Snapshots", snapshots))
    };
    page(visitor, name, "databases", &content)
}

pub async fn fail_over(visitor: &Visitor<'_>) -> Reply {
    let name = visitor.asked.field("name");
    match visitor.call("rds", "RebootDBInstance", json!({"DBInstanceIdentifier": name, "ForceFailover": true})).await {
        Ok(_) => Reply::go(&format!("database?name={}", breakwater_iam::shapes::encoded(name))),
        Err(e) => failed(visitor, name, "databases", &e),
    }
}
