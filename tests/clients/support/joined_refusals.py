"""Checks what a region on several machines refuses, on loopback addresses and on the test machines."""

import contextlib
import json
import pathlib
import shutil
import socket
import ssl
import struct
import time

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from joined_region import JoinedRegion
from own_region import wait_for
from region_workload import refusal

FRONT_PORTS = {"control": 7402, "dynamo": 7422}
OPERATOR_PORT = 7405


def invalid_tokens(region: JoinedRegion, kind: str) -> dict[str, str]:
    """Returns tokens by the text that a host logs about each."""
    expired = region.run("region", "token", "create", kind, "--expires-in", "1")
    revoked = region.process("region", "token", "create", kind)
    region.run("region", "token", "revoke", revoked.stderr.split()[-1])
    wait_for("the token expires", lambda: "expired" in region.run("region", "token", "list"))
    prefix, _, ca, secret = (region.folder / "tokens" / kind).read_text().strip().split(".")
    return {
        "isn't one of this region's": f"{prefix}.{kind}.{ca}.{'0' * 64}",
        "another CA": f"{prefix}.{kind}.{'0' * 64}.{secret}",
        "has expired": expired,
        "was revoked": revoked.stdout,
    }


def proxy_header(extension_bytes: int) -> bytes:
    addresses = socket.inet_aton("192.0.2.1") + socket.inet_aton("192.0.2.2") + struct.pack("!HH", 1234, 4566)
    return b"\r\n\r\n\0\r\nQUIT\n\x21\x11" + struct.pack("!H", len(addresses) + extension_bytes) + addresses


def responds(address: tuple[str, int], header: bytes) -> bool:
    with socket.create_connection(address, timeout=20) as connection, contextlib.suppress(ConnectionResetError):
        connection.sendall(header + b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n")
        return connection.recv(4) == b"HTTP"
    return False


def check_forged_headers(region: JoinedRegion) -> None:
    key = Ed25519PrivateKey.generate()
    signed = proxy_header(107) + struct.pack("!BHQ", 0xE0, 104, int(time.time())) + key.public_key().public_bytes_raw()
    fronts = [(host["address"], FRONT_PORTS[host["kind"]]) for host in region.listed() if host["kind"] in FRONT_PORTS]
    assert len(fronts) >= 6
    for front in fronts:
        assert [responds(front, header) for header in (b"", proxy_header(0), signed + key.sign(signed))] == [True, False, False]


def check_operator_certificates(region: JoinedRegion, host_identity: str) -> None:
    """`host_identity` is the file `member.json` of any host."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with context.wrap_socket(socket.create_connection((region.listed()[0]["address"], OPERATOR_PORT), timeout=20)) as connection:
        request = json.dumps({"Change": {"SetFaults": 60}}).encode()
        connection.sendall(struct.pack("!I", len(request)) + request)
        assert b"needs an operator's certificate" in connection.recv(1_000)

    folder, command = region.root / "second", ("--name", "second", "region", "token", "create", "dax")
    region.run("region", "operator", "add", "second", folder)
    assert region.run(*command).startswith("bw1.dax.")
    assert "no token" in refusal(region, *command[:4], "revoke", "unknown")
    region.run("region", "operator", "revoke", "second")
    assert "revoked" in refusal(region, *command)
    (folder / "certificate.json").write_text(json.dumps(json.loads(host_identity)["certificate"]))
    assert "doesn't permit" in refusal(region, *command)
    (folder / "certificate.json").unlink()
    assert "needs an operator's certificate" in refusal(region, *command)
    shutil.rmtree(folder)

    def outcomes() -> set[tuple[str, str | None]]:
        lookup = [{"AttributeKey": "Username", "AttributeValue": "second"}]
        events = region.client("cloudtrail").lookup_events(LookupAttributes=lookup)["Events"]
        return {(event["EventName"], json.loads(event["CloudTrailEvent"]).get("errorCode")) for event in events}

    expected = {("CreateToken", None), ("CreateToken", "AccessDenied"), ("RevokeToken", "AccessDenied")}
    wait_for("CloudTrail has the events", lambda: len(outcomes()) >= len(expected))
    assert outcomes() == expected, outcomes()


def check_arguments(region: JoinedRegion) -> None:
    arguments = b""
    for path in pathlib.Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            arguments += path.read_bytes()
    secrets = [path.read_bytes().strip()[-64:] for path in (region.folder / "tokens").iterdir()]
    secrets += [b"PRIVATE KEY-----", region.session().get_credentials().secret_key.encode()]
    has_secret = any(secret in arguments for secret in secrets)
    assert b"host-agent\0join" in arguments and not has_secret
