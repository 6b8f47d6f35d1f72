"""How hosts find and download engines. Except in the long test, a script stands in for micromamba."""

import os
import pathlib
import shutil
import subprocess

import pymysql
import pytest
from databases import PASSWORD, describe
from mysql_instances import available
from own_region import BREAKWATER, OwnRegion, free_offset, wait_for

SQL_NODE = pathlib.Path(BREAKWATER).with_name("sql-node")
# It fails while the file `offline` exists, and pauses halfway while the file `slow` exists.
MICROMAMBA = """#!/bin/sh -e
cd "$(dirname "$0")"
echo "$*" >>calls
[ ! -e offline ] || { echo 'Could not resolve host' >&2; exit 1; }
while [ "$1" != --prefix ]; do shift; done
mkdir "$2" "$2/bin" "$2/lib" "$2/lib/plugin"
printf '#!/bin/sh\\necho "mysqld  Ver 8.4.2 for Linux"\\n' >"$2/bin/mysqld"
chmod +x "$2/bin/mysqld"
touch "$2/bin/mysql" "$2/bin/mysqlbinlog" "$2/lib/plugin/semisync_source.so" "$2/lib/plugin/semisync_replica.so"
while [ -e slow ]; do sleep 0.05; done
touch "$2/lib/plugin/mysql_clone.so"
"""


class Machine:
    """It has no MySQL of its own."""

    def __init__(self, folder):
        self.folder, self.prefix = folder, folder / "engines/mysql-8.4.2"
        self.program("micromamba", MICROMAMBA)
        self.variables = os.environ | {
            "PATH": f"{folder}:{os.environ['PATH']}", "BREAKWATER_NO_ENGINES": "", "BREAKWATER_MYSQL": str(folder),
            "BREAKWATER_ENGINES_DIR": str(folder / "engines")}

    def program(self, name, text):
        path = self.folder / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def download(self, **variables):
        command = [SQL_NODE, "download", "mysql", "8.4"]
        return subprocess.Popen(command, env=self.variables | variables, stderr=subprocess.PIPE, text=True, umask=0o077)

    def calls(self):
        return (self.folder / "calls").read_text().splitlines()

    def doctor(self, *words, **variables):
        command = [BREAKWATER, "doctor", "--name", "d", "--root", self.folder / "r", "--port-offset", str(free_offset()), *words]
        return subprocess.run(command, env=self.variables | variables, capture_output=True, text=True, check=False)


@pytest.fixture
def machine(tmp_path_factory):
    return Machine(tmp_path_factory.mktemp("m"))


def error_of(process):
    _, error = process.communicate(timeout=60)
    assert bool(error) == bool(process.returncode)
    return error


def test_a_killed_download_is_repeated_by_one_of_the_waiting_processes(machine):
    (machine.folder / "slow").touch()
    first = machine.download()
    wait_for("the download is half done", (machine.prefix / "bin/mysql").exists)
    others = [machine.download() for _ in range(3)]
    first.kill()
    first.communicate()
    wait_for("the download is repeated", lambda: len(machine.calls()) == 2)
    (machine.folder / "slow").unlink()
    assert [error_of(process) for process in others] == [""] * 3
    _, call = machine.calls()
    assert "--override-channels --channel conda-forge" in call and "mysql-server==8.4.2" in call
    assert all(path.stat().st_mode & 0o004 for path in (machine.prefix.parent, *machine.prefix.glob("[bl]*/**/*")))


def test_a_download_that_fails_or_is_forbidden_reports_the_reason(machine):
    assert "turned off" in error_of(machine.download(BREAKWATER_NO_ENGINES="1"))
    assert "turned off" in error_of(machine.download(BREAKWATER_ENGINE_DOWNLOADS="false"))
    assert "micromamba isn't on the PATH" in error_of(machine.download(PATH="/nonexistent"))
    (machine.folder / "offline").touch()
    assert "Could not resolve host" in error_of(machine.download())
    assert len(machine.calls()) == 1 and not machine.prefix.exists()


def test_doctor_takes_no_mariadb_for_mysql_and_names_missing_programs(machine):
    for name in ("mysqld", "mariadbd"):
        machine.program(f"sbin/{name}", f"#!/bin/sh\necho '{name}  Ver 10.11.19-MariaDB for Linux'\n")
    result = machine.doctor("--require", "mysql", BREAKWATER_NO_ENGINES="1", BREAKWATER_MARIADB=str(machine.folder))
    assert result.returncode == 1 and f"MySQL is missing in {machine.folder}" in result.stdout
    assert "bin/mbstream is missing: install the package mariadb-backup" in result.stdout
    result = machine.doctor("--require", "mysql,mariadb")
    assert result.returncode == 0 and "MySQL 8.4.2 is downloaded from conda-forge at its first use" in result.stdout


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("micromamba"), reason="micromamba is not installed")
def test_the_first_instance_of_a_version_waits_for_its_download():
    region = OwnRegion()
    try:
        # Under root, servers run as other users.
        region.directory.chmod(0o755)
        region.up("--set", f"engines_dir={region.directory}/engines", "--set", "sql:mysql=/nonexistent")
        rds = region.client("rds")
        rds.create_db_instance(
            DBInstanceIdentifier="first", Engine="mysql", EngineVersion="8.4", DBInstanceClass="db.t3.micro", AllocatedStorage=20,
            MasterUsername="app", MasterUserPassword=PASSWORD)
        endpoint = describe(rds, available(rds, "first"))["Endpoint"]
        with pymysql.connect(host=endpoint["Address"], port=endpoint["Port"], user="app", password=PASSWORD) as connection:
            cursor = connection.cursor()
            cursor.execute("SELECT @@version, @@basedir")
            assert cursor.fetchall() == (("8.4.2", f"{region.directory}/engines/mysql-8.4.2/"),)
    finally:
        region.remove()
