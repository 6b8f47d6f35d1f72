"""Contents of any size that need no memory, and uploads on a socket that the test controls."""

import hashlib
import io
import random
import socket
from http.client import HTTPResponse
from typing import Any
from urllib.parse import urlsplit

from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest

MIB = 1 << 20
# Its length is prime, so no two chunks or blobs have the same contents.
PATTERN = random.Random(1).randbytes(1_000_003)


class Generated(io.RawIOBase):
    """A file of `size` bytes."""

    def __init__(self, size: int) -> None:
        self.size, self.position = size, 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = 0) -> int:
        self.position = offset + (0, self.position, self.size)[whence]
        return self.position

    def readinto(self, buffer: Any) -> int:
        start = self.position % len(PATTERN)
        count = min(len(buffer), len(PATTERN) - start, self.size - self.position)
        buffer[:count] = memoryview(PATTERN)[start:start + count]
        self.position += count
        return count


def generated(size: int) -> bytes:
    return Generated(size).readall()


def digest(stream: Any) -> str:
    hashed = hashlib.sha256()
    while data := stream.read(MIB):
        hashed.update(data)
    return hashed.hexdigest()


def start_put(session: Any, s3: Any, path: str, length: int, headers: dict[str, str] | None = None) -> socket.socket:
    """Sends the head of a signed PUT, by default with an unsigned payload."""
    headers = {"X-Amz-Content-SHA256": "UNSIGNED-PAYLOAD"} | (headers or {})
    request = AWSRequest("PUT", f"{s3.meta.endpoint_url}/{path}", headers=headers)
    SigV4Auth(session.get_credentials(), "s3", "us-east-1").add_auth(request)
    url = urlsplit(request.url)
    fields = {"Host": url.netloc, "Content-Length": length, **request.headers}
    connection = socket.create_connection((url.hostname, url.port), timeout=120)
    lines = [f"PUT /{path} HTTP/1.1", *(f"{name}: {value}" for name, value in fields.items()), "", ""]
    connection.sendall("\r\n".join(lines).encode())
    return connection


def outcome_of(connection: socket.socket) -> str:
    """Reads the response and closes the connection. Returns the error's code, or `ok`."""
    with connection, HTTPResponse(connection) as response:
        response.begin()
        text = response.read().decode()
    return "ok" if response.status == 200 else text.partition("<Code>")[2].partition("<")[0]
