"""Clients that write during the faults, and the checks of what they were acknowledged."""

import itertools
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from typing import Any, NamedTuple

from engine import Address, Engine, Pair, endpoint, execute
from region import SERVER_PORT, SQL_HOSTS, address, is_available, pair, wait_for

ENDPOINT_WRITERS = 3
DIRECT_WRITERS = 2
# How many of the latest commits a writer looks for on a new connection.
RECENT_COMMITS = 50
CANCEL_INTERVAL_S = 0.25
NUMBERS = itertools.count()


class Commit(NamedTuple):
    number: int
    server: Any
    started_at: float
    acknowledged_at: float


class Writers:
    """Each inserts numbers of its own. Those that bypass the endpoint try all servers, also those that have been replaced."""

    def __init__(self, engine: Engine, settings: list[str]) -> None:
        self.engine = engine
        self.settings = settings
        self.commits: list[Commit] = []
        # Acknowledged commits that a server lacked when it acknowledged a later one.
        self.invisible: set[int] = set()
        self.stopping = threading.Event()
        self.is_paused = False

    def write(self, addresses: list[Address]) -> None:
        for server in itertools.cycle(addresses):
            if self.stopping.is_set():
                return
            try:
                with closing(self.engine.connect(server)) as connection:
                    self.write_to(connection)
            except self.engine.error:
                time.sleep(self.engine.retry_delay_s)

    def write_to(self, connection: Any) -> None:
        for statement in self.settings:
            execute(connection, statement)
        [(server,)] = execute(connection, self.engine.identity_query)
        earlier = {commit.number for commit in self.commits[-RECENT_COMMITS:]}
        while not self.stopping.wait(self.engine.commit_delay_s):
            if self.is_paused:
                time.sleep(0.05)
                continue
            number, started_at = next(NUMBERS), time.monotonic()
            execute(connection, "INSERT INTO numbers VALUES (%s)", number)
            self.commits.append(Commit(number, server, started_at, time.monotonic()))
            if earlier:
                rows = execute(connection, f"SELECT n FROM numbers WHERE n IN ({', '.join(map(str, earlier))})")
                self.invisible |= earlier - {n for (n,) in rows}
                earlier = set()

    def cancel(self, server: Address) -> None:
        while not self.stopping.wait(CANCEL_INTERVAL_S):
            with suppress(self.engine.error), closing(self.engine.connect(server)) as connection:
                while not self.stopping.wait(CANCEL_INTERVAL_S):
                    self.engine.cancel_inserts(connection)

    @contextmanager
    def paused(self) -> Iterator[None]:
        self.is_paused = True
        try:
            yield
        finally:
            self.is_paused = False

    def progress(self) -> Callable[[], bool]:
        """Returns a check for whether writes that start from now on are acknowledged."""
        now = time.monotonic()
        return lambda: sum(commit.started_at > now for commit in self.commits[-100:]) > 20

    def recovered_pair(self) -> Pair:
        """Returns a pair that has acknowledged writes. Right after a fault, the description may still name a dead primary."""

        def working_pair() -> Pair | None:
            hosts = wait_for("a standby", pair)
            wait_for("writes continue", self.progress())
            return hosts if is_available() and pair() == hosts else None

        return wait_for("no failover is pending", working_pair)

    def lost(self) -> set[int]:
        [rows] = wait_for("the database responds", lambda: [self.engine.query("SELECT n FROM numbers")])
        return {commit.number for commit in self.commits} - {n for (n,) in rows}

    def servers(self) -> set[Any]:
        return {commit.server for commit in self.commits}

    def concurrent_servers(self) -> list[tuple[Any, Any]]:
        """The pairs of servers of which each acknowledged a write that started after the other had acknowledged one."""
        first_acknowledgement: dict[Any, float] = {}
        last_start: dict[Any, float] = {}
        for _, server, started_at, acknowledged_at in self.commits:
            first_acknowledgement[server] = min(acknowledged_at, first_acknowledgement.get(server, acknowledged_at))
            last_start[server] = max(started_at, last_start.get(server, started_at))
        return [
            (one, other) for one, other in itertools.combinations(last_start, 2)
            if first_acknowledgement[one] < last_start[other] and first_acknowledgement[other] < last_start[one]]


@contextmanager
def writing(engine: Engine, settings: list[str] | None = None, hosts: list[str] = SQL_HOSTS) -> Iterator[Writers]:
    writers = Writers(engine, settings or [])
    servers = [(address(host), SERVER_PORT) for host in hosts]
    routes = [[endpoint()]] * ENDPOINT_WRITERS + [servers[n:] + servers[:n] for n in range(DIRECT_WRITERS)]
    threads = [threading.Thread(target=writers.write, args=[route], daemon=True) for route in routes]
    threads.append(threading.Thread(target=writers.cancel, args=[endpoint()], daemon=True))
    for thread in threads:
        thread.start()
    try:
        yield writers
    finally:
        writers.stopping.set()
        for thread in threads:
            thread.join(timeout=30)
