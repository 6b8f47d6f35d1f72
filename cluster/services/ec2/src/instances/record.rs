//! What only the API stores about an instance, and the changes of an instance's state.

use crate::operation::Target;
use crate::store::Store;
use crate::{kinds, networks, volumes};
use breakwater_aws::AwsError;
use breakwater_compute_contract::instances::{Instance, InstanceState, MetadataOptions, StateReason};
use breakwater_compute_contract::resource;
use breakwater_types::AccountId;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The condition keys that [`attribute_targets`] sets.
pub const ATTRIBUTE_CONDITION_KEYS: &[&str] = &[
    "ec2:Attribute",
    "ec2:Attribute/${AttributeName}",
    "ec2:AvailabilityZone",
    "ec2:InstanceID",
    "ec2:InstanceProfile",
    "ec2:InstanceType",
    "ec2:MetadataHttpEndpoint",
    "ec2:MetadataHttpPutResponseHopLimit",
    "ec2:MetadataHttpTokens",
];
/// The condition keys that [`target`] sets.
pub const CONDITION_KEYS: &[&str] = ATTRIBUTE_CONDITION_KEYS.split_at(2).1;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InstanceDetails {
    pub id: String,
    pub account: AccountId,
    pub client_token: String,
    pub is_termination_disabled: bool,
    pub is_stop_disabled: bool,
    pub terminates_on_shutdown: bool,
    pub is_monitored: bool,
    pub is_ebs_optimized: bool,
    /// None follows the type's default.
    pub cpu_credits: Option<String>,
    pub auto_recovery: Option<String>,
    /// Whether its root volume may hold the user's data.
    pub has_run: bool,
    pub profile_associated_unix_ms: i64,
}

resource!(InstanceDetails, "instance-details");

pub fn describe_state(state: InstanceState) -> Value {
    let (code, name) = match state {
        InstanceState::Pending => (0, "pending"),
        InstanceState::Running => (16, "running"),
        InstanceState::ShuttingDown => (32, "shutting-down"),
        InstanceState::Terminated => (48, "terminated"),
        InstanceState::Stopping => (64, "stopping"),
        InstanceState::Stopped => (80, "stopped"),
    };
    json!({"Code": code, "Name": name})
}

pub fn reason(code: &str, message: &str) -> Option<StateReason> {
    Some(StateReason { code: code.to_owned(), message: message.to_owned() })
}

pub fn incorrect_state(message: String) -> AwsError {
    AwsError::client("IncorrectInstanceState", message)
}

/// The instances with these ids, or all if there are no ids.
pub fn named_or_all(store: &Store<'_>, ids: &[String]) -> Result<Vec<Instance>, AwsError> {
    match ids {
        [] => store.all(),
        _ => ids.iter().collect::<BTreeSet<_>>().into_iter().map(|id| store.get(id)).collect(),
    }
}

/// Returns an instance that can still be modified.
pub fn modifiable(store: &Store<'_>, id: &str) -> Result<Instance, AwsError> {
    let instance: Instance = store.get(id)?;
    match instance.state {
        InstanceState::ShuttingDown | InstanceState::Terminated => {
            Err(incorrect_state(format!("The instance '{id}' is not in a valid state for this operation.")))
        }
        _ => Ok(instance),
    }
}

/// Stores the instance in a new state. Its interface and its volumes follow.
pub fn set_state(store: &mut Store<'_>, instance: &mut Instance, state: InstanceState) -> Result<(), AwsError> {
    instance.state = state;
    instance.state_changed_unix_ms = store.now_unix_ms;
    if state == InstanceState::Terminated {
        (instance.user_data, instance.profile) = (Vec::new(), None);
    }
    store.put(instance)?;
    networks::on_instance_state(store, instance)?;
    volumes::on_instance_state(store, instance)
}

/// The state that follows once no process of the instance is left, if it is being stopped or terminated.
pub fn after_shutdown(state: InstanceState) -> Option<InstanceState> {
    match state {
        InstanceState::Stopping => Some(InstanceState::Stopped),
        InstanceState::ShuttingDown => Some(InstanceState::Terminated),
        _ => None,
    }
}

pub fn with_metadata_keys(target: Target, options: MetadataOptions) -> Target {
    target
        .with("ec2:MetadataHttpEndpoint", if options.is_enabled { "enabled" } else { "disabled" })
        .with("ec2:MetadataHttpTokens", if options.requires_token { "required" } else { "optional" })
        .with("ec2:MetadataHttpPutResponseHopLimit", options.hop_limit)
}

/// An existing instance with its condition keys.
pub fn target(store: &Store<'_>, id: &str) -> Result<Target, AwsError> {
    let target = Target::of(kinds::INSTANCE, id).with("ec2:InstanceID", id);
    let Some(instance) = store.find::<Instance>(id)? else { return Ok(target) };
    let target = with_metadata_keys(target, instance.metadata)
        .with("ec2:AvailabilityZone", store.zone_name(&instance.zone))
        .with("ec2:InstanceType", instance.instance_type);
    Ok(match instance.profile {
        Some(profile) => target.with("ec2:InstanceProfile", profile.arn),
        None => target,
    })
}

/// The instance once for each attribute that a request changes, so that a policy can deny one of them. An attribute
/// has no value if that is secret or a list.
pub fn attribute_targets(
    store: &Store<'_>,
    id: &str,
    attributes: Vec<(&str, Option<String>)>,
) -> Result<Vec<Target>, AwsError> {
    let with_values = || -> Result<Target, AwsError> {
        let values = attributes.iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
        let target = target(store, id)?;
        Ok(values.fold(target, |target, (name, value)| target.with(format!("ec2:Attribute/{name}"), value)))
    };
    match attributes.is_empty() {
        true => Ok(vec![with_values()?]),
        false => attributes.iter().map(|(name, _)| with_values().map(|one| one.with("ec2:Attribute", name))).collect(),
    }
}

/// The ids of a request that changes instances. Their number is bounded, because one transaction changes all.
#[derive(Deserialize)]
#[serde(transparent)]
pub struct InstanceIds(Vec<String>);

impl InstanceIds {
    pub const MAX: usize = 100;

    pub fn targets(&self, store: &Store<'_>) -> Result<Vec<Target>, AwsError> {
        if self.0.is_empty() {
            return Err(crate::errors::invalid_combination("No instances specified"));
        }
        if self.0.len() > Self::MAX {
            return Err(crate::errors::invalid_value(format!("A request can name at most {} instances.", Self::MAX)));
        }
        self.unique().map(|id| target(store, id)).collect()
    }

    /// In the request's order.
    pub fn unique(&self) -> impl Iterator<Item = &String> {
        self.0.iter().enumerate().filter(|(index, id)| !self.0[..*index].contains(id)).map(|(_, id)| id)
    }
}
