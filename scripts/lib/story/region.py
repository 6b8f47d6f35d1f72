"""The story's region, in a temporary folder and on free ports."""

import contextlib
import json
import os
import pathlib
import re
import shlex
import shutil
import socket
import subprocess
import tempfile
from typing import Any

from story.checks import CheckFailed, require, wait_for

REPOSITORY = pathlib.Path(__file__).resolve().parents[3]
ACCOUNT = "111122223333"
ZONES = ("us-east-1a", "us-east-1b", "us-east-1c")
API_PORT = 4566
# Without the offset: the AWS and DynamoDB endpoints, the DAX cluster, the databases and the cache.
PORTS = (API_PORT, 8000, 8111, *range(15432, 15438), *range(16379, 16387))
OFFSET_STEP = 20
# With two data nodes in a zone, a busy partition splits onto other nodes. By default it must be busy for 30 s.
START_OPTIONS = ("--account", ACCOUNT, "--dynamo-nodes", "2", "--set", "split_load_s=10")
# These would select or change the user's own region.
USER_VARIABLES = re.compile("AWS_.*|BREAKWATER_(NAME|ROOT|NODE_SETTINGS|ACCESS_KEY_ID|SECRET_ACCESS_KEY)")


def is_free(port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind(("127.0.0.1", port))
        except OSError:
            return False
    return True


def free_offset(first: int) -> int:
    for offset in range(first, first + 100 * OFFSET_STEP, OFFSET_STEP):
        if all(is_free(port + offset) for port in PORTS):
            return offset
    raise SystemExit(f"There are no free ports from the offset {first} on. Choose another with --port-offset.")


class Region:
    def __init__(self, binary: pathlib.Path, first_offset: int) -> None:
        self.binary, self.offset = binary.resolve(), free_offset(first_offset)
        self.name, self.endpoint = f"story-{self.offset}", f"http://127.0.0.1:{API_PORT + self.offset}"
        self.folder = pathlib.Path(tempfile.mkdtemp(prefix="story-"))
        self.profile_files = {
            "AWS_CONFIG_FILE": str(self.folder / "aws-config"),
            "AWS_SHARED_CREDENTIALS_FILE": str(self.folder / "aws-credentials"),
        }
        for variable in [name for name in os.environ if USER_VARIABLES.fullmatch(name)]:
            del os.environ[variable]
        os.environ.update(self.profile_files, AWS_EC2_METADATA_DISABLED="true")
        # Hosts may need the user's proxy to download packages, but the story's own clients only call this machine.
        self.environment = dict(os.environ)
        os.environ["no_proxy"] = "*"

    def arguments(self, *words: str) -> list[str]:
        return [str(self.binary), "--root", str(self.folder), "--name", self.name, *words]

    def command_line(self, *words: str) -> str:
        return shlex.join(self.arguments(*words))

    def profile_exports(self) -> str:
        variables = {**self.profile_files, "AWS_PROFILE": self.name}
        return "export " + " ".join(f"{name}={shlex.quote(value)}" for name, value in variables.items())

    def execute(self, *words: str) -> subprocess.CompletedProcess[str]:
        pipe, arguments = subprocess.PIPE, self.arguments(*words)
        process = subprocess.Popen(
            arguments, env=self.environment, stdin=subprocess.DEVNULL, stdout=pipe, stderr=pipe, text=True, start_new_session=True
        )
        try:
            stdout, stderr = process.communicate()
        except KeyboardInterrupt:
            # An `up` that is still running would start hosts after the clean-up.
            process.communicate()
            raise
        return subprocess.CompletedProcess(arguments, process.returncode, stdout, stderr)

    def run(self, *words: str) -> str:
        result = self.execute(*words)
        require(result.returncode == 0, f"breakwater {' '.join(words)} failed: {result.stderr or result.stdout}")
        return result.stdout

    def start(self) -> None:
        self.run("up", "--port-offset", str(self.offset), *START_OPTIONS)

    def console_link(self) -> str:
        if link := re.search(r"https?://\S+", text := self.run("console", "--seconds", "900")):
            return link[0]
        raise CheckFailed(f"breakwater console printed no link: {text}")

    def root_password(self) -> str:
        return (self.folder / self.name / "operator/root-password").read_text().strip()

    def hosts(self) -> list[dict[str, Any]]:
        return json.loads(self.execute("status", "--json").stdout)["hosts"]

    def partitions(self, table: str) -> list[dict[str, Any]]:
        return json.loads(self.run("status", "--table", table, "--json"))["tables"][0]["partitions"]

    def wait_until_healthy(self) -> None:
        def problems() -> str:
            status = self.execute("status")
            if status.returncode == 0:
                return ""
            # A host that isn't ready is only in the table.
            return status.stdout.partition("PROBLEMS")[2] or "\n" + status.stdout + status.stderr

        wait_for("every host and copy to be healthy", problems, lambda text: not text)

    def save_logs(self) -> pathlib.Path:
        saved = pathlib.Path(tempfile.mkdtemp(prefix="story-logs-"))
        status = self.execute("status")
        (saved / "status.txt").write_text(status.stdout + status.stderr)
        for logs in self.folder.glob("*/hosts/*/log"):
            # A log may be rotated during the copy.
            with contextlib.suppress(shutil.Error):
                shutil.copytree(logs, saved / logs.parent.name)
        return saved

    def remove(self) -> None:
        if (self.folder / self.name).exists():
            self.run("down", "--wipe")
        shutil.rmtree(self.folder)
