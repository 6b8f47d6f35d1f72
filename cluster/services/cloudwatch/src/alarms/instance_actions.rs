//! The actions that stop, terminate, reboot or recover the EC2 instance in an alarm's dimension `InstanceId`.

use super::record::{Alarm, Definition, State};
use crate::prelude::*;
use breakwater_meta::{MetaError, Txn};
use breakwater_types::{AccountId, Region};
use futures::future::BoxFuture;
use tokio::time::Instant;

/// Takes the account, the action's name and the instance's id. Returns the transaction that performs the action.
pub type PlanInstanceAction =
    Box<dyn Fn(AccountId, &'static str, String, Instant) -> BoxFuture<'static, Result<Txn, AwsError>> + Send + Sync>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InstanceAction {
    name: &'static str,
    /// EC2's operation with the same effect.
    operation: &'static str,
}

const ACTIONS: [InstanceAction; 4] = [
    InstanceAction { name: "stop", operation: "StopInstances" },
    InstanceAction { name: "terminate", operation: "TerminateInstances" },
    InstanceAction { name: "reboot", operation: "RebootInstances" },
    InstanceAction { name: "recover", operation: "RebootInstances" },
];

impl InstanceAction {
    /// Reads `arn:aws:automate:REGION:ec2:stop`, or the older form
    /// `arn:aws:swf:REGION:ACCOUNT:action/actions/AWS_EC2.InstanceId.Stop/1.0`.
    pub fn parse(arn: &str, region: &Region) -> Option<InstanceAction> {
        let name = match arn.split(':').collect::<Vec<_>>()[..] {
            [_, _, _, other_region, ..] if other_region != region.as_str() => return None,
            ["arn", "aws", "automate", _, "ec2", name] => name,
            ["arn", "aws", "swf", _, _, path] => {
                path.strip_prefix("action/actions/AWS_EC2.InstanceId.")?.strip_suffix("/1.0")?
            }
            _ => return None,
        };
        ACTIONS.into_iter().find(|action| action.name.eq_ignore_ascii_case(name))
    }

    /// The inner error is the reason for the alarm's history.
    pub async fn plan(
        self,
        ctx: &Context,
        alarm: &Alarm,
        definition: &Definition,
        deadline: Instant,
    ) -> Result<Result<Txn, String>, MetaError> {
        let Some(id) = instance_id(definition) else {
            return Ok(Err("The alarm has no dimension InstanceId".to_owned()));
        };
        Ok(match (ctx.plan_instance_action)(alarm.scope.account.clone(), self.name, id.to_owned(), deadline).await {
            Ok(txn) => Ok(txn),
            // The transition is retried, except during the upgrade to EC2, when no instance exists yet.
            Err(error) if error.status >= 500 && ctx.formats.active() >= breakwater_types::formats::RECOVERY => {
                return Err(MetaError::NotApplied(error.to_string()));
            }
            Err(error) => Err(error.message.into_owned()),
        })
    }
}

fn instance_id(definition: &Definition) -> Option<&str> {
    definition.dimensions.iter().find(|dimension| dimension.name == "InstanceId").map(|dimension| &*dimension.value)
}

/// Fails unless the caller may perform the alarm's actions on the instance. EC2 decides that in a dry run, so conditions
/// on the instance's tags apply.
pub async fn authorize(ctx: &Context, call: &Call, definition: &Definition) -> Result<(), AwsError> {
    let Some(id) = instance_id(definition) else { return Ok(()) };
    let arns =
        [State::Ok, State::Alarm, State::InsufficientData].into_iter().flat_map(|state| definition.actions(state));
    let actions = arns.filter_map(|arn| InstanceAction::parse(arn, &call.scope.region));
    let operations: std::collections::BTreeSet<_> = actions.map(|action| action.operation).collect();
    for operation in operations {
        let input = json!({"InstanceIds": [id], "DryRun": true});
        match ctx.clients.as_caller(call).call::<Value>("ec2", operation, input).await {
            Err(error) if error.code == "DryRunOperation" => {}
            Err(error) if error.code == "UnauthorizedOperation" => return Err(AwsError::access_denied(error.message)),
            Err(error) => return Err(error),
            Ok(_) => return Err(AwsError::internal("EC2 performed a dry run")),
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_actions_of_this_region_are_recognized() {
        let name = |arn| InstanceAction::parse(arn, &"us-east-1".parse().unwrap()).map(|action| action.name);
        assert_eq!(name("arn:aws:automate:us-east-1:ec2:recover"), Some("recover"));
        assert_eq!(name("arn:aws:swf:us-east-1:111122223333:action/actions/AWS_EC2.InstanceId.Stop/1.0"), Some("stop"));
        for other in ["arn:aws:automate:eu-west-1:ec2:stop", "arn:aws:automate:us-east-1:ec2:start", "arn:aws", ""] {
            assert_eq!(name(other), None, "{other}");
        }
    }
}
