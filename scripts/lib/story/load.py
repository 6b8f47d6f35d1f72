"""The shop's customers: threads that send requests through the load balancer, and record each result."""

import collections
import contextlib
import dataclasses
import http.client
import itertools
import json
import random
import threading
import time
import uuid
from collections.abc import Iterator
from typing import Literal, NamedTuple

from story import output
from story.checks import wait_for

Kind = Literal["product", "bestsellers", "order", "save cart", "read cart"]

VISIT: tuple[Kind, ...] = ("product", "save cart", "product", "read cart", "order")
SHOPPERS = 6
SHOPPER_INTERVAL_S = 0.2
BESTSELLERS_INTERVAL_S = 0.5
REQUEST_TIMEOUT_S = 15
ERROR_DELAY_S = 0.1
# The products of shop/schema.sql that customers ask for.
POPULAR_PRODUCTS = 20
HEALTHY_REQUESTS = 30


class Result(NamedTuple):
    kind: Kind
    # The id of a new order or cart.
    key: str
    started: float
    ended: float
    error: str | None
    # The instance that responded, and where its data came from.
    instance: str = ""
    source: str = ""


@dataclasses.dataclass
class Window:
    """The requests that ended in a period, in that order."""

    start: float
    end: float
    results: list[Result]

    def only(self, *kinds: Kind) -> "Window":
        return Window(self.start, self.end, [result for result in self.results if result.kind in kinds])

    def successes(self) -> list[Result]:
        return [result for result in self.results if not result.error]

    def causes(self) -> collections.Counter[str]:
        return collections.Counter(result.error for result in self.results if result.error)

    def errors(self) -> int:
        return self.causes().total()

    def rate(self) -> float:
        return len(self.successes()) / (self.end - self.start)

    def latency(self, quantile: float) -> str:
        latencies = sorted(result.ended - result.started for result in self.successes())
        return output.milliseconds(latencies[int(quantile * len(latencies))]) if latencies else "-"

    def longest_pause_s(self) -> float:
        times = [self.start, *(result.ended for result in self.successes()), self.end]
        return max(later - earlier for earlier, later in itertools.pairwise(times))


class Load:
    def __init__(self, host: str, port: int) -> None:
        self.host, self.port, self.url = host, port, f"http://{host}:{port}"
        self._results: list[Result] = []
        self._lock, self._stopped = threading.Lock(), threading.Event()
        self.started = time.monotonic()
        for shopper in range(SHOPPERS):
            shift = shopper % len(VISIT)
            self._start_customer(VISIT[shift:] + VISIT[:shift], SHOPPER_INTERVAL_S, self._stopped)
        self._start_customer(("bestsellers",), BESTSELLERS_INTERVAL_S, self._stopped)

    def stop(self) -> None:
        self._stopped.set()

    @contextlib.contextmanager
    def rush(self, customers: int) -> Iterator[None]:
        """Adds customers who reload the bestsellers without a pause."""
        stopped = threading.Event()
        for _ in range(customers):
            self._start_customer(("bestsellers",), 0, stopped)
        try:
            yield
        finally:
            stopped.set()

    def since(self, start: float) -> Window:
        with self._lock:
            results = [result for result in self._results if result.ended >= start]
            return Window(max(start, self.started), time.monotonic(), results)

    def sample(self, requests: int, *kinds: Kind) -> Window:
        """Waits for the next successful requests of these kinds."""
        start = time.monotonic()
        wait_for("requests to measure", lambda: len(self.since(start).only(*kinds).successes()), lambda n: n >= requests)
        return self.since(start).only(*kinds)

    def wait_for_sources(self, sources: set[str], *kinds: Kind) -> None:
        """Waits until the latest requests were served from all of these sources, and from no other."""

        def latest() -> set[str]:
            return {result.source for result in self.since(0).only(*kinds).successes()[-HEALTHY_REQUESTS:]}

        wait_for(f"the shop to read from {' and '.join(sorted(sources))}", latest, lambda found: found == sources)

    def wait_until_healthy(self) -> None:
        start = time.monotonic()

        def latest_errors() -> list[str | None]:
            return [result.error for result in self.since(start).results[-HEALTHY_REQUESTS:]]

        wait_for("the shop to respond without errors", latest_errors, lambda errors: errors == [None] * HEALTHY_REQUESTS)

    def acknowledged(self, kind: Kind) -> set[str]:
        return {result.key for result in self.since(0).only(kind).successes()}

    def _start_customer(self, kinds: tuple[Kind, ...], interval_s: float, stopped: threading.Event) -> None:
        threading.Thread(target=self._visit, args=(kinds, interval_s, stopped), daemon=True).start()

    def _visit(self, kinds: tuple[Kind, ...], interval_s: float, stopped: threading.Event) -> None:
        connection = http.client.HTTPConnection(self.host, self.port, timeout=REQUEST_TIMEOUT_S)
        delay_s, carts = random.uniform(0, interval_s), [uuid.uuid4().hex]
        for kind in itertools.cycle(kinds):
            if stopped.wait(delay_s):
                break
            product, key = random.randint(1, POPULAR_PRODUCTS), uuid.uuid4().hex
            method, path = {
                "product": ("GET", f"/products/{product}"),
                "bestsellers": ("GET", "/bestsellers"),
                "order": ("PUT", f"/orders/{key}"),
                "save cart": ("PUT", f"/carts/{key}"),
                "read cart": ("GET", f"/carts/{random.choice(carts)}"),
            }[kind]
            if kind == "save cart" and len(carts) < 5:
                carts.append(key)
            started = time.monotonic()
            error, served = send(connection, method, path, json.dumps({"product": product}) if method == "PUT" else None)
            with self._lock:
                self._results.append(Result(kind, key, started, time.monotonic(), error, *served))
            delay_s = max(started + interval_s - time.monotonic(), ERROR_DELAY_S if error else 0)
        connection.close()


def send(connection: http.client.HTTPConnection, method: str, path: str, body: str | None) -> tuple[str | None, list[str]]:
    """Sends a request once. Returns the error, or the instance and the source."""
    try:
        connection.request(method, path, body, {"Content-Type": "application/json"})
        response = connection.getresponse()
        text = response.read().decode(errors="replace")
        if response.status != 200:
            is_from_shop = response.getheader("Content-Type") == "text/plain"
            return f"{response.status} {' '.join(text.split())[:200] if is_from_shop else response.reason}", []
        page = json.loads(text)
        return None, [page["instance"], page["source"]]
    except (OSError, http.client.HTTPException, ValueError, KeyError) as error:
        connection.close()
        return f"{type(error).__name__}: {error}", []
