"""Measures Elastic Beanstalk: the time from CreateEnvironment to the first response, deployments to two instances, and the
request rate through a load balancer beside that of a plain HAProxy. Prints the figures and writes them to a file."""

import argparse
import contextlib
import functools
import json
import os
import pathlib
import re
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import Any

import boto3

sys.path.insert(0, str(pathlib.Path(__file__).parents[1] / "clients/support"))
from beanstalk_lab import COMMAND, HTTP_PORTS, TWO_INSTANCES, BeanstalkLab, Environment, Options, get, python_files
from ec2_lab import poll

# Each zone has one instance and one node of the load balancer.
ZONES = 2
POLICIES: dict[str, Options] = {
    "all_at_once": {COMMAND: {"DeploymentPolicy": "AllAtOnce"}},
    "rolling": {COMMAND: {"DeploymentPolicy": "Rolling", "BatchSizeType": "Fixed", "BatchSize": 1}},
}
HAPROXY_ADDRESS, NGINX_ADDRESSES, PORT = "127.99.0.10", ("127.99.0.11", "127.99.0.12"), 18080
PATH = "/fixed"
# The instances' nginx and the machine's both serve this. It involves no application, file or log.
LOCATION = f"location = {PATH} {{ access_log off; return 200 '{'x' * 1000}'; }}\n"
TEMPORARY_PATHS = " ".join(f"{kind}_temp_path .;" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
HAPROXY_CONFIG = f"""\
global
  nbthread {ZONES}
  maxconn 2000
listen plain
  mode http
  bind {HAPROXY_ADDRESS}:{PORT}
  balance roundrobin
  option forwardfor
  http-reuse always
  timeout connect 5s
  timeout client 60s
  timeout server 60s
""" + "".join(f"  server {address} {address}:{PORT}\n" for address in NGINX_ADDRESSES)


def nginx_config(address: str) -> str:
    """An instance of the default type has two workers too."""
    server = f"server {{ listen {address}:{PORT}; keepalive_requests 1000000; {LOCATION} }}"
    return f"daemon off; pid {address}.pid; worker_processes 2; events {{}} http {{ access_log off; {TEMPORARY_PATHS} {server} }}"


def is_listening(address: str, port: int) -> bool:
    with socket.socket() as connection:
        return connection.connect_ex((address, port)) == 0


@contextlib.contextmanager
def server(address: str, program: str, *arguments: str) -> Iterator[None]:
    executable = shutil.which(program, path=f"{os.environ['PATH']}:/usr/sbin")
    assert executable, f"{program} is not installed"
    assert not is_listening(address, PORT), f"{address}:{PORT} is in use"
    with subprocess.Popen([executable, *arguments]) as process:
        try:
            poll(f"{program} to listen", lambda: is_listening(address, PORT), 10)
            yield
        finally:
            process.terminate()


@contextlib.contextmanager
def plain_haproxy() -> Iterator[None]:
    with tempfile.TemporaryDirectory() as folder, contextlib.ExitStack() as servers:
        for address in NGINX_ADDRESSES:
            config = pathlib.Path(folder, f"{address}.conf")
            config.write_text(nginx_config(address))
            servers.enter_context(server(address, "nginx", "-p", folder, "-e", "stderr", "-c", str(config)))
        config = pathlib.Path(folder, "haproxy.cfg")
        config.write_text(HAPROXY_CONFIG)
        servers.enter_context(server(HAPROXY_ADDRESS, "haproxy", "-db", "-f", str(config)))
        yield


def files(version: str) -> dict[str, str]:
    return python_files(version) | {".platform/nginx/conf.d/elasticbeanstalk/fixed.conf": LOCATION}


def summary(times_s: list[float]) -> dict[str, float]:
    return {"median_s": round(statistics.median(times_s), 2), "max_s": round(max(times_s), 2)}


def launch(lab: BeanstalkLab, options: Options) -> tuple[Environment, float, float]:
    """Returns the environment, and the seconds until its application responded and until it was Ready."""

    def has_responded() -> bool:
        status, body = get(address)
        assert status == 200 or not (errors := environment.events(Severity="ERROR")), errors
        return status == 200 and json.loads(body)["version"] == "first"

    started = time.monotonic()
    environment = lab.begin_creation(files("first"), options)
    address = environment.address
    poll("the first response", has_responded)
    responded = time.monotonic()
    assert environment.wait(environment.creation) == []
    return environment, responded - started, time.monotonic() - started


def deploy(environment: Environment, version: str) -> float:
    label = environment.lab.version(files(version))
    started = time.monotonic()
    assert environment.update(VersionLabel=label) == []
    elapsed = time.monotonic() - started
    assert [instance["Deployment"]["VersionLabel"] for instance in environment.instances()] == [label] * ZONES
    assert environment.response()["version"] == version
    return elapsed


def deployment_times(environment: Environment, count: int) -> dict[str, Any]:
    figures = {}
    for policy, options in POLICIES.items():
        assert environment.update(options) == []
        figures[policy] = summary([deploy(environment, f"{policy}-{number}") for number in range(count)])
    return figures


def keep_requests_in_their_zone(environment: Environment) -> None:
    balancing = environment.lab.client_of("elbv2")
    [group] = balancing.describe_target_groups(LoadBalancerArn=environment.resources()["LoadBalancers"][0]["Name"])[
        "TargetGroups"
    ]
    attribute = {"Key": "load_balancing.cross_zone.enabled", "Value": "false"}
    balancing.modify_target_group_attributes(TargetGroupArn=group["TargetGroupArn"], Attributes=[attribute])


def balancer_url(environment: Environment) -> str:
    environment.wait_for_health("Ok")
    name = environment.describe()["EndpointURL"]
    return f"http://{name}:{next(port for port in HTTP_PORTS if is_listening(name, port))}{PATH}"


def request_rate(url: str, connections: int, seconds: int) -> float:
    command = ["wrk", "--threads", "1", "--connections", str(connections), "--duration", str(seconds), url]
    output = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    rate = re.search(r"Requests/sec: +([\d.]+)", output)
    assert rate and "Non-2xx" not in output and "Socket errors" not in output, output
    return float(rate[1])


def request_rates(balancers: dict[str, str], options: argparse.Namespace) -> dict[str, Any]:
    """All take turns. The first round warms up, and doesn't count."""
    urls = {
        "haproxy": f"http://{HAPROXY_ADDRESS}:{PORT}{PATH}",
        **balancers,
        "nginx": f"http://{NGINX_ADDRESSES[0]}:{PORT}{PATH}",
    }
    with plain_haproxy():
        rounds = [
            {name: request_rate(url, options.connections, options.seconds) for name, url in urls.items()}
            for _ in range(options.rounds + 1)
        ][1:]
    return {
        name: {
            "requests_per_s": round(statistics.median(rates[name] for rates in rounds)),
            "ratio": round(statistics.median(rates[name] / rates["haproxy"] for rates in rounds), 2),
        }
        for name in urls
    }


def measure(lab: BeanstalkLab, options: argparse.Namespace) -> dict[str, Any]:
    defaults = lab.client_of("ec2").describe_subnets(Filters=[{"Name": "default-for-az", "Values": ["true"]}])["Subnets"]
    subnets = ",".join(subnet["SubnetId"] for subnet in defaults[:ZONES])
    settings = TWO_INSTANCES | {"aws:ec2:vpc": {"VPCId": defaults[0]["VpcId"], "Subnets": subnets, "ELBSubnets": subnets}}
    # This one copies the platform's image to the zones, so its time doesn't count.
    zonal = lab.create(files("first"), settings)
    keep_requests_in_their_zone(zonal)
    responded, ready = [], []
    for number in range(options.launches):
        environment, responded_s, ready_s = launch(lab, settings)
        responded.append(responded_s)
        ready.append(ready_s)
        if number < options.launches - 1:
            environment.terminate()
    balancers = {"balancer": balancer_url(environment), "balancer_without_cross_zone": balancer_url(zonal)}
    return {
        "launch": {"first_response": summary(responded), "ready": summary(ready)},
        "requests": request_rates(balancers, options),
        "deployment": deployment_times(environment, options.deployments),
    }


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("file", type=pathlib.Path)
    for flag, default in (("--launches", 3), ("--deployments", 3), ("--rounds", 7), ("--seconds", 2), ("--connections", 32)):
        parser.add_argument(flag, type=positive, default=default)
    arguments = parser.parse_args()
    session = boto3.Session(profile_name=os.environ["AWS_PROFILE"])
    with contextlib.closing(BeanstalkLab(functools.cache(session.client))) as own_lab:
        text = json.dumps(measure(own_lab, arguments), indent=1)
        print(text)
        arguments.file.write_text(text + "\n")
