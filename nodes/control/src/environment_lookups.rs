//! Lets Elastic Beanstalk read Auto Scaling groups and the health of targets without audited calls.

use breakwater_aws::AwsError;
use breakwater_ec2_autoscaling::Groups;
use breakwater_elasticbeanstalk::environments::{Group, GroupMember, Lookups, TargetState};
use breakwater_types::{AccountId, Scope};
use futures::future::BoxFuture;
use std::sync::Arc;

pub struct EnvironmentLookups {
    pub groups: Groups,
    pub balancers: Arc<breakwater_elasticloadbalancing::Context>,
}

impl Lookups for EnvironmentLookups {
    fn group_of(&self, account: &AccountId, instance_id: &str) -> Option<String> {
        self.groups.group_of(account, instance_id)
    }

    fn group(&self, scope: &Scope, name: &str) -> Option<Group> {
        let group = self.groups.summary(&scope.account, name)?;
        let members =
            group.instances.into_iter().map(|one| GroupMember { id: one.id, lifecycle_state: one.lifecycle_state });
        Some(Group {
            arn: group.arn,
            desired: group.desired.try_into().ok()?,
            size_max: group.max.try_into().ok()?,
            suspended_processes: group.suspended_processes,
            members: members.collect(),
        })
    }

    fn targets<'a>(&'a self, scope: &'a Scope, arn: &'a str) -> BoxFuture<'a, Result<Vec<TargetState>, AwsError>> {
        Box::pin(async move {
            let targets = self.balancers.target_health(scope, arn).await?.into_iter();
            Ok(targets.map(|one| TargetState { id: one.id, state: one.state, description: one.description }).collect())
        })
    }
}
