"""Bug 4: gunicorn closes an idle connection just as the load balancer sends a request on it, and the client gets 502.

The variable SETTINGS selects `flawed` or `correct`. This file is both gunicorn's configuration and its application.
"""

import os
from collections.abc import Callable
from typing import Any

# With threads, gunicorn keeps connections open. The load balancer's idle timeout is 60 s, and it must close them first.
threads = 4
keepalive = {"flawed": 2, "correct": 75}[os.environ["SETTINGS"]]


def application(_environ: dict[str, Any], start_response: Callable[..., object]) -> list[bytes]:
    start_response("200 OK", [("Content-Length", "2")])
    return [b"ok"]
