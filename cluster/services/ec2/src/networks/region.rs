//! DescribeAvailabilityZones, DescribeRegions and DescribeAccountAttributes.

use super::{default_vpc, excerpt, quotas};
use crate::errors::invalid_value;
use crate::operation::{Ec2Operation, Invocation, entry};
use crate::store::Store;
use crate::{Operations, ec2_operation};
use breakwater_aws::AwsError;
use breakwater_types::Zone;
use serde::Deserialize;
use serde_json::{Value, json};

pub const OPERATIONS: Operations = &[
    entry::<DescribeAvailabilityZones>().ignores(&["AllAvailabilityZones"]),
    entry::<DescribeRegions>().ignores(&["AllRegions"]),
    entry::<DescribeAccountAttributes>(),
];

const OPT_IN_STATUS: &str = "opt-in-not-required";

/// Abbreviates a region as zone ids do: `ap-southeast-2` is `apse2`.
fn abbreviate(region: &str) -> String {
    let words = [("north", "n"), ("south", "s"), ("east", "e"), ("west", "w"), ("central", "c"), ("-", "")];
    words.iter().fold(region.to_owned(), |name, (word, letter)| name.replace(word, letter))
}

/// The id that AWS gives a zone, as `use1-az1`. A zone that isn't named `az-LETTER` has its name instead of a number.
pub fn zone_id(store: &Store<'_>, zone: &Zone) -> String {
    let region = abbreviate(store.scope.region.as_str());
    match zone.as_str().strip_prefix("az-").map(str::as_bytes) {
        Some([letter @ b'a'..=b'z']) => format!("{region}-az{}", letter - b'a' + 1),
        _ => format!("{region}-{zone}"),
    }
}

/// Returns the zone that a request names by name or by id, if it names one.
pub fn requested_zone(store: &Store<'_>, name: Option<&str>, id: Option<&str>) -> Result<Option<Zone>, AwsError> {
    let (zone, text, parameter) = match (name, id) {
        (None, None) => return Ok(None),
        (Some(name), None) => (store.zone(name), name, "availabilityZone"),
        (None, Some(id)) => {
            (store.zones().into_iter().find(|zone| zone_id(store, zone) == id), id, "availabilityZoneId")
        }
        (Some(_), Some(_)) => {
            return Err(crate::errors::invalid_combination("Specify either a zone's name or its id, not both."));
        }
    };
    zone.map(Some).ok_or_else(|| {
        let names: Vec<String> = store.zones().iter().map(|zone| store.zone_name(zone)).collect();
        let (text, names) = (excerpt(text), names.join(", "));
        invalid_value(format!(
            "Value ({text}) for parameter {parameter} is invalid. The availability zones are: {names}."
        ))
    })
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct ZonesRequest {
    zone_names: Vec<String>,
    zone_ids: Vec<String>,
}

pub struct DescribeAvailabilityZones;

impl Ec2Operation for DescribeAvailabilityZones {
    ec2_operation!(DescribeAvailabilityZones, ZonesRequest, List);

    async fn handle(op: &Invocation<'_>, request: &ZonesRequest) -> Result<Value, AwsError> {
        let store = op.read().await?;
        let by_name = request.zone_names.iter().map(|name| requested_zone(&store, Some(name), None));
        let by_id = request.zone_ids.iter().map(|id| requested_zone(&store, None, Some(id)));
        let named: Vec<Zone> = by_name.chain(by_id).filter_map(Result::transpose).collect::<Result<_, _>>()?;
        let region = store.scope.region.as_str();
        let zones = store.zones().into_iter().filter(|zone| named.is_empty() || named.contains(zone));
        let described = zones.map(|zone| {
            let description = json!({
                "ZoneName": store.zone_name(&zone),
                "ZoneId": zone_id(&store, &zone),
                "ZoneType": "availability-zone",
                "State": "available",
                "OptInStatus": OPT_IN_STATUS,
                "Messages": [],
                "RegionName": region,
                "GroupName": format!("{region}-zg-1"),
                "NetworkBorderGroup": region,
            });
            (zone.to_string(), description)
        });
        op.page("AvailabilityZones", described.collect())
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct RegionsRequest {
    region_names: Vec<String>,
}

pub struct DescribeRegions;

impl Ec2Operation for DescribeRegions {
    ec2_operation!(DescribeRegions, RegionsRequest, List);

    async fn handle(op: &Invocation<'_>, request: &RegionsRequest) -> Result<Value, AwsError> {
        let region = op.call.scope.region.as_str();
        if let Some(other) = request.region_names.iter().find(|name| *name != region) {
            return Err(invalid_value(format!("Invalid region: [{}]", excerpt(other))));
        }
        // The endpoint is left out, because it depends on where the client is.
        let description = json!({"RegionName": region, "OptInStatus": OPT_IN_STATUS});
        op.page("Regions", vec![(region.to_owned(), description)])
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct AttributesRequest {
    attribute_names: Vec<String>,
}

pub struct DescribeAccountAttributes;

impl Ec2Operation for DescribeAccountAttributes {
    ec2_operation!(DescribeAccountAttributes, AttributesRequest, List);

    async fn handle(op: &Invocation<'_>, request: &AttributesRequest) -> Result<Value, AwsError> {
        let default_vpc = default_vpc::find(&op.read().await?)?;
        let all = [
            ("supported-platforms", "VPC".to_owned()),
            ("default-vpc", default_vpc.map_or("none".to_owned(), |vpc| vpc.id)),
            ("max-elastic-ips", quotas::ELASTIC_ADDRESSES.max.to_string()),
            ("vpc-max-elastic-ips", quotas::ELASTIC_ADDRESSES.max.to_string()),
            ("vpc-max-security-groups-per-interface", quotas::GROUPS_PER_INTERFACE.max.to_string()),
        ];
        let names = &request.attribute_names;
        if let Some(unknown) = names.iter().find(|name| !all.iter().any(|(existing, _)| existing == name)) {
            return Err(invalid_value(format!("Value ({}) for parameter attributeName is invalid.", excerpt(unknown))));
        }
        let attributes: Value = all
            .iter()
            .filter(|(name, _)| names.is_empty() || names.iter().any(|requested| requested == name))
            .map(|(name, value)| json!({"AttributeName": name, "AttributeValues": [{"AttributeValue": value}]}))
            .collect();
        Ok(json!({"AccountAttributes": attributes}))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn regions_are_abbreviated_as_in_zone_ids() {
        assert_eq!(["us-east-1", "ap-southeast-2", "eu-central-1"].map(super::abbreviate), ["use1", "apse2", "euc1"]);
    }
}
