"""How chapters check their results."""

import time
from collections.abc import Callable
from typing import Any, TypeVar

from botocore.exceptions import ClientError

from story import output

T = TypeVar("T")

# Generous, because the machine may be busy. A wait ends as soon as its condition holds.
TIMEOUT_S = 600
POLL_INTERVAL_S = 0.5


class CheckFailed(Exception):
    pass


def require(condition: object, problem: str) -> None:
    if not condition:
        raise CheckFailed(problem)


def wait_for(what: str, read: Callable[[], T], accept: Callable[[T], object] = bool, timeout_s: float = TIMEOUT_S) -> T:
    """Returns the first value of `read` that is accepted. The error of a timeout has the last value."""
    started = time.monotonic()
    while not accept(value := read()):
        elapsed_s = time.monotonic() - started
        require(elapsed_s < timeout_s, f"Timed out after {timeout_s:.0f} s waiting for {what}. The last result was: {value}")
        output.progress(f"waiting for {what} ({elapsed_s:.0f} s)")
        time.sleep(POLL_INTERVAL_S)
    return value


def error_code(call: Callable[..., Any], **request: Any) -> str | None:
    try:
        call(**request)
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def require_error(code: str, call: Callable[..., Any], **request: Any) -> str:
    """Returns the error's message."""
    try:
        call(**request)
    except ClientError as error:
        require(error.response["Error"]["Code"] == code, f"Expected {code}, but got: {error}")
        return error.response["Error"]["Message"]
    raise CheckFailed(f"{call.__name__} succeeded, but should have failed with {code}.")
