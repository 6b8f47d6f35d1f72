//! Instances, their types and key pairs.

mod alarm_actions;
mod attributes;
mod credits;
mod delays;
mod describe;
mod draining;
mod from_template;
mod hosts;
pub(crate) mod impairments;
mod key_formats;
mod key_pairs;
mod launch;
mod launch_request;
mod lifecycle;
pub(crate) mod metadata;
pub(crate) mod profiles;
mod record;
mod reports;
mod status;
mod status_metrics;
mod tasks;
mod types;

pub use describe::{Describer, constant_members};
pub use hosts::{host_in, on_host_report};
pub use key_formats::fuzz_key_pair;
pub use key_pairs::key_pair_name;
pub use launch_request::{RunRequest, resolve_image_id};
pub use lifecycle::reboot;
#[cfg(test)]
pub use record::InstanceDetails;
pub use record::{CONDITION_KEYS, describe_state, target};
pub use reports::on_report;

use crate::Operations;
use crate::context::Context;
use crate::errors::unsupported;
use crate::operation::entry;
use breakwater_metrics::{Batcher, MetricSender};
use std::sync::Arc;

/// The type of an instance whose request names none.
pub const DEFAULT_TYPE: &str = "m1.small";

pub const OPERATIONS: Operations = &[
    entry::<launch::RunInstances>().refuses(launch_request::REFUSED, unsupported).ignores(launch_request::IGNORED),
    entry::<describe::DescribeInstances>().ignores(&["IncludeManagedResources"]),
    entry::<lifecycle::StartInstances>().ignores(&["AdditionalInfo"]),
    entry::<lifecycle::StopInstances>().refuses(&["Hibernate"], unsupported),
    entry::<lifecycle::RebootInstances>(),
    entry::<lifecycle::TerminateInstances>(),
    entry::<attributes::DescribeInstanceAttribute>(),
    entry::<attributes::ModifyInstanceAttribute>()
        .refuses(&["Kernel", "Ramdisk"], unsupported)
        .ignores(&["EnaSupport", "SriovNetSupport"]),
    entry::<attributes::ResetInstanceAttribute>(),
    entry::<attributes::MonitorInstances>(),
    entry::<attributes::UnmonitorInstances>(),
    entry::<metadata::ModifyInstanceMetadataOptions>(),
    entry::<credits::DescribeInstanceCreditSpecifications>(),
    entry::<credits::ModifyInstanceCreditSpecification>(),
    entry::<status::DescribeInstanceStatus>().ignores(&["IncludeManagedResources"]),
    entry::<status::GetConsoleOutput>().ignores(&["Latest"]),
    entry::<types::DescribeInstanceTypes>().ignores(&["IncludeUnsupportedInRegion"]),
    entry::<types::DescribeInstanceTypeOfferings>(),
    entry::<profiles::AssociateIamInstanceProfile>(),
    entry::<profiles::ReplaceIamInstanceProfileAssociation>(),
    entry::<profiles::DisassociateIamInstanceProfile>(),
    entry::<profiles::DescribeIamInstanceProfileAssociations>(),
    entry::<key_pairs::CreateKeyPair>(),
    entry::<key_pairs::ImportKeyPair>(),
    entry::<key_pairs::DescribeKeyPairs>(),
    entry::<key_pairs::DeleteKeyPair>(),
];

/// Spawns the module's tasks.
pub fn start(ctx: &Arc<Context>) {
    ctx.platform.tasks.spawn(tasks::FinishAbandonedStops(ctx.clone()));
    ctx.platform.tasks.spawn(draining::DrainHosts(ctx.clone()));
    ctx.platform.tasks.spawn(tasks::ExpireTerminated(ctx.clone()));
    ctx.platform.tasks.spawn(impairments::FollowPowerInterruptions::new(ctx));
    let mirror = ctx.platform.mirror(breakwater_rehearsal::PREFIX.as_bytes());
    ctx.platform.tasks.spawn(delays::DrawDelays { ctx: ctx.clone(), mirror });
    let batcher = Batcher::start(MetricSender::new(ctx.platform.transport.clone(), ctx.parts.metric_replicas.clone()));
    ctx.platform.tasks.spawn(status_metrics::PublishStatusChecks { ctx: ctx.clone(), batcher });
}

/// Some clients send an empty string for a member that isn't set.
pub fn given(member: &Option<String>) -> Option<&str> {
    member.as_deref().filter(|text| !text.is_empty())
}
