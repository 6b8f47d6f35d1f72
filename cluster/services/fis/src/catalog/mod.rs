//! The actions that templates can use. Terraform accepts only ids that begin with `aws:`, so our own do too.

mod operations;

pub use operations::{ACTION, OPERATIONS};

use crate::actions::ImpairmentKind;
use crate::parameters::{Format, Parameter, RECOVERY_DURATION, optional, required};
use crate::targets::{ResourceType, ZONE, ZONES};
use breakwater_faults_contract::api::{DELAY_MS_MAX, ErrorKind};
use breakwater_faults_contract::hosts::{FaultKind, SLOW_MS_MAX};

#[derive(Clone, Copy)]
pub enum ActionKind {
    Wait,
    AssertAlarmState,
    StopInstances,
    RebootInstances,
    TerminateInstances,
    SendCommand,
    StartAutomation,
    RebootDatabases,
    InterruptCacheZone,
    DisruptSubnets,
    ApiError(ErrorKind),
    ApiDelay,
    ThrottleTables,
    ApiOutage,
    Impairment(ImpairmentKind),
    /// The region has no clusters, so its target is always empty. AWS's scenario of a power interruption has it.
    FailoverClusters,
    /// The delay of `Slow` is a parameter.
    HostFault(FaultKind),
}

pub struct ActionType {
    pub id: &'static str,
    pub kind: ActionKind,
    pub target: Option<ResourceType>,
    pub parameters: &'static [Parameter],
    pub description: &'static str,
}

const fn action(
    id: &'static str,
    kind: ActionKind,
    target: Option<ResourceType>,
    parameters: &'static [Parameter],
    description: &'static str,
) -> ActionType {
    ActionType { id, kind, target, parameters, description }
}

const DURATION: Parameter = required("duration", Format::Duration, "How long the action lasts, as PT5M.");
const SERVICE: Parameter = required("service", Format::Text, "The prefix of the service's IAM actions, as ec2.");
const OPERATION_NAMES: Parameter = required("operations", Format::Text, "The operations, separated by commas.");
const PERCENTAGE: Parameter = required("percentage", Format::Number(100), "The percentage of calls to affect.");
const DOCUMENT: Parameter = required("documentArn", Format::Text, "The ARN of the document.");
const DOCUMENT_VERSION: Parameter = optional("documentVersion", Format::Text, "The version of the document.");
const DOCUMENT_PARAMETERS: Parameter =
    optional("documentParameters", Format::DocumentParameters, "The document's parameters, as a JSON object.");

const API_ERROR: &[Parameter] = &[DURATION, SERVICE, OPERATION_NAMES, PERCENTAGE];
const API_DELAY: &[Parameter] = &[
    DURATION,
    SERVICE,
    OPERATION_NAMES,
    PERCENTAGE,
    required("delayMilliseconds", Format::Number(DELAY_MS_MAX), "How long each affected call waits."),
];
const SLOW: &[Parameter] =
    &[DURATION, required("delayMilliseconds", Format::Number(SLOW_MS_MAX), "The delay of each link.")];
const ALARM_STATES: &[Parameter] = &[
    required("alarmArns", Format::AlarmArns, "The ARNs of up to five alarms, separated by commas."),
    required("alarmStates", Format::SomeOf(&["OK", "ALARM", "INSUFFICIENT_DATA"]), "The states that are allowed."),
];
const STOP: &[Parameter] = &[
    optional("startInstancesAfterDuration", Format::Duration, "When to start the instances again."),
    optional("completeIfInstancesTerminated", Format::Boolean, "Whether an instance may be terminated meanwhile."),
];
const COMMAND: &[Parameter] = &[DOCUMENT, DOCUMENT_VERSION, DOCUMENT_PARAMETERS, DURATION];
const AUTOMATION: &[Parameter] = &[
    DOCUMENT,
    DOCUMENT_VERSION,
    DOCUMENT_PARAMETERS,
    required("maxDuration", Format::Duration, "How long the runbook may take."),
];
const REBOOT: &[Parameter] = &[optional("forceFailover", Format::Boolean, "Whether a Multi-AZ database fails over.")];
const DISRUPT: &[Parameter] =
    &[DURATION, required("scope", Format::OneOf(&["all", "availability-zone", "vpc"]), "The traffic to drop.")];

/// The operations on items. Throttling a table leaves its management alone.
pub const ITEM_OPERATIONS: &[&str] = &[
    "BatchExecuteStatement",
    "BatchGetItem",
    "BatchWriteItem",
    "DeleteItem",
    "ExecuteStatement",
    "ExecuteTransaction",
    "GetItem",
    "PutItem",
    "Query",
    "Scan",
    "TransactGetItems",
    "TransactWriteItems",
    "UpdateItem",
];
const THROTTLE: &[Parameter] = &[
    DURATION,
    optional("percentage", Format::Number(100), "The percentage of calls to throttle. The default is 100."),
    optional("operations", Format::SomeOf(ITEM_OPERATIONS), "The operations. The default is all on items."),
];

const CAPACITY_ZONES: Parameter = required(ZONES, Format::Text, "The zones' names or ids, separated by commas.");
const API_CAPACITY: &[Parameter] = &[DURATION, CAPACITY_ZONES, PERCENTAGE];
const GROUP_CAPACITY: &[Parameter] = &[
    DURATION,
    CAPACITY_ZONES,
    optional("percentage", Format::Number(100), "The percentage of launches that fail. The default is 100."),
];

const SCENARIO_ZONE: Parameter = required(ZONE, Format::Text, "The zone's name or id.");
const POWER_INTERRUPTION: &[Parameter] = &[
    DURATION,
    SCENARIO_ZONE,
    optional(RECOVERY_DURATION, Format::Duration, "How long the I/O of one data volume is paused afterwards."),
];
const SLOW_ZONE: &[Parameter] = &[
    DURATION,
    SCENARIO_ZONE,
    optional("delayMilliseconds", Format::NumberOrZero(SLOW_MS_MAX), "The delay of packets. The default is 200."),
    optional("lossPercent", Format::NumberOrZero(100), "The percentage of packets that are lost. The default is 15."),
];
const API_OUTAGE: &[Parameter] = &[
    DURATION,
    optional(
        "services",
        Format::Services,
        "The services, separated by commas. The default is all but dynamodb and s3.",
    ),
    optional("percentage", Format::Number(100), "The percentage of calls that fail. The default is 100."),
    optional("hangMilliseconds", Format::NumberOrZero(DELAY_MS_MAX), "How long half of those hang first."),
];
const NO_ADDRESSES: &[Parameter] =
    &[DURATION, required("services", Format::Services, "The services, separated by commas, as dynamodb.")];

/// What replaces the actions of AWS's scenarios of slowdowns.
pub const SLOW_ZONE_HINT: &str = "The action aws:breakwater:slow-zone delays and drops the packets of a zone.";

const CACHE_ACTION: &str = "aws:elasticache:replicationgroup-interrupt-az-power";

#[rustfmt::skip]
pub const ACTIONS: &[ActionType] = {
    use ActionKind::*;
    use FaultKind::{Cut, FillDisk, Kill, Pause, Slow};
    use ImpairmentKind::{NoAddresses, NoCapacity, PausedVolumes, PowerInterruption, SlowZone};
    use ResourceType::*;
    &[
        action("aws:cloudwatch:assert-alarm-state", AssertAlarmState, None, ALARM_STATES,
            "Fails unless the alarms are in one of the states."),
        action("aws:ebs:pause-volume-io", Impairment(PausedVolumes), Some(Volume), &[DURATION],
            "Pauses the I/O of volumes."),
        action("aws:ec2:api-insufficient-instance-capacity-error", Impairment(NoCapacity), Some(Role), API_CAPACITY,
            "Fails the launches and starts of roles with InsufficientInstanceCapacity."),
        action("aws:ec2:asg-insufficient-instance-capacity-error", Impairment(NoCapacity), Some(AutoScalingGroup),
            GROUP_CAPACITY, "Fails the launches of Auto Scaling groups with InsufficientInstanceCapacity."),
        action("aws:ec2:reboot-instances", RebootInstances, Some(Instance), &[], "Reboots instances."),
        action("aws:ec2:stop-instances", StopInstances, Some(Instance), STOP, "Stops instances."),
        action("aws:ec2:terminate-instances", TerminateInstances, Some(Instance), &[], "Terminates instances."),
        action(CACHE_ACTION, InterruptCacheZone, Some(ReplicationGroup), &[DURATION],
            "Interrupts the power of a replication group's nodes in one zone."),
        action("aws:fis:inject-api-internal-error", ApiError(ErrorKind::Internal), Some(Role), API_ERROR,
            "Fails the calls of roles with internal errors."),
        action("aws:fis:inject-api-throttle-error", ApiError(ErrorKind::Throttling), Some(Role), API_ERROR,
            "Fails the calls of roles with throttling errors."),
        action("aws:fis:inject-api-unavailable-error", ApiError(ErrorKind::Unavailable), Some(Role), API_ERROR,
            "Fails the calls of roles as if the service were unavailable."),
        action("aws:fis:wait", Wait, None, &[DURATION], "Waits."),
        action("aws:network:disrupt-connectivity", DisruptSubnets, Some(Subnet), DISRUPT,
            "Drops the traffic of subnets."),
        action("aws:rds:failover-db-cluster", FailoverClusters, Some(DatabaseCluster), &[],
            "Finds no target, because the region has no DB clusters."),
        action("aws:rds:reboot-db-instances", RebootDatabases, Some(Database), REBOOT,
            "Reboots databases, or fails them over."),
        action("aws:ssm:send-command", SendCommand, Some(Instance), COMMAND, "Runs a command document on instances."),
        action("aws:ssm:start-automation-execution", StartAutomation, None, AUTOMATION, "Runs a runbook."),

        action("aws:breakwater:zone-power-interruption", Impairment(PowerInterruption), None, POWER_INTERRUPTION,
            "Interrupts the power of the account's instances, databases and caches in a zone."),
        action("aws:breakwater:slow-zone", Impairment(SlowZone), None, SLOW_ZONE,
            "Delays and drops the packets of the account's resources in a zone."),
        action("aws:breakwater:api-outage", ApiOutage, None, API_OUTAGE,
            "Makes the account's API calls fail or hang, and Auto Scaling's launches too."),
        action("aws:breakwater:name-without-addresses", Impairment(NoAddresses), None, NO_ADDRESSES,
            "Takes the addresses from the names of services."),
        action("aws:breakwater:inject-api-delay", ApiDelay, Some(Role), API_DELAY, "Delays the calls of roles."),
        action("aws:breakwater:throttle-tables", ThrottleTables, Some(Table), THROTTLE,
            "Throttles the reads and writes of tables."),
        action("aws:breakwater:kill-hosts", HostFault(Kill), Some(Host), &[DURATION], "Kills hosts."),
        action("aws:breakwater:kill-zones", HostFault(Kill), Some(Zone), &[DURATION], "Kills the hosts of zones."),
        action("aws:breakwater:pause-hosts", HostFault(Pause), Some(Host), &[DURATION], "Freezes hosts."),
        action("aws:breakwater:pause-zones", HostFault(Pause), Some(Zone), &[DURATION], "Freezes the hosts of zones."),
        action("aws:breakwater:cut-hosts", HostFault(Cut), Some(Host), &[DURATION], "Cuts the links of hosts."),
        action("aws:breakwater:cut-zones", HostFault(Cut), Some(Zone), &[DURATION], "Cuts the links of zones."),
        action("aws:breakwater:slow-hosts", HostFault(Slow { ms: 0 }), Some(Host), SLOW, "Delays the links of hosts."),
        action("aws:breakwater:slow-zones", HostFault(Slow { ms: 0 }), Some(Zone), SLOW, "Delays the links of zones."),
        action("aws:breakwater:fill-disk-hosts", HostFault(FillDisk), Some(Host), &[DURATION],
            "Makes the writes of hosts fail."),
        action("aws:breakwater:fill-disk-zones", HostFault(FillDisk), Some(Zone), &[DURATION],
            "Makes the writes of the hosts of zones fail."),
    ]
};

/// Also knows AWS's earlier id of the action on caches.
pub fn find(id: &str) -> Option<&'static ActionType> {
    let id = if id == "aws:elasticache:interrupt-cluster-az-power" { CACHE_ACTION } else { id };
    ACTIONS.iter().find(|action| action.id == id)
}
