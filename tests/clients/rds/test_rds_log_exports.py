"""Instances export their servers' logs to CloudWatch Logs."""

import contextlib
import datetime
import re

import mysql_instances
import pytest
from databases import PASSWORD, ask, ask_again, available, create, delete, describe
from delivered_logs import delivered, group_names
from identities import ONCE, name
from mysql_instances import ENGINES, query_with_retries
from own_region import OwnRegion, retried, wait_for
from stack_drift import assert_in_sync, detect
from stack_templates import Stack, database

pytestmark = pytest.mark.uses("cloudformation", "logs")


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module")
def logs(session):
    return session.client("logs", config=ONCE)


@contextlib.contextmanager
def removing(rds, logs, instance):
    """Yields the instance and the prefix of its log groups, which outlive it."""
    prefix = f"/aws/rds/instance/{instance}/"
    try:
        yield instance, prefix
    finally:
        delete(rds, instance)
        for group in group_names(logs, prefix):
            logs.delete_log_group(logGroupName=group)


def warning(text):
    return f"DO $$BEGIN RAISE WARNING '{text}'; END$$"


def fail_over(rds, instance):
    zone = describe(rds, instance)["AvailabilityZone"]
    wait_for("a standby", lambda: describe(rds, instance).get("SecondaryAvailabilityZone"))
    rds.reboot_db_instance(DBInstanceIdentifier=instance, ForceFailover=True)
    wait_for("another primary", lambda: describe(rds, instance)["AvailabilityZone"] != zone)
    available(rds, instance)


def test_postgresql_exports_each_entry_once_through_a_failover(session, rds, logs):
    with removing(rds, logs, create(rds, MultiAZ=True)) as (instance, prefix):
        group = prefix + "postgresql"
        ask(session, rds, instance, warning("mark 1\nsecond line"))
        assert not group_names(logs, prefix)
        rds.modify_db_instance(
            DBInstanceIdentifier=instance, CloudwatchLogsExportConfiguration={"EnableLogTypes": ["postgresql"]})
        [event] = delivered(logs, group, "mark 1\n\tsecond line")
        logged = datetime.datetime.fromisoformat(event["message"][:23] + "Z")
        assert (event["logStreamName"], event["timestamp"]) == (f"{instance}.0", round(logged.timestamp() * 1000))
        ask(session, rds, instance, warning("mark 2"))
        fail_over(rds, instance)
        ask_again(session, rds, instance, warning("mark 3"))
        assert [len(delivered(logs, group, f"mark {n}")) for n in (3, 2, 1)] == [1, 1, 1]


@pytest.mark.parametrize("engine", ENGINES)
def test_error_general_and_slow_query_logs_are_exported(session, rds, logs, engine, request):
    versions = rds.describe_db_engine_versions(Engine=engine, DefaultOnly=True)["DBEngineVersions"]
    if not versions:
        pytest.skip("MySQL isn't installed, and micromamba isn't on the PATH")
    log_types = ["error", "general", "slowquery"]
    assert set(log_types) <= set(versions[0]["ExportableLogTypes"])
    parameters = {"DBParameterGroupName": name("logs")}
    rds.create_db_parameter_group(**parameters, DBParameterGroupFamily=versions[0]["DBParameterGroupFamily"], Description="logs")
    request.addfinalizer(lambda: rds.delete_db_parameter_group(**parameters))
    values = {"log_output": "FILE", "general_log": "1", "slow_query_log": "1", "long_query_time": "0.05"}
    rds.modify_db_parameter_group(**parameters, Parameters=[
        {"ParameterName": key, "ParameterValue": value, "ApplyMethod": "immediate"} for key, value in values.items()])
    created = mysql_instances.create(rds, engine, EngineVersion=None, EnableCloudwatchLogsExports=log_types, **parameters)
    with removing(rds, logs, created) as (instance, prefix):
        statements = [f"SELECT SLEEP(0.1)\nAS mark{n}" for n in range(3)]
        query_with_retries(session, rds, instance, *statements)
        for statement in statements:
            [general] = delivered(logs, prefix + "general", statement)
            [slow] = delivered(logs, prefix + "slowquery", statement)
            assert general["message"].count("\n") == slow["message"].count("# Query_time") == 1
        assert delivered(logs, prefix + "error", "ready for connections")[0]["logStreamName"] == instance

        rds.modify_db_instance(DBInstanceIdentifier=instance, CloudwatchLogsExportConfiguration={"DisableLogTypes": ["general"]})
        rds.reboot_db_instance(DBInstanceIdentifier=instance)
        mysql_instances.available(rds, instance)
        query_with_retries(session, rds, instance, "SELECT SLEEP(0.1) AS mark3")
        delivered(logs, prefix + "slowquery", "mark3")
        assert [len(delivered(logs, prefix + log, "AS mark")) for log in ("general", "slowquery")] == [3, 4]


@pytest.mark.long
def test_an_encrypted_log_is_followed_through_its_rotation(session, rds, logs):
    created = create(rds, StorageEncrypted=True, EnableCloudwatchLogsExports=["postgresql"])
    with removing(rds, logs, created) as (instance, prefix):
        group = prefix + "postgresql"
        delivered(logs, group)
        # Only the last entry takes the file beyond 16 MiB, so nothing is written during the rotation.
        ask(session, rds, instance, """DO $$BEGIN
            FOR n IN 1..160 LOOP RAISE LOG 'mark % %', n, repeat('x', 100000); END LOOP;
            RAISE LOG 'mark 161 %', repeat('x', 1000000); END$$""")
        wait_for("a rotation", lambda: [file["Size"] > 1 << 20 for file in rds.describe_db_log_files(
            DBInstanceIdentifier=instance)["DescribeDBLogFiles"]] == [False, True])
        ask(session, rds, instance, warning("mark 162"))
        delivered(logs, group, filterPattern='"mark 162"')
        marks = [re.search(r"mark (\d+)", event["message"])[1] for event in delivered(logs, group, ":  mark ")]
        assert marks == [str(n) for n in range(1, 163)]


@pytest.mark.long
def test_a_stack_changes_the_exports_in_place(session, rds, logs, request):
    def template(**properties):
        return {"Resources": {"Db": database(
            Engine="postgres", AllocatedStorage="20", MasterUsername="app", MasterUserPassword=PASSWORD, **properties)}}

    stack = Stack(session)
    request.addfinalizer(stack.remove)
    assert stack.create(template(EnableCloudwatchLogsExports=["upgrade"])) == "CREATE_COMPLETE"
    instance = stack.ids()["Db"]
    assert describe(rds, instance)["EnabledCloudwatchLogsExports"] == ["upgrade"]
    assert stack.update(template(EnableCloudwatchLogsExports=["upgrade", "postgresql"])) == "UPDATE_COMPLETE"
    delivered(logs, f"/aws/rds/instance/{instance}/postgresql", "ready to accept connections")
    assert_in_sync(stack)
    rds.modify_db_instance(DBInstanceIdentifier=instance, CloudwatchLogsExportConfiguration={"DisableLogTypes": ["upgrade"]})
    assert detect(stack)["StackDriftStatus"] == "DRIFTED"
    assert stack.update(template()) == "UPDATE_COMPLETE"
    assert "EnabledCloudwatchLogsExports" not in describe(rds, instance)


@pytest.mark.long
@pytest.mark.no_retry
def test_the_export_resumes_after_the_loss_of_the_leader_and_a_restart_of_the_region(request):
    region = OwnRegion()
    request.addfinalizer(region.remove)
    region.up()
    rds, logs = region.client("rds"), region.client("logs")
    instance = create(rds, EnableCloudwatchLogsExports=["postgresql"])

    def reboot():
        retried(lambda: rds.reboot_db_instance(DBInstanceIdentifier=available(rds, instance)))

    def starts(count):
        def distinct():
            events = retried(lambda: delivered(logs, f"/aws/rds/instance/{instance}/postgresql", "starting PostgreSQL"))
            texts = [event["message"] for event in events]
            return len(set(texts)) >= count and texts

        return wait_for(f"{count} starts are exported", distinct)

    first = starts(1)
    reboot()
    starts(len(first) + 1)
    reboot()
    region.chaos("kill", region.meta_leader())
    starts(len(first) + 2)
    region.down()
    region.up()
    # Only a batch that was in flight may be repeated.
    assert starts(len(first) + 3).count(first[0]) == 1
