//! The default request rates that AWS documents. An operation without a documented rate has no limit here.
//!
//! Sources: "Request throttling for the Amazon EC2 API", the services' pages of quotas, and their API references.

/// Only EC2 documents the sizes of its buckets. Other services allow bursts too, so theirs hold this many seconds.
const BURST_S: f64 = 5.0;

pub struct Quota {
    /// Operations with the same name share their tokens.
    pub bucket: &'static str,
    pub size: f64,
    pub per_s: f64,
}

/// `service` is the name that requests are signed for, and `request` is the call's JSON.
pub fn find(service: &str, operation: &'static str, request: &[u8]) -> Option<Quota> {
    if service == "ec2" {
        return Some(ec2(operation, request));
    }
    let (bucket, per_s) =
        shared_rate(service, operation).or_else(|| Some((operation, own_rate(service, operation)?)))?;
    Some(Quota { bucket, size: f64::from(per_s) * BURST_S, per_s: per_s.into() })
}

fn ec2(operation: &'static str, request: &[u8]) -> Quota {
    let unfiltered = match operation {
        _ if request != b"{}" => None,
        "DescribeInstances" => Some("unfiltered instances"),
        "DescribeInstanceStatus" => Some("unfiltered statuses"),
        "DescribeNetworkInterfaces" => Some("unfiltered interfaces"),
        "DescribeSecurityGroups" => Some("unfiltered groups"),
        "DescribeSnapshots" => Some("unfiltered snapshots"),
        "DescribeVolumes" => Some("unfiltered volumes"),
        _ => None,
    };
    let (size, per_s) = match operation {
        _ if unfiltered.is_some() => (50, 10),
        "RunInstances" | "StartInstances" => (5, 2),
        "CreateDefaultSubnet" | "CreateDefaultVpc" => (1, 1),
        "CreateNatGateway" | "DeleteNatGateway" => (10, 1),
        "CopyImage" => (100, 1),
        "CreateTags" | "DeleteTags" => (100, 10),
        "AssignPrivateIpAddresses"
        | "AssociateIamInstanceProfile"
        | "CreateLaunchTemplateVersion"
        | "CreateNetworkInterface"
        | "CreateSnapshot"
        | "CreateSnapshots"
        | "CreateVolume"
        | "DeleteNetworkInterface"
        | "DeleteSnapshot"
        | "DeleteVolume"
        | "DeregisterImage"
        | "DisassociateIamInstanceProfile"
        | "ModifyImageAttribute"
        | "ModifyInstanceMetadataOptions"
        | "ModifyLaunchTemplate"
        | "ModifyNetworkInterfaceAttribute"
        | "ModifySnapshotAttribute"
        | "TerminateInstances"
        | "UnassignPrivateIpAddresses" => (100, 5),
        _ if ["Describe", "Get", "List", "Search"].iter().any(|verb| operation.starts_with(verb)) => (100, 20),
        _ => (50, 5),
    };
    Quota { bucket: unfiltered.unwrap_or(operation), size: f64::from(size), per_s: f64::from(per_s) }
}

/// Returns the bucket's name, and its calls per second.
fn shared_rate(service: &str, operation: &str) -> Option<(&'static str, u32)> {
    Some(match (service, operation) {
        ("ssm", "GetParameter" | "GetParameters" | "GetParametersByPath") => ("parameters", 40),
        (
            "sts",
            "AssumeRole"
            | "DecodeAuthorizationMessage"
            | "GetAccessKeyInfo"
            | "GetCallerIdentity"
            | "GetFederationToken"
            | "GetSessionToken",
        ) => ("credentials", 600),
        ("secretsmanager", "PutSecretValue" | "UpdateSecret" | "UpdateSecretVersionStage") => ("updates", 50),
        ("secretsmanager", "RotateSecret" | "CancelRotateSecret") => ("rotations", 50),
        ("secretsmanager", "TagResource" | "UntagResource") => ("tags", 50),
        _ => return None,
    })
}

/// Returns the calls per second.
fn own_rate(service: &str, operation: &str) -> Option<u32> {
    Some(match (service, operation) {
        ("cloudtrail", "LookupEvents") => 2,

        ("dynamodb", "ListBackups" | "ListStreams" | "TagResource" | "UntagResource") => 5,
        (
            "dynamodb",
            "DeleteBackup"
            | "DescribeBackup"
            | "DescribeContinuousBackups"
            | "DescribeStream"
            | "ListTagsOfResource"
            | "RestoreTableFromBackup",
        ) => 10,
        ("dynamodb", "CreateBackup") => 50,
        ("dynamodb", "DescribeTable" | "ListTables") => 2_500,

        (
            "monitoring",
            "DeleteAlarms"
            | "DisableAlarmActions"
            | "EnableAlarmActions"
            | "PutCompositeAlarm"
            | "PutMetricAlarm"
            | "SetAlarmState",
        ) => 3,
        ("monitoring", "DescribeAlarms" | "DescribeAlarmsForMetric") => 9,
        (
            "monitoring",
            "DeleteDashboards" | "GetDashboard" | "ListDashboards" | "ListTagsForResource" | "PutDashboard",
        ) => 10,
        ("monitoring", "DescribeAlarmHistory" | "TagResource" | "UntagResource") => 20,
        ("monitoring", "ListMetrics") => 25,
        ("monitoring", "GetMetricStatistics") => 400,
        ("monitoring", "GetMetricData" | "PutMetricData") => 500,

        ("secretsmanager", "CreateSecret" | "DeleteSecret" | "GetRandomPassword" | "ListSecretVersionIds") => 50,
        ("secretsmanager", "BatchGetSecretValue" | "ListSecrets") => 100,
        ("secretsmanager", "GetSecretValue") => 10_000,

        ("sns", "TagResource" | "UntagResource") => 10,
        ("sns", "ListSubscriptions" | "ListSubscriptionsByTopic" | "ListTopics") => 30,
        ("sns", "Subscribe" | "Unsubscribe") => 100,

        ("ssm", "DeleteParameter" | "DeleteParameters" | "DescribeParameters" | "PutParameter") => 3,
        _ => return None,
    })
}
