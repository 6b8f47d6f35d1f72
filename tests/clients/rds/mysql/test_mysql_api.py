"""RDS's API for MariaDB and MySQL: validation, versions, parameter groups and option groups. One instance runs."""

import pytest
from calls import outcome
from databases import PASSWORD, delete, describe
from identities import ONCE, Person, allow, name, policy, settles
from mysql_instances import PATIENT, available, create, create_replica, query
from own_region import wait_for

BAD_VALUE, BAD_COMBINATION = "InvalidParameterValue", "InvalidParameterCombination"
LIVE = [{"Key": "stage", "Value": "live"}]


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


def default_version(rds, engine):
    [version] = rds.describe_db_engine_versions(Engine=engine, DefaultOnly=True)["DBEngineVersions"]
    return version


@pytest.fixture(scope="module")
def mariadb(rds):
    return default_version(rds, "mariadb")


def create_groups(rds, version):
    """Returns the name of a new parameter group and of a new option group."""
    group = name("group")
    rds.create_db_parameter_group(
        DBParameterGroupName=group, DBParameterGroupFamily=version["DBParameterGroupFamily"], Description="a")
    rds.create_option_group(
        OptionGroupName=group, EngineName=version["Engine"], MajorEngineVersion=version["MajorEngineVersion"],
        OptionGroupDescription="a", Tags=LIVE)
    return group


def delete_groups(rds, group):
    rds.delete_db_parameter_group(DBParameterGroupName=group)
    rds.delete_option_group(OptionGroupName=group)


@pytest.fixture(scope="module")
def group(rds, mariadb):
    group = create_groups(rds, mariadb)
    yield group
    delete_groups(rds, group)


@pytest.fixture(scope="module")
def instance(rds, mariadb, group):
    """Its minor version is later than any that was released."""
    instance = create(
        rds, EngineVersion=f"{mariadb['MajorEngineVersion']}.900", DBParameterGroupName=group, OptionGroupName=group.upper(),
        EnableCloudwatchLogsExports=["general", "slowquery"])
    yield instance
    delete(rds, instance)


@pytest.fixture(scope="module")
def snapshot(rds, instance):
    [automated] = rds.describe_db_snapshots(DBInstanceIdentifier=instance)["DBSnapshots"]
    rds.get_waiter("db_snapshot_available").wait(DBSnapshotIdentifier=automated["DBSnapshotIdentifier"], WaiterConfig=PATIENT)
    return automated


def new_instance(**more):
    return {
        "DBInstanceIdentifier": name("db"), "Engine": "mariadb", "DBInstanceClass": "db.t3.micro", "AllocatedStorage": 20,
        "MasterUsername": "app", "MasterUserPassword": PASSWORD, **more}


def option_groups_of(rds, instance):
    return [membership["OptionGroupName"] for membership in describe(rds, instance)["OptionGroupMemberships"]]


@pytest.mark.parametrize("engine", ["mariadb", "mysql"])
def test_each_engine_refuses_what_rds_refuses(rds, engine):
    invalid = [
        ({"MasterUsername": "rdsadmin"}, BAD_VALUE), ({"MasterUsername": "RdsRepl_1"}, BAD_VALUE),
        ({"MasterUsername": "a" * 17}, BAD_VALUE), ({"MasterUsername": "a'b"}, BAD_VALUE),
        ({"MasterUserPassword": "a" * 7}, BAD_VALUE), ({"MasterUserPassword": "a" * 42}, BAD_VALUE),
        ({"DBName": "MySQL"}, BAD_VALUE), ({"DBName": "a" * 65}, BAD_VALUE), ({"DBName": "a`b"}, BAD_VALUE),
        ({"LicenseModel": "postgresql-license"}, BAD_COMBINATION),
        ({"EnableCloudwatchLogsExports": ["postgresql"]}, BAD_COMBINATION)]
    assert [(more, outcome(rds.create_db_instance, **new_instance(Engine=engine, **more))) for more, _ in invalid] == invalid


def test_versions_and_families_belong_to_one_engine(rds, mariadb):
    major = mariadb["MajorEngineVersion"]
    assert (mariadb["DBParameterGroupFamily"], major.count(".")) == (f"mariadb{major}", 1)
    engines = [version["Engine"] for version in rds.describe_db_engine_versions(DefaultOnly=True)["DBEngineVersions"]]
    assert engines in (["postgres", "mariadb"], ["postgres", "mariadb", "mysql"])
    for version in (f"{major}.1", f"{major}.900"):
        [offered] = rds.describe_db_engine_versions(EngineVersion=version)["DBEngineVersions"]
        assert (offered["Engine"], offered["EngineVersion"]) == ("mariadb", version)
    [option] = rds.describe_orderable_db_instance_options(
        Engine="mariadb", EngineVersion=major, DBInstanceClass="db.t3.micro")["OrderableDBInstanceOptions"]
    assert (option["EngineVersion"], option["LicenseModel"]) == (mariadb["EngineVersion"], "general-public-license")

    assert outcome(rds.create_db_instance, **new_instance(EngineVersion="5.5")) == BAD_COMBINATION
    refusal = BAD_COMBINATION if "mysql" in engines else "InsufficientDBInstanceCapacity"
    assert outcome(rds.create_db_instance, **new_instance(Engine="mysql", EngineVersion=major)) == refusal
    for family in ("mariadb", "mariadb10", f"mariadb{major}.1", f"mysql{major}", "aurora-mysql8.0"):
        request = {"DBParameterGroupName": name("group"), "DBParameterGroupFamily": family, "Description": "a"}
        assert outcome(rds.create_db_parameter_group, **request) == BAD_VALUE, family
        assert outcome(rds.describe_engine_default_parameters, DBParameterGroupFamily=family) == BAD_VALUE, family


def test_option_groups_have_no_options(rds, mariadb, group):
    major = mariadb["MajorEngineVersion"]
    default, copy = f"default:mariadb-{major.replace('.', '-')}", name("copy")
    request = {"SourceOptionGroupIdentifier": default, "TargetOptionGroupIdentifier": copy, "TargetOptionGroupDescription": "b"}
    copied = rds.copy_option_group(**request)["OptionGroup"]
    assert (copied["EngineName"], copied["MajorEngineVersion"], copied["Options"]) == ("mariadb", major, [])
    assert outcome(rds.copy_option_group, **request) == "OptionGroupAlreadyExistsFault"
    listed = rds.describe_option_groups(EngineName="mariadb", MajorEngineVersion=major)["OptionGroupsList"]
    assert {default, group, copy} <= {one["OptionGroupName"] for one in listed}
    assert {one["EngineName"] for one in listed} == {"mariadb"}
    [own] = rds.describe_option_groups(OptionGroupName=group)["OptionGroupsList"]
    assert own["OptionGroupArn"].endswith(f":og:{group}")
    assert rds.list_tags_for_resource(ResourceName=own["OptionGroupArn"])["TagList"] == LIVE

    assert rds.describe_option_group_options(EngineName="mariadb")["OptionGroupOptions"] == []
    audit = [{"OptionName": "MARIADB_AUDIT_PLUGIN"}]
    assert outcome(rds.modify_option_group, OptionGroupName=copy, OptionsToInclude=audit) == BAD_VALUE
    assert outcome(rds.delete_option_group, OptionGroupName=default) == "InvalidOptionGroupStateFault"
    rds.delete_option_group(OptionGroupName=copy)
    assert outcome(rds.describe_option_groups, OptionGroupName=copy) == "OptionGroupNotFoundFault"

    valid = {"OptionGroupName": copy, "EngineName": "mariadb", "MajorEngineVersion": major, "OptionGroupDescription": "a"}
    invalid = [
        ({"OptionGroupName": "default:a"}, BAD_VALUE), ({"EngineName": "oracle-ee"}, BAD_VALUE),
        ({"MajorEngineVersion": "5.5"}, BAD_COMBINATION), ({"MajorEngineVersion": f"{major}.1"}, BAD_COMBINATION)]
    assert [(more, outcome(rds.create_option_group, **valid | more)) for more, _ in invalid] == invalid


def test_groups_of_another_engine_are_refused(rds, group):
    postgres = create_groups(rds, default_version(rds, "postgres"))
    for member in ("DBParameterGroupName", "OptionGroupName"):
        assert outcome(rds.create_db_instance, **new_instance(**{member: postgres})) == BAD_COMBINATION
        assert outcome(rds.create_db_instance, **new_instance(Engine="postgres", **{member: group})) == BAD_COMBINATION
    assert outcome(rds.create_db_instance, **new_instance(OptionGroupName="none")) == "OptionGroupNotFoundFault"
    # PostgreSQL takes the default option group of any version, so this request fails at its parameter group.
    later = new_instance(Engine="postgres", OptionGroupName="default:postgres-99", DBParameterGroupName="none")
    assert outcome(rds.create_db_instance, **later) == "DBParameterGroupNotFound"
    delete_groups(rds, postgres)


def test_an_instance_accepts_connections_as_soon_as_it_is_available(session, rds):
    """It runs before `instance` exists, because the edge polls less often while it has no endpoint."""
    for _ in range(3):
        instance = create(rds)
        try:
            assert query(session, rds, instance, "SELECT 1") == [(1,)]
        finally:
            delete(rds, instance)


def test_an_instance_reports_its_engine_and_the_requested_version(session, rds, mariadb, instance):
    major, installed = mariadb["MajorEngineVersion"], mariadb["EngineVersion"]
    described = describe(rds, instance)
    assert [described[member] for member in ("Engine", "EngineVersion", "LicenseModel", "EnabledCloudwatchLogsExports")] == [
        "mariadb", f"{major}.900", "general-public-license", ["general", "slowquery"]]
    assert query(session, rds, instance, "SELECT VERSION()")[0][0].startswith(f"{installed}-MariaDB")
    events = rds.describe_events(SourceIdentifier=instance, SourceType="db-instance")["Events"]
    assert f"Engine version {major}.900 is served by the installed MariaDB {installed}." in [e["Message"] for e in events]
    for engine, count in (("mariadb", 1), ("mysql", 0)):
        filters = [{"Name": "engine", "Values": [engine]}]
        assert len(rds.describe_db_instances(DBInstanceIdentifier=instance, Filters=filters)["DBInstances"]) == count
        assert len(rds.describe_db_snapshots(DBInstanceIdentifier=instance, Filters=filters)["DBSnapshots"]) == count

    changes = [
        ({"EngineVersion": "99.4", "AllowMajorVersionUpgrade": True}, BAD_COMBINATION),
        ({"EngineVersion": f"{major}.1"}, BAD_COMBINATION), ({"Engine": "mysql"}, BAD_COMBINATION),
        ({"MasterUserPassword": "a" * 42}, BAD_VALUE),
        ({"EngineVersion": major, "Engine": ""}, "OK"), ({"EngineVersion": f"{major}.901"}, "OK")]
    assert [(more, outcome(rds.modify_db_instance, DBInstanceIdentifier=instance, **more)) for more, _ in changes] == changes
    assert describe(rds, instance)["EngineVersion"] == f"{major}.901"


def test_the_class_gives_defaults_that_a_group_overrides(session, rds, group, instance):
    pages = rds.get_paginator("describe_db_parameters").paginate(DBParameterGroupName=group, Source="system")
    defaults = {one["ParameterName"]: one["ParameterValue"] for page in pages for one in page["Parameters"]}
    assert defaults["innodb_buffer_pool_size"] == "{DBInstanceClassMemory*3/4}"

    def wait_for_connections(count):
        wait_for(f"the limit is {count}", lambda: query(session, rds, instance, "SELECT @@max_connections") == [(count,)])

    def setting(parameter, value):
        return [{"ParameterName": parameter, "ParameterValue": value, "ApplyMethod": "immediate"}]

    wait_for_connections(37)
    rds.modify_db_parameter_group(DBParameterGroupName=group, Parameters=setting("max_connections", "{DBInstanceVCPU*30}"))
    wait_for_connections(60)
    for invalid in (setting("work_mem", "8192"), setting("max_connections", "many")):
        assert outcome(rds.modify_db_parameter_group, DBParameterGroupName=group, Parameters=invalid) == BAD_VALUE
    rds.reset_db_parameter_group(DBParameterGroupName=group, ResetAllParameters=True)
    wait_for_connections(37)


def test_a_copy_has_the_engine_of_its_source_for_policies_too(session, iam, rds, instance, snapshot):
    assert (snapshot["Engine"], snapshot["LicenseModel"]) == ("mariadb", "general-public-license")
    restore = {"DBInstanceIdentifier": name("db"), "DBSnapshotIdentifier": snapshot["DBSnapshotIdentifier"]}
    assert outcome(rds.restore_db_instance_from_db_snapshot, **restore, Engine="mysql") == BAD_COMBINATION

    user = Person(iam, session)
    denial = {**allow("rds:*", "*"), "Effect": "Deny", "Condition": {"StringEquals": {"rds:DatabaseEngine": "mariadb"}}}
    iam.put_user_policy(UserName=user.name, PolicyName="rds", PolicyDocument=policy(allow("*", "*"), denial))
    client = user.client("rds")
    settles(client.describe_event_categories, "OK")
    assert [
        outcome(client.create_db_instance, **new_instance(Engine="MariaDB")),
        outcome(client.reboot_db_instance, DBInstanceIdentifier=instance),
        outcome(client.restore_db_instance_from_db_snapshot, **restore),
        outcome(client.create_db_instance_read_replica, DBInstanceIdentifier=name("db"), SourceDBInstanceIdentifier=instance),
    ] == ["AccessDenied"] * 4

    # The authorized requests fail later, for lack of a subnet group or a restore time.
    only_mariadb = {**allow("rds:*", "*"), "Condition": denial["Condition"]}
    iam.put_user_policy(UserName=user.name, PolicyName="rds", PolicyDocument=policy(only_mariadb))
    settles(client.describe_event_categories, "AccessDenied")
    common = {"DBSubnetGroupName": "none", "Tags": LIVE}
    source = {"SourceDBInstanceIdentifier": available(rds, instance), **common}
    assert [
        outcome(client.restore_db_instance_from_db_snapshot, **restore, **common),
        outcome(client.create_db_instance_read_replica, DBInstanceIdentifier=name("db"), **source),
    ] == ["DBSubnetGroupNotFoundFault"] * 2
    to_time = {"TargetDBInstanceIdentifier": name("db"), **source}
    assert outcome(client.restore_db_instance_to_point_in_time, **to_time) == BAD_COMBINATION
    user.remove()


def test_a_replica_inherits_the_option_group_and_needs_backups_at_its_source(rds, mariadb, group, instance):
    replica = create_replica(rds, available(rds, instance))
    assert (describe(rds, replica)["Engine"], option_groups_of(rds, replica)) == ("mariadb", [group])
    assert outcome(rds.modify_db_instance, DBInstanceIdentifier=instance, BackupRetentionPeriod=0) == "InvalidDBInstanceState"
    cascade = {"DBInstanceIdentifier": name("db"), "SourceDBInstanceIdentifier": replica}
    assert outcome(rds.create_db_instance_read_replica, **cascade) == "InvalidDBInstanceState"

    default = f"default:mariadb-{mariadb['MajorEngineVersion'].replace('.', '-')}"
    rds.modify_db_instance(DBInstanceIdentifier=instance, OptionGroupName=default)
    assert option_groups_of(rds, instance) == [default]
    assert outcome(rds.delete_option_group, OptionGroupName=group) == "InvalidOptionGroupStateFault"
    delete(rds, replica)
