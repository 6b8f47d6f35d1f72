"""Read replicas that have more of the log than the standby when it takes over."""

import contextlib
import os
import pathlib
import signal

import pytest
from calls import chaos
from databases import ask, ask_again, available, create, delete, has_standby, zones
from identities import ONCE, name
from own_region import wait_for

pytestmark = pytest.mark.slow

HOSTS = pathlib.Path(os.environ["BREAKWATER_ROOT"], os.environ.get("BREAKWATER_NAME", "breakwater"), "hosts")
ROWS = "SELECT what FROM written ORDER BY what"


def host(zone):
    return f"sql-node-{zone[-1]}1"


def folder_of(zone, port):
    """Of the database whose server has this port."""
    files = (HOSTS / host(zone)).glob("data/*/pg/postmaster.pid")
    [found] = [file for file in files if file.read_text().splitlines()[3:4] == [port]]
    return found.parents[1]


def has_diverged(zone, folder):
    lines = (HOSTS / host(zone) / "log/sql-node.log").read_text().splitlines()
    return any("has diverged from its source" in line and folder.name in line for line in lines)


def wal_receiver(zone, port):
    """The process that receives the log for the server with this port."""
    server = (folder_of(zone, port) / "pg/postmaster.pid").read_text().splitlines()[0]
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            is_child = f"\nPPid:\t{server}\n" in (process / "status").read_text()
            if is_child and b"walreceiver" in (process / "cmdline").read_bytes():
                return int(process.name)
    return None


@contextlib.contextmanager
def receiving_nothing(zone, port):
    receiver = wait_for("the standby receives", lambda: wal_receiver(zone, port))
    os.kill(receiver, signal.SIGSTOP)
    try:
        yield
    finally:
        # It ends before it reads what has arrived meanwhile.
        os.kill(receiver, signal.SIGTERM)
        os.kill(receiver, signal.SIGCONT)


def test_replicas_that_are_ahead_of_the_new_primary_are_copied_again_or_keep_their_data(session):
    rds = session.client("rds", config=ONCE)
    with contextlib.ExitStack() as undo:
        instance = create(rds, MultiAZ=True)
        undo.callback(delete, rds, instance)
        ask(session, rds, instance, "CREATE TABLE written AS SELECT 'before' AS what")
        [(port,)] = ask(session, rds, instance, "SHOW port")
        _, standby = has_standby(rds, instance)
        replica, further, stranded, folders = name("replica"), name("further"), name("stranded"), {}
        for one, source in ((replica, instance), (further, replica), (stranded, instance)):
            rds.create_db_instance_read_replica(
                DBInstanceIdentifier=one, SourceDBInstanceIdentifier=source, AvailabilityZone=standby)
            undo.callback(delete, rds, one)
            available(rds, one)
            folders[one] = folder_of(standby, ask(session, rds, one, "SHOW port")[0][0])
        # Its new copy fails: a file is where the copy's folder would be.
        (folders[stranded] / "copy").touch()

        primary, _ = has_standby(rds, instance)
        with receiving_nothing(standby, port):
            # A receiver that was stopped while reading reads on: the commit comes after its connection has timed out.
            senders = "SELECT count(*) FROM pg_stat_replication"
            wait_for("only the replicas are connected", lambda: ask(session, rds, instance, senders) == [(2,)])
            ask(session, rds, instance, "SET synchronous_commit = off; INSERT INTO written VALUES ('lost')")
            wait_for("the replicas have it", lambda: all(("lost",) in ask(session, rds, one, ROWS) for one in folders))
            chaos("kill", host(primary))
            undo.callback(chaos, "start", host(primary))
        wait_for("the standby leads", lambda: zones(rds, instance)[0] == standby)
        wait_for("a copy fails", lambda: has_diverged(standby, folders[stranded]))
        rds.promote_read_replica(DBInstanceIdentifier=stranded)
        available(rds, stranded)
        assert ask_again(session, rds, stranded, ROWS) == [("before",), ("lost",)]

        assert ask_again(session, rds, instance, ROWS) == [("before",)]
        ask(session, rds, instance, "INSERT INTO written VALUES ('after')")
        for one in (replica, further):
            wait_for(f"{one} follows", lambda one=one: ask_again(session, rds, one, ROWS) == [("after",), ("before",)])
            assert has_diverged(standby, folders[one])
