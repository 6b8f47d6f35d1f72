//! Internet gateways.

use super::{first, quotas, tag_list};
use crate::errors::{dependency_violation, invalid_value};
use crate::kinds::{self, Kind};
use crate::operation::{Ec2Operation, Invocation, Target, done, entry};
use crate::store::Store;
use crate::{Operations, ec2_operation};
use breakwater_aws::AwsError;
use breakwater_compute_contract::networks::{InternetGateway, NetworkInterface, Vpc};
use serde::Deserialize;
use serde_json::{Value, json};

pub const OPERATIONS: Operations = &[
    entry::<CreateInternetGateway>(),
    entry::<DeleteInternetGateway>(),
    entry::<DescribeInternetGateways>(),
    entry::<AttachInternetGateway>(),
    entry::<DetachInternetGateway>(),
];

pub fn create(store: &mut Store<'_>, vpc_id: Option<String>) -> Result<InternetGateway, AwsError> {
    quotas::INTERNET_GATEWAYS.check(store.all::<InternetGateway>()?.len() + 1)?;
    let gateway = InternetGateway { id: kinds::INTERNET_GATEWAY.new_id(), account: store.account(), vpc_id };
    store.create(&gateway)?;
    Ok(gateway)
}

pub fn is_attached_to(store: &Store<'_>, vpc_id: &str) -> Result<bool, AwsError> {
    Ok(first(store, |gateway: &InternetGateway| gateway.vpc_id.as_deref() == Some(vpc_id))?.is_some())
}

fn describe(store: &Store<'_>, gateway: &InternetGateway) -> Result<Value, AwsError> {
    Ok(json!({
        "InternetGatewayId": gateway.id,
        "OwnerId": gateway.account.to_string(),
        "Attachments": gateway.vpc_id.iter().map(|id| json!({"VpcId": id, "State": "available"})).collect::<Value>(),
        "Tags": tag_list(store, &gateway.id)?,
    }))
}

#[derive(Deserialize)]
pub struct CreateRequest {}

pub struct CreateInternetGateway;

impl Ec2Operation for CreateInternetGateway {
    ec2_operation!(CreateInternetGateway, CreateRequest, Write);
    const CREATES: &'static [Kind] = &[kinds::INTERNET_GATEWAY];

    async fn handle(op: &Invocation<'_>, _: &CreateRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            let gateway = create(store, None)?;
            Ok(json!({"InternetGateway": describe(store, &gateway)?}))
        })
        .await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DeleteRequest {
    internet_gateway_id: String,
}

pub struct DeleteInternetGateway;

impl Ec2Operation for DeleteInternetGateway {
    ec2_operation!(DeleteInternetGateway, DeleteRequest, Write, kinds::INTERNET_GATEWAY => internet_gateway_id);

    async fn handle(op: &Invocation<'_>, request: &DeleteRequest) -> Result<Value, AwsError> {
        let id = &request.internet_gateway_id;
        op.transact(|store| {
            if store.get::<InternetGateway>(id)?.vpc_id.is_some() {
                let message = format!("The internetGateway '{id}' has dependencies and cannot be deleted.");
                return Err(dependency_violation(message));
            }
            store.delete::<InternetGateway>(id);
            Ok(done())
        })
        .await
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
pub struct DescribeRequest {
    internet_gateway_ids: Vec<String>,
}

pub struct DescribeInternetGateways;

impl Ec2Operation for DescribeInternetGateways {
    ec2_operation!(DescribeInternetGateways, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        op.describe("InternetGateways", &request.internet_gateway_ids, describe).await
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct AttachmentRequest {
    internet_gateway_id: String,
    vpc_id: String,
}

impl AttachmentRequest {
    fn targets(&self) -> Vec<Target> {
        vec![Target::of(kinds::INTERNET_GATEWAY, &self.internet_gateway_id), Target::of(kinds::VPC, &self.vpc_id)]
    }

    fn resolve(&self, store: &Store<'_>) -> Result<(InternetGateway, String), AwsError> {
        Ok((store.get(&self.internet_gateway_id)?, store.get::<Vpc>(&self.vpc_id)?.id))
    }
}

pub struct AttachInternetGateway;

impl Ec2Operation for AttachInternetGateway {
    ec2_operation!(AttachInternetGateway, AttachmentRequest, Write, kinds::INTERNET_GATEWAY);

    fn targets(_: &Store<'_>, request: &AttachmentRequest) -> Result<Vec<Target>, AwsError> {
        Ok(request.targets())
    }

    async fn handle(op: &Invocation<'_>, request: &AttachmentRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            let (mut gateway, vpc_id) = request.resolve(store)?;
            if let Some(current) = &gateway.vpc_id {
                let message = format!("resource {} is already attached to network {current}", gateway.id);
                return Err(AwsError::client("Resource.AlreadyAssociated", message));
            }
            if is_attached_to(store, &vpc_id)? {
                return Err(invalid_value(format!("Network {vpc_id} already has an internet gateway attached")));
            }
            gateway.vpc_id = Some(vpc_id);
            store.put(&gateway).map(|()| done())
        })
        .await
    }
}

pub struct DetachInternetGateway;

impl Ec2Operation for DetachInternetGateway {
    ec2_operation!(DetachInternetGateway, AttachmentRequest, Write, kinds::INTERNET_GATEWAY);

    fn targets(_: &Store<'_>, request: &AttachmentRequest) -> Result<Vec<Target>, AwsError> {
        Ok(request.targets())
    }

    async fn handle(op: &Invocation<'_>, request: &AttachmentRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            let (mut gateway, vpc_id) = request.resolve(store)?;
            if gateway.vpc_id.take().as_ref() != Some(&vpc_id) {
                let message = format!("resource {} is not attached to network {vpc_id}", gateway.id);
                return Err(AwsError::client("Gateway.NotAttached", message));
            }
            if first(store, |one: &NetworkInterface| one.vpc_id == vpc_id && one.public_address.is_some())?.is_some() {
                return Err(dependency_violation(format!(
                    "Network {vpc_id} has some mapped public address(es). Please unmap those public address(es) \
                     before detaching the gateway."
                )));
            }
            store.put(&gateway).map(|()| done())
        })
        .await
    }
}
