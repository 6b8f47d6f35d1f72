"""VPCs for tests of traffic, and instances with a server that reports who connected to it."""

import shlex
import socket
from typing import Any

from ec2_lab import Instance, Lab, poll

# A connection that is dropped can only be distinguished from a slow one by waiting.
DROP_TIMEOUT_S = 1
SERVER_PORTS = (80, 5432, 6379, 7000, 7001)

SERVER = f"""
import select, socket
listeners = [socket.create_server(("0.0.0.0", port)) for port in {SERVER_PORTS}]
while True:
    for listener in select.select(listeners, [], [])[0]:
        connection, (peer, _) = listener.accept()
        with connection:
            connection.sendall(f"{{socket.gethostname()}} {{peer}}".encode())
"""
USER_DATA = f"#!/bin/sh\nsystemd-run python3 -c {shlex.quote(SERVER)}\n"

CLIENT = """
import socket, sys
try:
    connection = socket.create_connection((sys.argv[1], int(sys.argv[2])), float(sys.argv[3]))
    connection.settimeout(20)
    connection.sendall(bytes.fromhex(sys.argv[4]))
    print(connection.recv(100).decode("latin-1") or "failed: closed")
except OSError as error:
    print("failed:", type(error).__name__)
"""


def greeting(address: str, port: int) -> str | None:
    """What a server sends to a client on the machine."""
    try:
        with socket.create_connection((address, port), timeout=20) as connection:
            return connection.recv(100).decode() or None
    except OSError:
        return None


def attempt(client: Instance, address: str, port: int, request: bytes = b"") -> str:
    """What a server sends to a client in an instance, or `failed: ERROR`."""
    return client.run(shlex.join(["python3", "-c", CLIENT, address, str(port), str(DROP_TIMEOUT_S), request.hex()]))


def wait_until_reachable(client: Instance, address: str, port: int, request: bytes = b"") -> str:
    def response() -> str | None:
        text = attempt(client, address, port, request)
        return None if text.startswith("failed:") else text

    return poll(f"{client.id} to reach {address}:{port}", response)


def wait_until_dropped(client: Instance, address: str, port: int) -> None:
    poll(f"{address}:{port} to be dropped", lambda: attempt(client, address, port) == "failed: TimeoutError")


def host_name(instance: Instance) -> str:
    return "ip-" + instance.private_address.replace(".", "-")


def group_rule(port: int, group_id: str) -> dict[str, Any]:
    return {"IpProtocol": "tcp", "FromPort": port, "ToPort": port, "UserIdGroupPairs": [{"GroupId": group_id}]}


class PrivateInstance(Instance):
    """It has no public address, so ssh goes through another instance."""

    def __init__(self, instance: Instance, bastion: Instance) -> None:
        super().__init__(instance.lab, instance.id)
        self.bastion = bastion
        self.ssh_address = (self.wait_for_state("running").private_address, 22)
        poll(f"ssh to {self.id}", lambda: self.ssh("true").returncode == 0)

    def ssh_command(self, command: str) -> list[str]:
        proxy = shlex.join(["ssh", "-W%h:%p", *self.bastion.ssh_command("")[1:-1]])
        return ["ssh", f"-oProxyCommand={proxy}", *super().ssh_command(command)[1:]]


class Network:
    """A VPC of PREFIX.0.0/16 with an internet gateway. The lab removes all of it."""

    def __init__(self, lab: Lab, prefix: str = "10.20") -> None:
        self.lab, self.ec2, self.prefix = lab, lab.ec2, prefix
        self.id = self.ec2.create_vpc(CidrBlock=f"{prefix}.0.0/16")["Vpc"]["VpcId"]
        lab.defer(self.ec2.delete_vpc, VpcId=self.id)
        self.gateway = self.ec2.create_internet_gateway()["InternetGateway"]["InternetGatewayId"]
        lab.defer(self.ec2.delete_internet_gateway, InternetGatewayId=self.gateway)
        self.ec2.attach_internet_gateway(InternetGatewayId=self.gateway, VpcId=self.id)
        lab.defer(self.ec2.detach_internet_gateway, InternetGatewayId=self.gateway, VpcId=self.id)
        self.ssh_group = lab.create_group(22, VpcId=self.id)
        self.route_tables: dict[str, str] = {}

    def create_subnet(self, number: int, zone: str, is_public: bool = True) -> str:
        table = self.ec2.create_route_table(VpcId=self.id)["RouteTable"]["RouteTableId"]
        self.lab.defer(self.ec2.delete_route_table, RouteTableId=table)
        members = {"VpcId": self.id, "CidrBlock": f"{self.prefix}.{number}.0/24", "AvailabilityZone": f"us-east-1{zone}"}
        subnet = self.ec2.create_subnet(**members)["Subnet"]["SubnetId"]
        self.lab.defer(self.ec2.delete_subnet, SubnetId=subnet)
        self.ec2.associate_route_table(RouteTableId=table, SubnetId=subnet)
        self.route_tables[subnet] = table
        if is_public:
            self.ec2.modify_subnet_attribute(SubnetId=subnet, MapPublicIpOnLaunch={"Value": True})
            self.ec2.create_route(RouteTableId=table, DestinationCidrBlock="0.0.0.0/0", GatewayId=self.gateway)
        return subnet

    def create_group(self) -> str:
        return self.lab.create_group(VpcId=self.id)

    def allocate_address(self) -> dict[str, Any]:
        address = self.ec2.allocate_address(Domain="vpc")
        self.lab.defer(self.ec2.release_address, AllocationId=address["AllocationId"])
        return address

    def run_server(self, subnet: str, group: str, address: str) -> Instance:
        groups = [self.ssh_group, group]
        return self.lab.run_instances(SubnetId=subnet, SecurityGroupIds=groups, PrivateIpAddress=address, UserData=USER_DATA)[0]

    def allow(self, group: str, rule: dict[str, Any]) -> None:
        self.ec2.authorize_security_group_ingress(GroupId=group, IpPermissions=[rule])
        # Groups that refer to each other can't be deleted.
        self.lab.defer(self.ec2.revoke_security_group_ingress, GroupId=group, IpPermissions=[rule])

    def revoke(self, group: str, rule: dict[str, Any]) -> None:
        self.ec2.revoke_security_group_ingress(GroupId=group, IpPermissions=[rule])
