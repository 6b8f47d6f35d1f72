"""The application of an environment that has no version."""

import socket
from collections.abc import Callable
from typing import Any

PAGE = """<!doctype html>
<title>Sample application</title>
<h1>Your Python environment is running</h1>
<p>This is the sample application of Elastic Beanstalk, on {host}. Deploy a version to replace it.</p>
"""


def application(environ: dict[str, Any], start_response: Callable[..., object]) -> list[bytes]:
    body = PAGE.format(host=socket.gethostname()).encode()
    start_response("200 OK", [("Content-Type", "text/html; charset=utf-8"), ("Content-Length", str(len(body)))])
    return [body]
