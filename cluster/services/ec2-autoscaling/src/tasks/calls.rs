//! Performs one effect of a group, and records its result in the group's current record.

use super::injected_errors::{check_capacity, check_outage};
use crate::context::{elements, is_transient};
use crate::launch_sources::run_request;
use crate::planner::{Effect, effects};
use crate::prelude::*;
use breakwater_meta::records::from_stored;
use breakwater_meta::{Compare, Op};
use breakwater_resources::TaskError;
use std::time::Duration;
use tokio::time::Instant;

const RETRY_DELAY: Duration = Duration::from_secs(2);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// A launch whose errors are transient is retried for this long.
const LAUNCH_TIMEOUT_MS: i64 = 60_000;
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The worker then ends, so that the next one sees a change of the plan.
const DRAIN_POLLS_MAX: usize = 10;
const BALANCING: &str = "elasticloadbalancing";

pub async fn perform(ctx: Arc<Context>, planned: Arc<Group>, effect: Effect) -> Result<(), TaskError> {
    let result = perform_if_due(&ctx, &planned, effect).await;
    if result.is_err() {
        // The effect gets no other worker meanwhile.
        tokio::time::sleep(RETRY_DELAY).await;
    }
    result
}

async fn perform_if_due(ctx: &Context, planned: &Group, effect: Effect) -> Result<(), TaskError> {
    // The plan came from a mirror, which may lack the result of the previous worker.
    let Some(entry) = ctx.meta().get(&planned.key(), Instant::now() + READ_TIMEOUT).await? else { return Ok(()) };
    let group: &Group = &from_stored(&entry.value).map_err(TaskError::other)?;
    if !effects(group, ctx.now_ms()).contains(&effect) {
        return Ok(());
    }
    let calls = Calls { ctx, group, role: ctx.as_linked_role(group).await? };
    match effect {
        Effect::Launch(number) => calls.launch(number).await,
        Effect::Registration { instance_id, target_group_arn, link } => {
            calls.register(&instance_id, &target_group_arn, link).await
        }
        Effect::Tag { instance_id, link } => calls.tag(&instance_id, link).await,
        Effect::Terminate(instance_id) => calls.terminate(&instance_id).await,
        Effect::Publish => calls.publish().await,
        Effect::DeleteAlarms(names) => calls.delete_alarms(&names).await,
    }
}

/// Separates a refusal, which is final, from an error that is worth a retry.
fn refusal<T>(result: Result<T, AwsError>) -> Result<Option<AwsError>, TaskError> {
    match result {
        Err(error) if is_transient(&error) => Err(error.into()),
        result => Ok(result.err()),
    }
}

struct Calls<'c> {
    ctx: &'c Context,
    group: &'c Group,
    role: Client,
}

impl Calls<'_> {
    async fn call(&self, service: &'static str, operation: &'static str, request: Value) -> Result<Value, AwsError> {
        self.role.call(service, operation, request).await
    }

    fn instance_tags(&self) -> Value {
        let propagated = self.group.tags.iter().filter(|(key, _)| self.group.propagated_tags.contains(*key));
        let all = propagated.map(|(key, value)| (key.as_str(), value)).chain([(GROUP_TAG, &self.group.name)]);
        all.map(|(key, value)| json!({"Key": key, "Value": value})).collect()
    }

    /// RunInstances commits only while the receipt is absent. So a launch is given up by writing its receipt, and a
    /// delayed call of a previous leader can't create an instance that no group has.
    async fn launch(&self, number: u64) -> Result<(), TaskError> {
        let (ctx, group) = (self.ctx, self.group);
        let Some(launch) = group.launches.iter().find(|launch| launch.activity.number == number) else { return Ok(()) };
        let receipt = receipt_key(&group.scope, &launch.activity.id);
        let run = async {
            // A launch that has already succeeded must be recorded.
            let injected = check_outage(ctx, group, "RunInstances");
            if let Err(error) = injected.and_then(|()| check_capacity(ctx, group, &launch.placement.zone))
                && ctx
                    .meta()
                    .get(&receipt, Instant::now() + READ_TIMEOUT)
                    .await
                    .map_err(AwsError::unavailable)?
                    .is_none()
            {
                return Err(error);
            }
            let mut request = run_request(ctx, &group.scope, &launch.source, &launch.placement).await?;
            request["TagSpecifications"] = json!([{"ResourceType": "instance", "Tags": self.instance_tags()}]);
            self.role.call_once(&receipt, "ec2", "RunInstances", request).await
        };
        let empty_receipt = || vec![Op::put(receipt.clone(), b"{}".to_vec())];
        let is_overdue = ctx.now_ms() > launch.activity.started_unix_ms + LAUNCH_TIMEOUT_MS;
        match run.await {
            Ok(response) => {
                let instance = &response["Instances"][0];
                // The receipt is empty if another worker has recorded the result.
                let Some((id, instance_type)) = instance["InstanceId"].as_str().zip(instance["InstanceType"].as_str())
                else {
                    return Ok(());
                };
                let version =
                    elements(&instance["Tags"]).iter().find(|tag| tag["Key"] == "aws:ec2launchtemplate:version");
                let version = version.and_then(|tag| tag["Value"].as_str()).unwrap_or_default();
                tracing::info!(group = group.name, instance = id, zone = launch.placement.zone, "launched instance");
                let complete = |group: &mut Group, now| {
                    group.complete_launch(number, id, instance_type, version, now);
                    (Vec::new(), empty_receipt())
                };
                ctx.update_group(group, &complete).await.map(drop)
            }
            Err(error) if is_transient(&error) && error.code != "InsufficientInstanceCapacity" && !is_overdue => {
                Err(error.into())
            }
            Err(error) => {
                let zone = &launch.placement.zone;
                tracing::warn!(group = group.name, zone, %error, "failed to launch instance, will retry");
                let fail = |group: &mut Group, now| {
                    group.fail_launch(number, &error.message, now);
                    (vec![Compare::Absent(receipt.clone())], empty_receipt())
                };
                ctx.update_group(group, &fail).await.map(drop)
            }
        }
    }

    /// Returns whether the target has left the state `draining`.
    async fn wait_until_drained(&self, id: &str, arn: &str) -> Result<bool, TaskError> {
        for _ in 0..DRAIN_POLLS_MAX {
            let states = (self.ctx.parts.target_states)(self.group.scope.clone(), arn.to_owned()).await;
            let is_draining =
                states.as_ref().is_ok_and(|states| states.iter().any(|(one, state)| one == id && *state == "draining"));
            if refusal(states)?.is_some() || !is_draining {
                return Ok(true);
            }
            tokio::time::sleep(DRAIN_POLL_INTERVAL).await;
        }
        Ok(false)
    }

    async fn register(&self, id: &str, arn: &str, link: Link) -> Result<(), TaskError> {
        let (service, [register, deregister], request) = if is_classic(arn) {
            let operations = ["RegisterInstancesWithLoadBalancer", "DeregisterInstancesFromLoadBalancer"];
            ("elb", operations, json!({"LoadBalancerName": arn, "Instances": [{"InstanceId": id}]}))
        } else {
            (
                BALANCING,
                ["RegisterTargets", "DeregisterTargets"],
                json!({"TargetGroupArn": arn, "Targets": [{"Id": id}]}),
            )
        };
        let is_unreachable =
            self.group.members.iter().any(|member| member.id == id && member.health == Health::Unreachable);
        let mut error = None;
        let next = match link {
            Link::Adding => {
                error = refusal(self.call(service, register, request).await)?;
                Some(if error.is_some() { Link::Skipped } else { Link::Added })
            }
            Link::Removing => {
                let is_refused = refusal(self.call(service, deregister, request).await)?.is_some();
                (!is_refused && !is_unreachable).then_some(Link::Draining)
            }
            _ if self.wait_until_drained(id, arn).await? => None,
            _ => return Ok(()),
        };
        if let Some(error) = &error {
            tracing::warn!(group = self.group.name, instance = id, arn, %error, "failed to register target, giving up");
        }
        let record = |group: &mut Group, now| {
            let Some(index) = group.position(id) else { return };
            let member = &mut group.members[index];
            if member.registrations.get(arn) != Some(&link) {
                return;
            }
            member.registrations.remove(arn);
            member.registrations.extend(next.map(|next| (arn.to_owned(), next)));
            if let Some(error) = error.as_ref().filter(|_| member.state == Lifecycle::Registering) {
                group.fail_member(
                    index,
                    &format!("Updating load balancer configuration failed: {}", error.message),
                    now,
                );
            }
        };
        self.ctx.edit_group(self.group, record).await
    }

    /// An attached instance gets the tags that propagate. A detached one loses only the group's name.
    async fn tag(&self, id: &str, link: Link) -> Result<(), TaskError> {
        let own = json!([{"Key": GROUP_TAG, "Value": self.group.name}]);
        let request = |tags: Value| json!({"Resources": [id], "Tags": tags});
        let next = (link == Link::Adding).then_some(Link::Added);
        if next.is_none() {
            refusal(self.call("ec2", "DeleteTags", request(own)).await)?;
        } else if let Some(error) = refusal(self.call("ec2", "CreateTags", request(self.instance_tags())).await)? {
            tracing::warn!(instance = id, %error, "failed to propagate tags, adding only the group's name");
            refusal(self.call("ec2", "CreateTags", request(own)).await)?;
        }
        let record = |group: &mut Group, _| {
            if let Some(member) = group.member_mut(id).filter(|member| member.group_tag == Some(link)) {
                member.group_tag = next;
            }
        };
        self.ctx.edit_group(self.group, record).await
    }

    async fn terminate(&self, id: &str) -> Result<(), TaskError> {
        check_outage(self.ctx, self.group, "TerminateInstances")?;
        let terminate = || self.call("ec2", "TerminateInstances", json!({"InstanceIds": [id]}));
        let mut result = terminate().await;
        // As at AWS, an instance's own protections don't apply to its group.
        if result.as_ref().is_err_and(|error| error.code == "OperationNotPermitted") {
            for attribute in ["DisableApiTermination", "DisableApiStop"] {
                self.call("ec2", "ModifyInstanceAttribute", json!({"InstanceId": id, attribute: {"Value": false}}))
                    .await?;
            }
            result = terminate().await;
        }
        if let Some(error) = result.err().filter(|error| error.code != "InvalidInstanceID.NotFound") {
            return Err(error.into());
        }
        tracing::info!(group = self.group.name, instance = id, "terminating instance");
        let record = |group: &mut Group, _| {
            group.member_mut(id).into_iter().for_each(|member| member.state = Lifecycle::ShuttingDown)
        };
        self.ctx.edit_group(self.group, record).await
    }

    /// A message is sent at least once, unless its topic or queue refuses it.
    async fn publish(&self) -> Result<(), TaskError> {
        let group = self.group;
        for message in &group.outbox {
            let publish = async {
                let role = match &message.role_arn {
                    Some(role_arn) => self.ctx.as_role(&group.scope, role_arn, &group.arn()).await?,
                    None => self.role.clone(),
                };
                message.send(&role).await
            };
            if let Some(error) = refusal(publish.await)? {
                self.ctx.platform.drops.record(&group.scope.account, "autoscaling", &message.topic_arn, 1, &error);
            }
            self.ctx
                .edit_group(group, |group, _| group.outbox.retain(|queued| queued.number != message.number))
                .await?;
        }
        Ok(())
    }

    async fn delete_alarms(&self, names: &[String]) -> Result<(), TaskError> {
        // One at a time, because an alarm that doesn't exist fails the whole request.
        for name in names {
            let error = refusal(self.call("monitoring", "DeleteAlarms", json!({"AlarmNames": [name]})).await)?;
            if let Some(error) = error.filter(|error| error.status != 404) {
                tracing::warn!(group = self.group.name, alarm = name, %error, "failed to delete alarm, it remains");
            }
        }
        self.ctx.edit_group(self.group, |group, _| group.obsolete_alarms.retain(|name, _| !names.contains(name))).await
    }
}
