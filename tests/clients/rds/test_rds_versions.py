"""RDS with versions of PostgreSQL that are older than Debian 12's, such as that of Ubuntu 22.04."""

import pathlib
import shutil
import subprocess
import tempfile

import psycopg
import pytest
from databases import PASSWORD, ask, ask_again, available, create, delete, describe, has_standby
from own_region import OwnRegion, wait_for


@pytest.fixture
def region():
    if not shutil.which("micromamba"):
        pytest.skip("micromamba is not installed, so conda-forge's PostgreSQL 14 is unavailable")
    with tempfile.TemporaryDirectory() as versions:
        # Under root, servers run as the user postgres.
        pathlib.Path(versions).chmod(0o755)
        install = ["micromamba", "create", "--yes", "--quiet", "--prefix", f"{versions}/14", "--override-channels"]
        subprocess.run([*install, "--channel", "conda-forge", "postgresql=14"], check=True)
        region = OwnRegion()
        try:
            region.up("--set", f"postgresql={versions}")
            yield region
        finally:
            region.remove()


@pytest.mark.long
def test_version_14_gets_a_master_user(region):
    assert "PostgreSQL 14." in region.run("doctor", "--require", "postgresql")
    rds = region.client("rds")
    endpoint = describe(rds, create(rds, EngineVersion="14", MultiAZ=True))["Endpoint"]
    with psycopg.connect(host=endpoint["Address"], port=endpoint["Port"], user="app", password=PASSWORD, dbname="shop") as client:
        query = "SELECT left(current_setting('server_version'), 3), pg_has_role('pg_monitor', 'USAGE')"
        assert client.execute(query).fetchone() == ("14.", True)


@pytest.mark.skipif(not shutil.which("micromamba"), reason="micromamba is not installed")
def test_version_13_is_downloaded_and_fails_over(session):
    rds = session.client("rds")
    instance = create(rds, EngineVersion="13.15", MultiAZ=True, StorageEncrypted=True)
    try:
        zone, _ = has_standby(rds, instance)
        ask(session, rds, instance, "CREATE TABLE t AS SELECT left(current_setting('server_version'), 3)")
        rds.reboot_db_instance(DBInstanceIdentifier=instance, ForceFailover=True)
        wait_for("the failover", lambda: describe(rds, instance)["AvailabilityZone"] != zone)
        assert ask_again(session, rds, available(rds, instance), "TABLE t") == [("13.",)]
    finally:
        delete(rds, instance)
