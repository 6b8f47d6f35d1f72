"""Load balancers in front of instances that report what they received, and clients for them."""

import collections
import contextlib
import gzip
import http.client
import json
import shlex
import socket
import ssl
import threading
from collections.abc import Iterator
from typing import Any

from cryptography.hazmat.primitives.asymmetric import ec
from ec2_lab import Instance, Lab, poll, tcp_rule
from ec2_networks import Network
from identities import name
from identity_provider import certificate, pem, private_pem

TARGET_PORTS = (7080, 7081)
# The first server greets with its address and echoes what it receives. The second is the web server with TLS.
ECHO_PORT, TLS_PORT = 7082, 7083
_KEY = ec.generate_private_key(ec.SECP256R1())
_TARGET_PEM = pem(certificate("target", _KEY)) + private_pem(_KEY)
ALL_PORTS = {"IpProtocol": "tcp", "FromPort": 1, "ToPort": 65535}
# The key and its hash are the example of RFC 6455.
UPGRADE = b"Upgrade: websocket\r\nConnection: Upgrade\r\n"
UPGRADE_REQUEST = b"GET / HTTP/1.1\r\nHost: a\r\n" + UPGRADE + b"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
UPGRADE_RESPONSE = b"HTTP/1.1 101 OK\r\n" + UPGRADE + b"Sec-WebSocket-Accept: s3pPLMBiTxaQ9kYGzzhZRbK+xOo=\r\n\r\n"

SERVER = f"""
import http.server, json, os, socket, socketserver, ssl, threading, time
class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version, wbufsize = "HTTP/1.1", -1
    def do_GET(self):
        kind, _, argument = self.path[1:].partition("/")
        if self.headers["upgrade"]:
            self.wfile.write({UPGRADE_RESPONSE!r})
            self.wfile.flush()
            self.wfile.write(self.rfile.readline().upper())
            self.close_connection = True
            return
        if kind == "close":
            self.close_connection = True
            return
        if kind == "keep-alive":
            self.connection.settimeout(float(argument))
        time.sleep(float(argument) if kind == "sleep" else 0)
        is_sick = kind == "health" and os.path.exists("/tmp/sick")
        report = dict(target=self.connection.getsockname(), peer=self.client_address[0], headers=dict(self.headers))
        body = json.dumps(report).encode()
        self.send_response(int(argument) if kind == "status" else 500 if is_sick else 200)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)
    def log_message(self, *_):
        pass
http.server.ThreadingHTTPServer.request_queue_size = 128
for port in {TARGET_PORTS}:
    threading.Thread(target=http.server.ThreadingHTTPServer(("0.0.0.0", port), Handler).serve_forever).start()
class Echo(socketserver.BaseRequestHandler):
    def handle(self):
        self.request.sendall(self.request.getsockname()[0].encode() + b"\\n")
        while data := self.request.recv(4096):
            self.request.sendall(data)
socketserver.TCPServer.allow_reuse_address = True
threading.Thread(target=socketserver.ThreadingTCPServer(("0.0.0.0", {ECHO_PORT}), Echo).serve_forever).start()
open("/tmp/target.pem", "wb").write({_TARGET_PEM!r})
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("/tmp/target.pem")
secure = http.server.ThreadingHTTPServer(("0.0.0.0", {TLS_PORT}), Handler)
secure.socket = context.wrap_socket(secure.socket, server_side=True, do_handshake_on_connect=False)
secure.serve_forever()
"""
USER_DATA = f"""#!/bin/sh
printf %s {shlex.quote(SERVER)} >/opt/server.py
printf '[Service]\\nExecStart=python3 /opt/server.py\\n[Install]\\nWantedBy=multi-user.target\\n' >/etc/systemd/system/web.service
systemctl enable --now web
"""


class Response:
    def __init__(self, response: http.client.HTTPResponse) -> None:
        self.status, self.headers, self.body = response.status, response.headers, response.read()

    @property
    def report(self) -> dict[str, Any]:
        """What the target received."""
        assert self.status == 200, (self.status, self.body)
        return json.loads(self.body)

    @property
    def target(self) -> tuple[str, int]:
        return tuple(self.report["target"])


def forward(group: str) -> dict[str, Any]:
    return {"Type": "forward", "TargetGroupArn": group}


def fixed(body: str, status: int = 200) -> dict[str, Any]:
    config = {"StatusCode": str(status), "ContentType": "text/plain", "MessageBody": body}
    return {"Type": "fixed-response", "FixedResponseConfig": config}


class ServerCertificate:
    """A certificate in IAM for a host name, with an intermediate authority as its chain."""

    def __init__(self, iam: Any, host: str) -> None:
        root_key, issuer_key, key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(3))
        self.root, self.name = pem(certificate(f"root of {host}", root_key)).decode(), name("certificate")
        self.arn = iam.upload_server_certificate(
            ServerCertificateName=self.name,
            CertificateBody=pem(certificate(host, key, "issuer", issuer_key)).decode(),
            CertificateChain=pem(certificate("issuer", issuer_key, f"root of {host}", root_key)).decode(),
            PrivateKey=private_pem(key).decode(),
        )["ServerCertificateMetadata"]["Arn"]
        self.members = {"Certificates": [{"CertificateArn": self.arn}]}

    def client_context(self) -> ssl.SSLContext:
        """It trusts only this certificate, for any host."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.load_verify_locations(cadata=self.root)
        return context


class Listener:
    def __init__(self, balancer: "Balancer", port: int, action: dict[str, Any], served: ServerCertificate | None = None) -> None:
        self.elb, self.address, self.port, self.priority = balancer.elb, balancer.address, port, 0
        members = {"LoadBalancerArn": balancer.arn, "Protocol": "HTTP", "Port": port, "DefaultActions": [action]}
        self.tls = served.client_context() if served else None
        if served:
            members |= {"Protocol": "HTTPS", **served.members}
        self.arn = self.elb.create_listener(**members)["Listeners"][0]["ListenerArn"]

    def add_rule(self, action: dict[str, Any], *conditions: dict[str, Any]) -> None:
        self.priority += 1
        self.elb.create_rule(ListenerArn=self.arn, Priority=self.priority, Conditions=list(conditions), Actions=[action])

    def connect(self, source: str = "127.0.0.1") -> http.client.HTTPConnection:
        if self.tls:
            return http.client.HTTPSConnection(self.address, self.port, timeout=30, source_address=(source, 0), context=self.tls)
        return http.client.HTTPConnection(self.address, self.port, timeout=30, source_address=(source, 0))

    def get(self, path: str = "/", headers: dict[str, str] | None = None, method: str = "GET", **options: str) -> Response:
        with contextlib.closing(self.connect(**options)) as connection:
            connection.request(method, path, headers=headers or {})
            return Response(connection.getresponse())

    def status(self, path: str = "/", **options: Any) -> int | None:
        """None if the connection fails."""
        try:
            return self.get(path, **options).status
        except (OSError, http.client.HTTPException):
            return None

    def wait_for_status(self, status: int | None, path: str = "/", **options: Any) -> None:
        """Connections go to the nodes in turns, so this waits for all of them."""
        poll(f"status {status} at {path}", lambda: all(self.status(path, **options) == status for _ in range(6)))

    def targets(self, path: str = "/", count: int = 12) -> set[tuple[str, int]]:
        return {self.get(path).target for _ in range(count)}


class Balancer:
    def __init__(self, site: "Site", **members: Any) -> None:
        self.elb, self.group = site.elb, site.vpc.create_group()
        request = {"Name": name("lb"), "Subnets": site.subnets, "SecurityGroups": [self.group], **members}
        description = self.elb.create_load_balancer(**request)["LoadBalancers"][0]
        self.arn, self.address = description["LoadBalancerArn"], description["DNSName"]
        site.lab.defer(self.elb.delete_load_balancer, LoadBalancerArn=self.arn)
        self.next_port = 7100

    def listen(self, action: dict[str, Any], served: ServerCertificate | None = None) -> Listener:
        self.next_port += 1
        return Listener(self, self.next_port, action, served)


class Site:
    """A VPC with a target in each zone, and a load balancer that admits everyone. The targets admit only that."""

    def __init__(self, lab: Lab, elb: Any, zones: str) -> None:
        self.lab, self.elb, self.vpc = lab, elb, Network(lab)
        self.subnets = [self.vpc.create_subnet(number, zone) for number, zone in enumerate(zones, 1)]
        self.target_group = self.vpc.create_group()
        self.instances = [self.run_target(number) for number in range(1, len(zones) + 1)]
        self.addresses = [f"10.20.{number}.100" for number in range(1, len(zones) + 1)]
        # A target group can be deleted only after its load balancer.
        self.groups: list[str] = []
        lab.cleanups.append(self.delete_groups)
        self.balancer = Balancer(self)
        self.vpc.allow(self.balancer.group, {**tcp_rule(1), **ALL_PORTS})
        from_balancer = {"UserIdGroupPairs": [{"GroupId": self.balancer.group}]}
        self.vpc.allow(self.target_group, {**ALL_PORTS, "FromPort": 7000, "ToPort": 7099, **from_balancer})
        for instance in self.instances:
            instance.wait_for_state("running")

    def run_target(self, number: int) -> Instance:
        return self.lab.run_instances(
            SubnetId=self.subnets[number - 1],
            SecurityGroupIds=[self.vpc.ssh_group, self.target_group],
            PrivateIpAddress=f"10.20.{number}.100",
            UserData=USER_DATA,
        )[0]

    def wait_for_servers(self) -> None:
        """A target that is registered earlier can fail one node's first check. It is then healthy before that node uses it."""
        for instance in self.instances:
            instance.sudo(f"until (: </dev/tcp/127.0.0.1/{TLS_PORT}) 2>/dev/null; do sleep 0.1; done")

    def delete_groups(self) -> None:
        for group in self.groups:
            self.elb.delete_target_group(TargetGroupArn=group)

    def create_group(self, instances: list[Instance], port: int = TARGET_PORTS[0], **members: Any) -> str:
        request = {"Name": name("tg"), "Protocol": "HTTP", "Port": port, "VpcId": self.vpc.id, "HealthCheckPath": "/health"}
        group = self.elb.create_target_group(**{**request, **members})["TargetGroups"][0]["TargetGroupArn"]
        self.groups.append(group)
        if instances:
            self.elb.register_targets(TargetGroupArn=group, Targets=[{"Id": instance.id} for instance in instances])
        return group

    def set_attributes(self, group: str, attributes: dict[str, str]) -> None:
        pairs = [{"Key": key, "Value": value} for key, value in attributes.items()]
        self.elb.modify_target_group_attributes(TargetGroupArn=group, Attributes=pairs)

    def health(self, group: str) -> dict[str, dict[str, str]]:
        descriptions = self.elb.describe_target_health(TargetGroupArn=group)["TargetHealthDescriptions"]
        return {description["Target"]["Id"]: description["TargetHealth"] for description in descriptions}

    def wait_for_states(self, group: str, *states: str) -> None:
        poll(f"targets to be {states}", lambda: sorted(one["State"] for one in self.health(group).values()) == sorted(states))

    def serve(self, **members: Any) -> tuple[Listener, str]:
        """Returns a new listener and its group, once all instances are in service."""
        group = self.create_group(self.instances, **members)
        listener = self.balancer.listen(forward(group))
        self.wait_for_states(group, *["healthy"] * len(self.instances))
        listener.wait_for_status(200)
        return listener, group


@contextlib.contextmanager
def steady_load(listener: Listener) -> Iterator[collections.Counter[object]]:
    """Sends requests on persistent and on new connections, and counts their statuses and errors."""
    outcomes: collections.Counter[object] = collections.Counter()
    stopping, lock = threading.Event(), threading.Lock()

    def send(path: str, is_persistent: bool) -> None:
        with contextlib.closing(listener.connect()) as connection:
            while not stopping.wait(0.005):
                outcome: object
                try:
                    connection.request("GET", path)
                    outcome = Response(connection.getresponse()).status
                except (OSError, http.client.HTTPException) as error:
                    outcome = repr(error)
                if outcome != 200 or not is_persistent:
                    connection.close()
                with lock:
                    outcomes[outcome] += 1

    threads = [threading.Thread(target=send, args=client) for client in (("/", True), ("/", False), ("/sleep/0.2", True))]
    for thread in threads:
        thread.start()
    try:
        yield outcomes
    finally:
        stopping.set()
        for thread in threads:
            thread.join()


def greeter(address: str, port: int, source: str = "127.0.0.1") -> str | None:
    """The address of the echo server that a connection reaches, or None if it reaches none."""
    try:
        with socket.create_connection((address, port), 30, (source, 0)) as connection, connection.makefile("rb") as lines:
            return lines.readline().decode().strip() or None
    except OSError:
        return None


class LogBucket:
    """A bucket for access logs. The lab removes it."""

    def __init__(self, lab: Lab, s3: Any) -> None:
        self.s3, self.name = s3, name("logs")
        s3.create_bucket(Bucket=self.name)
        lab.cleanups.append(self.delete)

    def allow(self, principal: dict[str, str], prefix: str = "", **more: Any) -> None:
        resource = f"arn:aws:s3:::{self.name}/{prefix}AWSLogs/*"
        statement = {"Effect": "Allow", "Principal": principal, "Action": "s3:PutObject", "Resource": resource, **more}
        self.s3.put_bucket_policy(Bucket=self.name, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]}))

    def keys(self) -> list[str]:
        return [one["Key"] for one in self.s3.list_objects_v2(Bucket=self.name).get("Contents", [])]

    def entries(self) -> list[list[str]]:
        """The fields of each entry, without their quotes."""
        entries = []
        for key in self.keys():
            if ".log" in key:
                contents = self.s3.get_object(Bucket=self.name, Key=key)["Body"].read()
                lines = (gzip.decompress(contents) if key.endswith(".gz") else contents).decode().splitlines()
                entries += [shlex.split(line) for line in lines]
        return entries

    def wait_for_entry(self, text: str) -> list[str]:
        return poll(f"an entry with {text}", lambda: next((one for one in self.entries() if text in " ".join(one)), None))

    def delete(self) -> None:
        for key in self.keys():
            self.s3.delete_object(Bucket=self.name, Key=key)
        self.s3.delete_bucket(Bucket=self.name)
