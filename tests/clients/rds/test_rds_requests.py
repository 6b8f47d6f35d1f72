"""RDS's requests: policies see every resource and attribute that a request names, and no member is dropped silently."""

import contextlib

import pytest
from calls import outcome
from databases import PASSWORD, available, create, delete, describe, family
from identities import ONCE, Person, allow, name, policy, settles

LIVE = [{"Key": "stage", "Value": "live"}]
SUBNETS = ["subnet-0a1b", "subnet-0a1c"]
DESCRIPTIVE = {
    "MaxAllocatedStorage": 100, "Iops": 3000, "StorageThroughput": 125, "MonitoringInterval": 60,
    "MonitoringRoleArn": "arn:aws:iam::111122223333:role/monitoring", "CACertificateIdentifier": "rds-ca-ecc384-g1",
    "EngineLifecycleSupport": "open-source-rds-extended-support-disabled", "DedicatedLogVolume": True}


def new_instance(**more):
    """A request that passes authorization and then fails, so that it creates nothing."""
    return {
        "DBInstanceIdentifier": "a--b", "Engine": "postgres", "DBInstanceClass": "db.t3.micro", "AllocatedStorage": 20,
        "MasterUsername": "app", "MasterUserPassword": PASSWORD, **more}


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module")
def instance(rds):
    instance = create(rds, Tags=LIVE, StorageType="gp3", EnableCloudwatchLogsExports=["postgresql"],
                      EnablePerformanceInsights=True, **DESCRIPTIVE)
    yield instance
    delete(rds, instance)


@pytest.fixture(scope="module")
def snapshot(rds, instance):
    [automated] = rds.describe_db_snapshots(DBInstanceIdentifier=instance, SnapshotType="automated")["DBSnapshots"]
    rds.add_tags_to_resource(ResourceName=automated["DBSnapshotArn"], Tags=LIVE)
    return automated["DBSnapshotIdentifier"]


@pytest.fixture(scope="module")
def group(rds):
    """The name of a parameter group and of a subnet group."""
    group = name("group")
    rds.create_db_parameter_group(DBParameterGroupName=group, DBParameterGroupFamily=family(rds), Description="a", Tags=LIVE)
    rds.create_db_subnet_group(DBSubnetGroupName=group, DBSubnetGroupDescription="a", SubnetIds=SUBNETS, Tags=LIVE)
    yield group
    rds.delete_db_parameter_group(DBParameterGroupName=group)
    rds.delete_db_subnet_group(DBSubnetGroupName=group)


@pytest.fixture(scope="module")
def denied(session, iam):
    """Returns the client of a new user who may do everything but what a Deny matches."""
    with contextlib.ExitStack() as users:
        def client(action="rds:*", resource="*", **condition):
            user = Person(iam, session)
            users.callback(user.remove)
            denial = {**allow(action, resource), "Effect": "Deny", **({"Condition": condition} if condition else {})}
            iam.put_user_policy(UserName=user.name, PolicyName="rds", PolicyDocument=policy(allow("*", "*"), denial))
            rds = user.client("rds")
            settles(rds.describe_event_categories, "OK")
            return rds

        yield client


@pytest.mark.parametrize("spelling", ["aws:ResourceTag", "rds:{}-tag"])
def test_a_deny_by_tag_covers_every_resource_that_a_request_names(denied, instance, snapshot, group, spelling):
    new, copy = {"DBInstanceIdentifier": "a--b"}, {"DBInstanceIdentifier": "a--b", "SourceDBInstanceIdentifier": "none"}
    to_time = {"SourceDBInstanceIdentifier": "none", "TargetDBInstanceIdentifier": "a--b"}
    with_groups = [
        ("create_db_instance", new_instance()), ("modify_db_instance", new), ("create_db_instance_read_replica", copy),
        ("restore_db_instance_from_db_snapshot", {**new, "DBSnapshotIdentifier": "none"}),
        ("restore_db_instance_to_point_in_time", to_time)]
    calls = {
        "db": [
            ("start_db_instance", {"DBInstanceIdentifier": instance.upper()}),
            ("describe_db_snapshots", {"DBInstanceIdentifier": instance}),
            ("create_db_snapshot", {"DBInstanceIdentifier": instance, "DBSnapshotIdentifier": "a--b"}),
            ("create_db_instance_read_replica", {**copy, "SourceDBInstanceIdentifier": instance}),
            ("restore_db_instance_to_point_in_time", {**to_time, "SourceDBInstanceIdentifier": instance})],
        "snapshot": [
            ("copy_db_snapshot", {"SourceDBSnapshotIdentifier": snapshot, "TargetDBSnapshotIdentifier": "a--b"}),
            ("restore_db_instance_from_db_snapshot", {**new, "DBSnapshotIdentifier": snapshot})],
        "pg": [(operation, {**request, "DBParameterGroupName": group}) for operation, request in with_groups],
        "subgrp": [(operation, {**request, "DBSubnetGroupName": group}) for operation, request in with_groups]}
    allowed = []
    for kind, requests in calls.items():
        client = denied(StringEquals={f"{spelling.format(kind)}/stage": "live"})
        assert outcome(client.create_db_instance, **new_instance()) == "InvalidParameterValue"
        allowed += [(kind, call) for call, request in requests if outcome(getattr(client, call), **request) != "AccessDenied"]
    assert allowed == []


@pytest.mark.parametrize(("condition", "matching", "other"), [
    ({"Bool": {"rds:StorageEncrypted": "false"}}, {}, {"StorageEncrypted": True}),
    ({"Bool": {"rds:MultiAz": "false"}}, {}, {"MultiAZ": True}),
    ({"Bool": {"rds:ManageMasterUserPassword": "false"}}, {}, {"ManageMasterUserPassword": True}),
    ({"Bool": {"rds:PubliclyAccessible": "true"}}, {"PubliclyAccessible": True}, {}),
    ({"StringEquals": {"rds:DatabaseClass": "db.r5.large"}}, {"DBInstanceClass": "db.r5.large"}, {}),
    ({"StringEquals": {"rds:DatabaseEngine": "mysql"}}, {"Engine": "mysql"}, {}),
    ({"StringEquals": {"rds:DatabaseName": "shop"}}, {"DBName": "shop"}, {}),
    ({"StringEquals": {"rds:BackupTarget": "outposts"}}, {"BackupTarget": "outposts"}, {}),
    ({"StringEquals": {"rds:req-tag/stage": "live"}}, {"Tags": LIVE}, {}),
    ({"NumericGreaterThan": {"rds:StorageSize": "100"}}, {"AllocatedStorage": 101}, {}),
    ({"NumericGreaterThan": {"rds:Piops": "0"}}, {"Iops": 3000}, {}),
])
def test_policies_see_the_attributes_of_a_new_instance(denied, condition, matching, other):
    client = denied("rds:CreateDBInstance", **condition)
    assert outcome(client.create_db_instance, **new_instance(**matching)) == "AccessDenied"
    assert outcome(client.create_db_instance, **new_instance(**other)) == "InvalidParameterValue"


def test_policies_see_the_attributes_of_an_existing_instance_unless_the_request_changes_them(denied, instance):
    client = denied(StringEquals={"rds:DatabaseClass": "db.t3.micro"})
    assert outcome(client.start_db_instance, DBInstanceIdentifier=instance) == "AccessDenied"
    assert outcome(client.modify_db_instance, DBInstanceIdentifier=instance, DBInstanceClass="db.t3.small") == "OK"
    assert outcome(client.start_db_instance, DBInstanceIdentifier=instance) == "InvalidDBInstanceState"


def test_creating_a_resource_needs_permissions_on_it_and_for_its_tags(denied, instance, snapshot):
    client = denied(resource="arn:aws:rds:*:*:snapshot:a--*")
    assert [
        outcome(client.create_db_snapshot, DBInstanceIdentifier=instance, DBSnapshotIdentifier="a--b"),
        outcome(client.copy_db_snapshot, SourceDBSnapshotIdentifier=snapshot, TargetDBSnapshotIdentifier="a--b"),
        outcome(client.delete_db_instance, DBInstanceIdentifier=instance, FinalDBSnapshotIdentifier="a--b"),
    ] == ["AccessDenied"] * 3
    create_group = denied("rds:AddTagsToResource").create_db_subnet_group
    request = {"DBSubnetGroupName": name("group"), "DBSubnetGroupDescription": "a", "SubnetIds": ["x"]}
    assert (outcome(create_group, **request, Tags=LIVE), outcome(create_group, **request)) == ("AccessDenied", "InvalidSubnet")


def test_an_arn_of_another_region_does_not_name_the_local_instance(rds, instance):
    arn = describe(rds, instance)["DBInstanceArn"]
    assert describe(rds, arn)["DBInstanceIdentifier"] == instance
    foreign = arn.replace(rds.meta.region_name, "eu-south-2")
    assert outcome(rds.list_tags_for_resource, ResourceName=foreign) == "DBInstanceNotFound"


def test_descriptive_members_are_stored_and_returned(rds, instance):
    before = describe(rds, instance)
    assert {member: before.get(member) for member in DESCRIPTIVE} == DESCRIPTIVE
    assert before["EnabledCloudwatchLogsExports"] == ["postgresql"] and before["PerformanceInsightsEnabled"]
    rds.modify_db_instance(
        DBInstanceIdentifier=instance, MaxAllocatedStorage=before["AllocatedStorage"], MonitoringInterval=0,
        PreferredMaintenanceWindow="Mon:03:00-Mon:04:00",
        CloudwatchLogsExportConfiguration={"EnableLogTypes": ["upgrade"], "DisableLogTypes": ["postgresql"]})
    after = describe(rds, instance)
    assert (after["EnabledCloudwatchLogsExports"], after["MonitoringInterval"], after["Iops"]) == (["upgrade"], 0, 3000)
    assert "MaxAllocatedStorage" not in after and "MonitoringRoleArn" not in after
    assert after["PreferredMaintenanceWindow"] == "mon:03:00-mon:04:00"


@pytest.mark.parametrize("member", [
    {"DBSecurityGroups": ["office"]}, {"DomainFqdn": "example.com"}, {"TdeCredentialArn": "arn"},
    {"MasterUserAuthenticationType": "iam-db-auth"}])
def test_unsupported_members_that_protect_access_are_refused(rds, instance, member):
    assert outcome(rds.modify_db_instance, DBInstanceIdentifier=instance, **member) == "InvalidParameterCombination"


def test_an_empty_database_name_counts_as_absent(rds):
    """Terraform sends one if `db_name` isn't set. The missing group is noticed only after the request's validation."""
    request = new_instance(DBInstanceIdentifier=name("db"), DBName="", DBParameterGroupName="none")
    assert outcome(rds.create_db_instance, **request) == "DBParameterGroupNotFound"


@pytest.mark.parametrize(("length", "error"), [(63, "DBParameterGroupNotFound"), (64, "InvalidParameterValue")])
def test_a_master_user_name_is_as_long_as_postgresql_allows(rds, length, error):
    request = new_instance(DBInstanceIdentifier=name("db"), MasterUsername="u" * length, DBParameterGroupName="none")
    assert outcome(rds.create_db_instance, **request) == error


def test_a_modification_may_repeat_the_name_and_the_port(rds, instance):
    # An earlier test changes the instance's class.
    port = describe(rds, available(rds, instance))["Endpoint"]["Port"]
    for change in ({"NewDBInstanceIdentifier": instance}, {"DBPortNumber": port}):
        modified = rds.modify_db_instance(DBInstanceIdentifier=instance, **change)["DBInstance"]
        assert (modified["DBInstanceStatus"], modified["Endpoint"]["Port"]) == ("available", port)


def test_filters_select_parameters_and_engine_versions(rds, group):
    by_name = [{"Name": "parameter-name", "Values": ["work_mem"]}]
    parameters = rds.describe_db_parameters(DBParameterGroupName=group, Filters=by_name)["Parameters"]
    assert [parameter["ParameterName"] for parameter in parameters] == ["work_mem"]
    for engine, is_found in (("postgres", True), ("oracle-ee", False)):
        versions = rds.describe_db_engine_versions(Filters=[{"Name": "engine", "Values": [engine]}])["DBEngineVersions"]
        assert bool(versions) == is_found
    options = rds.describe_orderable_db_instance_options(Engine="postgres", LicenseModel="license-included")
    assert options["OrderableDBInstanceOptions"] == []


def test_zones_are_named_as_on_aws(rds, instance, group):
    replica, zone = name("replica"), f"{rds.meta.region_name}b"
    rds.create_db_instance_read_replica(
        DBInstanceIdentifier=replica, SourceDBInstanceIdentifier=instance, AvailabilityZone="az-b")
    try:
        assert describe(rds, available(rds, replica))["AvailabilityZone"] == zone
        names = {rds.meta.region_name + letter for letter in "abc"}
        assert describe(rds, instance)["AvailabilityZone"] in names
        [option, *_] = rds.describe_orderable_db_instance_options(Engine="postgres")["OrderableDBInstanceOptions"]
        assert {offered["Name"] for offered in option["AvailabilityZones"]} == names
        subnets = rds.describe_db_subnet_groups(DBSubnetGroupName=group)["DBSubnetGroups"][0]["Subnets"]
        assert {subnet["SubnetAvailabilityZone"]["Name"] for subnet in subnets} < names
    finally:
        # A replica has no automated backups, so there is nothing to retain.
        delete(rds, replica, SkipFinalSnapshot=True, DeleteAutomatedBackups=False)


def test_five_gib_of_gp2_and_an_earlier_minor_version_are_accepted(rds):
    [installed] = rds.describe_db_engine_versions(Engine="postgres", DefaultOnly=True)["DBEngineVersions"]
    major, small = installed["MajorEngineVersion"], name("db")
    request = new_instance(
        DBInstanceIdentifier=small, AllocatedStorage=5, EngineVersion=f"{major}.1", BackupRetentionPeriod=0)
    for wrong in {"StorageType": "gp3"}, {"AllocatedStorage": 4}, {"EngineVersion": f"{major}.99"}:
        assert outcome(rds.create_db_instance, **{**request, **wrong}) == "InvalidParameterCombination"
    [offered] = rds.describe_db_engine_versions(Engine="postgres", EngineVersion=f"{major}.1")["DBEngineVersions"]
    rds.create_db_instance(**request)
    try:
        description = describe(rds, available(rds, small))
        assert description["AllocatedStorage"] == 5
        assert description["EngineVersion"] == offered["EngineVersion"] == f"{major}.1"
        events = rds.describe_events(SourceType="db-instance", SourceIdentifier=small)["Events"]
        assert f"served by the installed PostgreSQL {installed['EngineVersion']}" in str(events)
        upgraded = rds.modify_db_instance(DBInstanceIdentifier=small, EngineVersion=f"{major}.2", ApplyImmediately=True)
        assert upgraded["DBInstance"]["EngineVersion"] == f"{major}.2"
        for wrong in {"EngineVersion": f"{major}.1"}, {"StorageType": "gp3"}:
            assert outcome(rds.modify_db_instance, DBInstanceIdentifier=small, **wrong) == "InvalidParameterCombination"
    finally:
        delete(rds, small)


def test_an_event_names_the_settings_that_have_no_effect(rds, instance):
    rds.modify_db_instance(DBInstanceIdentifier=instance, NetworkType="DUAL", ApplyImmediately=True)
    events = rds.describe_events(SourceType="db-instance", SourceIdentifier=instance, EventCategories=["notification"])["Events"]
    named = [event["Message"].partition("no effect in this Region: ")[2] for event in events]
    assert named[0] == "storage autoscaling, Enhanced Monitoring, Performance Insights."
    assert named[-1] == "dual-stack networking."
