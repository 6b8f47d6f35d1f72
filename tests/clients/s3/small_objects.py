"""Writes many small objects with little CPU: requests are signed by hand and sent on plain sockets."""

import contextlib
import hashlib
import hmac
import itertools
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from own_region import FRONT, PATIENCE, OwnRegion

CONNECTIONS = 32
SIGNED_HEADERS = "host;x-amz-content-sha256;x-amz-date"


def key_of(number: int) -> str:
    """The keys aren't in the order of their numbers, so writes are spread over all of them."""
    return f"{number * 7_919 % 1_000:03}/photo-{number:08}.jpg"


def body_of(number: int) -> bytes:
    return b"%08d" % number * 32


class Writer:
    def __init__(self, region: OwnRegion, bucket: str, session: Any = None) -> None:
        self.address, self.bucket = ("127.0.0.1", FRONT + region.offset), bucket
        self.credentials = (session or region.session()).get_credentials()
        self.keys: dict[str, bytes] = {}

    def signing_key(self, scope: str) -> bytes:
        if scope not in self.keys:
            key = f"AWS4{self.credentials.secret_key}".encode()
            for part in scope.split("/"):
                key = hmac.digest(key, part.encode(), "sha256")
            self.keys[scope] = key
        return self.keys[scope]

    def request(self, number: int) -> bytes:
        path, body = f"/{self.bucket}/{key_of(number)}", body_of(number)
        now, digest = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime()), hashlib.sha256(body).hexdigest()
        scope = f"{now[:8]}/us-east-1/s3/aws4_request"
        headers = [f"host:{self.address[0]}:{self.address[1]}", f"x-amz-content-sha256:{digest}", f"x-amz-date:{now}"]
        canonical = "\n".join(["PUT", path, "", *headers, "", SIGNED_HEADERS, digest])
        text = "\n".join(["AWS4-HMAC-SHA256", now, scope, hashlib.sha256(canonical.encode()).hexdigest()])
        signature = hmac.digest(self.signing_key(scope), text.encode(), "sha256").hex()
        credential = f"Credential={self.credentials.access_key}/{scope}"
        headers.append(f"authorization:AWS4-HMAC-SHA256 {credential},SignedHeaders={SIGNED_HEADERS},Signature={signature}")
        return "\r\n".join([f"PUT {path} HTTP/1.1", *headers, f"content-length:{len(body)}", "", ""]).encode() + body

    def try_put(self, connection: socket.socket, number: int) -> bool:
        """Returns false after an error that clients retry."""
        response = b""
        with contextlib.suppress(OSError):
            connection.sendall(self.request(number))
            while b"\r\n\r\n" not in response and (data := connection.recv(4_096)):
                response += data
        assert response[9:10] in (b"", b"2", b"5"), response
        return response[9:12] == b"200"

    def put(self, numbers: range) -> None:
        remaining = itertools.count(numbers.start)

        def send(_: int) -> None:
            connection = socket.create_connection(self.address, timeout=PATIENCE)
            while (number := next(remaining)) < numbers.stop:
                deadline = time.monotonic() + PATIENCE
                while not self.try_put(connection, number):
                    assert time.monotonic() < deadline, f"object {number} is never stored"
                    connection.close()
                    time.sleep(0.2)
                    connection = socket.create_connection(self.address, timeout=PATIENCE)
            connection.close()

        with ThreadPoolExecutor(CONNECTIONS) as pool:
            list(pool.map(send, range(CONNECTIONS)))
