"""Runs other projects' test suites against a MariaDB server. They are downloaded into the cache, once for each version."""

import contextlib
import fcntl
import importlib.metadata
import os
import pathlib
import re
import shutil
import socket
import subprocess
import sys
import tarfile
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass

import pymysql
from own_region import wait_for
from terraform_providers import CACHE

TIMEOUT_S = 1_200
# The sample is every twelfth test, so that it isn't chosen by its results.
SAMPLE_STEP = 12
DJANGO_TESTS = ("schema", "migrations.test_executor")
DJANGO_SETTINGS = """
import pymysql
pymysql.install_as_MySQLdb()
server = {{"ENGINE": "django.db.backends.mysql", "HOST": {0.host!r}, "PORT": {0.port}}}
server |= {{"USER": {0.user!r}, "PASSWORD": {0.password!r}}}
DATABASES = {{alias: server | {{"TEST": {{"NAME": "django_" + alias, "CHARSET": "utf8mb4"}}}} for alias in ("default", "other")}}
DATABASES["default"]["NAME"] = "shop"
SECRET_KEY = "test"
DEFAULT_AUTO_FIELD = "django.db.models.AutoField"
USE_TZ = False
INSTALLED_APPS = ["django.contrib." + app for app in "admin auth contenttypes flatpages redirects sessions sites".split()]
"""


@dataclass(frozen=True)
class Login:
    """The server has an empty database named `shop`."""

    host: str
    port: int
    user: str
    password: str


@dataclass(frozen=True)
class Results:
    count: int
    # The output of each failed test, by its name.
    failures: dict[str, str]


def run(*command: object, folder: pathlib.Path, check: bool = True, **variables: str) -> str:
    result = subprocess.run(
        list(map(str, command)), cwd=folder, env=os.environ | variables, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
        text=True, errors="replace", timeout=TIMEOUT_S, check=False)
    assert not check or result.returncode == 0, result.stdout[-4_000:]
    return result.stdout


def cached(name: str, download: Callable[[pathlib.Path], None]) -> pathlib.Path:
    folder, partial = CACHE / name, CACHE / f"{name}.partial"
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / f"{name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            shutil.rmtree(partial, ignore_errors=True)
            partial.mkdir()
            download(partial)
            partial.rename(folder)
    return folder


@contextlib.contextmanager
def plain_server() -> Iterator[Login]:
    """The system's MariaDB with its default settings, and a user with all privileges."""
    with tempfile.TemporaryDirectory(prefix="mariadb-") as directory, socket.socket() as probe:
        folder = pathlib.Path(directory)
        probe.bind(("127.0.0.1", 0))
        login = Login("127.0.0.1", probe.getsockname()[1], "app", "secret99")
        probe.close()
        options = ["--no-defaults", f"--datadir={folder}/data", "--innodb-log-file-size=16M"]
        run("mariadb-install-db", *options, "--skip-test-db", folder=folder)
        (folder / "init.sql").write_text(
            f"CREATE DATABASE shop;\nGRANT ALL ON *.* TO {login.user} IDENTIFIED BY '{login.password}' WITH GRANT OPTION;\n")
        options += [f"--bind-address={login.host}", f"--port={login.port}", f"--socket={folder}/socket"]
        options += [f"--init-file={folder}/init.sql", f"--log-error={folder}/error.log"]
        options += ["--user=root"] if os.geteuid() == 0 else []
        (folder / "error.log").touch()
        with subprocess.Popen(["/usr/sbin/mariadbd", *options]) as server:
            try:
                wait_for("the plain server starts", lambda: "ready for connections" in (folder / "error.log").read_text())
                yield login
            finally:
                server.kill()


def download_mariadb_tests(folder: pathlib.Path) -> None:
    """Installing these packages would also start a system service."""
    run("apt-get", "download", "mariadb-server", "mariadb-test", "mariadb-test-data", "libpcre2-posix3", folder=folder)
    for package in folder.glob("*.deb"):
        run("dpkg", "--extract", package, ".", folder=folder)
        package.unlink()
    # The suite expects the system's programs and data beside its own.
    for pattern in ("bin/mariadb*", "bin/my*", "bin/innochecksum", "bin/perror", "bin/replace", "sbin/mariadbd", "share/mysql/*"):
        for path in pathlib.Path("/usr").glob(pattern):
            link = folder / path.relative_to("/")
            link.parent.mkdir(exist_ok=True)
            if not os.path.lexists(link):
                link.symlink_to(path)


def mysql_test_run(login: Login, folder: pathlib.Path) -> Results:
    """Runs a sample of the suite engines/funcs, without the tests that set up replication."""
    version = run("dpkg-query", "--show", "--showformat=${source:Upstream-Version}", "mariadb-server-core", folder=folder)
    root = cached(f"mariadb-test-{version}", download_mariadb_tests)
    suite = next(root.glob("usr/share/*/*-test/mariadb-test-run.pl")).parent
    names = sorted(path.stem for path in suite.glob("suite/engines/funcs/t/*.test") if not path.name.startswith("rpl"))
    server = vars(login) | {"protocol": "tcp", "socket": folder / "unused"}
    options = [word for key, value in server.items() for word in ("--extern", f"{key}={value}")]
    options += ["--suite=engines/funcs", "--retry=0", f"--vardir={folder}/var"]
    libraries = ":".join(map(str, root.glob("usr/lib/*-linux-gnu")))
    sample = names[::SAMPLE_STEP]
    failures: dict[str, str] = {}
    remaining = set(sample)
    # A run stops at its first failure, whose tables would otherwise fail the following tests too.
    while remaining:
        with pymysql.connect(**vars(login)) as connection:
            connection.query("DROP DATABASE IF EXISTS test")
            connection.query("CREATE DATABASE test")
        output = run("perl", "mariadb-test-run.pl", *options, *remaining, folder=suite, check=False, LD_LIBRARY_PATH=libraries)
        results = dict(re.findall(r"^engines/funcs\.(\w+) .*\[ (pass|fail) \]", output, re.MULTILINE))
        assert results, output[-4_000:]
        failures |= {name: output.partition("[ fail ]")[2] for name, result in results.items() if result == "fail"}
        remaining -= results.keys()
    return Results(len(sample), failures)


def django_admin(login: Login, folder: pathlib.Path, *arguments: str) -> str:
    (folder / "server_settings.py").write_text(DJANGO_SETTINGS.format(login))
    return run(sys.executable, "-m", "django", *arguments, "--settings=server_settings", folder=folder)


def django_tests(login: Login, folder: pathlib.Path) -> Results:
    """Runs Django's own tests of schema changes, which only its source distribution has."""
    version = importlib.metadata.version("Django")

    def download(destination: pathlib.Path) -> None:
        pip = [sys.executable, "-m", "pip", "download", "--disable-pip-version-check", "--no-deps", "--no-binary=Django"]
        run(*pip, f"Django=={version}", folder=destination)
        [archive] = destination.glob("*.tar.gz")
        with tarfile.open(archive) as sources:
            tests = next(name for name in sources.getnames() if re.fullmatch(r"[^/]+/tests", name))
        run("tar", "--extract", "--no-same-owner", "--strip-components=1", "--file", archive, tests, folder=destination)
        archive.unlink()

    tests = cached(f"django-tests-{version}", download) / "tests"
    (folder / "server_settings.py").write_text(DJANGO_SETTINGS.format(login))
    options = ["--settings=server_settings", "--noinput", "--parallel=1"]
    output = run(sys.executable, "runtests.py", *options, *DJANGO_TESTS, folder=tests, check=False, PYTHONPATH=str(folder))
    count = re.search(r"^Ran (\d+) tests", output, re.MULTILINE)
    assert count, output[-4_000:]
    sections = re.split(r"^(?:FAIL|ERROR): \w+ \((\S+)\).*$", output, flags=re.MULTILINE)
    return Results(int(count[1]), dict(zip(sections[1::2], sections[2::2], strict=True)))
