"""A region of local processes whose partitions split early, and an operator's access to it."""

import http.client
import json
import pathlib
import re
import socket
import subprocess
from collections import Counter
from typing import Any

SPLIT_BYTES = 1 << 20
SETTINGS = [
    f"split_bytes={SPLIT_BYTES}",
    # Retired partitions are removed during a seed, but only after the longest request has timed out.
    "retired_partition_s=12",
    # Failed steps of splits and moves are logged at debug level. Raft logs a dozen lines per group and election.
    "dynamo-node:log=info,openraft=error,breakwater_dynamodb::node=debug",
]
ADMIN_TIMEOUT_S = 15
COMMAND_TIMEOUT_S = 300
FIRED = re.compile(rb"fault point (?P<crash>[a-z_.]+): crash|fault injected at (?P<error>[a-z_]+\.[a-z_]+)")


class AdminError(Exception):
    """A node refused an action or didn't respond."""


class Region:
    def __init__(self, binaries: pathlib.Path, root: pathlib.Path) -> None:
        self.binaries, self.root = binaries, root
        self.log_offsets: Counter[str] = Counter()

    def command(self, *words: str, check: bool = True) -> str:
        launcher = [str(self.binaries / "breakwater"), "--root", str(self.root.parent), "--name", self.root.name]
        done = subprocess.run([*launcher, *words], capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S)
        if check and done.returncode:
            raise RuntimeError(f"breakwater {' '.join(words)} failed: {done.stderr}")
        return done.stdout

    def start(self, port_offset: int) -> None:
        settings = [word for setting in SETTINGS for word in ("--set", setting)]
        self.command("up", "--port-offset", str(port_offset), "--dynamo-nodes", "2", *settings)

    def hosts(self, kind: str) -> list[str]:
        return sorted(path.name for path in (self.root / "hosts").glob(f"{kind}-*"))

    def statuses(self) -> list[dict]:
        # The command fails while a host is unhealthy.
        return json.loads(self.command("status", "--json", check=False))["hosts"]

    def is_ready(self, host: str) -> bool:
        return any(status["name"] == host and status["ready"] for status in self.statuses())

    def admin(self, host: str, path: str, body: str) -> Any:
        connection = http.client.HTTPConnection(host)
        connection.sock = socket.socket(socket.AF_UNIX)
        try:
            connection.sock.settimeout(ADMIN_TIMEOUT_S)
            connection.sock.connect(str(self.root / "hosts" / host / "run" / f"{program_of(host)}.sock"))
            connection.request("POST", path, body)
            response = connection.getresponse()
            text = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            raise ConnectionError(f"{host}: {error}") from error
        finally:
            connection.close()
        if response.status != 200:
            raise AdminError(text.strip())
        return json.loads(text)

    def operate(self, action: str, **request: object) -> Any:
        """Calls the action behind `chaos split`, `chaos move` or `status --table`, without the cost of a process."""
        for host in self.hosts("control-node"):
            try:
                return self.admin(host, f"/dynamodb/{action}", json.dumps(request))
            except ConnectionError:
                continue
        raise AdminError("no control node responds")

    def partition_maps(self) -> list[dict]:
        return self.operate("partitions")["tables"]

    def newly_fired(self) -> list[tuple[str, str, str]]:
        """Returns host, action and point of the crashes and errors that data nodes have logged since the last call."""
        fired = []
        for host in self.hosts("dynamo-node"):
            with (self.root / "hosts" / host / "log" / "dynamo-node.log").open("rb") as log:
                log.seek(self.log_offsets[host])
                text = log.read()
            complete_lines = text[: text.rfind(b"\n") + 1]
            self.log_offsets[host] += len(complete_lines)
            for match in FIRED.finditer(complete_lines):
                action = "crash" if match["crash"] else "error"
                fired.append((host, action, match[action].decode()))
        return fired


def program_of(host: str) -> str:
    return host.rsplit("-", 1)[0]
