"""The commands of an operator: faults by role, accounts created at once, stored settings, and an upgrade that fails."""

import concurrent.futures
import configparser
import os
import stat
import subprocess
import tomllib

import pytest
from own_region import BREAKWATER, OwnRegion, create, retried, wait_for
from subscribers import MailServer

pytestmark = pytest.mark.uses("sns")


@pytest.fixture(scope="module")
def region():
    region = OwnRegion()
    try:
        region.up()
        yield region
    finally:
        region.remove()


def attempt(region, *words, standard_input=""):
    environment = {
        **os.environ, "BREAKWATER_NAME": region.name, "BREAKWATER_ROOT": str(region.root),
        "AWS_CONFIG_FILE": str(region.directory / "config"), "AWS_SHARED_CREDENTIALS_FILE": str(region.directory / "credentials"),
    }
    return subprocess.run(
        [BREAKWATER, *words], env=environment, input=standard_input, capture_output=True, text=True, timeout=180, check=False)


def config_file(region, host):
    return region.root / region.name / "hosts" / host / "node.toml"


def config(region, host):
    return tomllib.loads(config_file(region, host).read_text())


@pytest.mark.parametrize(("fault", "undo", "role", "group"), [
    ("pause", "resume", "dynamodb-leader:paused", "table paused"),
    ("cut", "heal", "dynamodb-leader:cut", "table cut"),
    ("kill", "start", "meta-leader", "meta"),
    ("stop", "start", "meta-leader", "meta"),
])
def test_a_fault_by_role_is_undone_on_the_host_that_had_the_role(region, fault, undo, role, group):
    region.up()
    client, table = region.dynamodb(), role.partition(":")[2]
    if table:
        retried(lambda: create(client, table))

    def leader():
        if table:
            # A resting partition elects a leader only when it is used.
            retried(lambda: client.put_item(TableName=table, Item={"pk": {"S": "a"}}))
        return next((found["leader"] for name, found in region.groups().items() if name.startswith(group)), None)

    wait_for("a leader", leader)
    host = region.run("chaos", fault, role).split()[-1]
    try:
        wait_for("another leader", lambda: leader() not in (None, host))
        assert region.run("chaos", undo, role) == f"{undo} {host}\n"
        wait_for("the host is back", lambda: (status := region.status()[host])["ready"] and not status["condition"])
        again = attempt(region, "chaos", undo, role)
        assert again.returncode == 0 and again.stdout.startswith("skipped "), again
    finally:
        by_name = region.run("chaos", undo, host)
    assert by_name.startswith(f"skipped {host}: ")


def test_accounts_that_are_created_at_once_all_get_their_profiles(region):
    region.up()
    # A long file takes a while to rewrite, so that the writers overlap.
    with (region.directory / "config").open("a") as file:
        file.write("[profile other]\n" + f"# {'x' * 200}\n" * 100_000)
    accounts = [f"55556666777{n}" for n in range(8)]
    with concurrent.futures.ThreadPoolExecutor(len(accounts)) as pool:
        list(pool.map(lambda account: region.run("account", "create", account), accounts))
    profiles, credentials = configparser.ConfigParser(), configparser.ConfigParser()
    profiles.read(region.directory / "config")
    credentials.read(region.directory / "credentials")
    for name in [region.name, *(f"{region.name}-{account}" for account in accounts)]:
        assert f"profile {name}" in profiles and name in credentials
    assert "profile other" in profiles
    (region.directory / "config").unlink()


@pytest.fixture
def mail():
    with MailServer.started() as server:
        yield server


def test_a_stored_setting_outlives_its_hosts_until_it_is_unset(region, mail):
    output = region.run("up", "--set", f"smtp=127.0.0.1:{mail.server_address[1]}", "--set", "url=http://region.example",
                        "--set", "cache-node:log=warn", "--set", "drain_ms=4000")
    assert "22 hosts still run with previous settings" in output
    region.chaos("kill", "all")
    region.up()
    sns = region.client("sns")
    topic = retried(lambda: sns.create_topic(Name="mail"))["TopicArn"]
    retried(lambda: sns.subscribe(TopicArn=topic, Protocol="email", Endpoint="ops@example.com"))
    assert b"http://region.example/" in wait_for("a mail", lambda: mail.kept)[0].get_payload(decode=True)
    assert config(region, "edge")["drain_ms"] == 4000
    assert config(region, "cache-node-a1")["log"] == "warn" and "log" not in config(region, "sql-node-a1")

    region.run("up", "--unset", "smtp", "--unset", "url", "--unset", "edge:drain_ms")
    region.chaos("kill", "all")
    region.settings = "drain_ms = 3000"
    try:
        region.up()
    finally:
        region.settings = ""
    control = config(region, "control-node-a1")
    assert "smtp" not in control and control["url"].startswith("http://127.0.0.1:") and control["drain_ms"] == 3000
    assert "drain_ms" not in config(region, "edge") and config(region, "dax-node-a1")["drain_ms"] == 4000


@pytest.mark.parametrize(("assignment", "message"), [
    ("smpt=hunter2", "smpt is not a setting of any node"),
    ("dynamo-node:smtp=hunter2", "smtp is not a setting of dynamo-node"),
    ("contrl-node:smtp=hunter2", "the kinds of nodes are"),
    ("drain_ms=hunter2", "refuses this value of drain_ms"),
    ("data_dir=hunter2", "can't be set"),
    ("pkcs11_token=hunter2", "refuses this combination"),
    ("hunter2", "--set takes KEY=VALUE"),
])
def test_a_wrong_setting_is_refused_before_anything_is_stored(assignment, message):
    region = OwnRegion()
    try:
        refused = attempt(region, "up", "--port-offset", str(region.offset), "--set", "log=warn", "--set", assignment)
        assert refused.returncode == 1 and message in refused.stderr, refused
        assert "hunter2" not in refused.stdout + refused.stderr
        assert not region.root.exists()
    finally:
        region.remove()


def test_a_secret_setting_is_read_from_the_input_and_stored_privately(region):
    secret = "http://user:hunter2@127.0.0.1:9324"
    done = attempt(region, "up", "--set", "sqs=-", standard_input=f"{secret}\n")
    assert done.returncode == 0 and "hunter2" not in done.stdout + done.stderr, done
    region.chaos("restart", "control-node-a1")
    region.up()
    assert config(region, "control-node-a1")["sqs"] == secret
    folder = region.root / region.name
    files = [path for pattern in ("*", "hosts/*/*", "hosts/*/log/*", "hosts/*/run/*") for path in folder.glob(pattern)]
    with_secret = {path for path in files if path.is_file() and b"hunter2" in path.read_bytes()}
    assert with_secret == {folder / "node-settings.toml", config_file(region, "control-node-a1")}
    assert {stat.S_IMODE(path.stat().st_mode) for path in with_secret} == {0o600}


def test_an_upgrade_stops_at_the_first_host_that_does_not_start(region):
    region.down()
    region.up()
    before = region.status()
    # Only a node that starts checks a fault plan.
    region.up("--set", "dynamo-node:faults=nonsense")
    failed = attempt(region, "upgrade")
    assert failed.returncode == 1 and "dynamo-node-a1 doesn't start" in failed.stderr, failed
    assert [name for name, host in region.status().items() if host["pid"] != before[name]["pid"]] == ["dynamo-node-a1"]
    attempt(region, "up", "--unset", "faults")
    assert "All 22 hosts are up to date" in region.run("upgrade")
    assert region.status()["dynamo-node-b1"]["pid"] == before["dynamo-node-b1"]["pid"]
