"""A MariaDB or MySQL server as its users see it: the master user, procedures, parameters, logs and metrics."""

import contextlib
import datetime
import os
import re
import tomllib
import urllib.request

import pymysql
import pytest
from calls import outcome
from databases import PASSWORD, delete, describe
from identities import ONCE, name
from mysql_instances import (
    ENGINES,
    Server,
    available,
    create,
    create_replica,
    execute,
    login,
    query,
    query_with_retries,
)
from own_region import wait_for

pytestmark = pytest.mark.uses("cloudwatch")

ACCESS_DENIED, SIGNALLED, WRONG_PASSWORD = {1044, 1045, 1095, 1142, 1227, 1370}, 1644, 1045
BAD_VALUE = "InvalidParameterValue"
RETENTION = "binlog retention hours"


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module", params=ENGINES)
def engine(request):
    return request.param


@contextlib.contextmanager
def new_group(rds, engine):
    version = os.environ.get("BREAKWATER_TEST_MYSQL") if engine == "mysql" else None
    selection = {"EngineVersion": version} if version else {"DefaultOnly": True}
    versions = rds.describe_db_engine_versions(Engine=engine, **selection)["DBEngineVersions"]
    if not versions:
        pytest.skip("MySQL isn't installed, and micromamba isn't on the PATH")
    group = name("group")
    rds.create_db_parameter_group(
        DBParameterGroupName=group, DBParameterGroupFamily=versions[0]["DBParameterGroupFamily"], Description="a test")
    try:
        yield group
    finally:
        rds.delete_db_parameter_group(DBParameterGroupName=group)


@pytest.fixture(scope="module")
def group(rds, engine):
    with new_group(rds, engine) as created:
        yield created


@pytest.fixture(scope="module")
def instance(rds, engine, group):
    created = create(rds, engine, DBParameterGroupName=group)
    yield created
    delete(rds, created)


@pytest.fixture
def sql(session, rds, instance):
    arguments = login(session, rds, instance)
    return lambda *statements, **more: execute(arguments | more, *statements)


def error_of(call, *arguments, **more):
    """The number of the error that the server responds with, or None."""
    try:
        call(*arguments, **more)
    except pymysql.Error as error:
        return error.args[0]
    return None


def changes(method="immediate", **values):
    return [{"ParameterName": key, "ParameterValue": str(value), "ApplyMethod": method} for key, value in values.items()]


def change(rds, group, method="immediate", **values):
    rds.modify_db_parameter_group(DBParameterGroupName=group, Parameters=changes(method, **values))


def reset(rds, group):
    rds.reset_db_parameter_group(DBParameterGroupName=group, ResetAllParameters=True)


def variables(sql, names):
    return {key: value for key, value in sql("SHOW GLOBAL VARIABLES") if key in names}


def wait_for_variables(sql, **expected):
    wait_for(f"the server has {expected}", lambda: variables(sql, expected) == expected)


def parameters(rds, group):
    pages = rds.get_paginator("describe_db_parameters").paginate(DBParameterGroupName=group)
    return {one["ParameterName"]: one for page in pages for one in page["Parameters"]}


def metrics(rds, instance):
    """The values on the Prometheus page of the instance's host."""
    server = Server(rds, instance)
    port = tomllib.loads((server.host / "node.toml").read_text()).get("metrics_port", 9400)
    with urllib.request.urlopen(f"http://{server.address}:{port}/metrics", timeout=20) as page:
        values = re.findall(rf'([A-Z]\w+){{DBInstanceIdentifier="{instance}"}} (\S+)', page.read().decode())
    return {metric: float(value) for metric, value in values}


def test_a_new_instance_has_only_the_expected_accounts_and_databases(sql):
    users = {user for (user,) in sql("SELECT user FROM mysql.user") if not re.match(r"rds|mysql\.|mariadb\.", user)}
    assert users == {"app"}
    assert {database for (database,) in sql("SHOW DATABASES")} == {
        "information_schema", "mysql", "performance_schema", "shop", "sys"}
    times = sql("SELECT CONVERT_TZ('2024-07-01', 'UTC', 'Europe/Paris'), CONVERT_TZ('2024-01-01', 'Asia/Kolkata', 'UTC')")
    assert [str(time) for time in times[0]] == ["2024-07-01 02:00:00", "2023-12-31 18:30:00"]


def test_the_master_user_manages_databases_and_users(sql):
    sql("CREATE DATABASE own", "CREATE USER clerk IDENTIFIED BY 'secret77'", "GRANT ALL ON own.* TO clerk",
        "CREATE ROLE readers", "GRANT SELECT ON shop.* TO readers", "GRANT readers TO clerk")
    rows = sql(
        "CREATE TABLE t (n INT PRIMARY KEY)", "CREATE FUNCTION twice(n INT) RETURNS INT RETURN 2 * n",
        "CREATE TRIGGER doubling BEFORE INSERT ON t FOR EACH ROW SET NEW.n = twice(NEW.n)", "INSERT INTO t VALUES (21)",
        "CREATE EVENT later ON SCHEDULE EVERY 1 DAY DO SET @a = 1", "CREATE VIEW v AS SELECT n FROM t", "SELECT n FROM v",
        user="clerk", password="secret77", database="own")
    assert rows == [(42,)]
    assert sql("SHOW REPLICA STATUS", "SHOW BINARY LOGS")
    sql("DROP DATABASE own", "DROP USER clerk", "DROP ROLE readers")


def test_the_master_user_is_no_superuser(sql, engine):
    refused = [
        "SET GLOBAL sync_binlog = 0", "SET SESSION sql_log_bin = 0", "SELECT 1 INTO OUTFILE 'one'", "STOP REPLICA",
        "SHUTDOWN", "GRANT SUPER ON *.* TO app", "CREATE DEFINER = rdsadmin@localhost PROCEDURE p() SELECT 1"]
    if engine == "mysql":
        assert sql("SELECT CURRENT_ROLE()") == [("`rds_superuser_role`@`%`",)]
        refused += [
            "UPDATE mysql.user SET Super_priv = 'Y'", "DROP PROCEDURE mysql.rds_kill", "DROP VIEW sys.version",
            "ALTER USER rdsadmin@localhost IDENTIFIED BY 'secret77'", "DROP USER rdsrepladmin",
            "GRANT rdsadmin@localhost TO app", "GRANT UPDATE ON mysql.* TO app", "DELETE FROM mysql.rds_configuration"]
    assert [statement for statement in refused if error_of(sql, statement) not in ACCESS_DENIED] == []


def test_procedures_kill_the_sessions_of_users_only(session, rds, instance, sql):
    sql("CREATE USER idler IDENTIFIED BY 'secret77'")
    other = login(session, rds, instance) | {"user": "idler", "password": "secret77", "database": None}
    with pymysql.connect(**other) as connection:
        thread = connection.thread_id()
        assert error_of(sql, f"KILL {thread}") in ACCESS_DENIED
        # The statement is sent now, and its result is read after the kill.
        connection._execute_command(pymysql.constants.COMMAND.COM_QUERY, "SELECT SLEEP(600)")
        wait_for("it sleeps", lambda: sql(f"SELECT 1 FROM information_schema.processlist WHERE id = {thread} AND info > ''"))
        sql(f"CALL mysql.rds_kill_query({thread})")
        assert error_of(connection._read_query_result) in (None, 1317)
        assert error_of(connection.query, "SELECT 1") is None
        sql(f"CALL mysql.rds_kill({thread})")
        assert error_of(connection.query, "SELECT 1")
    [(internal,)] = sql("SELECT min(id) FROM information_schema.processlist WHERE user = 'rdsadmin'")
    for call in (f"rds_kill({internal})", f"rds_kill_query({internal})", "rds_kill(999999999)", "rds_kill(NULL)"):
        assert error_of(sql, f"CALL mysql.{call}") == SIGNALLED, call
    sql("DROP USER idler")


def test_procedures_store_the_configuration_and_refuse_what_is_not_supported(sql):
    for hours, shown in (("24", "24"), ("NULL", None)):
        sql(f"CALL mysql.rds_set_configuration('{RETENTION}', {hours})")
        assert [row[:2] for row in sql("CALL mysql.rds_show_configuration")] == [(RETENTION, shown)]
    for call in (
        f"rds_set_configuration('{RETENTION}', 169)", f"rds_set_configuration('{RETENTION}', 0)",
        "rds_set_configuration('other', 1)", "rds_stop_replication", "rds_start_replication", "rds_reset_external_master",
        "rds_set_external_master('source.invalid', 3306, 'a', 'b', 'binlog.000001', 4, 0)",
    ):
        assert error_of(sql, f"CALL mysql.{call}") == SIGNALLED, call


def test_dynamic_parameters_apply_at_once_and_can_be_reset(rds, group, sql):
    values = {
        "character_set_client": "utf8mb4", "character_set_server": "utf8mb4", "collation_server": "utf8mb4_bin",
        "time_zone": "Asia/Tokyo", "sql_mode": "STRICT_ALL_TABLES", "wait_timeout": "77", "event_scheduler": "ON",
        "max_user_connections": "9", "init_connect": "SET @greeting = 'it''s \\\\ \"here\"'", "binlog_format": "ROW",
        "log_bin_trust_function_creators": "OFF", "require_secure_transport": "ON"}
    before = variables(sql, values)
    change(rds, group, transaction_isolation="READ-COMMITTED", **values)
    wait_for_variables(sql, **values)
    assert sql("SELECT @greeting, TIMESTAMPDIFF(HOUR, UTC_TIMESTAMP(), NOW())") == [("it's \\ \"here\"", 9)]
    assert set(variables(sql, ("transaction_isolation", "tx_isolation")).values()) == {"READ-COMMITTED"}
    assert error_of(sql, "SELECT 1", ssl_disabled=True) in (WRONG_PASSWORD, 3159)
    reset(rds, group)
    del before["character_set_client"]
    wait_for_variables(sql, **before)


def test_parameters_are_listed_and_checked(rds, group, instance):
    listed = parameters(rds, group)
    described = [listed["wait_timeout"][key] for key in ("ApplyType", "DataType", "AllowedValues", "IsModifiable")]
    assert described == ["dynamic", "integer", "1-31536000", True] and "seconds" in listed["wait_timeout"]["Description"]
    assert listed["performance_schema"]["ApplyType"] == "static"
    assert not any(listed[key]["IsModifiable"] for key in ("datadir", "init_file", "plugin_dir", "secure_file_priv"))
    for key, value in [
        ("general_log_file", "/etc/passwd"), ("sync_binlog", 0), ("binlog_format", "MIXED"), ("wait_timeout", 0),
        ("sql_mode", "NONSENSE"), ("innodb_default_row_format", "wide"), ("time_zone", "Mars/Base"),
        ("character_set_client", "klingon"), ("collation_server", "latin1_klingon"), ("init_connect", "DO 1\nlog_bin = x"),
    ]:
        request = {"DBParameterGroupName": group, "Parameters": changes("pending-reboot", **{key: value})}
        assert outcome(rds.modify_db_parameter_group, **request) == BAD_VALUE, key


def test_query_logs_go_to_tables_or_files(rds, group, instance, sql):
    change(rds, group, general_log=1, slow_query_log=1, long_query_time=0.05)
    wait_for_variables(sql, general_log="ON", slow_query_log="ON")
    sql("SELECT SLEEP(0.1) AS first")
    for table, column in (("general_log", "argument"), ("slow_log", "sql_text")):
        def count(suffix, table=table, column=column):
            return sql(f"SELECT count(*) FROM mysql.{table}{suffix} WHERE {column} = 'SELECT SLEEP(0.1) AS first'")[0][0]

        wait_for("the statement is logged", lambda: count("") == 1)
        sql(f"CALL mysql.rds_rotate_{table}")
        assert (count(""), count("_backup")) == (0, 1)

    def text_of(file):
        return rds.download_db_log_file_portion(DBInstanceIdentifier=instance, LogFileName=file).get("LogFileData", "")

    change(rds, group, log_output="FILE")
    wait_for_variables(sql, log_output="FILE")
    sql("SELECT SLEEP(0.1) AS second")
    files = {file["LogFileName"] for file in rds.describe_db_log_files(DBInstanceIdentifier=instance)["DescribeDBLogFiles"]}
    query_logs = {"general/mysql-general.log", "slowquery/mysql-slowquery.log"}
    assert files == query_logs | {"error/mysql-error.log", "error/mysql-error-running.log"}
    wait_for("both files have the statement", lambda: all("AS second" in text_of(file) for file in query_logs))
    assert "ready for connections" in text_of("error/mysql-error.log")
    # A start creates the internal accounts.
    rds.reboot_db_instance(DBInstanceIdentifier=instance)
    available(rds, instance)
    sql("SELECT 'after the reboot'")
    assert "after the reboot" in text_of("general/mysql-general.log")
    assert not any("IDENTIFIED" in text_of(file) for file in files)
    reset(rds, group)


def test_static_parameters_wait_for_a_reboot_and_a_password_from_sql_stays(session, rds, engine, group, instance, sql):
    values = {"performance_schema": "ON", "tls_version": "TLSv1.3", "character_set_results": "cp1251", "time_zone": "UTC"}
    change(rds, group, "pending-reboot", **values)
    assert variables(sql, values)["performance_schema"] == "OFF"
    sql("SET PASSWORD = PASSWORD('from-sql-1')" if engine == "mariadb" else "SET PASSWORD = 'from-sql-1'")
    rds.stop_db_instance(DBInstanceIdentifier=instance)
    wait_for("it is stopped", lambda: describe(rds, instance)["DBInstanceStatus"] == "stopped")
    rds.start_db_instance(DBInstanceIdentifier=instance)
    available(rds, instance)
    rds.reboot_db_instance(DBInstanceIdentifier=instance)
    available(rds, instance)
    assert variables(lambda statement: sql(statement, password="from-sql-1"), values) == values
    assert error_of(sql, "SELECT 1") == WRONG_PASSWORD

    # The API's password is the same as before, and setting it also restores the privileges.
    sql("REVOKE CREATE USER ON *.* FROM app", password="from-sql-1")
    rds.modify_db_instance(DBInstanceIdentifier=instance, MasterUserPassword=PASSWORD, ApplyImmediately=True)
    wait_for("the privilege is back", lambda: "CREATE USER" in query_with_retries(session, rds, instance, "SHOW GRANTS")[0][0])
    assert error_of(sql, "SELECT 1", password="from-sql-1") == WRONG_PASSWORD
    reset(rds, group)

    family = rds.describe_db_parameter_groups(DBParameterGroupName=group)["DBParameterGroups"][0]["DBParameterGroupFamily"]
    rds.reboot_db_instance(DBInstanceIdentifier=instance)
    for attached in f"default.{family}", group:
        available(rds, instance)
        rds.modify_db_instance(DBInstanceIdentifier=instance, DBParameterGroupName=attached, ApplyImmediately=True)
        assert describe(rds, instance)["DBParameterGroups"][0]["ParameterApplyStatus"] == "pending-reboot"
    available(rds, instance)
    rds.reboot_db_instance(DBInstanceIdentifier=instance)
    available(rds, instance)
    assert describe(rds, instance)["DBParameterGroups"][0]["ParameterApplyStatus"] == "in-sync"


def test_a_replica_can_be_stopped_and_its_metrics_show_that(session, rds, instance, sql):
    replica = create_replica(rds, instance)
    try:
        def on_replica(*statements):
            return query_with_retries(session, rds, replica, *statements)

        sql("CREATE TABLE numbers (n INT PRIMARY KEY)", "CALL mysql.rds_rotate_slow_log")
        assert on_replica("SELECT count(*) FROM numbers") == [(0,)]
        assert error_of(query, session, rds, replica, f"CALL mysql.rds_set_configuration('{RETENTION}', 1)") == SIGNALLED
        # The procedure stops one thread before the other. This gives the supervisor time to observe that.
        server = Server(rds, replica)
        server.execute("STOP REPLICA SQL_THREAD", "DO SLEEP(0.5)")
        assert server.replica_status()["Replica_SQL_Running"] == "No"
        on_replica("CALL mysql.rds_stop_replication")
        sql("INSERT INTO numbers VALUES (1)")
        with pymysql.connect(**login(session, rds, instance)), pymysql.connect(**login(session, rds, instance)):
            wait_for("the replica has no lag to report", lambda: metrics(rds, replica).get("ReplicaLag") == -1)
            wait_for("only users' sessions count", lambda: metrics(rds, instance).get("DatabaseConnections") == 2)
        values = metrics(rds, instance)
        assert all(values[metric] > 0 for metric in ("BinLogDiskUsage", "WriteIOPS", "ReadThroughput", "FreeStorageSpace"))
        assert "ReplicaLag" not in values
        assert on_replica("SELECT count(*) FROM numbers") == [(0,)]
        on_replica("CALL mysql.rds_start_replication")
        wait_for("the replica catches up", lambda: on_replica("SELECT n FROM numbers") == [(1,)])
        # The statements that set the master password and its privileges are replicated too.
        marker = "SELECT password_marker FROM mysql.rds_master_user"
        before = on_replica(marker)
        rds.modify_db_instance(DBInstanceIdentifier=instance, MasterUserPassword=PASSWORD, ApplyImmediately=True)
        wait_for("the replica has the new password", lambda: on_replica(marker) != before)
        assert on_replica("SHOW GRANTS") == sql("SHOW GRANTS")
        assert not [line for line in server.node_log() if "new copy" in line]
    finally:
        delete(rds, replica)


def test_parameters_that_keep_a_server_from_starting_can_be_corrected(session, rds, group, instance):
    # Each of these is valid by itself.
    change(rds, group, "pending-reboot", character_set_server="latin1")
    change(rds, group, "pending-reboot", collation_server="utf8mb4_bin")
    rds.reboot_db_instance(DBInstanceIdentifier=instance)
    wait_for("the start fails", lambda: describe(rds, instance)["DBInstanceStatus"] == "incompatible-parameters")
    change(rds, group, "pending-reboot", character_set_server="utf8mb4")
    wait_for("it is repaired", lambda: describe(rds, instance)["DBInstanceStatus"] == "available")
    assert query_with_retries(session, rds, instance, "SELECT @@collation_server") == [("utf8mb4_bin",)]
    reset(rds, group)


def test_a_new_class_changes_the_defaults_within_the_memory_of_the_host(rds, instance, sql):
    [(before,)] = sql("SELECT @@max_connections")
    rds.modify_db_instance(DBInstanceIdentifier=instance, DBInstanceClass="db.r5.24xlarge", ApplyImmediately=True)
    available(rds, instance)
    [(connections, pool_bytes)] = sql("SELECT @@max_connections, @@innodb_buffer_pool_size")
    assert connections > 10 * before
    assert pool_bytes < os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES") / 4


@pytest.mark.long
def test_cloudwatch_has_the_metrics(session, instance):
    def has_points(metric):
        now = datetime.datetime.now(datetime.UTC)
        return session.client("cloudwatch").get_metric_statistics(
            Namespace="AWS/RDS", MetricName=metric, Dimensions=[{"Name": "DBInstanceIdentifier", "Value": instance}],
            StartTime=now - datetime.timedelta(hours=1), EndTime=now + datetime.timedelta(minutes=2), Period=60,
            Statistics=["Maximum"])["Datapoints"]

    for metric in ("DatabaseConnections", "BinLogDiskUsage", "CPUUtilization", "WriteThroughput"):
        wait_for(metric, lambda metric=metric: has_points(metric))


@pytest.mark.long
def test_the_server_can_change_every_parameter_that_is_listed_as_dynamic(rds, group, instance):
    listed = [key for key, one in parameters(rds, group).items() if one["IsModifiable"] and one["ApplyType"] == "dynamic"]
    # These have a fixed value, or another name in the server.
    others = {"enforce_gtid_consistency", "gtid-mode", "skip_name_resolve", "transaction_isolation"}
    server = Server(rds, instance)
    assert len(listed) > 150
    assert [key for key in set(listed) - others if error_of(server.execute, f"SET GLOBAL {key} = @@global.{key}")] == []


@pytest.mark.long
def test_table_names_can_be_lowercase_from_the_creation_on(session, rds, engine):
    with new_group(rds, engine) as group:
        change(rds, group, "pending-reboot", lower_case_table_names=1)
        instance = create(rds, engine, DBParameterGroupName=group, BackupRetentionPeriod=0, StorageEncrypted=True)
        try:
            assert query(session, rds, instance, "CREATE TABLE Mixed (n INT)", "SHOW TABLES") == [("mixed",)]
            assert rds.describe_db_log_files(DBInstanceIdentifier=instance)["DescribeDBLogFiles"]
        finally:
            delete(rds, instance)
