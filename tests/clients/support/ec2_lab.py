"""Launches EC2 instances for tests, runs commands in them by ssh, and removes them afterwards.

The fixture `lab` of conftest.py is a module's `Lab` in the shared region: `lab.launch().run("id -un")`.
"""

import contextlib
import os
import pathlib
import shlex
import shutil
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from calls import chaos, outcome
from identities import name
from own_region import pause, retried

T = TypeVar("T")

LONG = os.environ.get("BREAKWATER_LONG") == "1"

BASE_IMAGE = "ami-0deb1a00000000012"
TIMEOUT_S = 120
# The first launch on a machine builds the base image.
FIRST_BOOT_TIMEOUT_S = 1200
# A node that may not bind port 22 of a public address binds 8022.
SSH_PORTS = (22, 8022)
SSH_OPTIONS = (
    "BatchMode=yes",
    "ConnectTimeout=20",
    "GlobalKnownHostsFile=/dev/null",
    "IdentitiesOnly=yes",
    "IdentityAgent=none",
    # The default, sntrup761, takes most of the CPU time of a connection.
    "KexAlgorithms=curve25519-sha256",
    "LogLevel=ERROR",
    "ServerAliveInterval=10",
    "StrictHostKeyChecking=no",
    "UserKnownHostsFile=/dev/null",
)


def poll(what: str, read: Callable[[], T | None], timeout_s: float = TIMEOUT_S) -> T:
    """Returns the first true value of `read`."""
    deadline = time.monotonic() + timeout_s
    while not (value := read()):
        assert time.monotonic() < deadline, f"timed out waiting for {what}"
        pause(deadline, timeout_s, 0.1)
    return value


def tcp_rule(port: int, cidr: str = "0.0.0.0/0") -> dict[str, Any]:
    return {"IpProtocol": "tcp", "FromPort": port, "ToPort": port, "IpRanges": [{"CidrIp": cidr}]}


@contextlib.contextmanager
def killed(target: str) -> Iterator[None]:
    """Kills a host or an instance of the shared region, and starts it again afterwards."""
    chaos("kill", target)
    try:
        yield
    finally:
        chaos("start", target)


def has_ssh_banner(address: str, port: int) -> bool:
    try:
        with socket.create_connection((address, port), timeout=5) as connection:
            return connection.recv(4) == b"SSH-"
    except OSError:
        return False


class Instance:
    def __init__(self, lab: "Lab", instance_id: str) -> None:
        self.lab, self.ec2, self.id = lab, lab.ec2, instance_id
        self.ssh_address: tuple[str, int] | None = None

    def describe(self) -> dict[str, Any]:
        return retried(lambda: self.ec2.describe_instances(InstanceIds=[self.id]))["Reservations"][0]["Instances"][0]

    @property
    def state(self) -> str:
        return self.describe()["State"]["Name"]

    @property
    def public_address(self) -> str:
        return self.describe()["PublicIpAddress"]

    @property
    def private_address(self) -> str:
        return self.describe()["PrivateIpAddress"]

    @property
    def zone(self) -> str:
        return self.describe()["Placement"]["AvailabilityZone"]

    @property
    def host(self) -> str:
        """The name of its compute-node."""
        return f"compute-node-{self.zone[-1]}1"

    def console(self) -> str:
        return self.ec2.get_console_output(InstanceId=self.id).get("Output", "")

    def wait_for_console(self, text: str) -> str:
        return poll(f"{text!r} on the console of {self.id}", lambda: output if text in (output := self.console()) else None)

    def wait_for_state(self, state: str) -> "Instance":
        def has_state() -> bool:
            description = self.describe()
            current = description["State"]["Name"]
            assert current == state or current != "terminated", f"{self.id} is terminated: {description.get('StateReason')}"
            return current == state

        poll(f"{self.id} to be {state}", has_state, FIRST_BOOT_TIMEOUT_S if state == "running" else TIMEOUT_S)
        return self

    def wait_for_ssh(self) -> "Instance":
        """Call this again after a start, which changes the public address."""

        def can_log_in() -> bool:
            port = next((port for port in SSH_PORTS if has_ssh_banner(address, port)), None)
            self.ssh_address = (address, port) if port else None
            return port is not None and self.ssh("true").returncode == 0

        address = self.wait_for_state("running").public_address
        try:
            poll(f"ssh to {self.id} at {address}", can_log_in)
        except AssertionError as error:
            raise AssertionError(f"{error}\n{self.console()[-4000:]}") from None
        return self

    def ssh_command(self, command: str) -> list[str]:
        if self.ssh_address is None:
            self.wait_for_ssh()
        assert self.ssh_address is not None
        address, port = self.ssh_address
        options = [f"-o{option}" for option in SSH_OPTIONS]
        return ["ssh", "-F/dev/null", *options, f"-i{self.lab.key_file}", f"-p{port}", f"admin@{address}", command]

    def ssh(self, command: str, stdin: str = "", timeout_s: float = TIMEOUT_S) -> subprocess.CompletedProcess[str]:
        """Runs a shell command as `admin`. It may fail."""
        return subprocess.run(self.ssh_command(command), input=stdin, capture_output=True, text=True, timeout=timeout_s)

    def run(self, command: str, stdin: str = "", timeout_s: float = TIMEOUT_S) -> str:
        """Runs a shell command as `admin`, and returns its stripped output. It must succeed."""
        result = self.ssh(command, stdin, timeout_s)
        assert result.returncode == 0, f"{command!r} exited with {result.returncode}: {result.stdout}{result.stderr}"
        return result.stdout.strip()

    def sudo(self, script: str, stdin: str = "", timeout_s: float = TIMEOUT_S) -> str:
        """The same as root. The script stops at its first failure."""
        return self.run(f"sudo bash -ec {shlex.quote(script)}", stdin, timeout_s)

    def assert_no_failed_units(self) -> None:
        state = self.ssh("systemctl is-system-running --wait").stdout.strip()
        assert state == "running", f"{state}: {self.ssh('sudo systemctl status --failed --lines=30').stdout}"

    def stop(self, **members: Any) -> "Instance":
        self.ec2.stop_instances(InstanceIds=[self.id], **members)
        self.ssh_address = None
        return self.wait_for_state("stopped")

    def start(self) -> "Instance":
        self.ec2.start_instances(InstanceIds=[self.id])
        return self.wait_for_ssh()

    def terminate(self) -> "Instance":
        self.ec2.terminate_instances(InstanceIds=[self.id])
        return self.wait_for_state("terminated")


class Lab:
    """A key pair, a security group of the default VPC that admits ssh, and the instances that were launched with them."""

    def __init__(self, ec2: Any) -> None:
        self.ec2 = ec2
        self.instances: list[Instance] = []
        self.cleanups: list[Callable[[], object]] = []
        self.directory = pathlib.Path(tempfile.mkdtemp(prefix="ec2-lab-"))
        self.key_name, self.key_file = name("key"), self.directory / "key"
        subprocess.run(["ssh-keygen", "-q", "-ted25519", "-N", "", "-C", "test", f"-f{self.key_file}"], check=True)
        ec2.import_key_pair(KeyName=self.key_name, PublicKeyMaterial=(self.directory / "key.pub").read_bytes())
        self.defer(ec2.delete_key_pair, KeyName=self.key_name)
        self.group_id = self.create_group(22)

    def __enter__(self) -> "Lab":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def defer(self, call: Callable[..., object], **members: Any) -> None:
        """Makes an API call once the instances are terminated, the last one first. Its error is ignored."""
        self.cleanups.append(lambda: outcome(call, **members))

    def create_group(self, *tcp_ports: int, **members: Any) -> str:
        """Creates a security group that admits these ports from anywhere."""
        group_id = self.ec2.create_security_group(GroupName=name("group"), Description="test", **members)["GroupId"]
        self.defer(self.ec2.delete_security_group, GroupId=group_id)
        if tcp_ports:
            self.ec2.authorize_security_group_ingress(GroupId=group_id, IpPermissions=[tcp_rule(port) for port in tcp_ports])
        return group_id

    def run_instances(self, count: int = 1, zone: str | None = None, **members: Any) -> list[Instance]:
        """Calls RunInstances with these members besides the defaults, and doesn't wait. `zone` is as `us-east-1a`."""
        request = {"ImageId": BASE_IMAGE, "InstanceType": "t3.micro", "KeyName": self.key_name}
        defaults: dict[str, Any] = {"MinCount": count, "MaxCount": count}
        if "NetworkInterfaces" not in members and "SecurityGroups" not in members:
            defaults["SecurityGroupIds"] = [self.group_id]
        if zone:
            defaults["Placement"] = {"AvailabilityZone": zone}
        response = self.ec2.run_instances(**{**request, **defaults, **members})
        instances = [Instance(self, description["InstanceId"]) for description in response["Instances"]]
        self.instances += instances
        return instances

    def launch(self, zone: str | None = None, **members: Any) -> Instance:
        """Launches one instance, and waits until ssh works."""
        return self.run_instances(1, zone, **members)[0].wait_for_ssh()

    def close(self) -> None:
        try:
            accepted = [one for one in self.instances if outcome(self.ec2.terminate_instances, InstanceIds=[one.id]) == "OK"]
            for instance in accepted:
                instance.wait_for_state("terminated")
        finally:
            for cleanup in reversed(self.cleanups):
                cleanup()
            shutil.rmtree(self.directory)
