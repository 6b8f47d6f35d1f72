from databases import PASSWORD, available

from derived.account import Account
from derived.fixtures import RESOURCE_TAG, TAGS, Fixtures, Members, Resource

NAME = "tagged"
INSTANCE_ATTRIBUTES = ("DatabaseClass", "DatabaseEngine", "MultiAz", "Piops", "StorageEncrypted", "StorageSize", "Vpc")
SUBNETS = ["subnet-0000000a", "subnet-0000000b"]


def create(account: Account) -> Fixtures:
    rds = account.client("rds")
    instance = {"Engine": "postgres", "DBInstanceClass": "db.t3.micro", "AllocatedStorage": 20, "MasterUsername": "app"}
    rds.create_db_instance(DBInstanceIdentifier=NAME, MasterUserPassword=PASSWORD, Tags=TAGS, **instance)
    [version] = rds.describe_db_engine_versions(Engine="postgres", DefaultOnly=True)["DBEngineVersions"]
    family, major = version["DBParameterGroupFamily"], version["MajorEngineVersion"]
    rds.create_option_group(
        OptionGroupName=NAME, EngineName="postgres", MajorEngineVersion=major, OptionGroupDescription="a", Tags=TAGS)
    rds.create_db_parameter_group(DBParameterGroupName=NAME, DBParameterGroupFamily=family, Description="a", Tags=TAGS)
    rds.create_db_subnet_group(DBSubnetGroupName=NAME, DBSubnetGroupDescription="a", SubnetIds=SUBNETS, Tags=TAGS)
    topic = account.client("sns").create_topic(Name="rds-events")["TopicArn"]
    rds.create_event_subscription(SubscriptionName=NAME, SnsTopicArn=topic, Tags=TAGS)
    rds.create_db_snapshot(DBSnapshotIdentifier=NAME, DBInstanceIdentifier=available(rds, NAME), Tags=TAGS)

    def resource(kind: str, member: str, **names_in: Members) -> Resource:
        # Identifiers ignore case, so a Deny must too.
        tag_keys = (RESOURCE_TAG, f"rds:{kind}-tag/${{TagKey}}")
        return Resource(kind, account.arn("rds", f"{kind}:{NAME}"), {member: NAME.upper()}, names_in, tag_keys)

    return Fixtures(
        [
            resource("db", "DBInstanceIdentifier",
                     CreateDBInstanceReadReplica={"SourceDBInstanceIdentifier": NAME},
                     DescribeEvents={"SourceIdentifier": NAME, "SourceType": "db-instance"},
                     RestoreDBInstanceToPointInTime={"SourceDBInstanceIdentifier": NAME}),
            resource("snapshot", "DBSnapshotIdentifier",
                     CopyDBSnapshot={"SourceDBSnapshotIdentifier": NAME}),
            resource("og", "OptionGroupName", CopyOptionGroup={"SourceOptionGroupIdentifier": NAME}),
            resource("pg", "DBParameterGroupName"),
            resource("subgrp", "DBSubnetGroupName"),
            resource("es", "SubscriptionName"),
        ],
        values=instance | {"Parameters": [{"ParameterName": "work_mem", "ParameterValue": "8192", "ApplyMethod": "immediate"}]},
        # The sources don't exist, so their tags can't be the cause of a denial.
        overrides={
            "CreateDBInstanceReadReplica": {"SourceDBInstanceIdentifier": "absent"},
            "RestoreDBInstanceFromDBSnapshot": {"DBSnapshotIdentifier": "absent"},
            "RestoreDBInstanceToPointInTime": {"SourceDBInstanceIdentifier": "absent"},
        },
        key_members={
            ("RestoreDBInstanceFromDBSnapshot", "rds:DatabaseClass"): {"DBInstanceClass": "db.t3.micro"},
            "rds:StorageSize": {"AllocatedStorage": 20},
            "rds:DatabaseName": {"DBName": "shop"},
            **{("DescribeDBSnapshots", f"rds:{key}"): {"DBInstanceIdentifier": NAME, "DBSnapshotIdentifier": None}
               for key in INSTANCE_ATTRIBUTES},
        },
    )
