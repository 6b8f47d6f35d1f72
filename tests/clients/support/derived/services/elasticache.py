from typing import Any

from caches import SMALL, available

from derived.account import Account
from derived.fixtures import TAGS, Fixtures, Members, Resource

NAME = "tagged"
PASSWORD = "a-password-of-the-test"


def create(account: Account) -> Fixtures:
    client = account.client("elasticache")
    client.create_replication_group(ReplicationGroupId=NAME, ReplicationGroupDescription="a", Tags=TAGS, **SMALL)
    client.create_cache_cluster(
        CacheClusterId="single", Engine="memcached", CacheNodeType="cache.t3.micro", NumCacheNodes=1, Tags=TAGS)
    client.create_cache_parameter_group(
        CacheParameterGroupName=NAME, CacheParameterGroupFamily="redis7", Description="a", Tags=TAGS)
    client.create_cache_subnet_group(
        CacheSubnetGroupName=NAME, CacheSubnetGroupDescription="a", SubnetIds=["subnet-0000000a"], Tags=TAGS)
    client.create_user(
        UserId=NAME, UserName="default", Engine="redis", AccessString="on ~* +@all", Passwords=[PASSWORD], Tags=TAGS)
    client.create_user_group(UserGroupId=NAME, Engine="redis", UserIds=[NAME], Tags=TAGS)
    available(client, NAME)
    client.create_snapshot(ReplicationGroupId=NAME, SnapshotName=NAME, Tags=TAGS)

    def resource(kind: str, member: str, **names_in: Members) -> Resource:
        name = "single" if kind == "cluster" else NAME
        # Identifiers ignore case, so a Deny must too.
        return Resource(kind, account.arn("elasticache", f"{kind}:{name}"), {member: name.upper()}, names_in)

    # These operations are also authorized for the other resources that their requests name.
    def used_by(operations: str, **names: Any) -> dict[str, Members]:
        return dict.fromkeys(operations.split(), names)

    creations = "CreateCacheCluster CreateReplicationGroup"
    return Fixtures(
        [
            resource("replicationgroup", "ReplicationGroupId", CreateSnapshot={"ReplicationGroupId": NAME}),
            resource("cluster", "CacheClusterId", DescribeEvents={"SourceIdentifier": "single"}),
            resource("snapshot", "SnapshotName", CopySnapshot={"SourceSnapshotName": NAME},
                     **used_by(creations, SnapshotName=NAME)),
            resource("parametergroup", "CacheParameterGroupName",
                     **used_by(f"{creations} ModifyCacheCluster ModifyReplicationGroup", CacheParameterGroupName=NAME)),
            resource("subnetgroup", "CacheSubnetGroupName", **used_by(creations, CacheSubnetGroupName=NAME)),
            resource("user", "UserId", CreateUserGroup={"UserIds": [NAME]}, ModifyUserGroup={"UserIdsToAdd": [NAME]}),
            resource("usergroup", "UserGroupId", CreateReplicationGroup={"UserGroupIds": [NAME]},
                     ModifyReplicationGroup={"UserGroupIdsToAdd": [NAME]}),
        ],
        values={
            "Engine": "redis", "NodeGroupId": "0001",
            "ParameterNameValues": [{"ParameterName": "timeout", "ParameterValue": "60"}]},
        key_members={
            "elasticache:AuthTokenEnabled": {"AuthToken": PASSWORD},
            "elasticache:ClusterModeEnabled": {"ClusterMode": "enabled"},
            "elasticache:EngineType": {"Engine": "redis"},
            "elasticache:MultiAZEnabled": {"MultiAZEnabled": True, "AZMode": "cross-az"},
            "elasticache:ReplicasPerNodeGroup": {"ReplicasPerNodeGroup": 1, "NewReplicaCount": 1},
            "elasticache:UserAuthenticationMode": {"AuthenticationMode": {"Type": "password", "Passwords": [PASSWORD]}},
        },
    )
