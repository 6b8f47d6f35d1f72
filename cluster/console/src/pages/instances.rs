//! EC2's instances, volumes and security groups.

use super::charts::{self, Subject};
use super::*;
use base64::Engine as _;
use layout::{button, or_dash, part, scrolled};

const SECTION: &str = "instances";
const PAGE_SIZE: u32 = 100;

fn name_tag(resource: &Value) -> &str {
    list(resource, "Tags").iter().find(|tag| tag["Key"] == "Name").map_or("", |tag| text(tag, "Value"))
}

fn detail_link(kind: &str, id: &str) -> Markup {
    html! { a href=(derived::detail_address(kind, id)) { (id) } }
}

pub(super) fn table(id: &str, label: &str, headings: &[&str], rows: Vec<Markup>) -> Markup {
    if rows.is_empty() {
        return html! { p.faint { "There are no " (label.to_lowercase()) "." } };
    }
    let table = html! {
        table id=(id) {
            thead { tr { @for heading in headings { th scope="col" { (heading) } } } }
            tbody { @for row in rows { tr { (row) } } }
        }
    };
    scrolled(label, &table)
}

/// Shows one page of a Describe operation, with links to the other lists.
async fn show_list(
    visitor: &Visitor<'_>,
    title: &str,
    path: &str,
    operation: &str,
    render: fn(&Value) -> Markup,
) -> Reply {
    let mut request = json!({"MaxResults": PAGE_SIZE});
    if let Some(marker) = visitor.asked.query.get("marker") {
        request["NextToken"] = marker.into();
    }
    let content = visitor.call("ec2", operation, request).await.map(|response| {
        html! { (render(&response)) (more(path, &json!({"Marker": response["NextToken"]}))) }
    });
    let lists = [("instances", "Instances"), ("volumes", "Volumes"), ("security-groups", "Security groups")];
    let links = html! {
        p.links {
            @for (list, name) in lists {
                a href={(PATH) "/" (list)} aria-current=[(list == path).then_some("page")] { (name) } " "
            }
        }
    };
    let section = if path == "volumes" { SECTION } else { path };
    page(visitor, title, section, &html! { (links) (part(title, content)) })
}

pub async fn show_all(visitor: &Visitor<'_>) -> Reply {
    show_list(visitor, "Instances", "instances", "DescribeInstances", instance_table).await
}

pub async fn show_volumes(visitor: &Visitor<'_>) -> Reply {
    show_list(visitor, "Volumes", "volumes", "DescribeVolumes", volume_table).await
}

pub async fn show_groups(visitor: &Visitor<'_>) -> Reply {
    show_list(visitor, "Security groups", "security-groups", "DescribeSecurityGroups", group_table).await
}

fn instance_table(response: &Value) -> Markup {
    let instances = list(response, "Reservations").iter().flat_map(|reservation| list(reservation, "Instances"));
    let rows = instances.map(|instance| {
        html! {
            td.name { (layout::link("instance", "id", text(instance, "InstanceId"))) }
            td { (or_dash(name_tag(instance))) }
            td { (text(&instance["State"], "Name")) }
            td { (text(instance, "InstanceType")) }
            td { (text(&instance["Placement"], "AvailabilityZone")) }
            td { (or_dash(text(instance, "PrivateIpAddress"))) }
            td { (or_dash(text(instance, "PublicIpAddress"))) }
        }
    });
    let headings = ["Instance", "Name", "State", "Type", "Zone", "Private address", "Public address"];
    table("instances", "Instances", &headings, rows.collect())
}

fn volume_table(response: &Value) -> Markup {
    let rows = list(response, "Volumes").iter().map(|volume| {
        html! {
            td.name { (detail_link("AWS::EC2::Volume", text(volume, "VolumeId"))) }
            td { (or_dash(name_tag(volume))) }
            td { (text(volume, "State")) }
            td { (volume["Size"]) " GiB" }
            td { (text(volume, "AvailabilityZone")) }
            td { @if volume["Encrypted"] == true { "yes" } @else { "no" } }
            td {
                @for attachment in list(volume, "Attachments") {
                    (layout::link("instance", "id", text(attachment, "InstanceId"))) " as " (text(attachment, "Device"))
                }
            }
        }
    });
    let headings = ["Volume", "Name", "State", "Size", "Zone", "Encrypted", "Attached to"];
    table("volumes", "Volumes", &headings, rows.collect())
}

/// One line for each permission, as `tcp 80–81: 10.0.0.0/16, sg-…`.
fn rules(permissions: &[Value]) -> Markup {
    let line = |permission: &Value| {
        let (from, to) = (permission["FromPort"].as_i64().unwrap_or(-1), permission["ToPort"].as_i64().unwrap_or(-1));
        let traffic = match text(permission, "IpProtocol") {
            "-1" => "all traffic".to_owned(),
            protocol if from == -1 => protocol.to_owned(),
            protocol if protocol.starts_with("icmp") => format!("{protocol} type {from}"),
            protocol if from == to => format!("{protocol} {from}"),
            protocol => format!("{protocol} {from}–{to}"),
        };
        let kinds = [("IpRanges", "CidrIp"), ("Ipv6Ranges", "CidrIpv6"), ("UserIdGroupPairs", "GroupId")];
        let peers =
            kinds.iter().flat_map(|(peers, member)| list(permission, peers).iter().map(|peer| text(peer, member)));
        format!("{traffic}: {}", peers.collect::<Vec<_>>().join(", "))
    };
    html! { @for permission in permissions { div { (line(permission)) } } @if permissions.is_empty() { "none" } }
}

fn group_table(response: &Value) -> Markup {
    let rows = list(response, "SecurityGroups").iter().map(|group| {
        html! {
            td.id { (detail_link("AWS::EC2::SecurityGroup", text(group, "GroupId"))) }
            td.name { (text(group, "GroupName")) }
            td.id { (detail_link("AWS::EC2::VPC", text(group, "VpcId"))) }
            td { (rules(list(group, "IpPermissions"))) }
            td { (rules(list(group, "IpPermissionsEgress"))) }
        }
    });
    table("groups", "Security groups", &["Group", "Name", "VPC", "Inbound", "Outbound"], rows.collect())
}

fn metrics(visitor: &Visitor<'_>, id: &str) -> Markup {
    let instance = Subject { namespace: "AWS/EC2", dimension: "InstanceId", values: &[id] };
    let all = [
        instance.chart("CPU utilization", "Percent", "Average", &["CPUUtilization"]),
        instance.chart("Network", "Bytes", "Sum", &["NetworkIn", "NetworkOut"]),
        instance.chart("Volumes", "Bytes", "Sum", &["EBSReadBytes", "EBSWriteBytes"]),
        instance.chart("Failed status checks", "Count", "Maximum", &["StatusCheckFailed"]),
    ];
    charts::card(visitor, &all)
}

fn console_output(response: &Value) -> Markup {
    let bytes = base64::engine::general_purpose::STANDARD.decode(text(response, "Output")).unwrap_or_default();
    html! { div.scroll tabindex="0" role="region" aria-label="Console output" { pre #output { (String::from_utf8_lossy(&bytes)) } } }
}

pub async fn show(visitor: &Visitor<'_>) -> Reply {
    let id = visitor.asked.query.get("id").unwrap_or_default();
    let response = match visitor.call("ec2", "DescribeInstances", json!({"InstanceIds": [id]})).await {
        Ok(response) => response,
        Err(e) => return failed(visitor, id, SECTION, &e),
    };
    let instance = &response["Reservations"][0]["Instances"][0];
    let group_ids: Vec<&str> = list(instance, "SecurityGroups").iter().map(|group| text(group, "GroupId")).collect();
    let filter = |name: &str, values: &[&str]| json!({"Filters": [{"Name": name, "Values": values}]});
    let (volumes, groups, output) = futures::join!(
        visitor.call("ec2", "DescribeVolumes", filter("attachment.instance-id", &[id])),
        visitor.call("ec2", "DescribeSecurityGroups", filter("group-id", &group_ids)),
        visitor.call("ec2", "GetConsoleOutput", json!({"InstanceId": id}))
    );
    let state = text(&instance["State"], "Name");
    let actions: &[&str] = match state {
        "running" => &["Stop", "Reboot"],
        "stopped" => &["Start"],
        _ => &[],
    };
    let content = html! {
        section.card {
            dl {
                dt { "State" } dd #state { (state) }
                @if let Some(reason) = instance["StateReason"]["Message"].as_str() { dt { "Reason" } dd { (reason) } }
                dt { "Name" } dd { (or_dash(name_tag(instance))) }
                dt { "Type" } dd { (text(instance, "InstanceType")) }
                dt { "Image" } dd { (text(instance, "ImageId")) }
                dt { "Zone" } dd { (text(&instance["Placement"], "AvailabilityZone")) }
                dt { "Subnet" } dd { (or_dash(text(instance, "SubnetId"))) }
                dt { "Private address" } dd { (or_dash(text(instance, "PrivateIpAddress"))) }
                dt { "Public address" } dd { (or_dash(text(instance, "PublicIpAddress"))) }
                dt { "Instance profile" } dd { (or_dash(text(&instance["IamInstanceProfile"], "Arn"))) }
            }
            @for action in actions { (button(visitor, "instance/power", &[("id", id), ("action", action)], "quiet", action)) }
        }
        (metrics(visitor, id)) (charts::updates_cards())
        (part("Volumes", volumes.map(|response| volume_table(&response))))
        (part("Security groups", groups.map(|response| group_table(&response))))
        (part("Console output", output.map(|response| console_output(&response))))
    };
    page(visitor, id, SECTION, &content)
}

pub async fn change_state(visitor: &Visitor<'_>) -> Reply {
    let id = visitor.asked.field("id");
    let operation = match visitor.asked.field("action") {
        "Start" => "StartInstances",
        "Stop" => "StopInstances",
        "Reboot" => "RebootInstances",
        _ => return failed(visitor, id, SECTION, &AwsError::validation("The action must be Start, Stop or Reboot.")),
    };
    match visitor.call("ec2", operation, json!({"InstanceIds": [id]})).await {
        Ok(_) => Reply::go(&format!("instance?id={}", breakwater_iam::shapes::encoded(id))),
        Err(e) => failed(visitor, id, SECTION, &e),
    }
}
