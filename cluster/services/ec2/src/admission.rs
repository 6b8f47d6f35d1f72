//! Checks changes to instances, volumes, security groups and subnets against the enforced rules of AWS Config.
//!
//! A transaction first runs on a store that is never committed, and the resources that it wrote to are described from
//! that. The rules don't run inside the real transaction, because a slow policy would delay every account's changes.

use crate::kinds::{self, Kind};
use crate::operation::Invocation;
use crate::store::Store;
use crate::{instances, networks, volumes};
use breakwater_aws::{AwsError, Call, Deferred, EnforcedRules, Proposed};
use breakwater_compute_contract::instances::{Instance, InstanceState};
use breakwater_compute_contract::networks::NetworkInterface;
use serde_json::{Value, json};

pub const INSTANCE_TYPE: &str = "AWS::EC2::Instance";
pub const GROUP_TYPE: &str = "AWS::EC2::SecurityGroup";
pub const SUBNET_TYPE: &str = "AWS::EC2::Subnet";
pub const VOLUME_TYPE: &str = "AWS::EC2::Volume";

/// Stands for a public address that isn't assigned yet. It is reserved for documentation.
pub const PUBLIC_ADDRESS: &str = "192.0.2.1";

/// A group is created with a rule that allows all outgoing traffic, and without rules for incoming traffic.
const GROUP_RULES: Deferred = Deferred { rules: &[], names: &["ipPermissions", "ipPermissionsEgress"] };

/// Their handlers also run for a dry run, up to their transaction.
#[rustfmt::skip]
const CHECKED: &[&str] = &[
    "AssociateAddress", "AssociateIamInstanceProfile", "AttachVolume", "AuthorizeSecurityGroupEgress",
    "AuthorizeSecurityGroupIngress", "CreateReplaceRootVolumeTask", "CreateSecurityGroup", "CreateSubnet",
    "CreateTags", "CreateVolume", "DeleteTags", "DisassociateIamInstanceProfile", "ModifyInstanceAttribute",
    "ModifyInstanceMetadataOptions", "ModifyNetworkInterfaceAttribute", "ModifySecurityGroupRules",
    "ModifySubnetAttribute", "ModifyVolume", "MonitorInstances", "ReplaceIamInstanceProfileAssociation",
    "RevokeSecurityGroupEgress", "RevokeSecurityGroupIngress", "RunInstances", "UnmonitorInstances",
];

pub async fn rules(call: &Call, operation: &str) -> Result<Option<Box<dyn EnforcedRules>>, AwsError> {
    if CHECKED.contains(&operation) { call.enforced_rules(&call.scope.account, "ec2").await } else { Ok(None) }
}

pub fn denial(message: String) -> AwsError {
    AwsError::new("UnauthorizedOperation", 403, message)
}

pub fn dry_run() -> AwsError {
    AwsError::new("DryRunOperation", 412, "Request would have succeeded, but DryRun flag is set.")
}

/// A dry run reports a refusal, or a failure to check the rules, but none of its handler's other errors.
pub fn end_dry_run(result: Result<Value, AwsError>) -> AwsError {
    result.err().filter(|error| error.status == 403 || error.status >= 500).unwrap_or_else(dry_run)
}

/// AWS's rules skip volumes that aren't attached, so a new one counts as attached.
pub fn count_as_attached(volume: &mut Value) {
    volume["State"] = "in-use".into();
    if volume["Attachments"][0].is_null() {
        volume["Attachments"] = json!([{"InstanceId": "i-"}]);
    }
    volume["Attachments"][0]["State"] = "attached".into();
}

pub fn add_public_address(instance: &mut Value) {
    instance["PublicIpAddress"] = PUBLIC_ADDRESS.into();
    if let Some(interface) = instance.pointer_mut("/NetworkInterfaces/0") {
        interface["Association"] = json!({"PublicIp": PUBLIC_ADDRESS});
    }
}

fn propose_instance(store: &Store<'_>, describer: &instances::Describer<'_>, id: &str) -> Result<Value, AwsError> {
    let mut instance: Instance = store.get(id)?;
    if instance.state == InstanceState::Pending {
        instance.state = InstanceState::Running;
    }
    let mut description = describer.instance(&instance)?;
    // A stopped instance gets its automatic address when it starts, which isn't checked.
    if description["PublicIpAddress"].is_null() && networks::has_automatic_address(store, &instance.interface_id)? {
        add_public_address(&mut description);
    }
    Ok(description)
}

/// Returns None for what doesn't exist, or has no rules.
fn propose(store: &Store<'_>, describer: &instances::Describer<'_>, id: &str) -> Result<Option<Proposed>, AwsError> {
    let (kind, description) = match Kind::of_id(id).filter(|kind| store.exists(*kind, id)) {
        Some(kinds::INSTANCE) if store.get::<Instance>(id)?.state != InstanceState::Terminated => {
            (INSTANCE_TYPE, propose_instance(store, describer, id)?)
        }
        Some(kinds::VOLUME) => (VOLUME_TYPE, volumes::describe_volume(store, &store.get(id)?)?),
        Some(kinds::SECURITY_GROUP) => (GROUP_TYPE, networks::describe_group(store, &store.get(id)?)?),
        Some(kinds::SUBNET) => (SUBNET_TYPE, networks::describe_subnet(store, &store.get(id)?)?),
        _ => return Ok(None),
    };
    Ok(Some(Proposed::new(kind, description).with_tags(&store.tags(id)?)))
}

impl Invocation<'_> {
    /// Checks a transaction's writes. `after` is a store on which it has run.
    pub(crate) async fn admit(&self, rules: &dyn EnforcedRules, after: &Store<'_>) -> Result<(), AwsError> {
        let before = self.read().await?;
        let mut ids = after.written_ids();
        // An instance's description includes its interface.
        for id in ids.clone() {
            ids.extend(after.find::<NetworkInterface>(&id)?.and_then(|interface| interface.instance_id));
        }
        let describers = [instances::Describer::new(&before)?, instances::Describer::new(after)?];
        for id in &ids {
            let Some(mut new) = propose(after, &describers[1], id)? else { continue };
            let old = propose(&before, &describers[0], id)?;
            let is_attached = |volume: &Proposed| !volume.description["Attachments"][0].is_null();
            if new.kind == VOLUME_TYPE && old.as_ref().is_none_or(|old| !is_attached(old) && is_attached(&new)) {
                count_as_attached(&mut new.description);
            }
            let deferred: &[Deferred] = if new.kind == GROUP_TYPE && old.is_none() { &[GROUP_RULES] } else { &[] };
            rules.check(old, new, deferred).await?;
        }
        Ok(())
    }

    /// Checks a change that differs from the call's transaction: one that a task makes later, or one that leaves out
    /// the conditions that waiting could meet. If `change` fails, the transaction reports that.
    pub async fn admit_early(
        &self,
        change: &(dyn Fn(&mut Store<'_>) -> Result<(), AwsError> + Sync),
    ) -> Result<(), AwsError> {
        let Some(rules) = &self.rules else { return Ok(()) };
        let mut store = self.scratch_store().await?;
        if change(&mut store).is_ok() { self.admit(&**rules, &store).await } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests;
