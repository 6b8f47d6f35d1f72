"""PutObject and GetObject of small and large objects, in turns with SeaweedFS or moto; and what large uploads do to
the latency of IAM and KMS.

Requests have signed payloads. They are signed beforehand and sent on plain sockets, so that the client takes little CPU.
"""

import argparse
import itertools
import json
import os
import pathlib
import random
import shutil
import socket
import statistics
import tempfile
import time
import timeit
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from hashlib import sha256
from urllib.parse import urlsplit

import boto3
import s3_peers
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials

BUCKET, REGION = "bench", "us-east-1"
READ_BYTES = 1 << 20


@dataclass
class Server:
    name: str
    endpoint: str
    credentials: Credentials

    def head(self, method: str, path: str, length: int, digest: str) -> bytes:
        request = AWSRequest(method, f"{self.endpoint}/{path}", headers={"X-Amz-Content-SHA256": digest})
        SigV4Auth(self.credentials, "s3", REGION).add_auth(request)
        headers = {"Host": urlsplit(self.endpoint).netloc, "Content-Length": length, **request.headers}
        lines = [f"{method} /{path} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), "", ""]
        return "\r\n".join(lines).encode()


class Connection:
    def __init__(self, endpoint: str) -> None:
        self.url = urlsplit(endpoint)
        self.socket: socket.socket | None = None
        self.buffer = bytearray(READ_BYTES)

    def close(self) -> None:
        if self.socket:
            self.socket.close()
            self.socket = None

    def exchange(self, head: bytes, body: bytes) -> int:
        """Returns the length of the response's body. Fails unless the status is 200."""
        if not self.socket:
            self.socket = socket.create_connection((self.url.hostname, self.url.port or 80), timeout=120)
            self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        for data in [head + body] if len(body) < READ_BYTES else [head, body]:
            self.socket.sendall(data)
        received = b""
        while b"\r\n\r\n" not in received:
            received += self.buffer[:self.receive(self.socket, 1 << 16)]
        headers, _, start = received.partition(b"\r\n\r\n")
        if headers[9:12] != b"200":
            raise RuntimeError(f"{self.url.netloc} responded with {received[:1_000]!r}")
        headers = headers.lower()
        length = int(headers.partition(b"\ncontent-length:")[2].partition(b"\r")[0])
        remaining = length - len(start)
        while remaining:
            remaining -= self.receive(self.socket, min(remaining, READ_BYTES))
        if b"connection: close" in headers:
            self.close()
        return length

    def receive(self, source: socket.socket, most: int) -> int:
        count = source.recv_into(self.buffer, most)
        if not count:
            raise ConnectionError(f"{self.url.netloc} closed the connection")
        return count


@dataclass
class Workload:
    name: str
    body: bytes
    connections: int
    keys: int
    """The most keys of one round. A faster server overwrites them."""
    unit: str


def load(server: Server, work: Workload, method: str, keys: list[str], seconds: float) -> tuple[int, float]:
    """Requests the keys in order, again and again. Returns the number of requests, and their rate in the workload's unit."""
    body = work.body if method == "PUT" else b""
    digest = sha256(body).hexdigest()
    heads = [server.head(method, f"{BUCKET}/{key}", len(body), digest) for key in keys]
    numbers, started = itertools.count(), time.monotonic()

    def send(_: int) -> None:
        connection = Connection(server.endpoint)
        while time.monotonic() < started + seconds:
            length = connection.exchange(heads[next(numbers) % len(heads)], body)
            if method == "GET" and length != len(work.body):
                raise RuntimeError(f"{server.name} returned {length} of {len(work.body)} bytes")
        connection.close()

    with ThreadPoolExecutor(work.connections) as pool:
        list(pool.map(send, range(work.connections)))
    count = next(numbers)
    return count, count / (time.monotonic() - started) * (len(work.body) / 1e6 if work.unit == "MB/s" else 1)


def compare(servers: list[Server], work: Workload, seconds: float, rounds: int) -> dict[str, dict[str, float]]:
    """Returns the median rates by operation and server. The first round warms up and isn't counted."""
    rates: dict[str, dict[str, list[float]]] = {"PUT": {}, "GET": {}}
    for number in range(rounds + 1):
        # Large objects are overwritten, to spare the disk.
        prefix = f"{len(work.body)}/{work.connections}/{0 if work.unit == 'MB/s' else number}"
        for server in servers:
            keys = [f"{prefix}/{key}" for key in range(work.keys)]
            for method, measured in rates.items():
                count, rate = load(server, work, method, keys, seconds)
                keys = keys[:count]
                measured.setdefault(server.name, []).extend([rate] if number else [])
    return {
        f"{method} {work.name}, {work.unit}": {name: round(statistics.median(values), 1) for name, values in measured.items()}
        for method, measured in rates.items()
    }


def interference(session: boto3.Session, server: Server, work: Workload, seconds: float) -> dict[str, dict[str, float]]:
    """Returns the median latencies of a write to IAM and of a call to KMS, without and during uploads."""
    iam, kms = session.client("iam"), session.client("kms")
    user, key = iam.create_user(UserName=BUCKET)["User"]["UserName"], kms.create_key()["KeyMetadata"]["KeyId"]
    calls = {
        "IAM TagUser, ms": lambda: iam.tag_user(UserName=user, Tags=[{"Key": "n", "Value": str(time.time_ns())}]),
        "KMS GenerateDataKey, ms": lambda: kms.generate_data_key(KeyId=key, KeySpec="AES_256"),
    }

    def measure() -> dict[str, float]:
        times: dict[str, list[float]] = {name: [] for name in calls}
        deadline = time.monotonic() + seconds
        while time.monotonic() < deadline:
            for name, call in calls.items():
                times[name].append(timeit.timeit(call, number=1) * 1_000)
        return {name: round(statistics.median(values), 1) for name, values in times.items()}

    idle = measure()
    with ThreadPoolExecutor(1) as pool:
        uploads = pool.submit(load, server, work, "PUT", [f"load/{key}" for key in range(work.keys)], seconds)
        busy = measure()
        uploads.result()
    return {name: {"idle": idle[name], "uploading": busy[name]} for name in calls}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=pathlib.Path)
    parser.add_argument("--seconds", type=float, default=3)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--connections", type=int, default=16, help="for small objects")
    parser.add_argument("--megabytes", type=int, default=64, help="of each large object")
    parser.add_argument("--weed", default=shutil.which("weed"), help="SeaweedFS's program")
    parser.add_argument("--unsynced", action="store_true", help="lets SeaweedFS acknowledge writes that aren't on disk")
    arguments = parser.parse_args()

    session = boto3.Session(profile_name=os.environ["AWS_PROFILE"])
    ours = Server("Breakwater", session.client("s3").meta.endpoint_url, session.get_credentials())
    small, large = random.randbytes(10_000), random.randbytes(1_000_000) * arguments.megabytes
    workloads = [
        Workload("10 KB on 1 connection", small, 1, 2_000, "requests/s"),
        Workload(f"10 KB on {arguments.connections} connections", small, arguments.connections, 10_000, "requests/s"),
        Workload(f"{arguments.megabytes} MB on 1 connection", large, 1, 4, "MB/s"),
        Workload(f"{arguments.megabytes} MB on 4 connections", large, 4, 4, "MB/s"),
    ]
    results: dict[str, dict[str, float]] = {}
    with tempfile.TemporaryDirectory() as name:
        folder, port = pathlib.Path(name), 18_400
        synced = not arguments.unsynced
        running = s3_peers.seaweedfs(arguments.weed, folder, port, synced) if arguments.weed else s3_peers.moto(folder, port)
        with running as endpoint:
            credentials = Credentials(s3_peers.ACCESS_KEY, s3_peers.SECRET_KEY)
            peer = Server("SeaweedFS" if arguments.weed else "moto", endpoint, credentials)
            for server in (ours, peer):
                connection = Connection(server.endpoint)
                connection.exchange(server.head("PUT", BUCKET, 0, sha256().hexdigest()), b"")
                connection.close()
            print(f"{'':45}{ours.name:>12}{peer.name:>12}{'ratio':>8}")
            for work in workloads:
                for row, rates in compare([ours, peer], work, arguments.seconds, arguments.rounds).items():
                    results[row] = rates
                    own, other = rates[ours.name], rates[peer.name]
                    print(f"{row:45}{own:12.0f}{other:12.0f}{own / other:8.2f}", flush=True)
    print(f"\n{'':45}{'idle':>12}{'uploading':>12}{'ratio':>8}")
    for row, times in interference(session, ours, workloads[-1], arguments.seconds).items():
        results[row] = times
        print(f"{row:45}{times['idle']:12.1f}{times['uploading']:12.1f}{times['uploading'] / times['idle']:8.2f}")
    arguments.out.write_text(json.dumps(results, indent=1) + "\n")


if __name__ == "__main__":
    main()
