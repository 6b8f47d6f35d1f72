"""Everything that the derived tests leave out, with the reason."""

from dataclasses import dataclass

from derived.coverage_table import Row

# These calls are unsigned, so only the role's trust policy applies. They have a test of their own.
UNSIGNED = ("AssumeRoleWithSAML", "AssumeRoleWithWebIdentity")

# Resource types whose tags no policy can test, by service and type.
RESOURCE_TYPES = {
    ("autoscaling", "launchConfiguration"): "Launch configurations have no tags.",
    ("config", "remediation-configuration"): "Remediation configurations have no tags.",
    ("ec2", "import-image-task"): "No operation is authorized on an existing task.",
    ("fis", "action"): "Actions have no tags.",
    ("fis", "safety-lever"): "The safety lever has no tags.",
    ("iam", "group"): "Groups have no tags.",
    ("kms", "alias"): "Aliases have no tags.",
    ("lambda", "layer"): "Layers have no tags.",
    ("rds", "auto-backup"): "Automated backups have no tags.",
    ("route53", "change"): "Changes have no tags.",
    ("ssm", "servicesetting"): "Service settings have no tags.",
    ("ssm", "session"): "Sessions have no tags.",
    ("sts", "federated-user"): "The session doesn't exist before the call.",
}

# Fixtures that the Tagging API doesn't list, by service and type.
NOT_IN_TAGGING_API = {
    **{("dynamodb", kind): "It has the tags of its table." for kind in ("backup", "export", "import", "index", "stream")},
    ("s3", "object"): "AWS doesn't list objects.",
    ("scheduler", "schedule"): "It has the tags of its group.",
}

# Operations whose request can name a tagged resource, but that AWS authorizes on `*`.
WITHOUT_RESOURCE = {
    "application-autoscaling": "DescribeScalableTargets DescribeScalingActivities DescribeScalingPolicies "
                               "DescribeScheduledActions",
    "autoscaling": "DescribeInstanceRefreshes DescribeLifecycleHooks DescribeLoadBalancerTargetGroups DescribePolicies "
                   "DescribeLoadBalancers DescribeScalingActivities DescribeScheduledActions DescribeTrafficSources",
    "config": "DeleteRemediationExceptions DescribeRemediationExceptions PutRemediationExceptions StartRemediationExecution",
    "dynamodb": "ListBackups ListStreams",
    "ec2": "DescribeInstanceCreditSpecifications DescribeInstanceStatus DescribeInstances DescribeLaunchTemplateVersions "
           "DescribeFlowLogs DescribeNetworkInterfaceAttribute",
    "elb": "DescribeInstanceHealth DescribeLoadBalancerAttributes DescribeLoadBalancerPolicies",
    "elbv2": "DescribeCapacityReservation DescribeListenerAttributes DescribeListenerCertificates DescribeListeners "
             "DescribeLoadBalancerAttributes DescribeRules DescribeTargetGroupAttributes DescribeTargetGroups "
             "DescribeTargetHealth",
    "fis": "ListExperiments",
    "kms": "ListAliases",
    "lambda": "CreateEventSourceMapping ListEventSourceMappings",
    "logs": "DeleteResourcePolicy DescribeQueries DescribeResourcePolicies PutResourcePolicy",
    "route53": "ListHostedZonesByName",
    "ssm": "CreateMaintenanceWindow CreatePatchBaseline DescribeMaintenanceWindowSchedule",
}

# Claimed condition keys that no member of a request sets.
KEYS = {
    "ec2:Attribute/${AttributeName}": "Its name ends in an attribute of the request. test_ec2_instances.py tests it.",
    "kms:ViaService": "It is set only when another service uses the key for the caller.",
}

# Keys that these operations set only if the object is missing. test_s3_errors.py tests that.
KEYS_OF_OPERATIONS = {(operation, "s3:prefix") for operation in ("GetObject", "GetObjectAttributes", "HeadObject")}


@dataclass
class Operations:
    """Operations that a Deny by tag doesn't stop. The keys that their rows claim are still tested."""

    service: str
    names: str
    reason: str
    # If set, the exemption applies only to resources of this type.
    resource_type: str | None = None


CREATES = "The resource doesn't exist yet."
NAMES_NONE = "The request names no resource."
OPERATIONS = [
    Operations("iam", "CreateInstanceProfile CreateOpenIDConnectProvider CreatePolicy CreateRole CreateSAMLProvider "
               "CreateServiceLinkedRole CreateUser CreateVirtualMFADevice UploadServerCertificate", CREATES),
    Operations("iam", "ListInstanceProfiles ListOpenIDConnectProviders ListSAMLProviders", NAMES_NONE),
    Operations("iam", "GetServiceLinkedRoleDeletionStatus", "The role has been deleted."),
    Operations("iam", "ChangePassword", "It acts on the caller, and has a test of its own."),
    Operations("cloudtrail", "CreateTrail", CREATES),
    Operations("cloudwatch", "DescribeAlarmsForMetric ListDashboards", NAMES_NONE),
    Operations("ec2", "AllocateAddress CreateDhcpOptions CreateInternetGateway CreateKeyPair CreateVpc ImportKeyPair", CREATES),
    Operations("ec2", "CreateLaunchTemplate CreateManagedPrefixList", CREATES),
    Operations("ec2", "RunInstances", CREATES, resource_type="instance"),
    Operations("ec2", "CreateVolume", CREATES, resource_type="volume"),
    Operations("elasticache", "DescribeEngineDefaultParameters", NAMES_NONE),
    Operations("elb", "CreateLoadBalancer", CREATES),
    Operations("elbv2", "CreateLoadBalancer CreateTargetGroup", CREATES),
    Operations("dynamodb", "RestoreTableFromBackup", CREATES, resource_type="table"),
    Operations("s3", "AbortMultipartUpload CompleteMultipartUpload CreateMultipartUpload DeleteObject DeleteObjects ListParts "
               "PutObject UploadPart", "AWS doesn't set s3:ExistingObjectTag for writes, deletions and uploads.",
               resource_type="object"),
    Operations("events", "ListRuleNamesByTarget ListRules", NAMES_NONE),
    Operations("scheduler", "ListSchedules", NAMES_NONE),
    Operations("fis", "CreateExperimentTemplate", CREATES),
    Operations("inspector2", "CreateFilter", CREATES),
    Operations("s3", "CreateBucket", CREATES),
    Operations("s3", "ListTagsForResource TagResource UntagResource", "They take only buckets.", resource_type="object"),
    Operations("ssm", "CreateAssociation", CREATES, resource_type="association"),
]


def from_deny_by_tag(row: Row, resource_type: str) -> bool:
    return any(
        exempt.service == row.service and row.operation in exempt.names.split() and exempt.resource_type in (None, resource_type)
        for exempt in OPERATIONS)
