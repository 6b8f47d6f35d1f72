//! VPC peering connections. A stack accepts its own request, so both VPCs must belong to its account.

use super::items::PEERING_ITEM;
use super::{BASE, TAGGED_BY_ID, on_error, tagged};
use breakwater_descriptions::json::{items, keep_if};
use breakwater_descriptions::stack::{
    Calls, Drift, Existing, Id, Observed, Properties, Rules, StackType, Step, modify,
};
use breakwater_descriptions::{ArnForm, Find, Listing, ResourceType, query};
use serde_json::{Value, json};

const ALLOWS_DNS: &str = "AllowDnsResolutionFromRemoteVpc";
const REQUESTER_OPTIONS: &str = "VpcPeeringConnectionOptions";
const ACCEPTER_OPTIONS: &str = "PeerVpcPeeringConnectionOptions";

fn is_live(connection: &Value) -> bool {
    matches!(connection["Status"]["Code"].as_str(), Some("pending-acceptance" | "active"))
}

/// Whether the two VPCs have a connection, in either direction.
fn has_connection(properties: &Value, response: &Value) -> bool {
    items(&response["VpcPeeringConnections"]).filter(|connection| is_live(connection)).any(|connection| {
        let sides = [&connection["RequesterVpcInfo"]["VpcId"], &connection["AccepterVpcInfo"]["VpcId"]];
        sides.contains(&&properties["VpcId"]) && sides.contains(&&properties["PeerVpcId"])
    })
}

pub const CONNECTION: ResourceType = ResourceType {
    name: "AWS::EC2::VPCPeeringConnection",
    arn: Some(ArnForm::new("vpc-peering-connection")),
    find: Some(Find {
        is_ready: is_live,
        is_failed: |connection| !is_live(connection),
        failure_pointer: Some("/Status/Message"),
        is_deleted: |connection| !is_live(connection),
        ..Find::new(
            "DescribeVpcPeeringConnections",
            "/VpcPeeringConnections/0",
            |id| json!({"VpcPeeringConnectionIds": [id]}),
        )
    }),
    listing: Some(Listing {
        id: "/VpcPeeringConnectionId",
        columns: &[
            ("Status", "/Status/Code"),
            ("Requester", "/RequesterVpcInfo/VpcId"),
            ("Accepter", "/AccepterVpcInfo/VpcId"),
        ],
        ..Listing::new(
            "Peering connections",
            query("ec2", "DescribeVpcPeeringConnections", "/VpcPeeringConnections/*")
                .map(|connection| keep_if(is_live(&connection), connection)),
        )
    }),
    tagging: TAGGED_BY_ID,
    stack: Some(&CONNECTION_STACK),
    config: Some(&PEERING_ITEM),
    ..BASE
};

fn set_options(id: &str, properties: &Properties) -> Option<Step> {
    let sides = [
        (REQUESTER_OPTIONS, "RequesterPeeringConnectionOptions"),
        (ACCEPTER_OPTIONS, "AccepterPeeringConnectionOptions"),
    ];
    let options = sides.into_iter().filter_map(|(property, member)| {
        Some((member.to_owned(), json!({ALLOWS_DNS: properties.get(property)?[ALLOWS_DNS] == true})))
    });
    modify("ModifyVpcPeeringConnectionOptions", options.collect(), json!({"VpcPeeringConnectionId": id}))
}

const CONNECTION_STACK: StackType = StackType {
    id: Id::Created("/VpcPeeringConnection/VpcPeeringConnectionId"),
    identifiers: &["Id"],
    calls: Calls {
        existing: Some(Existing::new(|_| vec![("DescribeVpcPeeringConnections", json!({}))], has_connection)),
        create: |properties| Some(("CreateVpcPeeringConnection", tagged(properties, &["vpc-peering-connection"]))),
        complete: |id, properties| {
            let accept = ("AcceptVpcPeeringConnection", json!({"VpcPeeringConnectionId": id}));
            [accept].into_iter().chain(set_options(id, properties)).collect()
        },
        update: |update| {
            Vec::from_iter(set_options(update.id, &update.changes(&[REQUESTER_OPTIONS, ACCEPTER_OPTIONS])))
        },
        delete_described: Some(|connection| {
            let request = json!({"VpcPeeringConnectionId": connection["VpcPeeringConnectionId"]});
            Vec::from_iter(is_live(connection).then_some(("DeleteVpcPeeringConnection", request)))
        }),
        on_error,
        ..Calls::NONE
    },
    attributes: |id, _| json!({"Id": id}),
    rules: Rules {
        defaults: |_| {
            json!({REQUESTER_OPTIONS: {}, ACCEPTER_OPTIONS: {},
                "VpcPeeringConnectionOptions/AllowMultipathResilience": false,
                "PeerVpcPeeringConnectionOptions/AllowMultipathResilience": false})
        },
        refused: &[
            "AssumeRoleRegion",
            "PeerRoleArn",
            "PeerVpcPeeringConnectionOptions/AllowMultipathResilience",
            "PeerVpcPeeringConnectionOptions/MultipathResilienceMode",
            "VpcPeeringConnectionOptions/AllowMultipathResilience",
            "VpcPeeringConnectionOptions/MultipathResilienceMode",
        ],
        ..Rules::NONE
    },
    drift: Drift {
        converted: |Observed { description, .. }| {
            let (requester, accepter) = (&description["RequesterVpcInfo"], &description["AccepterVpcInfo"]);
            json!({REQUESTER_OPTIONS: {ALLOWS_DNS: requester["PeeringOptions"][ALLOWS_DNS]},
                ACCEPTER_OPTIONS: {ALLOWS_DNS: accepter["PeeringOptions"][ALLOWS_DNS]}})
        },
        ..Drift::DEFAULT
    },
    ..StackType::DEFAULT
};
