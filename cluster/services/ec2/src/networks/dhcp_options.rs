//! DHCP option sets. They are recorded, and instances don't use them.

use super::vpcs::{self, NO_DHCP_OPTIONS, VpcDetails};
use super::{excerpt, first, quotas, tag_list};
use crate::errors::{dependency_violation, invalid_value, missing};
use crate::kinds::{self, Kind};
use crate::operation::{Ec2Operation, Invocation, Target, done, entry};
use crate::store::Store;
use crate::{Operations, ec2_operation};
use breakwater_aws::AwsError;
use breakwater_compute_contract::resource;
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;

pub const OPERATIONS: Operations = &[
    entry::<CreateDhcpOptions>(),
    entry::<DeleteDhcpOptions>(),
    entry::<DescribeDhcpOptions>(),
    entry::<AssociateDhcpOptions>(),
];

/// Each option, and how many values it can have. Name and time servers are four of each IP version.
const KEYS: [(&str, usize); 6] = [
    ("domain-name", 1),
    ("domain-name-servers", 8),
    ("ipv6-address-preferred-lease-time", 1),
    ("netbios-name-servers", 4),
    ("netbios-node-type", 1),
    ("ntp-servers", 8),
];
const VALUE_BYTES_MAX: usize = 255;

type Options = BTreeMap<String, Vec<String>>;

#[derive(Serialize, Deserialize)]
struct DhcpOptions {
    id: String,
    account: AccountId,
    options: Options,
}

resource!(DhcpOptions, "dhcp-options");

fn create(store: &mut Store<'_>, options: Options) -> Result<DhcpOptions, AwsError> {
    quotas::DHCP_OPTIONS.check(store.all::<DhcpOptions>()?.len() + 1)?;
    let set = DhcpOptions { id: kinds::DHCP_OPTIONS.new_id(), account: store.account(), options };
    store.create(&set)?;
    Ok(set)
}

/// Returns the new set's id.
pub fn create_default(store: &mut Store<'_>) -> Result<String, AwsError> {
    let domain = match store.scope.region.as_str() {
        "us-east-1" => "ec2.internal".to_owned(),
        region => format!("{region}.compute.internal"),
    };
    let options = [("domain-name", domain), ("domain-name-servers", "AmazonProvidedDNS".to_owned())];
    Ok(create(store, options.map(|(key, value)| (key.to_owned(), vec![value])).into())?.id)
}

fn describe(store: &Store<'_>, set: &DhcpOptions) -> Result<Value, AwsError> {
    let configurations = set.options.iter().map(|(key, values)| {
        json!({"Key": key, "Values": values.iter().map(|value| json!({"Value": value})).collect::<Value>()})
    });
    Ok(json!({
        "DhcpOptionsId": set.id,
        "OwnerId": set.account.to_string(),
        "DhcpConfigurations": configurations.collect::<Value>(),
        "Tags": tag_list(store, &set.id)?,
    }))
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Configuration {
    key: String,
    values: Vec<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CreateRequest {
    dhcp_configurations: Vec<Configuration>,
}

impl CreateRequest {
    fn options(&self) -> Result<Options, AwsError> {
        let mut options = Options::new();
        for Configuration { key, values } in &self.dhcp_configurations {
            let values: Vec<String> =
                values.iter().flat_map(|list| list.split(',')).map(|value| value.trim().to_owned()).collect();
            let is_valid = KEYS.iter().any(|(name, count_max)| name == key && (1..=*count_max).contains(&values.len()))
                && values.iter().all(|value| (1..=VALUE_BYTES_MAX).contains(&value.len()));
            if !is_valid || options.insert(key.clone(), values).is_some() {
                return Err(invalid_value(format!("The DHCP option '{}' or its values are invalid.", excerpt(key))));
            }
        }
        if options.is_empty() { Err(missing("dhcpConfiguration")) } else { Ok(options) }
    }
}

pub struct CreateDhcpOptions;

impl Ec2Operation for CreateDhcpOptions {
    ec2_operation!(CreateDhcpOptions, CreateRequest, Write);
    const CREATES: &'static [Kind] = &[kinds::DHCP_OPTIONS];

    async fn handle(op: &Invocation<'_>, request: &CreateRequest) -> Result<Value, AwsError> {
        let options = request.options()?;
        op.transact(|store| {
            let set = create(store, options.clone())?;
            Ok(json!({"DhcpOptions": describe(store, &set)?}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    dhcp_options_id: String,
}

pub struct DeleteDhcpOptions;

impl Ec2Operation for DeleteDhcpOptions {
    ec2_operation!(DeleteDhcpOptions, DeleteRequest, Write, kinds::DHCP_OPTIONS => dhcp_options_id);

    async fn handle(op: &Invocation<'_>, request: &DeleteRequest) -> Result<Value, AwsError> {
        let id = &request.dhcp_options_id;
        op.transact(|store| {
            store.get::<DhcpOptions>(id)?;
            if first(store, |vpc: &VpcDetails| vpc.dhcp_options_id.as_ref() == Some(id))?.is_some() {
                let message = format!("The dhcpOptions '{id}' has dependencies and cannot be deleted.");
                return Err(dependency_violation(message));
            }
            store.delete::<DhcpOptions>(id);
            Ok(done())
        })
        .await
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct DescribeRequest {
    dhcp_options_ids: Vec<String>,
}

pub struct DescribeDhcpOptions;

impl Ec2Operation for DescribeDhcpOptions {
    ec2_operation!(DescribeDhcpOptions, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        op.describe("DhcpOptions", &request.dhcp_options_ids, describe).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AssociateRequest {
    dhcp_options_id: String,
    vpc_id: String,
}

pub struct AssociateDhcpOptions;

impl Ec2Operation for AssociateDhcpOptions {
    ec2_operation!(AssociateDhcpOptions, AssociateRequest, Write, kinds::VPC);

    fn targets(_: &Store<'_>, request: &AssociateRequest) -> Result<Vec<Target>, AwsError> {
        Ok(vec![Target::of(kinds::VPC, &request.vpc_id), Target::of(kinds::DHCP_OPTIONS, &request.dhcp_options_id)])
    }

    async fn handle(op: &Invocation<'_>, request: &AssociateRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            let mut details = vpcs::details(store, &request.vpc_id)?;
            details.dhcp_options_id = match request.dhcp_options_id.as_str() {
                NO_DHCP_OPTIONS => None,
                id => Some(store.get::<DhcpOptions>(id)?.id),
            };
            store.put(&details).map(|()| done())
        })
        .await
    }
}
