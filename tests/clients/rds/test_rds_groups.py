"""RDS: parameter groups, which real servers take over, subnet groups, and what can be ordered."""

import psycopg
import pytest
from calls import outcome
from databases import ask, ask_again, available, create, delete, describe, family, has_standby
from identities import ONCE, name
from own_region import wait_for


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture
def group(rds):
    group = name("group")
    rds.create_db_parameter_group(
        DBParameterGroupName=group, DBParameterGroupFamily=family(rds), Description="for a test",
        Tags=[{"Key": "team", "Value": "shop"}])
    yield group
    rds.delete_db_parameter_group(DBParameterGroupName=group)


def change(rds, group, name, value, method="immediate"):
    rds.modify_db_parameter_group(
        DBParameterGroupName=group, Parameters=[{"ParameterName": name, "ParameterValue": value, "ApplyMethod": method}])


def connects_without_tls(session, rds, instance):
    try:
        return ask(session, rds, instance, "SELECT 1", sslmode="disable") == [(1,)]
    except psycopg.OperationalError:
        return False


def test_servers_take_the_parameters_of_their_group(session, rds, group):
    change(rds, group, "work_mem", "8192")
    instance = create(rds, DBParameterGroupName=group, MultiAZ=True)
    try:
        def show(what):
            return ask_again(session, rds, instance, f"SHOW {what}")[0][0]

        assert show("work_mem") == "8MB"
        assert outcome(rds.delete_db_parameter_group, DBParameterGroupName=group) == "InvalidDBParameterGroupState"
        change(rds, group, "work_mem", "16384")
        wait_for("it holds at once", lambda: show("work_mem") == "16MB")
        change(rds, group, "max_connections", "150", "pending-reboot")
        [shown] = describe(rds, instance)["DBParameterGroups"]
        assert shown == {"DBParameterGroupName": group, "ParameterApplyStatus": "pending-reboot"}
        assert show("max_connections") == "100"
        has_standby(rds, instance)
        rds.reboot_db_instance(DBInstanceIdentifier=instance)
        available(rds, instance)
        assert show("max_connections") == "150"
        assert describe(rds, instance)["DBParameterGroups"][0]["ParameterApplyStatus"] == "in-sync"
        # The standby can follow with as many, and take over.
        ask(session, rds, instance, "CREATE TABLE kept (n integer)")
        before = has_standby(rds, instance)
        rds.reboot_db_instance(DBInstanceIdentifier=instance, ForceFailover=True)
        wait_for("the standby leads", lambda: describe(rds, instance)["AvailabilityZone"] == before[1])
        assert ask_again(session, rds, instance, "SELECT count(*) FROM kept") == [(0,)]

        rds.reset_db_parameter_group(DBParameterGroupName=group, ResetAllParameters=True)
        wait_for("the default is back", lambda: show("work_mem") == "4MB")
        assert not connects_without_tls(session, rds, instance)
        change(rds, group, "rds.force_ssl", "0")
        wait_for("TLS isn't needed", lambda: connects_without_tls(session, rds, instance))
    finally:
        delete(rds, instance)


def test_formulas_libraries_and_replication_parameters_reach_the_server(session, rds, group):
    values = {
        "shared_buffers": "{DBInstanceClassMemory/409600}", "max_connections": "GREATEST({DBInstanceVCPU*20},30)",
        "shared_preload_libraries": "pg_stat_statements,auto_explain", "pg_stat_statements.track": "ALL",
        "auto_explain.log_min_duration": "2s", "max_replication_slots": "30", "max_wal_senders": "5",
        "rds.logical_replication": "1", "wal_sender_timeout": "0"}
    rds.modify_db_parameter_group(DBParameterGroupName=group, Parameters=[
        {"ParameterName": key, "ParameterValue": value, "ApplyMethod": "pending-reboot"} for key, value in values.items()])
    stored = rds.describe_db_parameters(DBParameterGroupName=group, Source="user")["Parameters"]
    assert {one["ParameterName"]: one["ParameterValue"] for one in stored} == values
    instance = create(rds, DBParameterGroupName=group, BackupRetentionPeriod=0)
    try:
        def settings():
            return dict(ask(session, rds, instance, "SELECT name, setting FROM pg_settings"))

        expected = {
            "shared_buffers": "2330", "max_connections": "40", "pg_stat_statements.track": "all", "wal_level": "logical",
            "auto_explain.log_min_duration": "2000", "max_replication_slots": "30", "max_wal_senders": "20"}
        assert expected.items() <= settings().items()
        change(rds, group, "work_mem", "{AllocatedStorage/1048576}")
        wait_for("the formula is applied", lambda: settings()["work_mem"] == "20480")
    finally:
        delete(rds, instance)


def test_parameters_are_those_of_postgresql(rds, group):
    change(rds, group, "statement_timeout", "5000")
    pages = rds.get_paginator("describe_db_parameters").paginate(DBParameterGroupName=group)
    all_of_them = {one["ParameterName"]: one for page in pages for one in page["Parameters"]}
    assert len(all_of_them) > 250
    assert all_of_them["max_connections"]["ApplyType"] == "static" and all_of_them["max_connections"]["IsModifiable"]
    assert not all_of_them["archive_command"]["IsModifiable"]
    [mine] = rds.describe_db_parameters(DBParameterGroupName=group, Source="user")["Parameters"]
    assert (mine["ParameterName"], mine["ParameterValue"], mine["ApplyMethod"]) == ("statement_timeout", "5000", "immediate")


@pytest.mark.parametrize(("parameter", "value", "method", "code"), [
    ("work_mem", "much", "immediate", "InvalidParameterValue"),
    ("work_mem", "1", "immediate", "InvalidParameterValue"),
    ("none", "1", "immediate", "InvalidParameterValue"),
    ("archive_command", "true", "immediate", "InvalidParameterValue"),
    ("max_connections", "10", "immediate", "InvalidParameterCombination"),
    ("rds.force_ssl", "yes", "immediate", "InvalidParameterValue"),
    ("work_mem", "{DBInstanceClassMemory/0}", "immediate", "InvalidParameterValue"),
    ("work_mem", "{DBInstanceVCPU}", "immediate", "InvalidParameterValue"),
    ("shared_preload_libraries", "basebackup_to_shell", "pending-reboot", "InvalidParameterValue"),
    ("pg_stat_statements.track", "some", "immediate", "InvalidParameterValue"),
    ("wal_keep_size", "0", "immediate", "InvalidParameterValue"),
])
def test_values_that_postgresql_does_not_take_are_refused(rds, group, parameter, value, method, code):
    wish = {"ParameterName": parameter, "ParameterValue": value, "ApplyMethod": method}
    assert outcome(rds.modify_db_parameter_group, DBParameterGroupName=group, Parameters=[wish]) == code


def test_groups_are_listed_with_the_default_ones_which_stay(rds, group):
    names = [one["DBParameterGroupName"] for one in rds.describe_db_parameter_groups()["DBParameterGroups"]]
    default = next(known for known in names if known.startswith("default.postgres"))
    assert group in names
    assert outcome(rds.delete_db_parameter_group, DBParameterGroupName=default) == "InvalidParameterValue"
    assert outcome(rds.describe_db_parameter_groups, DBParameterGroupName="none") == "DBParameterGroupNotFound"


def test_only_the_names_of_default_groups_are_reserved(rds):
    parameters = {"DBParameterGroupFamily": family(rds), "Description": "for a test"}
    subnets = {"SubnetIds": ["subnet-0a1b2c3d", "subnet-0a1b2c3e"], "DBSubnetGroupDescription": "for a test"}
    allowed = name("default")
    for group, code in ((allowed, "OK"), ("Default", "InvalidParameterValue"), ("default.mine", "InvalidParameterValue")):
        assert outcome(rds.create_db_parameter_group, DBParameterGroupName=group, **parameters) == code
        assert outcome(rds.create_db_subnet_group, DBSubnetGroupName=group, **subnets) == code
    rds.delete_db_parameter_group(DBParameterGroupName=allowed)
    rds.delete_db_subnet_group(DBSubnetGroupName=allowed)


def test_a_subnet_group_is_made_changed_and_deleted(rds):
    group, subnets = name("subnets"), ["subnet-0a1b2c3d", "subnet-0a1b2c3e", "subnet-0a1b2c3f"]

    def make(of):
        return outcome(rds.create_db_subnet_group, DBSubnetGroupName=group, DBSubnetGroupDescription="for a test", SubnetIds=of)

    assert make(subnets[:1]) == "DBSubnetGroupDoesNotCoverEnoughAZs"
    assert make(subnets[:2]) == "OK"
    assert make(subnets) == "DBSubnetGroupAlreadyExists"
    shown = rds.modify_db_subnet_group(DBSubnetGroupName=group, SubnetIds=subnets)["DBSubnetGroup"]
    assert [subnet["SubnetIdentifier"] for subnet in shown["Subnets"]] == subnets
    assert rds.describe_db_subnet_groups(DBSubnetGroupName=group)["DBSubnetGroups"] == [shown]
    rds.delete_db_subnet_group(DBSubnetGroupName=group)
    assert outcome(rds.describe_db_subnet_groups, DBSubnetGroupName=group) == "DBSubnetGroupNotFoundFault"


def test_a_stopped_instance_keeps_its_data(session, rds):
    instance = create(rds, MultiAZ=True)
    try:
        ask(session, rds, instance, "CREATE TABLE kept (n integer)")
        before = has_standby(rds, instance)
        rds.stop_db_instance(DBInstanceIdentifier=instance)
        assert describe(rds, instance)["DBInstanceStatus"] == "stopped"
        assert outcome(rds.reboot_db_instance, DBInstanceIdentifier=instance) == "InvalidDBInstanceState"
        rds.start_db_instance(DBInstanceIdentifier=instance)
        available(rds, instance)
        assert ask(session, rds, instance, "SELECT count(*) FROM kept") == [(0,)]
        assert has_standby(rds, instance) == before
    finally:
        delete(rds, instance)
