"""The master user has RDS's rights, and reaches neither the server's files nor a superuser's rights."""

import subprocess

import psycopg
import pytest
from database_hosts import Server
from databases import (
    PASSWORD,
    ask,
    ask_again,
    available,
    create,
    delete,
    family,
    has_standby,
    place,
    zones,
)
from identities import ONCE, name
from own_region import wait_for
from psycopg.errors import InsufficientPrivilege

pytestmark = pytest.mark.no_retry

EXTENSIONS = """amcheck autoinc bloom dblink dict_xsyn insert_username intagg moddatetime pg_buffercache pg_freespacemap
    pg_prewarm pg_stat_statements pg_visibility pgrowlocks pgstattuple postgres_fdw sslinfo hstore""".split()
READER = {"user": "reader", "password": "another9"}


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module")
def instance(session, rds):
    group = name("group")
    rds.create_db_parameter_group(
        DBParameterGroupName=group,
        DBParameterGroupFamily=family(rds),
        Description="logical",
    )
    # The log level must not affect the checks of replication commands.
    values = {
        "rds.logical_replication": "1",
        "shared_preload_libraries": "pg_stat_statements",
        "log_min_messages": "fatal",
    }
    rds.modify_db_parameter_group(
        DBParameterGroupName=group,
        Parameters=[
            {
                "ParameterName": key,
                "ParameterValue": value,
                "ApplyMethod": "pending-reboot",
            }
            for key, value in values.items()
        ],
    )
    instance = create(rds, DBParameterGroupName=group)
    ask(
        session,
        rds,
        instance,
        "CREATE ROLE reader LOGIN CREATEDB PASSWORD 'another9'; GRANT CREATE ON DATABASE shop TO reader",
    )
    yield instance
    delete(rds, instance)
    rds.delete_db_parameter_group(DBParameterGroupName=group)


@pytest.fixture(scope="module")
def login(session, rds, instance):
    return {key: value for key, value in place(session, rds, instance).items() if key != "autocommit"}


@pytest.fixture(scope="module")
def sql(login):
    def run(statement, **more):
        with psycopg.connect(**{**login, **more}, autocommit=True) as connection:
            cursor = connection.execute(statement)
            return cursor.fetchall() if cursor.description else None

    return run


def client(login, program, *arguments, **more):
    """Runs one of PostgreSQL's programs."""
    target = psycopg.conninfo.make_conninfo(**{**login, **more})
    return subprocess.run(
        [program, "-d", target, *arguments],
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )


def test_the_master_user_owns_postgres_but_cannot_remove_it(sql):
    sql("CREATE TABLE here (n integer)", dbname="postgres")
    assert sql("SELECT datdba::regrole::text FROM pg_database WHERE datname = 'postgres'") == [("app",)]
    for statement in (
        "DROP DATABASE postgres WITH (FORCE)",
        "ALTER DATABASE postgres RENAME TO other",
        "ALTER DATABASE postgres ALLOW_CONNECTIONS false",
    ):
        with pytest.raises(InsufficientPrivilege):
            sql(statement)


def test_the_defaults_of_postgres_do_not_reach_the_superuser(sql, rds, instance):
    defaults = {
        "role": "app",
        "search_path": "public, pg_catalog",
        "standard_conforming_strings": "off",
        "local_preload_libraries": "missing",
        "default_transaction_read_only": "on",
    }
    sql(";".join(f"ALTER DATABASE postgres SET {key} = {value}" for key, value in defaults.items()))
    try:
        settings = ", ".join(f"current_setting('{key}')" for key in defaults)
        assert Server(rds, instance).execute(f"SELECT {settings}") == [("none", "pg_catalog", "on", "", "off")]
    finally:
        sql("ALTER DATABASE postgres RESET ALL")


def test_new_databases_sort_in_english(sql):
    if not sql("SELECT collname FROM pg_collation WHERE collname = 'en-US-x-icu'"):
        pytest.skip("this build of PostgreSQL has no ICU")
    sql("CREATE DATABASE sorted")
    for database in ("shop", "sorted"):
        words = sql(
            "SELECT string_agg(w, ' ' ORDER BY w) FROM unnest('{Zoo,éclair,apple,Bee,fig}'::text[]) w",
            dbname=database,
        )
        assert words == [("apple Bee éclair fig Zoo",)]


def test_extensions_are_created_updated_and_dropped(sql):
    sql("CREATE DATABASE extended")
    sql(
        "CREATE EXTENSION pg_stat_statements VERSION '1.6'; ALTER EXTENSION pg_stat_statements UPDATE",
        dbname="extended",
    )
    sql(
        ";".join(f"CREATE EXTENSION IF NOT EXISTS {extension}" for extension in EXTENSIONS),
        dbname="extended",
    )
    sql(
        "SELECT bt_index_check('pg_class_oid_index'), (SELECT count(*) FROM pg_buffercache)",
        dbname="extended",
    )
    with pytest.raises(InsufficientPrivilege):
        sql("SELECT autoprewarm_dump_now()", dbname="extended")
    sql(f"DROP EXTENSION {', '.join(EXTENSIONS)}", dbname="extended")
    assert sql("SELECT extname FROM pg_extension", dbname="extended") == [("plpgsql",)]
    with pytest.raises(InsufficientPrivilege):
        sql("CREATE EXTENSION bloom", **READER)


def test_a_failed_extension_leaves_nothing_trusted(login):
    with psycopg.connect(**login, autocommit=True) as connection:
        with pytest.raises(psycopg.errors.InvalidSchemaName):
            connection.execute("CREATE EXTENSION bloom SCHEMA missing")
        trusted = "SELECT DISTINCT trusted FROM pg_available_extension_versions WHERE name = 'bloom'"
        assert connection.execute(trusted).fetchall() == [(False,)]


def test_the_master_user_grants_roles_and_manages_its_own(sql):
    sql("CREATE ROLE deputy LOGIN PASSWORD 'first999'; GRANT CREATE ON DATABASE shop TO deputy")
    sql("GRANT rds_superuser, rds_replication, rds_password, pg_monitor, pg_read_all_data, pg_write_all_data TO deputy")
    sql("ALTER ROLE deputy PASSWORD 'second99' CONNECTION LIMIT 5")
    sql("CREATE EXTENSION bloom; DROP EXTENSION bloom", user="deputy", password="second99")
    sql("GRANT rds_iam TO deputy; REVOKE rds_iam, rds_superuser FROM deputy")
    sql("REVOKE CREATE ON DATABASE shop FROM deputy; DROP ROLE deputy")


def test_pg_stat_statements_counts_queries(sql):
    sql("CREATE EXTENSION pg_stat_statements; SELECT pg_stat_statements_reset()")
    for n in range(3):
        sql(f"SELECT {n} AS counted")
    assert sql("SELECT calls FROM pg_stat_statements WHERE query = 'SELECT $1 AS counted'") == [(3,)]


def test_pg_recvlogical_streams_changes(sql, login):
    sql("CREATE TABLE streamed (n integer PRIMARY KEY)")
    created = client(login, "pg_recvlogical", "--slot=changes", "--create-slot")
    assert created.returncode == 0, created.stderr
    sql("INSERT INTO streamed VALUES (42)")
    [(end,)] = sql("SELECT pg_current_wal_lsn()::text")
    change = "table public.streamed: INSERT: n[integer]:42"
    assert (change,) in sql("SELECT data FROM pg_logical_slot_peek_changes('changes', NULL, NULL)")
    start = (
        "pg_recvlogical",
        "--slot=changes",
        "--start",
        "--no-loop",
        f"--endpos={end}",
        "--file=-",
    )
    assert "rds_replication" in client(login, *start, **READER).stderr
    with pytest.raises(InsufficientPrivilege):
        sql("SELECT pg_logical_slot_peek_changes('changes', NULL, NULL)", **READER)
    sql("GRANT rds_replication TO reader")
    assert client(login, "psql", "-Xc", "IDENTIFY_SYSTEM", replication="database", **READER).returncode == 0
    sql("REVOKE rds_replication FROM reader")
    assert change in client(login, *start).stdout
    assert client(login, "pg_recvlogical", "--slot=changes", "--drop-slot", "--no-loop").returncode == 0


def test_a_publication_of_all_tables_belongs_to_its_creator(sql):
    with pytest.raises(InsufficientPrivilege):
        sql("CREATE PUBLICATION everything FOR ALL TABLES", **READER)
    sql("CREATE PUBLICATION everything FOR ALL TABLES")
    sql("SELECT pg_create_logical_replication_slot('published', 'pgoutput')")
    sql("CREATE TABLE published AS SELECT 'announced' AS word")
    messages = sql("""SELECT data FROM pg_logical_slot_get_binary_changes(
        'published', NULL, NULL, 'proto_version', '1', 'publication_names', 'everything')""")
    assert any(b"announced" in data for (data,) in messages)
    sql("SELECT pg_drop_replication_slot('published')")
    sql("ALTER PUBLICATION everything SET (publish = 'insert'); DROP PUBLICATION everything")


def test_event_triggers_fire_but_never_for_a_superuser(sql):
    sql("CREATE DATABASE audited")
    sql(
        """CREATE TABLE log (who name, tag text);
        CREATE FUNCTION note() RETURNS event_trigger LANGUAGE plpgsql
          AS 'BEGIN INSERT INTO public.log VALUES (current_user, tg_tag); END';
        CREATE FUNCTION note_as_owner() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER
          AS 'BEGIN INSERT INTO public.log VALUES (current_user, tg_tag); END';
        CREATE EVENT TRIGGER first ON ddl_command_start EXECUTE FUNCTION note();
        CREATE EVENT TRIGGER second ON ddl_command_end EXECUTE FUNCTION note_as_owner();
        ALTER EVENT TRIGGER first ENABLE ALWAYS""",
        dbname="audited",
    )
    # Scripts of extensions, and this publication, run as the superuser.
    sql(
        "CREATE EXTENSION sslinfo; CREATE EXTENSION citext; CREATE PUBLICATION p FOR ALL TABLES",
        dbname="audited",
    )
    assert sql("SELECT * FROM log", dbname="audited") == [("app", "CREATE EXTENSION")] * 4
    sql("DROP EVENT TRIGGER first, second", dbname="audited")
    with pytest.raises(InsufficientPrivilege):
        sql(
            "CREATE EVENT TRIGGER third ON sql_drop EXECUTE FUNCTION note()",
            dbname="audited",
            **READER,
        )


def test_a_superuser_never_runs_the_function_of_a_user(sql, rds, instance):
    sql(
        "CREATE FUNCTION planted() RETURNS name LANGUAGE sql AS 'SELECT current_user'",
        dbname="postgres",
    )
    with pytest.raises(InsufficientPrivilege):
        Server(rds, instance).execute("SELECT public.planted()")


def test_foreign_connections_use_passwords_and_no_files(sql, login, tmp_path):
    sql("CREATE EXTENSION dblink; CREATE EXTENSION postgres_fdw; CREATE TABLE near AS SELECT 7 AS n")
    own = f"host={login['host']} port={login['port']} dbname=shop user=app password={PASSWORD}"
    assert sql(f"SELECT * FROM dblink('{own}', 'TABLE near') AS t (n integer)") == [(7,)]
    sql(f"""CREATE SERVER self FOREIGN DATA WRAPPER postgres_fdw
          OPTIONS (host '{login["host"]}', port '{login["port"]}', dbname 'shop');
        CREATE USER MAPPING FOR app SERVER self OPTIONS (user 'app', password '{PASSWORD}');
        CREATE FOREIGN TABLE far (n integer) SERVER self OPTIONS (table_name 'near')""")
    assert sql("TABLE far") == [(7,)]
    for option in (
        f"sslcert={tmp_path}/a",
        f"sslkey={tmp_path}/a",
        f"passfile={tmp_path}/a",
        f"host={tmp_path}",
        "replication=true",
    ):
        with pytest.raises(InsufficientPrivilege):
            sql(f"SELECT dblink_connect('{own} {option}')")
    with pytest.raises(InsufficientPrivilege):
        sql(f"SELECT dblink_connect_u('{own}')")
    sql(f"ALTER SERVER self OPTIONS (sslkey '{tmp_path}/a')")
    with pytest.raises(InsufficientPrivilege):
        sql("TABLE far")


@pytest.mark.parametrize(
    "statement",
    [
        "CREATE EXTENSION file_fdw",
        "CREATE EXTENSION pg_surgery",
        "CREATE EXTENSION pageinspect",
        "CREATE EXTENSION pg_walinspect",
        "CREATE EXTENSION xml2",
        "CREATE FUNCTION f() RETURNS integer LANGUAGE c AS 'plpgsql'",
        "LOAD 'adminpack'",
        "COPY (SELECT 1) TO PROGRAM 'true'",
        "COPY (SELECT 1) TO '/dev/null'",
        "SELECT pg_read_file('PG_VERSION')",
        "SELECT pg_ls_dir('.')",
        "SELECT lo_import('PG_VERSION')",
        "GRANT pg_read_server_files TO app",
        "GRANT rdsadmin TO app",
        "ALTER ROLE app SUPERUSER",
        "ALTER ROLE app REPLICATION",
        "ALTER ROLE rdsadmin RESET ALL",
        "SELECT set_config(coalesce(max(name), 'rds.trusted_extensions'), 'on', false) FROM (SELECT 'extension_control_path' "
    "WHERE current_setting('server_version_num')::integer >= 180000) AS newer (name)",
        "ALTER DATABASE postgres SET session_preload_libraries = 'adminpack'",
        "SELECT pg_create_physical_replication_slot('p')",
        "SELECT pg_create_logical_replication_slot('l', 'adminpack')",
        "SELECT pg_drop_replication_slot('archive')",
        "SELECT pg_replication_slot_advance('archive', pg_current_wal_lsn())",
        "SELECT pg_copy_physical_replication_slot('archive', 'p')",
    ],
)
def test_files_programs_and_the_superuser_are_out_of_reach(sql, statement):
    with pytest.raises(InsufficientPrivilege):
        sql(statement)


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        ("BASE_BACKUP", "only logical"),
        ("START_REPLICATION 0/1000000", "only logical"),
        ("TIMELINE_HISTORY 1", "only logical"),
        ("CREATE_REPLICATION_SLOT p PHYSICAL", "only logical"),
        ("CREATE_REPLICATION_SLOT l LOGICAL adminpack", "output plugin"),
        ("DROP_REPLICATION_SLOT archive", "reserved"),
        ("SET log_replication_commands = off", "permission denied"),
    ],
)
def test_only_logical_replication_is_allowed(login, command, reason):
    assert (
        reason
        in client(
            login,
            "psql",
            "-X",
            "-c",
            "RESET ALL",
            "-c",
            command,
            replication="database",
        ).stderr
    )


def test_a_physical_replication_connection_is_refused(login, tmp_path):
    assert "no pg_hba.conf entry" in client(login, "pg_basebackup", "-D", str(tmp_path / "copy")).stderr


def test_users_cannot_take_the_last_slots(sql):
    with pytest.raises(InsufficientPrivilege, match="reserved"):
        sql("""SELECT pg_create_logical_replication_slot('s' || n, 'pgoutput', true)
            FROM generate_series(1, current_setting('max_replication_slots')::integer - 2) n""")


@pytest.mark.long
def test_a_stored_instance_gets_the_rights_and_keeps_them_after_a_failover(session, rds):
    stored = create(rds, MultiAZ=True)
    try:
        ask(
            session,
            rds,
            stored,
            "CREATE ROLE reader; GRANT CREATE ON DATABASE postgres TO reader",
        )
        # This is how earlier releases left it.
        Server(rds, stored).execute("ALTER ROLE rdsadmin RESET ALL", "ALTER DATABASE postgres OWNER TO rdsadmin")
        with pytest.raises(InsufficientPrivilege):
            ask(session, rds, stored, "CREATE EXTENSION bloom")
        rds.reboot_db_instance(DBInstanceIdentifier=stored)
        available(rds, stored)
        owner = """SELECT datdba::regrole::text, has_database_privilege('reader', oid, 'CREATE')
            FROM pg_database WHERE datname = 'postgres' """
        wait_for(
            "the master user owns postgres",
            lambda: ask_again(session, rds, stored, owner) == [("app", True)],
        )
        before = has_standby(rds, stored)
        rds.reboot_db_instance(DBInstanceIdentifier=stored, ForceFailover=True)
        wait_for("the hosts have changed roles", lambda: zones(rds, stored) == before[::-1])
        ask_again(session, rds, stored, "CREATE EXTENSION bloom")
    finally:
        delete(rds, stored)
