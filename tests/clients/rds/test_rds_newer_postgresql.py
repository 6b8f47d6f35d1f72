"""PostgreSQL 17 and 18, whose roles, statistics and binary interface differ from those of Debian 12's version.
`tests/postgresql-versions/run` runs all other tests of RDS on them."""

import tomllib
import urllib.request
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest
from database_hosts import Server
from databases import ask, available, create, delete, describe
from identities import ONCE, name
from own_region import wait_for
from psycopg.errors import InsufficientPrivilege

pytestmark = pytest.mark.no_retry


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module", params=["17", "18"])
def major(request):
    return request.param


@pytest.fixture(scope="module")
def instance(rds, major):
    versions = rds.describe_db_engine_versions(Engine="postgres")["DBEngineVersions"]
    if not any(version["MajorEngineVersion"] == major for version in versions):
        pytest.skip(f"PostgreSQL {major} isn't installed, and can't be downloaded without micromamba")
    instance = create(rds, EngineVersion=major, EnableIAMDatabaseAuthentication=True, BackupRetentionPeriod=0)
    yield instance
    delete(rds, instance)


@pytest.fixture(scope="module")
def sql(session, rds, instance):
    return lambda statement, **more: ask(session, rds, instance, statement, **more)


def test_the_master_user_has_its_rights_and_no_others(sql, major):
    assert sql("SELECT current_setting('server_version_num')::integer / 10000") == [(int(major),)]
    sql("CREATE EXTENSION amcheck; CREATE EXTENSION dblink; CREATE PUBLICATION everything FOR ALL TABLES")
    sql("SELECT bt_index_check('pg_class_oid_index', true, true)")
    sql("CREATE ROLE deputy; GRANT rds_superuser, rds_replication, pg_maintain, pg_read_all_data TO deputy")
    for statement in (
            "CREATE EXTENSION file_fdw", "GRANT pg_execute_server_program TO app", "GRANT pg_create_subscription TO app",
            "ALTER SYSTEM SET port = 1", "DROP DATABASE postgres", "SELECT pg_create_physical_replication_slot('p')",
            "SELECT dblink_connect('host=127.0.0.1 password=x sslkey=a')"):
        with pytest.raises(InsufficientPrivilege):
            sql(statement)


def test_only_the_master_user_creates_untrusted_extensions(sql):
    sql("CREATE ROLE plain LOGIN PASSWORD 'another9'; GRANT CREATE ON DATABASE shop TO plain")
    with pytest.raises(InsufficientPrivilege):
        sql("CREATE EXTENSION pg_buffercache", user="plain", password="another9")
    sql("CREATE EXTENSION pg_buffercache; CREATE TABLE public.here (n integer)", dbname="postgres")


def test_the_parameters_of_autovacuum_can_be_changed(rds, instance, major):
    pages = rds.get_paginator("describe_db_parameters").paginate(DBParameterGroupName=f"default.postgres{major}")
    modifiable = set(pages.search("Parameters[?IsModifiable].ParameterName"))
    assert {"autovacuum_naptime", "vacuum_cost_delay", "vacuum_freeze_min_age"} <= modifiable
    assert not {"extension_control_path", "oauth_validator_libraries"} & modifiable


def test_members_of_rds_iam_need_a_token_and_their_administrator_a_password(sql, rds, instance):
    sql("CREATE ROLE signer LOGIN PASSWORD 'another9'; GRANT rds_iam TO signer")
    endpoint = describe(rds, instance)["Endpoint"]

    def token(user):
        return rds.generate_db_auth_token(endpoint["Address"], endpoint["Port"], user)

    assert sql("SELECT current_user::text", user="signer", password=token("signer")) == [("signer",)]
    # Only the owner of the database may create this table.
    sql("CREATE TABLE public.owned (n integer)")
    for user, password in ("signer", "another9"), ("signer", token("app")), ("app", token("app")), ("app", "wrong999"):
        with pytest.raises(psycopg.OperationalError, match="authentication failed"):
            sql("SELECT 1", user=user, password=password)
        for replication, error in ("database", "authentication failed"), ("true", "no pg_hba.conf entry"):
            with pytest.raises(psycopg.OperationalError, match=error):
                sql("IDENTIFY_SYSTEM", user=user, password=password, replication=replication)


def test_login_triggers_and_timeouts_do_not_reach_the_superuser(sql, rds, instance):
    sql("""CREATE TABLE logins (who name);
        CREATE FUNCTION note() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER
          AS 'BEGIN INSERT INTO public.logins VALUES (session_user); END';
        CREATE EVENT TRIGGER noted ON login EXECUTE FUNCTION note();
        ALTER DATABASE postgres SET transaction_timeout = '1h'""", dbname="postgres")
    assert Server(rds, instance).execute("SHOW transaction_timeout") == [("0",)]
    assert sql("SELECT who FROM logins", dbname="postgres") == [("app",)]


def test_writes_are_measured(rds, instance):
    node = tomllib.loads((Server(rds, instance).host / "node.toml").read_text())

    def writes():
        with urllib.request.urlopen(f"http://{node['address']}:{node.get('metrics_port', 9400)}/metrics", timeout=20) as page:
            lines = page.read().decode().splitlines()
        return [float(line.split()[-1]) for line in lines if line.startswith("WriteIOPS") and instance in line]

    assert wait_for("the host has sampled the server", writes)[0] > 0


@pytest.mark.long
@pytest.mark.parametrize("version", ["16", "17", "18"])
def test_a_read_replica_has_logical_slots(session, rds, version):
    if not rds.describe_db_engine_versions(DBParameterGroupFamily=f"postgres{version}")["DBEngineVersions"]:
        pytest.skip(f"PostgreSQL {version} isn't installed, and can't be downloaded without micromamba")
    group, replica = name("group"), name("replica")
    rds.create_db_parameter_group(DBParameterGroupName=group, DBParameterGroupFamily=f"postgres{version}", Description="logical")
    rds.modify_db_parameter_group(DBParameterGroupName=group, Parameters=[
        {"ParameterName": key, "ParameterValue": "1", "ApplyMethod": "pending-reboot"}
        for key in ("rds.logical_replication", "hot_standby_feedback")])
    source = create(rds, EngineVersion=version, DBParameterGroupName=group)
    ask(session, rds, source, "CREATE TABLE streamed (n integer PRIMARY KEY)")
    rds.create_db_instance_read_replica(DBInstanceIdentifier=replica, SourceDBInstanceIdentifier=source)
    try:
        available(rds, replica)
        with ThreadPoolExecutor() as pool:
            creation = pool.submit(
                ask, session, rds, replica, "SELECT pg_create_logical_replication_slot('changes', 'test_decoding')",
                options="-cstatement_timeout=120s")
            # The creation waits until the source logs its running transactions, which a checkpoint does.
            wait_for("the slot is created", lambda: ask(session, rds, source, "CHECKPOINT") or creation.done())
            creation.result()
        ask(session, rds, source, "INSERT INTO streamed VALUES (42)")
        wait_for("the replica decodes the change", lambda: ("table public.streamed: INSERT: n[integer]:42",) in ask(
            session, rds, replica, "SELECT data FROM pg_logical_slot_peek_changes('changes', NULL, NULL)"))
    finally:
        delete(rds, replica)
        delete(rds, source)
        rds.delete_db_parameter_group(DBParameterGroupName=group)
