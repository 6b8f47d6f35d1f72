//! The CPU credit option of burstable instances. It is recorded, and doesn't change an instance's CPU limit.

use super::describe::DescribeRequest;
use super::given;
use super::record::{self, InstanceDetails, InstanceIds, modifiable, named_or_all};
use super::types::InstanceType;
use crate::errors::invalid_value;
use crate::operation::{Ec2Operation, Invocation, Target};
use crate::store::Store;
use crate::{ec2_operation, kinds};
use breakwater_aws::AwsError;
use breakwater_compute_contract::instances::InstanceState;
use serde::Deserialize;
use serde_json::{Value, json};

const NOT_SUPPORTED: &str = "InstanceCreditSpecification.NotSupported";

/// Returns the option if the type allows it.
pub fn checked(size: InstanceType, credits: &str) -> Result<String, AwsError> {
    if !["standard", "unlimited"].contains(&credits) {
        return Err(AwsError::client("InvalidCpuCredits.Malformed", "CpuCredits must be standard or unlimited."));
    }
    if size.default_credits().is_none() && credits == "unlimited" {
        return Err(AwsError::client(NOT_SUPPORTED, format!("The instance type {} is not burstable.", size.name())));
    }
    Ok(credits.to_owned())
}

pub struct DescribeInstanceCreditSpecifications;

impl Ec2Operation for DescribeInstanceCreditSpecifications {
    ec2_operation!(DescribeInstanceCreditSpecifications, DescribeRequest, List);

    async fn handle(op: &Invocation<'_>, request: &DescribeRequest) -> Result<Value, AwsError> {
        let store = op.read().await?;
        let is_named = !request.instance_ids.is_empty() || !op.filters().is_empty();
        let mut all = Vec::new();
        for instance in named_or_all(&store, &request.instance_ids)? {
            let details: InstanceDetails = store.get(&instance.id)?;
            let default = InstanceType::named(&instance.instance_type)?.default_credits();
            let credits = default.map_or("standard", |default| details.cpu_credits.as_deref().unwrap_or(default));
            if is_named || credits == "unlimited" && instance.state != InstanceState::Terminated {
                all.push((instance.id.clone(), json!({"InstanceId": instance.id, "CpuCredits": credits})));
            }
        }
        op.page("InstanceCreditSpecifications", all)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Specification {
    instance_id: String,
    cpu_credits: Option<String>,
}

impl Specification {
    fn apply(&self, store: &mut Store<'_>) -> Result<(), AwsError> {
        let size = InstanceType::named(&modifiable(store, &self.instance_id)?.instance_type)?;
        let cpu_credits = Some(checked(size, given(&self.cpu_credits).unwrap_or_default())?);
        let details = InstanceDetails { cpu_credits, ..store.get(&self.instance_id)? };
        store.put(&details)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ModifyRequest {
    instance_credit_specifications: Vec<Specification>,
}

pub struct ModifyInstanceCreditSpecification;

impl Ec2Operation for ModifyInstanceCreditSpecification {
    ec2_operation!(ModifyInstanceCreditSpecification, ModifyRequest, Write, kinds::INSTANCE);
    const CONDITION_KEYS: &'static [&'static str] = record::CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &ModifyRequest) -> Result<Vec<Target>, AwsError> {
        if request.instance_credit_specifications.len() > InstanceIds::MAX {
            return Err(invalid_value(format!("A request can name at most {} instances.", InstanceIds::MAX)));
        }
        request.instance_credit_specifications.iter().map(|one| record::target(store, &one.instance_id)).collect()
    }

    async fn handle(op: &Invocation<'_>, request: &ModifyRequest) -> Result<Value, AwsError> {
        op.transact(|store| {
            let (mut successful, mut unsuccessful) = (Vec::new(), Vec::new());
            for specification in &request.instance_credit_specifications {
                let id = &specification.instance_id;
                match specification.apply(store) {
                    Ok(()) => successful.push(json!({"InstanceId": id})),
                    Err(error) if error.status >= 500 || error.code == "InvalidCpuCredits.Malformed" => {
                        return Err(error);
                    }
                    Err(error) => unsuccessful
                        .push(json!({"InstanceId": id, "Error": {"Code": error.code, "Message": error.message}})),
                }
            }
            Ok(json!({
                "SuccessfulInstanceCreditSpecifications": successful,
                "UnsuccessfulInstanceCreditSpecifications": unsuccessful,
            }))
        })
        .await
    }
}
