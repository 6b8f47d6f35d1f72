//! The rules about EC2's instances and volumes, and about their state in Systems Manager.

use super::table::*;

pub(super) const IS_RUNNING: Test = Is("/state/name", "running");
const IS_ATTACHED: Test = Any(&[Has("/attachments"), Is("/state", "in-use")]);

/// The parameter has elements of the forms `key` and `key:value`. Keys may contain colons.
fn has_approved_image_tag(subject: &Subject<'_>) -> bool {
    let approved = subject.list("amisByTagKeyAndValue");
    subject.values("ImageTags/*").iter().any(|tag| {
        let [key, value] = ["key", "value"].map(|member| tag[member].as_str().unwrap_or_default());
        approved.iter().any(|one| one == key || *one == format!("{key}:{value}"))
    })
}

fn has_tenancy(subject: &Subject<'_>) -> bool {
    let tenancy = subject.texts("/placement/tenancy").pop().unwrap_or_else(|| "default".to_owned());
    subject.allows("tenancy", |desired| desired.eq_ignore_ascii_case(&tenancy))
}

fn has_one_interface(subject: &Subject<'_>) -> bool {
    let (interfaces, exempt) = (subject.values("/networkInterfaces/*"), subject.list("NetworkInterfaceIds"));
    interfaces.iter().filter(|one| !exempt.iter().any(|id| one["networkInterfaceId"] == id.as_str())).count() <= 1
}

pub(super) static RULES: &[ManagedRule] = &[
    rule("APPROVED_AMIS_BY_ID", INSTANCE, Listed("/imageId", "amiIds"), "The instance's image isn't approved.")
        .when(Not(&Is("/state/name", "stopped")))
        .takes(&[text("amiIds").required()]),
    rule(
        "APPROVED_AMIS_BY_TAG",
        INSTANCE,
        Function(has_approved_image_tag),
        "The instance's image has no approved tag.",
    )
    .when(IS_RUNNING)
    .needs(&["DescribeTags"])
    .takes(&[text("amisByTagKeyAndValue").required()]),
    rule(
        "DESIRED_INSTANCE_TENANCY",
        INSTANCE,
        All(&[Function(has_tenancy), Listed("/placement/hostId", "hostId")]),
        "The instance has another tenancy or host.",
    )
    .when(Listed("/imageId", "imageId"))
    .takes(&[text("tenancy").required(), text("imageId"), text("hostId")]),
    rule("DESIRED_INSTANCE_TYPE", INSTANCE, Listed("/instanceType", "instanceType"), "The instance has another type.")
        .takes(&[text("instanceType").required()]),
    rule("EBS_OPTIMIZED_INSTANCE", INSTANCE, Is("/ebsOptimized", "true"), "The instance isn't EBS-optimized."),
    rule(
        "EC2_IMDSV2_CHECK",
        INSTANCE,
        Is("/metadataOptions/httpTokens", "required"),
        "The instance's metadata can be read without a token.",
    ),
    rule(
        "EC2_INSTANCE_DETAILED_MONITORING_ENABLED",
        INSTANCE,
        Is("/monitoring/state", "enabled"),
        "Detailed monitoring is disabled.",
    ),
    rule(
        "EC2_INSTANCE_MANAGED_BY_SSM",
        INSTANCE,
        Is("InstanceInformation/*/pingStatus", "Online"),
        "The instance has no agent that is connected to Systems Manager.",
    )
    .when(IS_RUNNING)
    .needs(&["DescribeInstanceInformation"]),
    rule(
        "EC2_INSTANCE_MULTIPLE_ENI_CHECK",
        INSTANCE,
        Function(has_one_interface),
        "The instance has more than one network interface.",
    )
    .takes(&[text("NetworkInterfaceIds")]),
    rule(
        "EC2_INSTANCE_NO_PUBLIC_IP",
        INSTANCE,
        Not(&Any(&[Has("/publicIpAddress"), Has("/networkInterfaces/*/association/publicIp")])),
        "The instance has a public IPv4 address.",
    ),
    rule(
        "EC2_INSTANCE_PROFILE_ATTACHED",
        INSTANCE,
        Has("/iamInstanceProfile"),
        "The instance has no instance profile.",
    )
    .and(Listed("/iamInstanceProfile/arn", "IamInstanceProfileArnList"), "The instance's profile isn't listed.")
    .takes(&[text("IamInstanceProfileArnList")]),
    rule(
        "EC2_MANAGEDINSTANCE_ASSOCIATION_COMPLIANCE_STATUS_CHECK",
        &["AWS::SSM::AssociationCompliance"],
        Is("/Status", "COMPLIANT"),
        "An association failed on the instance.",
    ),
    rule(
        "EC2_MANAGEDINSTANCE_PATCH_COMPLIANCE_STATUS_CHECK",
        &["AWS::SSM::PatchCompliance"],
        Is("/Status", "COMPLIANT"),
        "The instance doesn't comply with its patch baseline.",
    ),
    rule("EC2_NO_AMAZON_KEY_PAIR", INSTANCE, Not(&Has("/keyName")), "The instance was launched with a key pair.")
        .when(Not(&Is("/state/name", "stopped"))),
    rule(
        "EC2_PARAVIRTUAL_INSTANCE_CHECK",
        INSTANCE,
        Not(&Is("/virtualizationType", "paravirtual")),
        "The instance is paravirtual.",
    ),
    rule(
        "EC2_STOPPED_INSTANCE",
        INSTANCE,
        // EC2 doesn't report when an instance stopped, but that was no later than the capture of its newest item.
        Any(&[
            Not(&Is("/state/name", "stopped")),
            Function(|s| s.is_within_days(s.item.captured_unix_ms, "AllowedDays")),
        ]),
        "The instance has been stopped for too long.",
    )
    .takes(&[number("AllowedDays").or("30")])
    .periodic(),
    rule(
        "EC2_TOKEN_HOP_LIMIT_CHECK",
        INSTANCE,
        AtMost("/metadataOptions/httpPutResponseHopLimit", "tokenHopLimit"),
        "The hop limit of the instance's metadata tokens is too high.",
    )
    .when(Has("/metadataOptions/httpPutResponseHopLimit"))
    .takes(&[number("tokenHopLimit").or("1")]),
    rule("EC2_VOLUME_INUSE_CHECK", VOLUME, IS_ATTACHED, "The volume isn't attached to an instance.")
        .and(
            Any(&[Not(&Flag("deleteOnTermination")), Is("/attachments/*/deleteOnTermination", "true")]),
            "The volume isn't deleted when its instance is terminated.",
        )
        .takes(&[text("deleteOnTermination")]),
    rule("ENCRYPTED_VOLUMES", VOLUME, Is("/encrypted", "true"), "The volume isn't encrypted.")
        .and(KeyListed("/kmsKeyId", "kmsId"), "The volume is encrypted with another KMS key.")
        .when(IS_ATTACHED)
        .takes(&[text("kmsId")]),
    rule("INSTANCES_IN_VPC", INSTANCE, Listed("/vpcId", "vpcId"), "The instance is in another VPC.")
        .takes(&[text("vpcId")]),
];
