"""Hosted zones and health checks that are removed afterwards, queries to the edge, and servers for health checks."""

import contextlib
import http.server
import socket
import ssl
import struct
import threading
import urllib.parse
from collections.abc import Iterator
from typing import Any

from calls import outcome, until
from ec2_lab import TIMEOUT_S
from identities import name

Json = dict[str, Any]

NO_SUCH_NAME, REFUSED = 3, 5
PRIMARY = {"SetIdentifier": "primary", "Failover": "PRIMARY"}
SECONDARY = {"SetIdentifier": "secondary", "Failover": "SECONDARY"}


def addresses(endpoint_url: str, domain_name: str) -> list[str] | int:
    """Queries the edge. Returns the sorted addresses, or the error code."""
    endpoint = urllib.parse.urlsplit(endpoint_url)
    question = b"".join(bytes([len(label)]) + label.encode() for label in [*domain_name.split("."), ""]) + b"\0\1\0\1"
    with socket.socket(type=socket.SOCK_DGRAM) as client:
        client.settimeout(30)
        client.sendto(b"\0\7\1\0\0\1" + bytes(6) + question, (endpoint.hostname, endpoint.port))
        response = client.recv(512)
    found, rest = [], response[12 + len(question) :]
    for _ in range(response[7]):
        rest = rest[2:] if rest[0] == 0xC0 else rest[rest.index(0) + 1 :]
        record_type, length = struct.unpack("!H6xH", rest[:10])
        if record_type == 1:
            found.append(socket.inet_ntoa(rest[10:14]))
        rest = rest[10 + length :]
    return response[3] & 15 or sorted(found)


class Zone:
    def __init__(self, client: Any, domain: str, **members: Any) -> None:
        self.client, self.domain = client, domain
        self.created = client.create_hosted_zone(Name=domain, CallerReference=name("zone"), **members)
        self.id = self.created["HostedZone"]["Id"]

    def record(self, label: str, record_type: str, *values: str, **members: Any) -> Json:
        """An empty label is the apex."""
        data = {"TTL": 1, "ResourceRecords": [{"Value": value} for value in values]} if values else {}
        return {"Name": f"{label}.{self.domain}.".lstrip("."), "Type": record_type, **data, **members}

    def alias(self, label: str, target: str, zone_id: str | None = None, **members: Any) -> Json:
        alias = {"HostedZoneId": zone_id or self.id.split("/")[-1], "DNSName": target, "EvaluateTargetHealth": True}
        return self.record(label, "A", AliasTarget=alias, **members)

    def change(self, *changes: tuple[str, Json]) -> Any:
        batch = {"Changes": [{"Action": action, "ResourceRecordSet": one} for action, one in changes]}
        return self.client.change_resource_record_sets(HostedZoneId=self.id, ChangeBatch=batch)["ChangeInfo"]

    def create(self, *sets: Json) -> Any:
        return self.change(*(("CREATE", one) for one in sets))

    def sets(self, page_size: int = 300) -> list[Json]:
        paginator = self.client.get_paginator("list_resource_record_sets")
        pages = paginator.paginate(HostedZoneId=self.id, PaginationConfig={"PageSize": page_size})
        return [one for page in pages for one in page["ResourceRecordSets"]]

    def resolve(self, label: str) -> list[str] | int:
        return addresses(self.client.meta.endpoint_url, f"{label}.{self.domain}".lstrip("."))

    def wait_for(self, label: str, expected: list[str] | int) -> None:
        until(lambda: self.resolve(label), lambda found: found == expected, TIMEOUT_S)

    def remove(self) -> None:
        if outcome(self.client.get_hosted_zone, Id=self.id) == "OK":
            own = [("DELETE", one) for one in self.sets() if one["Type"] not in ("NS", "SOA")]
            if own:
                self.change(*own)
            self.client.delete_hosted_zone(Id=self.id)


class Route53:
    def __init__(self, client: Any) -> None:
        self.client = client
        self.zones: list[Zone] = []
        self.check_ids: list[str] = []

    def zone(self, domain: str | None = None, vpc_id: str | None = None) -> Zone:
        members = {"VPC": {"VPCId": vpc_id, "VPCRegion": "us-east-1"}} if vpc_id else {}
        self.zones.append(Zone(self.client, domain or f"{name('zone')}.test", **members))
        return self.zones[-1]

    def check(self, check_type: str, **config: Any) -> str:
        """An endpoint is probed as often, and fails as soon, as AWS allows."""
        fast = {"RequestInterval": 10, "FailureThreshold": 1} if "Port" in config else {}
        created = self.client.create_health_check(
            CallerReference=name("check"), HealthCheckConfig={"Type": check_type, **fast, **config})
        self.check_ids.append(created["HealthCheck"]["Id"])
        return self.check_ids[-1]

    def wait_for_status(self, check_id: str, text: str) -> None:
        def read() -> str:
            observations = self.client.get_health_check_status(HealthCheckId=check_id)["HealthCheckObservations"]
            return "".join(one["StatusReport"]["Status"] for one in observations)

        until(read, lambda status: text in status, TIMEOUT_S)

    def close(self) -> None:
        for zone in self.zones:
            zone.remove()
        for check_id in reversed(self.check_ids):
            outcome(self.client.delete_health_check, HealthCheckId=check_id)


@contextlib.contextmanager
def web_server(address: str = "127.0.0.1", tls: ssl.SSLContext | None = None) -> Iterator[tuple[int, list[str]]]:
    """Yields its port, and the host and path of each request. `/STATUS/TEXT` responds with that status and text."""
    requests: list[str] = []

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            requests.append(self.headers["Host"] + self.path)
            _, status, text = self.path.split("/")
            self.send_response(int(status))
            self.end_headers()
            self.wfile.write(text.encode())

        def log_message(self, *_: Any) -> None:
            pass

    with http.server.ThreadingHTTPServer((address, 0), Handler) as server:
        if tls:
            server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield server.server_port, requests
        finally:
            server.shutdown()
