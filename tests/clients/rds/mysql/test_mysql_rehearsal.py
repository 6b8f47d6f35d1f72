"""MariaDB and MySQL in rehearsal mode. Unlike PostgreSQL's, their servers speak first on a new connection."""

import subprocess
import sys
import time

import pymysql
import pytest
from databases import PASSWORD, describe, has_standby
from mysql_instances import ENGINES, available, create, create_replica, execute, login, query, query_with_retries
from own_region import wait_for
from socket_probes import attempt

CLIENT = """
import pymysql, sys
with pymysql.connect(host=sys.argv[1], port=int(sys.argv[2]), user="app", password=input(), read_timeout=20) as connection:
    print(connection.cursor().execute("SELECT 1"))
"""


@pytest.fixture(scope="module")
def rds(rehearsal_module_account):
    return rehearsal_module_account.retrying_client("rds")


@pytest.fixture(scope="module", params=ENGINES)
def instance(session, rds, request):
    instance = create(rds, request.param, MultiAZ=True)
    query(session, rds, instance, "CREATE TABLE numbers (n int PRIMARY KEY)")
    return instance


def test_a_forced_failover_is_silent_and_late(session, rds, instance, rehearsal_module_account):
    zones, arguments = has_standby(rds, instance), login(session, rds, instance)
    impatient = arguments | {"read_timeout": 2}
    handed_over = pymysql.connect(**impatient)
    with rehearsal_module_account.rehearsal("rds-outage", "rds-sockets", scale=0.1) as mode:
        in_the_mode = pymysql.connect(**impatient)
        execute(arguments, "INSERT INTO numbers VALUES (1)")
        rds.reboot_db_instance(DBInstanceIdentifier=instance, ForceFailover=True)
        wait_for("connect hangs", lambda: attempt((arguments["host"], arguments["port"])) == "hangs")
        # A server that stops would otherwise send an error or close the connection.
        for connection in (handed_over, in_the_mode):
            with pytest.raises(pymysql.OperationalError, match="timed out"):
                connection.query("SELECT 1")
        [delay] = wait_for("a delay", lambda: [one for one in mode.delays("rds-outage") if one.resource == instance])
        available(rds, instance)
        assert time.time() >= delay.end_time
        assert has_standby(rds, instance) == zones[::-1]
        assert query_with_retries(session, rds, instance, "SELECT n FROM numbers WHERE n = 1") == [(1,)]


def test_a_read_replica_lags_until_the_mode_is_off(session, rds, instance, rehearsal_module_account):
    replica = create_replica(rds, instance)

    def delay_s():
        rows = query_with_retries(session, rds, replica, "SHOW REPLICA STATUS", cursorclass=pymysql.cursors.DictCursor)
        return rows[0]["SQL_Delay"] if rows else None

    with rehearsal_module_account.rehearsal("replica-lag", scale=0.5) as mode:
        [lag] = wait_for("the timeline's lag", lambda: [one for one in mode.delays("replica-lag") if one.resource == replica])
        wait_for("the replica's delay", delay_s)
        started = time.monotonic()
        query(session, rds, instance, "INSERT INTO numbers VALUES (2)")
        wait_for("the row to arrive", lambda: query(session, rds, replica, "SELECT n FROM numbers WHERE n = 2"))
        assert time.monotonic() - started >= lag.seconds
    wait_for("the delay to end", lambda: delay_s() == 0)


@pytest.mark.long
def test_the_name_follows_a_failover(rds, instance, rehearsal_module_account):
    account, zones = rehearsal_module_account, has_standby(rds, instance)

    def connects():
        command = account.with_names([sys.executable, "-c", CLIENT, endpoint["Address"], str(endpoint["Port"])])
        # Without attempts, glibc passes no name on to the machine's name server.
        environment = account.environment() | {"RES_OPTIONS": "attempts:0"}
        return subprocess.run(command, input=PASSWORD, capture_output=True, text=True, env=environment).stdout == "1\n"

    with account.rehearsal("rds-address", scale=0.1):
        wait_for("a name", lambda: describe(rds, instance)["Endpoint"]["Address"].endswith(".internal"))
        endpoint = describe(rds, instance)["Endpoint"]
        wait_for("a connection by name", connects)
        rds.reboot_db_instance(DBInstanceIdentifier=instance, ForceFailover=True)
        wait_for("the failover", lambda: describe(rds, instance)["AvailabilityZone"] == zones[1])
        wait_for("a connection to the new primary", connects)
