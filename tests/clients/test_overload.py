"""A region is slow instead of down: with stuck handlers, slow disks, slow networks and an overloaded machine."""

import contextlib
import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.exceptions import ClientError
from ec2_lab import long_only
from overload import CONTROL_NODES, SlowRegion, busy_processes
from own_region import all_keys, create, load, retried, wait_for

TABLE = "orders"
ZONES = ("az-a", "az-b", "az-c")


@pytest.fixture(scope="module")
def started():
    region = SlowRegion()
    try:
        region.up("--partitions-min", "1")
        create(region.dynamodb(), TABLE)
        yield region
    finally:
        region.remove()


@pytest.fixture
def region(started):
    started.wait_whole()
    yield started
    started.arm("")
    started.run("chaos", "clear")


def test_busy_loops_in_handlers_cost_no_leader_and_are_named(region):
    before = wait_for("a leader", region.leadership)
    region.arm("front.operation=spin@1")
    addresses = [region.front_of(host).replace(":8000", ":4566") for host in CONTROL_NODES]
    # More requests than a node has workers.
    clients = [region.client("iam", address) for address in addresses * 10]

    def stuck_hosts():
        return {problem.split(":")[0] for problem in region.problems() if "operation iam:ListUsers has blocked" in problem}

    with ThreadPoolExecutor(len(clients)) as pool:
        try:
            for client in clients:
                pool.submit(client.list_users)
            wait_for("status names the stuck work", lambda: stuck_hosts() == set(CONTROL_NODES))
            assert region.leadership() == before
            retried(lambda: load(region.dynamodb(data_nodes_only=True), TABLE, ["while-stuck"]))
        finally:
            region.arm("")
    retried(lambda: region.client("iam").create_user(UserName="after-the-loops"))
    region.wait_whole()
    assert region.leadership() == before


def test_a_write_that_commits_after_the_deadline_is_reported_as_done(region):
    """After a 500 a client retries, gets "already exists", and never learns that the resource is its own."""
    iam = region.patient_client("iam")
    for attempt in range(5):
        name = f"late-{attempt}"
        region.arm("log.before_sync=delay:13000#1")
        began = time.monotonic()
        try:
            iam.create_user(UserName=name)
        except ClientError:
            # The stall began before the request, which then must not have been applied.
            retried(lambda name=name: iam.create_user(UserName=f"{name}-barrier"))
            assert name not in [user["UserName"] for user in retried(iam.list_users)["Users"]]
            continue
        assert iam.get_user(UserName=name)["User"]["UserName"] == name
        if time.monotonic() - began > 10:
            return
    pytest.fail("no request met the stalled disks")


def test_a_killed_host_does_not_blame_the_record_that_it_was_working_on(region):
    """After two such crashes, the stack would be set aside for an hour."""
    stacks, leader = region.patient_client("cloudformation", 5), region.meta_leader()
    region.arm("task.stack=delay:3000@1")
    stacks.create_stack(StackName="interrupted", TemplateBody=json.dumps({"Resources": {"Topic": {"Type": "AWS::SNS::Topic"}}}))
    wait_for("the work has begun", lambda: b"/interrupted" in (region.folder(leader) / "run/running-tasks").read_bytes())
    region.chaos("kill", leader)
    region.chaos("start", leader)
    region.wait_whole()
    region.arm("")
    stacks.get_waiter("stack_create_complete").wait(StackName="interrupted", WaiterConfig={"Delay": 1, "MaxAttempts": 120})
    assert "crashed or timed out on this record" not in (region.folder(leader) / "log/control-node.log").read_text()


@pytest.mark.parametrize("round_trip_ms", [260, pytest.param(1000, marks=long_only)])
def test_restarted_leaders_are_replaced_over_a_slow_network(region, round_trip_ms):
    dynamodb = region.patient_client("dynamodb")
    iam = region.patient_client("iam")
    for zone in ZONES:
        region.run("chaos", "slow", zone, str(round_trip_ms // 2))
    retried(lambda: load(dynamodb, TABLE, [f"before-{round_trip_ms}"]))
    wait_for("status names the cause", lambda: any("a round trip from" in warning for warning in region.warnings()))
    groups = ["meta", next(name for name in region.groups() if name.startswith(f"table {TABLE}"))]
    before = [wait_for("a leader", lambda group=group: region.leadership(group)) for group in groups]
    for leader, _ in before:
        region.chaos("restart", leader)
    keys = {f"after-{round_trip_ms}-{n}" for n in range(3)}
    for key in keys:
        retried(lambda key=key: load(dynamodb, TABLE, [key]))
    with contextlib.suppress(iam.exceptions.EntityAlreadyExistsException):
        retried(lambda: iam.create_user(UserName=f"after-{round_trip_ms}"))
    assert retried(lambda: iam.get_user(UserName=f"after-{round_trip_ms}"))["User"]
    assert keys <= all_keys(dynamodb, TABLE)
    for group, (_, term) in zip(groups, before, strict=True):
        assert wait_for("a leader", lambda group=group: region.leadership(group))[1] > term


@long_only
def test_resting_tables_take_writes_beside_busy_processes(region):
    names = [f"resting-{n}" for n in range(300)]
    dynamodb = region.patient_client("dynamodb")
    with ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda name: create(dynamodb, name), names))
        tables = lambda: [group for name, group in region.groups().items() if name.startswith("table resting-")]  # noqa: E731
        wait_for("the tables rest", lambda: [group["role"] for group in tables()] == ["resting"] * len(names))
        log_bytes = region.log_bytes()
        with busy_processes(40):
            list(pool.map(lambda name: load(dynamodb, name, ["a"]), names))
        assert region.log_bytes() - log_bytes < 20 << 20
        assert list(pool.map(lambda name: all_keys(dynamodb, name), names)) == [{"a"}] * len(names)
        list(pool.map(lambda name: retried(lambda: dynamodb.delete_table(TableName=name)), names))


@long_only
def test_a_large_stack_completes_beside_busy_processes(region):
    trust = {"Statement": [{"Effect": "Allow", "Principal": {"Service": "ec2.amazonaws.com"}, "Action": "sts:AssumeRole"}]}
    resources = {}
    for n in range(20):
        resources |= {
            f"Role{n}": {"Type": "AWS::IAM::Role", "Properties": {"AssumeRolePolicyDocument": trust}},
            f"Profile{n}": {"Type": "AWS::IAM::InstanceProfile", "Properties": {"Roles": [{"Ref": f"Role{n}"}]}},
            f"Topic{n}": {"Type": "AWS::SNS::Topic"},
            f"Bucket{n}": {"Type": "AWS::S3::Bucket"},
            f"Parameter{n}": {"Type": "AWS::SSM::Parameter", "Properties": {"Type": "String", "Value": {"Ref": f"Topic{n}"}}},
        }
    stacks, iam, sns, s3, ssm = (region.patient_client(name, 5) for name in ("cloudformation", "iam", "sns", "s3", "ssm"))

    def counts():
        listed = [iam.list_roles()["Roles"], iam.list_instance_profiles()["InstanceProfiles"], sns.list_topics()["Topics"]]
        listed += [s3.list_buckets()["Buckets"], ssm.describe_parameters(MaxResults=50)["Parameters"]]
        return [len(resources) for resources in listed]

    before = counts()
    waiter = {"StackName": "large", "WaiterConfig": {"Delay": 2, "MaxAttempts": 300}}
    with busy_processes(40):
        stacks.create_stack(StackName="large", TemplateBody=json.dumps({"Resources": resources}), Capabilities=["CAPABILITY_IAM"])
        stacks.get_waiter("stack_create_complete").wait(**waiter)
        assert counts() == [count + 20 for count in before]
        stacks.delete_stack(StackName="large")
        stacks.get_waiter("stack_delete_complete").wait(**waiter)
    assert counts() == before


@long_only
def test_a_region_starts_and_keeps_its_leader_at_a_load_of_70(region):
    region.down()
    with busy_processes(70):
        region.up()
        before = wait_for("a leader", region.leadership)
        iam = region.patient_client("iam")
        for n in range(30):
            iam.create_user(UserName=f"starved-{n}")
            time.sleep(1)
        assert "the machine is overloaded" in region.table()
        assert wait_for("a leader", region.leadership) == before
