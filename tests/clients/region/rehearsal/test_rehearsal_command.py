"""`breakwater rehearse`: its reports, its exit codes, what it restores, and the example of docs/guides/rehearse.md."""

import contextlib
import html.parser
import os
import re
import signal
import subprocess
import sys
import threading
import time
import xml.etree.ElementTree as ElementTree
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
import redis
from botocore.config import Config
from own_region import BREAKWATER, HERE, wait_for
from redis.backoff import NoBackoff
from redis.retry import Retry

pytestmark = pytest.mark.uses("dynamodb", "ec2", "ec2-autoscaling", "elasticache", "elasticloadbalancing", "rds", "ssm")

SCALE = float(os.environ.get("BREAKWATER_SCALE", "1"))
MARKUP = b'<script>alert("&")</script>]]>'
SECRETS = ("login-word", "query-word", "header-word")
PATIENTLY = {"WaiterConfig": {"Delay": 1, "MaxAttempts": 300}}
ORDERS = HERE / "docs/examples/orders.yaml"
TABLE = {
    "TableName": "orders",
    "BillingMode": "PAY_PER_REQUEST",
    "AttributeDefinitions": [{"AttributeName": "id", "AttributeType": "S"}],
    "KeySchema": [{"AttributeName": "id", "KeyType": "HASH"}],
}


@contextlib.contextmanager
def serving(work):
    """Yields the address of a server that calls `work`. Its errors repeat the request, between markup and invalid bytes."""

    class Handler(BaseHTTPRequestHandler):
        def do_PUT(self):
            try:
                work(self.path)
                status, body = 200, b""
            except Exception as error:
                status, body = 500, MARKUP + b"\x1b[2J\0\xff " + f"{self.path} {self.headers['X-Token']} {error!r}".encode()
            self.send_response(status)
            self.send_header("Content-Length", len(body))
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_PUT

        def log_message(self, *_):
            pass

    with ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            server.shutdown()


@contextlib.contextmanager
def rehearsing(account, folder, *arguments):
    command = [BREAKWATER, "rehearse", "--output", folder, *arguments]
    with subprocess.Popen(command, env=account.environment(), stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.terminate()


def rehearse(account, folder, *arguments):
    """Returns the exit code and the output."""
    with rehearsing(account, folder, *arguments) as process:
        output, _ = process.communicate(timeout=3600)
    print(output)
    return process.returncode, output


def results(folder):
    """The element that has each scenario's result, by the scenario's name."""
    return {case.get("name"): case[0] for case in ElementTree.parse(folder / "junit.xml").iter("testcase")}


def tagged(folder, tag):
    return [name for name, result in results(folder).items() if result.tag == tag]


def one_line(text):
    return " ".join(text.split())


def mode_of(account):
    return account.region.client.call("GetRehearsal", Account=account.id).get("Rehearsal")


class Page(html.parser.HTMLParser):
    def __init__(self, path):
        super().__init__()
        self.tags, self.text = set(), ""
        self.feed(path.read_text())

    def handle_starttag(self, tag, attributes):
        self.tags.add(tag)

    def handle_data(self, data):
        self.text += data


@pytest.mark.smoke("breakwater rehearse")
def test_an_exceeded_limit_is_reported_as_text_in_all_three_reports(rehearsal_account, tmp_path):
    dynamodb = rehearsal_account.client("dynamodb", config=Config(retries={"total_max_attempts": 1}))
    dynamodb.create_table(**TABLE)
    dynamodb.get_waiter("table_exists").wait(TableName="orders", **PATIENTLY)
    (tmp_path / "headers").write_text("X-Token: Bearer header-word\n")
    with serving(lambda path: dynamodb.put_item(TableName="orders", Item={"id": {"S": path}})) as address:
        url = f"http://ann:login-word@{address}/<img src=x>/{{key}}?token=query-word"
        load = ["--url", url, "--method", "PUT", "--header", f"@{tmp_path}/headers"]
        options = ["--only=api-outage", "--scale=0.1", "--seed=7", "--max-errors=0"]
        code, output = rehearse(rehearsal_account, tmp_path, *load, *options)
    assert code == 1 and "--scale 0.1 --seed 7" in output
    assert tagged(tmp_path, "failure") == ["api-outage"] and not tagged(tmp_path, "error")
    failure = results(tmp_path)["api-outage"]
    assert "--max-errors" in failure.get("message")
    page = Page(tmp_path / "report.html")
    assert "svg" in page.tags and not page.tags & {"script", "img", "link"}
    assert f"PUT http://{address}/<img src=x>/{{key}}?token=***" in page.text
    for text in (output, (tmp_path / "report.txt").read_text(), failure.text, page.text):
        assert MARKUP.decode() + r"\u{1b}[2J\u{0}\xff" in text and "Requests depend on AWS's APIs" in text
    written = output + "".join((tmp_path / name).read_text() for name in ("report.txt", "junit.xml", "report.html"))
    assert [secret for secret in SECRETS if secret in written] == []
    assert dynamodb.scan(TableName="orders")["Count"] > 1
    assert mode_of(rehearsal_account) is None and rehearsal_account.region.client.list_faults(rehearsal_account.id) == []

    code, listing = rehearse(rehearsal_account, tmp_path, "--list")
    assert code == 0 and re.findall(r"^(\S+) +runs", listing, re.MULTILINE) == ["steady", "api-outage", "throttling"]
    assert "no available Multi-AZ database" in listing


def test_an_interrupt_ends_the_fault_and_restores_the_mode(rehearsal_account, tmp_path):
    def faults():
        return rehearsal_account.region.client.list_faults(rehearsal_account.id)

    options = ["--only=api-outage", "--duration=600", "--rate=5", "--seed=4"]
    check = ["--", "sh", "-c", 'test -n "$AWS_ENDPOINT_URL" && test -n "$BREAKWATER_KEY"']
    with rehearsal_account.rehearsal("pages", scale=0.5, seed=3):
        with rehearsing(rehearsal_account, tmp_path, *options, *check) as process:
            wait_for("the fault", lambda: faults() or process.poll() is not None)
            [fault] = faults()
            assert fault.end_time and "rds-outage" in mode_of(rehearsal_account)["Behaviours"]
            process.send_signal(signal.SIGINT)
            assert process.wait(timeout=300) == 130
        mode = mode_of(rehearsal_account)
        assert (faults(), mode["Behaviours"], mode["Scale"], mode["Seed"]) == ([], ["pages"], 0.5, 3)
    assert "interrupted" in results(tmp_path)["api-outage"].get("message")


@pytest.mark.long
def test_an_application_that_fails_without_a_fault_is_not_rehearsed(rehearsal_account, tmp_path):
    code, output = rehearse(rehearsal_account, tmp_path, "--", sys.executable, "-c", "raise SystemExit('no such table')")
    assert code == 2 and "exit code 1: no such table" in one_line(output)
    assert tagged(tmp_path, "error") == ["steady", "api-outage"] and mode_of(rehearsal_account) is None


@pytest.mark.long
@pytest.mark.parametrize("restarts", [False, True])
def test_a_client_that_ignores_readonly_never_recovers_and_needs_a_restart(rehearsal_account, tmp_path, restarts):
    elasticache = rehearsal_account.client("elasticache")
    elasticache.create_replication_group(
        ReplicationGroupId="pages", ReplicationGroupDescription="pages", CacheNodeType="cache.t3.micro", NumCacheClusters=2,
        AutomaticFailoverEnabled=True,
    )
    elasticache.get_waiter("replication_group_available").wait(ReplicationGroupId="pages", **PATIENTLY)
    endpoint = elasticache.describe_replication_groups()["ReplicationGroups"][0]["NodeGroups"][0]["PrimaryEndpoint"]
    # A larger pool could hide the connection to the old primary behind a newer one.
    pool = redis.BlockingConnectionPool(
        max_connections=1, timeout=3, host=endpoint["Address"], port=endpoint["Port"], socket_timeout=3, socket_connect_timeout=3,
        retry=Retry(NoBackoff(), 0),
    )
    client = redis.Redis(connection_pool=pool)
    restarted = tmp_path / "restarted"

    def work(path):
        with contextlib.suppress(FileNotFoundError):
            restarted.unlink()
            pool.disconnect()
        client.set(path, time.time())

    options = ["--only=cache-failover,cache-loss", f"--scale={SCALE}", "--max-recovery=20"]
    with serving(work) as address:
        restart = ["--restart", f"touch {restarted}"] if restarts else []
        code, _ = rehearse(rehearsal_account, tmp_path, "--url", f"http://{address}/", *options, *restart)
    failover, loss = (results(tmp_path)[name] for name in ("cache-failover", "cache-loss"))
    assert code == 1 and "no recovery" in failover.get("message") and "READONLY: writes go to a replica" in failover.text
    if restarts:
        assert loss.tag == "system-out" and "Requests depend on the cache" in loss.text
        assert "--restart was run" in one_line(loss.text)
    else:
        assert loss.tag == "error" and "still down" in loss.get("message")


@pytest.mark.long
def test_the_scenarios_of_names_tables_and_single_databases_run(rehearsal_account, tmp_path):
    ec2, elb, rds = map(rehearsal_account.client, ("ec2", "elbv2", "rds"))
    with rehearsal_account.rehearsal("names", scale=0.1):
        rehearsal_account.client("dynamodb").create_table(**TABLE)
        rds.create_db_instance(
            DBInstanceIdentifier="single", Engine="postgres", DBInstanceClass="db.t3.micro", AllocatedStorage=20,
            MasterUsername="app", ManageMasterUserPassword=True,
        )
        subnets = [subnet["SubnetId"] for subnet in ec2.describe_subnets()["Subnets"][:2]]
        group = ec2.create_security_group(GroupName="web", Description="web")["GroupId"]
        ec2.authorize_security_group_ingress(GroupId=group, IpProtocol="tcp", FromPort=8080, ToPort=8080, CidrIp="0.0.0.0/0")
        [balancer] = elb.create_load_balancer(Name="web", Subnets=subnets, SecurityGroups=[group])["LoadBalancers"]
        action = {"Type": "fixed-response", "FixedResponseConfig": {"StatusCode": "200"}}
        elb.create_listener(LoadBalancerArn=balancer["LoadBalancerArn"], Protocol="HTTP", Port=8080, DefaultActions=[action])
        elb.get_waiter("load_balancer_available").wait(**PATIENTLY)
        rds.get_waiter("db_instance_available").wait(**PATIENTLY)
        scenarios = ["database-reboot", "service-names", "throttling", "balancer-addresses"]
        url = f"http://{balancer['DNSName']}:8080/"
        command = [BREAKWATER, "rehearse", "--output", tmp_path, "--url", url, "--only", ",".join(scenarios)]
        subprocess.run(rehearsal_account.with_names(command), env=rehearsal_account.environment(), timeout=1800, check=True)
    assert tagged(tmp_path, "system-out") == scenarios
    assert float(re.search(r"outage: ([\d.]+) s", results(tmp_path)["balancer-addresses"].text)[1]) >= 8


def deploy_orders(account, client, template=ORDERS):
    url = account.deploy(template, {"Client": client}, name="orders")["Url"]
    elb = account.client("elbv2")
    group = elb.describe_target_groups()["TargetGroups"][0]["TargetGroupArn"]
    elb.get_waiter("target_in_service").wait(TargetGroupArn=group, **PATIENTLY)
    return ["--url", url + "/orders/{key}", "--method", "PUT", f"--scale={SCALE}"]


@pytest.mark.long
def test_the_service_without_timeouts_fails_by_silence(rehearsal_account, tmp_path):
    load = deploy_orders(rehearsal_account, "fragile")
    code, _ = rehearse(rehearsal_account, tmp_path, *load, "--only=steady,database-failover")
    assert code == 1 and tagged(tmp_path, "failure") == ["database-failover"] and tagged(tmp_path, "system-out") == ["steady"]
    text = one_line(results(tmp_path)["database-failover"].text)
    outage = re.search(r"Silence: no TCP timeouts\. The outage lasted ([\d.]+) s", text)
    assert outage and float(outage[1]) >= 60 * SCALE - 0.5
    if 60 * SCALE > 20:
        assert "The outage is longer than the retries" in text


@pytest.mark.long
def test_targets_whose_pools_have_gone_silent_are_rebooted_for_the_next_scenario(rehearsal_account, tmp_path):
    template = tmp_path / "orders.yaml"
    template.write_text(ORDERS.read_text().replace("Semaphore(10)", "Semaphore(1)"))
    load = deploy_orders(rehearsal_account, "fragile", template)
    code, _ = rehearse(rehearsal_account, tmp_path, *load, "--only=database-failover,api-outage", "--max-recovery=20")
    failover, next_scenario = (results(tmp_path)[name] for name in ("database-failover", "api-outage"))
    assert code == 1 and "no recovery" in failover.get("message") and "Silence" in failover.text
    assert next_scenario.tag == "system-out" and "rebooted" in next_scenario.text


@pytest.mark.long
def test_the_service_with_timeouts_and_retries_passes(rehearsal_account, tmp_path):
    code, _ = rehearse(rehearsal_account, tmp_path, *deploy_orders(rehearsal_account, "robust"))
    # `database-loss` is skipped if another test's database shares the host.
    passed = " ".join(name for name in tagged(tmp_path, "system-out") if name != "database-loss")
    assert (code, passed) == (0, "steady database-failover instance-loss slow-zone api-outage zone-power secret-rotation")
