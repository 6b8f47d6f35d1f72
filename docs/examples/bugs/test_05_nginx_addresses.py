"""Bug 5: nginx gives 504 after a load balancer's addresses have changed. The program is nginx.conf."""

import contextlib
import http.client
import pathlib
import shutil
import socket
import subprocess
import tempfile
import urllib.parse
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor, wait

import pytest
from breakwater import Account, BreakwaterError, wait_for

pytestmark = pytest.mark.skipif(not shutil.which("nginx"), reason="needs nginx on the PATH")

PORT = 8005
CONFIGURATION = pathlib.Path(__file__).with_name("nginx.conf").read_text()


@pytest.fixture(scope="module", autouse=True)
def balancer(module_account: Account) -> None:
    ec2, elb = module_account.client("ec2"), module_account.client("elbv2")
    subnets = [subnet["SubnetId"] for subnet in ec2.describe_subnets()["Subnets"][:2]]
    group = ec2.create_security_group(GroupName="web", Description="web")["GroupId"]
    ec2.authorize_security_group_ingress(GroupId=group, IpProtocol="tcp", FromPort=PORT, ToPort=PORT, CidrIp="0.0.0.0/0")
    arn = elb.create_load_balancer(Name="web", Subnets=subnets, SecurityGroups=[group])["LoadBalancers"][0]["LoadBalancerArn"]
    action = {"Type": "fixed-response", "FixedResponseConfig": {"StatusCode": "200"}}
    elb.create_listener(LoadBalancerArn=arn, Protocol="HTTP", Port=PORT, DefaultActions=[action])
    elb.get_waiter("load_balancer_available").wait(Names=["web"], WaiterConfig={"Delay": 1, "MaxAttempts": 180})


class Nginx:
    def __init__(self, folder: pathlib.Path) -> None:
        self.socket = folder / "socket"
        self.log = folder / "error.log"

    def status(self) -> int:
        with contextlib.closing(http.client.HTTPConnection("nginx")) as connection:
            connection.sock = socket.socket(socket.AF_UNIX)
            connection.sock.settimeout(60)
            connection.sock.connect(str(self.socket))
            connection.request("GET", "/")
            return connection.getresponse().status


@contextlib.contextmanager
def running_nginx(account: Account, settings: str) -> Iterator[Nginx]:
    name = account.client("elbv2").describe_load_balancers(Names=["web"])["LoadBalancers"][0]["DNSName"]
    with tempfile.TemporaryDirectory() as folder:
        nginx = Nginx(pathlib.Path(folder))
        # The region answers DNS queries at the address and port of its endpoint.
        resolver = urllib.parse.urlsplit(account.region.endpoint).netloc
        other = "# correct" if settings == "flawed" else "# flawed"
        text = "\n".join(line for line in CONFIGURATION.splitlines() if not line.endswith(other))
        text = text.replace("BALANCER", f"{name}:{PORT}").replace("RESOLVER", resolver)
        pathlib.Path(folder, "nginx.conf").write_text(text.replace("SOCKET", str(nginx.socket)))
        with subprocess.Popen(account.with_names(["nginx", "-p", folder, "-c", "nginx.conf", "-e", nginx.log])) as process:
            try:
                wait_for(nginx.status, lambda status: status == 200, what="nginx to serve")
                yield nginx
            finally:
                process.terminate()


def test_flawed_passes_with_the_mode_off(module_account: Account) -> None:
    with running_nginx(module_account, "flawed") as nginx:
        with pytest.raises(BreakwaterError, match="is constant"):
            module_account.faults.replace_addresses("web")
        assert nginx.status() == 200


def test_flawed_gets_504_with_the_mode_on(module_account: Account, scale: float) -> None:
    with module_account.rehearsal("default", "names", scale=scale), running_nginx(module_account, "flawed") as nginx:
        module_account.faults.replace_addresses("web")
        wait_for(nginx.status, lambda status: status == 504)
        assert "timed out) while connecting to upstream" in nginx.log.read_text()


def test_correct_passes_with_the_mode_on(module_account: Account, scale: float) -> None:
    with module_account.rehearsal("default", "names", scale=scale), running_nginx(module_account, "correct") as nginx:
        with ThreadPoolExecutor() as pool:
            replacement = pool.submit(module_account.faults.replace_addresses, "web")
            while wait([replacement], timeout=0.1).not_done:
                assert nginx.status() == 200
        replacement.result()
        assert [nginx.status() for _ in range(10)] == [200] * 10
