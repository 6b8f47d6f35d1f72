"""A background load that records each call."""

from __future__ import annotations

import itertools
import math
import threading
import time
import urllib.error
import urllib.request
import uuid
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from breakwater.waiting import TIMEOUT_S, WaitTimeout, awaited, wait_for

BODY_BYTES_MAX = 4096
WATCH_INTERVAL_S = 0.05


@dataclass(frozen=True)
class Call:
    """Its times are seconds since the start of the load."""

    key: str
    start: float
    end: float
    result: Any = None
    error: BaseException | None = None

    @property
    def ok(self) -> bool:
        return self.error is None


@dataclass(frozen=True)
class Pause:
    """A time in which no call succeeded, in seconds since the start of the load."""

    start: float
    end: float

    @property
    def seconds(self) -> float:
        return self.end - self.start


class HttpError(Exception):
    def __init__(self, status: int, body: str) -> None:
        super().__init__(status, body)
        self.status = status


class Load:
    """Calls `function` with a new key again and again, during a `with` block.

    A call that returns is acknowledged. One that raises, or takes more than `timeout` seconds, is an error. Each of the
    `workers` threads waits `interval` seconds between its calls. A coroutine runs in an event loop of its own.
    """

    def __init__(
        self, function: Callable[[str], object], *, workers: int = 2, interval: float = 0.05, timeout: float = 10
    ) -> None:
        if workers < 1 or interval < 0 or timeout <= 0:
            raise ValueError("A load needs at least one worker, an interval of at least 0, and a timeout above 0.")
        self._function = function
        self._workers = workers
        self._interval = interval
        self._timeout = timeout
        self._exists: Callable[[str], object] | None = None
        self._prefix = uuid.uuid4().hex[:8]
        self._numbers = itertools.count()
        self._mutex = threading.Lock()
        # In the order of their ends.
        self._calls: list[Call] = []
        # The start of each call in progress, by its key.
        self._pending: dict[str, float] = {}
        self._origin: float | None = None
        self._end: float | None = None
        self._stopping = threading.Event()
        self._watcher = threading.Thread(target=self._watch, daemon=True)

    @staticmethod
    def http(
        url: str,
        method: str = "GET",
        *,
        body: str | None = None,
        headers: Mapping[str, str] | None = None,
        workers: int = 2,
        interval: float = 0.05,
        timeout: float = 10,
    ) -> Load:
        """Sends requests, in whose URL and body `{key}` stands for the call's key. It uses no proxy.

        A status from 400 up is an error. A call's result is the beginning of the response's body.
        """
        if not url.startswith(("http://", "https://")):
            raise ValueError(f"The URL must begin with http:// or https://: {url}")
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

        def send(key: str, method: str, body: str | None) -> str:
            data = None if body is None else body.replace("{key}", key).encode()
            request = urllib.request.Request(url.replace("{key}", key), data, dict(headers or {}), method=method)
            try:
                with opener.open(request, timeout=timeout) as response:
                    return response.read()[:BODY_BYTES_MAX].decode(errors="replace")
            except urllib.error.HTTPError as error:
                with error:
                    raise HttpError(error.code, error.read(BODY_BYTES_MAX).decode(errors="replace")) from None

        def exists(key: str) -> bool:
            try:
                send(key, "GET", None)
            except HttpError as error:
                if error.status == 404:
                    return False
                raise
            return True

        load = Load(lambda key: send(key, method, body), workers=workers, interval=interval, timeout=timeout)
        load._exists = exists if "{key}" in url else None
        return load

    def __enter__(self) -> Load:
        if self._origin is not None:
            raise RuntimeError("A load runs only once.")
        self._origin = time.monotonic()
        for _ in range(self._workers):
            self._add_worker()
        self._watcher.start()
        return self

    def __exit__(self, *_: object) -> None:
        """Waits for the calls in progress, until their timeout."""
        self._stopping.set()
        self._watcher.join()
        self._end = self._now()

    def __repr__(self) -> str:
        if self._origin is None:
            return "<Load: not started>"
        errors = self.errors
        last = f"; the last error was {errors[-1].error!r}" if errors else ""
        return f"<Load: {len(self.calls)} calls, {len(errors)} errors, longest pause {self.longest_pause:.1f} s{last}>"

    @property
    def calls(self) -> list[Call]:
        with self._mutex:
            return list(self._calls)

    @property
    def errors(self) -> list[Call]:
        return [call for call in self.calls if not call.ok]

    @property
    def acknowledged(self) -> list[str]:
        """The keys of the calls that succeeded."""
        return [call.key for call in self.calls if call.ok]

    def pauses(self, longer_than: float = 1.0) -> list[Pause]:
        """The times without a success, including those before the first one and after the last one."""
        times = [0.0, *(call.end for call in self.calls if call.ok), self._now() if self._end is None else self._end]
        return [Pause(start, end) for start, end in itertools.pairwise(times) if end - start > longer_than]

    @property
    def longest_pause(self) -> float:
        return max(pause.seconds for pause in self.pauses(-math.inf))

    def wait(self, successes: int = 20, *, timeout: float = TIMEOUT_S) -> list[Call]:
        """Waits until so many calls that start from now on have succeeded, and returns them."""
        __tracebackhide__ = True
        if self._origin is None or self._stopping.is_set():
            raise RuntimeError("The load isn't running. Wait inside its `with` block.")
        with self._mutex:
            since = self._now()
            checked = len(self._calls)
        found: list[Call] = []
        while len(found) < successes:
            if self._now() - since > timeout:
                raise WaitTimeout(f"Waited {timeout:g} s for {successes} calls to succeed, but {len(found)} did. {self!r}")
            time.sleep(WATCH_INTERVAL_S)
            with self._mutex:
                found += [call for call in self._calls[checked:] if call.ok and call.start >= since]
                checked = len(self._calls)
        return found[:successes]

    def lost(self, stored: Iterable[object] | Callable[[str], object] | None = None) -> list[str]:
        """The keys that were acknowledged, but are missing.

        `stored` has the keys that exist, or is a function that returns whether one does, and is retried if it raises. A load
        of a URL with `{key}` needs neither: a key is missing if a GET of its URL returns 404.
        """
        __tracebackhide__ = True
        if not (acknowledged := self.acknowledged):
            raise AssertionError(f"No call was acknowledged, so none could be lost. {self!r}")
        if stored is None or callable(stored):
            if not (exists := stored or self._exists):
                raise TypeError("lost() needs the keys that are stored, or a function that checks one.")
            return [key for key in acknowledged if not _retried(exists, key)]
        if self._end is None:
            raise RuntimeError("A list of keys may be older than the latest calls. Compare it after the `with` block.")
        present = set(map(_key_of, stored))
        return [key for key in acknowledged if key not in present]

    def _now(self) -> float:
        if self._origin is None:
            raise RuntimeError("The load hasn't started. Use it in a `with` block.")
        return time.monotonic() - self._origin

    def _add_worker(self) -> None:
        # A call that never returns must not keep the process alive.
        threading.Thread(target=self._work, daemon=True).start()

    def _work(self) -> None:
        while True:
            with self._mutex:
                if self._stopping.is_set():
                    return
                key = f"{self._prefix}-{next(self._numbers)}"
                self._pending[key] = self._now()
            result = error = None
            try:
                result = awaited(self._function(key))
            # pytest.fail raises no Exception.
            except BaseException as raised:
                error = raised
            with self._mutex:
                if key not in self._pending:
                    # The call has timed out, and another thread has taken this one's place.
                    return
                self._calls.append(Call(key, self._pending.pop(key), self._now(), result, error))
            self._stopping.wait(self._interval)

    def _watch(self) -> None:
        while True:
            with self._mutex:
                now = self._now()
                for key in [key for key, start in self._pending.items() if now - start > self._timeout]:
                    error = TimeoutError(f"The call took more than {self._timeout:g} s.")
                    self._calls.append(Call(key, self._pending.pop(key), now, error=error))
                    self._add_worker()
                if self._stopping.is_set() and not self._pending:
                    return
            time.sleep(WATCH_INTERVAL_S)


def _key_of(value: object) -> str:
    """Takes a key as database drivers return it. Any other value would make every key seem lost."""
    if isinstance(value, tuple | list) and len(value) == 1:
        value = value[0]
    if isinstance(value, bytes):
        return value.decode(errors="replace")
    if not isinstance(value, str):
        raise TypeError(f"lost() needs keys as strings, bytes or rows of one column, not {type(value).__name__}.")
    return value


def _retried(exists: Callable[[str], object], key: str) -> object:
    __tracebackhide__ = True
    return wait_for(lambda: exists(key), lambda _: True, what=f"the check of the key {key}")
