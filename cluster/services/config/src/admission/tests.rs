//! Compares the tables of checked operations with the operations that the region has.

use super::SERVICES;
use std::collections::BTreeSet;

const DELETES: &str = "a resource can always be deleted";
const OTHER_TYPE: &str = "it creates or changes a type of resource that rules aren't enforced on";
const NOT_RECORDED: &str = "configuration items don't have the setting";
const OPERATES: &str = "it changes a state, not a setting";

/// The service, the reason, and the operations.
const EXEMPT: &[(&str, &str, &str)] = &[
    ("dynamodb", DELETES, "DeleteBackup DeleteTable"),
    ("dynamodb", OTHER_TYPE, "CreateBackup ExportTableToPointInTime"),
    ("dynamodb", NOT_RECORDED, "UpdateTimeToLive"),
    ("ec2", DELETES, "DeleteSecurityGroup DeleteSubnet DeleteVolume DetachVolume TerminateInstances"),
    ("ec2", OPERATES, "RebootInstances StartInstances StopInstances"),
    ("ec2", "it only removes a public address", "DisassociateAddress"),
    ("ec2", "it only restores a default that can't be changed here", "ResetInstanceAttribute"),
    ("ec2", NOT_RECORDED, "ModifyInstanceCreditSpecification"),
    (
        "ec2",
        "a description has no effect",
        "UpdateSecurityGroupRuleDescriptionsEgress UpdateSecurityGroupRuleDescriptionsIngress",
    ),
    ("ec2", "its default groups and subnets have no parameters", "CreateDefaultSubnet CreateDefaultVpc CreateVpc"),
    (
        "ec2",
        "it changes a default, which counts when a volume is created",
        "DisableEbsEncryptionByDefault EnableEbsEncryptionByDefault ModifyEbsDefaultKmsKeyId ResetEbsDefaultKmsKeyId",
    ),
    (
        "ec2",
        OTHER_TYPE,
        "AllocateAddress AssociateDhcpOptions AssociateRouteTable AssociateVpcCidrBlock AttachInternetGateway \
         CreateLaunchTemplate CreateLaunchTemplateVersion DeleteLaunchTemplate DeleteLaunchTemplateVersions \
         ModifyLaunchTemplate \
         CopySnapshot CreateDhcpOptions CreateImage CreateInternetGateway CreateKeyPair CreateNatGateway \
         CreateNetworkAcl CreateNetworkAclEntry CreateNetworkInterface CreateRoute CreateRouteTable CreateSnapshot \
         CreateSnapshots DeleteDhcpOptions DeleteInternetGateway DeleteKeyPair DeleteNatGateway DeleteNetworkAcl \
         DeleteNetworkAclEntry DeleteNetworkInterface DeleteRoute DeleteRouteTable DeleteSnapshot DeleteVpc \
         DeregisterImage DetachInternetGateway DisassociateRouteTable DisassociateVpcCidrBlock ImportImage \
         ImportKeyPair ModifyImageAttribute ModifySnapshotAttribute ModifyVpcAttribute RegisterImage ReleaseAddress \
         ReplaceNetworkAclAssociation ReplaceNetworkAclEntry ReplaceRoute ReplaceRouteTableAssociation",
    ),
    ("elasticache", DELETES, "DeleteCacheCluster DeleteReplicationGroup"),
    ("elasticache", OPERATES, "RebootCacheCluster TestFailover"),
    (
        "elasticache",
        "it adds or removes members, which have the settings of their group",
        "DecreaseReplicaCount IncreaseReplicaCount ModifyReplicationGroupShardConfiguration",
    ),
    (
        "elasticache",
        OTHER_TYPE,
        "CopySnapshot CreateCacheParameterGroup CreateCacheSubnetGroup CreateSnapshot CreateUser CreateUserGroup \
         DeleteCacheParameterGroup DeleteCacheSubnetGroup DeleteSnapshot DeleteUser DeleteUserGroup \
         ModifyCacheParameterGroup ModifyCacheSubnetGroup ModifyUser ModifyUserGroup ResetCacheParameterGroup",
    ),
    ("rds", DELETES, "DeleteDBInstance DeleteDBSnapshot"),
    ("rds", OPERATES, "RebootDBInstance StartDBInstance StopDBInstance"),
    (
        "rds",
        OTHER_TYPE,
        "AddSourceIdentifierToSubscription CreateDBParameterGroup CreateDBSubnetGroup CreateEventSubscription \
         DeleteDBParameterGroup DeleteDBSubnetGroup DeleteEventSubscription ModifyDBParameterGroup ModifyDBSubnetGroup \
         ModifyEventSubscription RemoveSourceIdentifierFromSubscription ResetDBParameterGroup",
    ),
    ("s3", DELETES, "DeleteBucket"),
    ("s3", NOT_RECORDED, "DeleteBucketOwnershipControls PutBucketAbac PutBucketOwnershipControls"),
    ("s3", NOT_RECORDED, "DeleteBucketCors DeleteBucketWebsite PutBucketCors PutBucketWebsite"),
    ("sns", DELETES, "DeleteTopic"),
    ("sns", OTHER_TYPE, "ConfirmSubscription SetSubscriptionAttributes Subscribe Unsubscribe"),
];

/// Returns a service's management operations that change something. Another test keeps the coverage table current.
fn changing_operations<'t>(table: &'t str, service: &str) -> BTreeSet<&'t str> {
    let sections = table.split("\n## ").filter(|section| section.starts_with(&format!("{service}:")));
    let rows = sections.flat_map(str::lines).map(|line| line.split('|').map(str::trim).collect::<Vec<_>>());
    let name = |row: Vec<&'t str>| match row[..] {
        [_, name, _, access, "management", ..] if access != "List" && access != "Read" => Some(name),
        _ => None,
    };
    rows.filter_map(name).collect()
}

fn read(path: &str) -> String {
    std::fs::read_to_string(format!("{}/../../../{path}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

#[test]
fn every_changing_operation_is_either_checked_or_exempt() {
    let table = read("tests/coverage.md");
    for service in &SERVICES {
        let exempt = EXEMPT.iter().filter(|(name, ..)| *name == service.name);
        let exempt = exempt.flat_map(|(_, _reason, operations)| operations.split_whitespace());
        let mut listed: Vec<&str> = service.operations.iter().map(|(name, _)| *name).chain(exempt).collect();
        listed.sort_unstable();
        assert_eq!(listed, Vec::from_iter(changing_operations(&table, service.name)), "{}", service.name);
    }
}

#[test]
fn data_nodes_relay_every_checked_operation_on_tables() {
    let node = read("nodes/dynamo/src/node.rs");
    let relayed = node.split_once("const BY_CONTROL_NODES").unwrap().1.split_once("];").unwrap().0;
    for (operation, _) in super::dynamodb::OPERATIONS {
        assert!(relayed.contains(&format!("\"{operation}\"")), "{operation}");
    }
}
