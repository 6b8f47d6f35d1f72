"""A database's files are damaged or rolled back. A Multi-AZ instance continues with its other copy."""

import os
import shutil
import signal
import subprocess

import database_hosts
import databases
import mysql_instances
import psycopg
import pymysql
import pytest
from calls import chaos
from database_hosts import host_in, killed, paused
from databases import available, delete, describe, has_standby, zones
from identities import ONCE
from own_region import BREAKWATER, wait_for

pytestmark = [pytest.mark.no_retry, pytest.mark.slow]

ROWS = 1_000
MARKER = b"row-500-"
SUM = "SELECT count(*), sum(length(text)) FROM kept"


def status():
    return subprocess.run([BREAKWATER, "status"], check=False, capture_output=True, text=True)


class Instance:
    def __init__(self, session, engine, **more):
        self.session, self.engine, self.rds = session, engine, session.client("rds", config=ONCE)
        is_postgres = engine == "postgres"
        self.name = databases.create(self.rds, **more) if is_postgres else mysql_instances.create(self.rds, engine, **more)
        self.query("CREATE TABLE kept (id int PRIMARY KEY, text varchar(200))")
        self.query("INSERT INTO kept VALUES " + ",".join(f"({n}, '{f'row-{n}-':x<100}')" for n in range(ROWS)))

    def query(self, sql):
        ask = databases.ask_again if self.engine == "postgres" else mysql_instances.query_with_retries
        return ask(self.session, self.rds, self.name, sql)

    def try_query(self, sql):
        ask = databases.ask if self.engine == "postgres" else mysql_instances.query
        try:
            return ask(self.session, self.rds, self.name, sql)
        except (psycopg.Error, pymysql.Error):
            return None

    def damage_table(self, zone):
        """While the instance is stopped, so that the page is in no cache and in no log that will be replayed."""
        folder = database_hosts.Server(self.rds, self.name, zone).files.parent
        self.rds.stop_db_instance(DBInstanceIdentifier=self.name)
        wait_for("it has stopped", lambda: describe(self.rds, self.name)["DBInstanceStatus"] == "stopped")
        wait_for("its server has exited", lambda: not [*folder.glob("pg/postmaster.pid"), *folder.glob("mysql/run/pid")])
        tables = [*folder.glob("pg/base/*/*"), *folder.glob("mysql/data/shop/*.ibd")]
        [path] = [path for path in tables if MARKER in path.read_bytes()]
        with path.open("r+b") as file:
            os.pwrite(file.fileno(), b"s", path.read_bytes().index(MARKER))
        # The copies of InnoDB's latest pages would repair it.
        for copies in [*folder.glob("mysql/data/*.dblwr")]:
            copies.write_bytes(bytes(copies.stat().st_size))
        self.rds.start_db_instance(DBInstanceIdentifier=self.name)
        available(self.rds, self.name)

    def fail_over(self):
        primary, _ = has_standby(self.rds, available(self.rds, self.name))
        self.rds.reboot_db_instance(DBInstanceIdentifier=self.name, ForceFailover=True)
        wait_for("the other zone serves", lambda: zones(self.rds, self.name)[0] != primary)

    def messages(self):
        events = self.rds.describe_events(SourceIdentifier=self.name, SourceType="db-instance")["Events"]
        return [event["Message"] for event in events]


@pytest.fixture
def create(session):
    instances = []

    def create(engine, **more):
        instances.append(Instance(session, engine, **more))
        return instances[-1]

    yield create
    for instance in instances:
        delete(instance.rds, instance.name)


@pytest.mark.parametrize("engine", ["postgres", *mysql_instances.ENGINES])
def test_a_damaged_page_is_replaced_from_the_other_copy(create, engine):
    instance = create(engine, MultiAZ=True)
    damaged, _ = has_standby(instance.rds, instance.name)
    instance.damage_table(damaged)
    for _ in range(3):
        assert wait_for("the table can be read", lambda: instance.try_query(SUM), 120) == [(ROWS, 100 * ROWS)]
        instance.fail_over()
    if zones(instance.rds, instance.name)[0] != damaged:
        instance.fail_over()
    has_standby(instance.rds, available(instance.rds, instance.name))
    assert instance.query("SELECT text FROM kept WHERE id = 500")[0][0].startswith(MARKER.decode())
    assert zones(instance.rds, instance.name)[0] == damaged


def test_damage_without_a_standby_is_reported_until_the_table_is_dropped(create):
    instance = create("postgres")
    instance.damage_table(None)
    assert instance.try_query(SUM) is None

    def is_reported():
        return any(instance.name in line and "has damaged files" in line for line in status().stdout.splitlines())

    wait_for("status reports it", is_reported)
    wait_for("an event reports it", lambda: any("damaged files" in message for message in instance.messages()))
    instance.query("DROP TABLE kept")
    instance.rds.reboot_db_instance(DBInstanceIdentifier=instance.name)
    wait_for("status no longer reports it", lambda: not is_reported())


def test_a_flipped_bit_in_the_state_of_the_only_copy_is_repaired(create):
    instance = create("postgres")
    zone, _ = zones(instance.rds, instance.name)
    state = database_hosts.Server(instance.rds, instance.name).files.with_name("state.json")
    with killed(zone), state.open("r+b") as file:
        file.write(b"z")
    assert instance.query(SUM) == [(ROWS, 100 * ROWS)]


@pytest.mark.parametrize("engine", ["postgres", "mariadb"])
@pytest.mark.parametrize("role", ["primary", "standby"])
def test_a_folder_that_was_rolled_back_loses_no_commit(create, tmp_path, engine, role):
    instance = create(engine, MultiAZ=True)
    zone = has_standby(instance.rds, instance.name)[role == "standby"]
    server = (database_hosts if engine == "postgres" else mysql_instances).Server(instance.rds, instance.name, zone)
    folder, earlier = server.host / "data" / server.id, tmp_path / "earlier"
    with paused(server.pid()):
        subprocess.run(["cp", "-a", folder, earlier], check=False)
    instance.query(f"INSERT INTO kept VALUES ({ROWS}, '')")
    # The host returns at once, so that the control nodes needn't notice its absence.
    chaos("kill", host_in(zone))
    shutil.rmtree(folder)
    subprocess.run(["mv", earlier, folder], check=True)
    chaos("start", host_in(zone))
    for _ in range(2):
        assert instance.query(SUM) == [(ROWS + 1, 100 * ROWS)]
        instance.fail_over()


def test_an_event_survives_a_change_of_the_leader(create):
    """All control nodes are killed between the change and the leader's next poll, unless that is very quick."""
    instance = create("postgres")
    control = [f"control-node-{zone}1" for zone in "abc"]
    pids = [int((database_hosts.HOSTS / host / "run/node.pid").read_text().split()[0]) for host in control]
    instance.rds.stop_db_instance(DBInstanceIdentifier=instance.name)
    for pid in pids:
        os.kill(pid, signal.SIGKILL)
    wait_for("the region has recovered", lambda: status().returncode == 0)
    wait_for("the event", lambda: "DB instance stopped." in instance.messages())
    assert instance.messages().count("DB instance stopped.") == 1
