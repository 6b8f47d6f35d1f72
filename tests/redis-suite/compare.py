"""Runs each unit of Redis's test suite in external server mode, on a new cache and a new bare server, and compares the results.

The suite prepares its tests with commands that ElastiCache withholds from clients, such as CONFIG and ACL SETUSER. So its client
is made to send them under the names that the cache-node uses, and the cache's default user is given all rights. Everything
goes through the cache's endpoint. That clients lack these commands is tested in tests/clients/elasticache/test_caches.py.
"""

import contextlib
import os
import pathlib
import re
import socket
import subprocess
import sys
import tarfile
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field

import redis
from botocore.client import BaseClient
from caches import described, make
from own_region import OwnRegion, wait_for

# DEBUG is off in both servers, and clients can't replicate from a cache.
OPTIONS = ["--clients", "1", "--durable", "--ignore-digest", "--tags", "-needs:debug -needs:repl", "--timeout", "120"]
RESULT = re.compile(r"^\[(ok|err|exception)\]: (.*?)(?: \(\d+ ms\)| in tests/\S+)?$", re.MULTILINE)
# Tests that can't pass on a cache, and why.
EXPECTED = {
    "CONFIG SET rollback on apply error": "the test occupies a port of 127.0.0.1, and the server has another address",
    "MIGRATE command is marked with movablekeys": "a cache has no MIGRATE",
}
# Appended to the suite's client.
RENAMING = """
rename ::redis::__dispatch__raw__ ::redis::__dispatch__unrenamed__
proc ::redis::__dispatch__raw__ {id method argv} {
    if {[dict exists $::env(RENAMED) [string toupper $method]]} {
        set method [dict get $::env(RENAMED) [string toupper $method]]
    }
    tailcall ::redis::__dispatch__unrenamed__ $id $method $argv
}
"""


@dataclass
class Server:
    host: str
    port: int
    renamed: dict[str, str] = field(default_factory=dict)


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def answers(server: Server) -> bool:
    with contextlib.suppress(redis.RedisError), redis.Redis(server.host, server.port) as client:
        return client.ping()
    return False


@contextlib.contextmanager
def bare(folder: pathlib.Path) -> Iterator[Server]:
    server = Server("127.0.0.1", free_port())
    folder.mkdir(parents=True)
    words = ["redis-server", "--bind", server.host, "--port", str(server.port), "--save", "", "--dir", str(folder)]
    with subprocess.Popen(words, stdout=subprocess.DEVNULL) as process:
        try:
            wait_for("the bare server", lambda: answers(server))
            yield server
        finally:
            process.kill()


@contextlib.contextmanager
def cache(region: OwnRegion, elasticache: BaseClient) -> Iterator[Server]:
    def configurations() -> set[pathlib.Path]:
        return set(region.root.glob("*/hosts/cache-node-*/**/redis.conf"))

    wait_for("the previous cache is removed", lambda: not configurations())
    group = make(elasticache, NumCacheClusters=1, CacheNodeType="cache.r6g.large")
    try:
        at = described(elasticache, group)["NodeGroups"][0]["PrimaryEndpoint"]
        configuration = configurations().pop().read_text()
        server = Server(at["Address"], at["Port"], dict(re.findall(r"^rename-command (\S+) (\S+)$", configuration, re.MULTILINE)))
        user, password = re.findall(r"^user (\S+) on >(\S+)", configuration, re.MULTILINE)[0]
        wait_for("the cache", lambda: answers(server))
        with redis.Redis(server.host, server.port, username=user, password=password) as client:
            client.execute_command("ACL", "SETUSER", "default", "+@all")
        yield server
    finally:
        elasticache.delete_replication_group(ReplicationGroupId=group)


def results(suite: pathlib.Path, unit: str, server: Server) -> Counter[tuple[str, str]]:
    """How often each test had each outcome: some names are used twice. The output is kept beside the suite."""
    words = ["tclsh", "tests/test_helper.tcl", "--host", server.host, "--port", str(server.port), "--single", unit]
    # The two runs look for a free port of their own in different ranges.
    words += ["--baseport", "21111" if server.renamed else "21211", *OPTIONS]
    renamed = " ".join(f"{name} {other}" for name, other in server.renamed.items())
    done = subprocess.run(words, cwd=suite, env={**os.environ, "TERM": "dumb", "RENAMED": renamed},
                          stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace", check=False)
    (suite.parent / f"{unit.replace('/', '-')}.log").write_text(done.stdout)
    found = Counter((test, outcome) for outcome, test in RESULT.findall(done.stdout))
    if "The End" not in done.stdout:
        found[f"{unit} on {server.host} didn't finish", "err"] += 1
    return found


def unpack(archive: str, folder: pathlib.Path) -> pathlib.Path:
    with tarfile.open(archive) as source:
        source.extractall(folder, filter="data")
    suite = next(folder.iterdir())
    with (suite / "tests/support/redis.tcl").open("a") as client:
        client.write(RENAMING)
    # Where the suite expects the programs that it would have built.
    for program in ("redis-cli", "redis-benchmark"):
        (suite / "src" / program).symlink_to(f"/usr/bin/{program}")
    return suite


def all_units(suite: pathlib.Path) -> list[str]:
    words = ["tclsh", "tests/test_helper.tcl", "--list-tests"]
    return subprocess.run(words, cwd=suite, capture_output=True, text=True, check=True).stdout.split()


def main(archive: str, *units: str) -> int:
    region = OwnRegion()
    # Two copies, because a run empties its folder of temporary files.
    ours, theirs = (unpack(archive, region.directory / way) for way in ("endpoint", "bare"))
    passed, different = 0, 0
    try:
        region.up()
        elasticache = region.client("elasticache")
        for unit in units or all_units(ours):
            with cache(region, elasticache) as endpoint, bare(region.directory / "data" / unit) as straight, \
                    ThreadPoolExecutor() as pool:
                through, direct = pool.map(results, (ours, theirs), (unit, unit), (endpoint, straight))
            same = Counter(outcome for _, outcome in (through & direct).elements())
            passed += same["ok"]
            if through or direct:
                print(f"{unit}: {same['ok']} passed on both, {same.total() - same['ok']} on neither", flush=True)
            for way, only in (("endpoint", through - direct), ("bare server", direct - through)):
                for test, outcome in only:
                    print(f"  {way}: [{outcome}] {test}: {EXPECTED.get(test, 'UNEXPECTED')}", flush=True)
                    different += test not in EXPECTED
    finally:
        region.run("down", "--wipe", check=False)
    print(f"{passed} tests passed on both, {different} unexpected differences")
    if different or not passed:
        print(f"the output of each unit is kept in {region.directory}")
        return 1
    region.remove()
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
