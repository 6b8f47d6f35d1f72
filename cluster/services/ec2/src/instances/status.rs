//! Status checks and console output, which come from an instance's host.

use super::delays;
use super::describe::settle;
use super::hosts::{self, Health};
use super::record::{self, describe_state, named_or_all};
use crate::operation::{Ec2Operation, Invocation, Target};
use crate::store::Store;
use crate::{ec2_operation, kinds, networks};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use breakwater_aws::AwsError;
use breakwater_compute_contract::NodeRequest;
use breakwater_compute_contract::instances::{Instance, InstanceQuery, InstanceState};
use breakwater_types::NodeName;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long after a start or reboot an instance that is still booting counts as initializing.
const BOOT_TIMEOUT_MS: i64 = 60_000;
const CONSOLE_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Check {
    Passed,
    Initializing,
    Failed,
    NotApplicable,
}

impl Check {
    /// The checks of an instance's host and of the instance itself.
    pub fn both(instance: &Instance, reachable: &BTreeMap<NodeName, Health>, now_unix_ms: i64) -> (Check, Check) {
        match reachable.get(&instance.host) {
            _ if instance.state != InstanceState::Running => (Check::NotApplicable, Check::NotApplicable),
            None => (Check::Failed, Check::Failed),
            Some(health) if health.get(&instance.id) == Some(&true) => (Check::Passed, Check::Passed),
            Some(health)
                if !health.contains_key(&instance.id)
                    && now_unix_ms < instance.state_changed_unix_ms + BOOT_TIMEOUT_MS =>
            {
                (Check::Passed, Check::Initializing)
            }
            Some(_) => (Check::Passed, Check::Failed),
        }
    }

    fn describe(self) -> Value {
        let (summary, detail) = match self {
            Check::Passed => ("ok", "passed"),
            Check::Initializing => ("initializing", "initializing"),
            Check::Failed => ("impaired", "failed"),
            Check::NotApplicable => return json!({"Status": "not-applicable"}),
        };
        json!({"Status": summary, "Details": [{"Name": "reachability", "Status": detail}]})
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct StatusRequest {
    #[serde(default)]
    instance_ids: Vec<String>,
    #[serde(default)]
    include_all_instances: bool,
}

pub struct DescribeInstanceStatus;

impl Ec2Operation for DescribeInstanceStatus {
    ec2_operation!(DescribeInstanceStatus, StatusRequest, List);

    async fn handle(op: &Invocation<'_>, request: &StatusRequest) -> Result<Value, AwsError> {
        settle(op, &request.instance_ids).await?;
        let store = op.read().await?;
        let is_running = |instance: &&Instance| instance.state == InstanceState::Running;
        let instances = named_or_all(&store, &request.instance_ids)?;
        let names = instances.iter().filter(is_running).map(|instance| instance.host.clone()).collect();
        let reachable = hosts::probe(op.ctx, names).await;
        let describe = |instance: &Instance| {
            let (system, own) = delays::noticed(op.ctx, instance, Check::both(instance, &reachable, store.now_unix_ms));
            let status = json!({
                "InstanceId": instance.id,
                "AvailabilityZone": store.zone_name(&instance.zone),
                "AvailabilityZoneId": networks::zone_id(&store, &instance.zone),
                "InstanceState": describe_state(instance.state),
                "SystemStatus": system.describe(),
                "InstanceStatus": own.describe(),
            });
            Ok(status)
        };
        let listed = instances.iter().filter(|instance| request.include_all_instances || is_running(instance));
        op.page_of("InstanceStatuses", listed.map(|instance| (instance.id.clone(), instance)).collect(), describe)
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ConsoleRequest {
    instance_id: String,
}

pub struct GetConsoleOutput;

impl Ec2Operation for GetConsoleOutput {
    ec2_operation!(GetConsoleOutput, ConsoleRequest, Read, kinds::INSTANCE);
    const CONDITION_KEYS: &'static [&'static str] = record::CONDITION_KEYS;

    fn targets(store: &Store<'_>, request: &ConsoleRequest) -> Result<Vec<Target>, AwsError> {
        Ok(vec![record::target(store, &request.instance_id)?])
    }

    async fn handle(op: &Invocation<'_>, request: &ConsoleRequest) -> Result<Value, AwsError> {
        let store = op.read().await?;
        let Instance { id, host, .. } = store.get(&request.instance_id)?;
        let query = NodeRequest::Instance(InstanceQuery::ConsoleOutput { id: id.clone() });
        let deadline = op.call.deadline.min(Instant::now() + CONSOLE_TIMEOUT);
        let output: Vec<u8> = op.ctx.call_node(&host, &query, deadline).await.map_err(AwsError::unavailable)?;
        let output = (!output.is_empty()).then(|| BASE64_STANDARD.encode(output));
        Ok(json!({"InstanceId": id, "Timestamp": store.now_unix_ms / 1_000, "Output": output}))
    }
}
