"""A region that is made slow: by busy processes beside it, or by faults inside its nodes."""

import contextlib
import http.client
import json
import pathlib
import socket
import subprocess
from collections.abc import Iterator, Sequence
from typing import Any

from botocore.config import Config
from own_region import DYNAMODB, FRONT, OwnRegion

CONTROL_NODES = [f"control-node-{zone}1" for zone in "abc"]
DATA_NODES = [f"dynamo-node-{zone}1" for zone in "abc"]


class SlowRegion(OwnRegion):
    def folder(self, host: str) -> pathlib.Path:
        return self.root / self.name / "hosts" / host

    def control_endpoint(self, host: str) -> str:
        return self.front_of(host).replace(f":{DYNAMODB}", f":{FRONT}")

    def address(self, host: str) -> str:
        return self.front_of(host).removeprefix("http://").removesuffix(f":{DYNAMODB}")

    def call_admin(self, host: str, path: str, body: str) -> None:
        connection = http.client.HTTPConnection(host)
        connection.sock = socket.socket(socket.AF_UNIX)
        with contextlib.closing(connection):
            connection.sock.settimeout(60)
            connection.sock.connect(str(self.folder(host) / "run" / f"{host.rpartition('-')[0]}.sock"))
            connection.request("POST", path, body)
            response = connection.getresponse()
            assert response.status == 200, response.read()

    def arm(self, plan: str, hosts: Sequence[str] = CONTROL_NODES) -> None:
        """Replaces the fault plans of these nodes."""
        for host in hosts:
            self.call_admin(host, "/faults/arm", plan)

    def patient_client(self, service: str, attempts: int = 1) -> Any:
        """Waits for a response as long as AWS's clients do by default."""
        config = Config(retries={"total_max_attempts": attempts}, read_timeout=60, max_pool_connections=32)
        return self.session().client(service, endpoint_url=f"http://127.0.0.1:{FRONT + self.offset}", config=config)

    def leadership(self, group: str = "meta") -> tuple[str, int] | None:
        found = self.groups().get(group)
        return (found["leader"], found["term"]) if found else None

    def warnings(self) -> list[str]:
        return list(json.loads(self.run("status", "--json", check=False)).get("warnings", []))

    def log_bytes(self) -> int:
        return sum(log.stat().st_size for log in (self.root / self.name).glob("hosts/*/log/*"))


@contextlib.contextmanager
def busy_processes(count: int) -> Iterator[None]:
    """Each has its own session, as a region's hosts have: the kernel may share processors among sessions first."""
    # It exits with the test's process, even if that is killed.
    command = ["setpriv", "--pdeathsig", "KILL", "sh", "-c", "while :; do :; done"]
    processes = [subprocess.Popen(command, start_new_session=True) for _ in range(count)]
    try:
        yield
    finally:
        for process in processes:
            process.kill()
        for process in processes:
            process.wait()
