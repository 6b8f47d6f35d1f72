"""The engine's requests to Elastic Beanstalk, through the metadata service."""

from __future__ import annotations

import errno
import http.client
import itertools
import json
import socket
import struct
import time
from typing import Any

ADDRESS = ("169.254.169.254", 80)
TIMEOUT_S = 2
# The host tries each control node for five seconds.
RESPONSE_TIMEOUT_S = 20
# The host accepts a report only from a port that only root can bind.
SOURCE_PORTS = range(700, 980)
ports = itertools.cycle(SOURCE_PORTS)

ERRORS = (OSError, http.client.HTTPException, ValueError)


def connect() -> socket.socket:
    for port in itertools.islice(ports, len(SOURCE_PORTS)):
        try:
            return socket.create_connection(ADDRESS, TIMEOUT_S, ("", port))
        except OSError as error:
            if error.errno not in (errno.EADDRINUSE, errno.EADDRNOTAVAIL):
                raise
    raise OSError("no source port is free")


class Poll:
    """A report that was sent. It becomes readable with the response. Closing it cancels the request."""

    def __init__(self, report: dict[str, Any]) -> None:
        self.started = time.monotonic()
        self.connection = http.client.HTTPConnection(*ADDRESS)
        self.socket = self.connection.sock = connect()
        try:
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            # Closing resets the connection. Otherwise its port would stay in use for a minute, and the ports run out.
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            self.connection.request("PUT", "/latest/api/token", headers={"x-aws-ec2-metadata-token-ttl-seconds": "60"})
            response = self.connection.getresponse()
            if response.status != http.HTTPStatus.OK:
                raise OSError(f"the metadata service returned status {response.status}")
            headers = {"x-aws-ec2-metadata-token": response.read().decode()}
            self.connection.request("POST", "/latest/elasticbeanstalk", json.dumps(report).encode(), headers)
        except ERRORS:
            self.close()
            raise

    def fileno(self) -> int:
        return self.socket.fileno()

    def is_overdue(self) -> bool:
        return time.monotonic() > self.started + RESPONSE_TIMEOUT_S

    def assignment(self) -> dict[str, Any] | None:
        """None while the instance belongs to no environment."""
        response = self.connection.getresponse()
        body = response.read()
        if response.status not in (http.HTTPStatus.OK, http.HTTPStatus.NOT_FOUND):
            raise OSError(f"the service returned status {response.status}")
        return dict(json.loads(body)) if response.status == http.HTTPStatus.OK else None

    def close(self) -> None:
        self.connection.close()
