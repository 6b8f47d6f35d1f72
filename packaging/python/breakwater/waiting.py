"""Waits with a deadline."""

import inspect
import reprlib
import time
from collections.abc import Callable
from typing import TypeVar, cast

T = TypeVar("T")

TIMEOUT_S = 120.0


class WaitTimeout(AssertionError):
    """The condition wasn't met in time."""


def awaited(result: T) -> T:
    """Runs a coroutine, which would otherwise count as a success although nothing has happened."""
    if not inspect.iscoroutine(result):
        return result
    import asyncio

    return cast(T, asyncio.run(result))


def wait_for(
    probe: Callable[[], T],
    until: Callable[[T], object] = bool,
    *,
    what: str | None = None,
    timeout: float = TIMEOUT_S,
    interval: float = 0.2,
    ignore: type[Exception] | tuple[type[Exception], ...] = Exception,
) -> T:
    """Calls `probe` until its result satisfies `until`, and returns that result.

    An exception of the types in `ignore` counts as "not yet". The failure shows the last result or exception.
    """
    __tracebackhide__ = True
    deadline = time.monotonic() + timeout
    delay = min(interval, 0.01)
    while True:
        error = None
        try:
            result = awaited(probe())
        except ignore as raised:
            error = raised
        else:
            if until(result):
                return result
        if time.monotonic() >= deadline:
            outcome = f"error was {type(error).__name__}: {error}" if error else f"result was {_abbreviate(result)}"
            raise WaitTimeout(f"Waited {timeout:g} s for {what or _describe(probe)}. The last {outcome}") from error
        time.sleep(delay)
        delay = min(interval, delay * 2)


def _abbreviate(value: object) -> str:
    limits = reprlib.Repr()
    limits.maxstring = limits.maxother = 500
    limits.maxlist = limits.maxset = limits.maxtuple = limits.maxdict = 20
    return limits.repr(value)


def _describe(probe: Callable[[], object]) -> str:
    name = getattr(probe, "__name__", "<lambda>")
    return "the condition" if name == "<lambda>" else name
