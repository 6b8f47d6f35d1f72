"""The faults of the region's API, on a region of their own."""

import json
import pathlib
import sys
import time

import databases
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from identities import allow, policy
from own_region import DYNAMODB, FRONT, OwnRegion, create, retried, wait_for
from sessions import new_session

sys.path.insert(0, str(pathlib.Path(__file__).parents[4] / "packaging/python"))
from breakwater.client import AccessKey, ApiError, Client

pytestmark = pytest.mark.uses("cloudtrail", "dynamodb", "rds")

KEY = {"pk": {"S": "a"}}


class Caller:
    def __init__(self, region, key, account=None):
        self.region, self.account = region, account
        self.api = Client(f"http://127.0.0.1:{FRONT + region.offset}", key, timeout=180)
        self.session = new_session(aws_access_key_id=key.id, aws_secret_access_key=key.secret)

    def client(self, service, port=FRONT):
        config = Config(retries={"total_max_attempts": 1}, read_timeout=20)
        return self.session.client(service, endpoint_url=f"http://127.0.0.1:{port + self.region.offset}", config=config)


@pytest.fixture(scope="module")
def region():
    region = OwnRegion()
    region.directory.chmod(0o711)
    try:
        region.up()
        yield region
    finally:
        region.remove()


@pytest.fixture
def operator(region):
    credentials = region.session().get_credentials()
    operator = Caller(region, AccessKey(credentials.access_key, credentials.secret_key))
    yield operator
    operator.api.clear_faults()
    wait_until_ready(operator)
    assert operator.api.list_faults() == []


def new_account(operator):
    account, key = operator.api.create_account()
    return Caller(operator.region, key, account)


def wait_until_ready(operator):
    wait_for("all hosts", lambda: all(host.ready and not host.faults for host in operator.api.describe_hosts()))


def code_of(call, *arguments, **request):
    try:
        call(*arguments, **request)
    except ApiError as error:
        return error.code
    except ClientError as error:
        return error.response["Error"]["Code"]
    return None


def events(caller, name):
    lookup = [{"AttributeKey": "EventName", "AttributeValue": name}]
    found = retried(lambda: caller.client("cloudtrail").lookup_events(LookupAttributes=lookup))["Events"]
    return [json.loads(event["CloudTrailEvent"]) for event in found]


@pytest.mark.no_retry
def test_errors_reach_every_front_door_at_once_and_spare_other_accounts(operator):
    own, other = new_account(operator), new_account(operator)
    began = time.time()
    for _ in range(3):
        fault = own.api.inject_fault("errors", "all", Error="unavailable", Operations=["ListTables"])
        for port in (FRONT, DYNAMODB) * 3:
            assert code_of(own.client("dynamodb", port).list_tables) == "ServiceUnavailable"
        assert code_of(other.client("dynamodb").list_tables) is None
        assert (other.api.list_faults(), other.api.end_fault(fault.id)) == ([], None)
        assert own.api.list_faults() == operator.api.list_faults() == [fault]
        assert own.api.end_fault(fault.id).state == "ended"
        for port in (FRONT, DYNAMODB) * 3:
            assert code_of(own.client("dynamodb", port).list_tables) is None
    wait_for("the timeline", lambda: sum(own.account in event.text for event in operator.api.get_timeline(began)) == 6)
    assert other.api.get_timeline() == []
    [creation, *_] = wait_for("the event", lambda: events(operator, "CreateAccount"))
    assert creation["eventSource"] == "breakwater.amazonaws.com" and creation["responseElements"] is None


@pytest.mark.no_retry
def test_a_caller_without_the_permission_injects_nothing(operator):
    iam = operator.client("iam")
    iam.create_user(UserName="tester")
    document = policy(allow("breakwater:InjectFault", "arn:aws:breakwater:*:*:host/dax-node-b1"))
    iam.put_user_policy(UserName="tester", PolicyName="one-host", PolicyDocument=document)
    key = iam.create_access_key(UserName="tester")["AccessKey"]
    tester = Caller(operator.region, AccessKey(key["AccessKeyId"], key["SecretAccessKey"])).api
    wait_for("the key", lambda: code_of(tester.call, "ListFaults") == "AccessDeniedException")
    for caller in (tester, new_account(operator).api):
        for action, target in [("kill", "az-b"), ("kill", "nothing"), ("wipe", "dax-node-b1"), ("random", "all")]:
            assert code_of(caller.inject_fault, action, target) == "AccessDeniedException"
        assert code_of(caller.create_account) == "AccessDeniedException"
    assert code_of(tester.inject_fault, "errors", "s3") == "AccessDeniedException"
    assert operator.api.list_faults() == []
    assert tester.inject_fault("pause", "dax-node-b1", wait=False).hosts == ["dax-node-b1"]
    wait_for("the denial", lambda: any(event.get("errorCode") == "AccessDenied" for event in events(operator, "InjectFault")))


def test_a_reset_ends_the_faults_of_its_account_but_not_those_of_hosts(operator):
    own = new_account(operator)
    own.api.inject_fault("errors", "sns")
    paused = operator.api.inject_fault("pause", "dax-node-a1", Account=own.account)
    own.api.reset_account()
    assert operator.api.list_faults() == [paused]


def test_the_last_control_nodes_come_back_on_time(region, operator):
    assert code_of(operator.api.inject_fault, "kill", "control-node") == "ConflictException"
    assert code_of(operator.api.inject_fault, "kill", "az-d") == "ResourceNotFoundException"
    before = {name: host["pid"] for name, host in region.status().items() if name.startswith("control")}
    fault = operator.api.inject_fault("kill", "control-node", DurationSeconds=3, wait=False)
    operator.api.wait_for_fault(fault)
    wait_until_ready(operator)
    assert all(region.status()[name]["pid"] != pid for name, pid in before.items())

    def is_recorded(event):
        return "errorCode" not in event and event["requestParameters"]["target"] == "control-node"

    wait_for("the event", lambda: any(map(is_recorded, events(operator, "InjectFault"))))


def test_faults_are_listed_and_ended_without_a_quorum(region, operator):
    faults = [operator.api.inject_fault("kill", f"control-node-{zone}1") for zone in "ab"]
    assert operator.api.list_faults() == faults
    assert not any(region.status()[f"control-node-{zone}1"]["up"] for zone in "ab")
    assert operator.api.end_fault(faults[0].id).state == "ended"
    operator.api.restore_hosts("az-b", "start")
    wait_until_ready(operator)
    assert operator.api.list_faults() == []


def test_faults_of_a_table_apply_to_one_account(operator):
    own, other = new_account(operator), new_account(operator)
    for caller in (own, other):
        create(caller.client("dynamodb"), "orders")
    assert code_of(own.api.inject_fault, "stale", "missing", Milliseconds=5) == "ResourceNotFoundException"

    def reads_write(caller, value):
        dynamodb, item = caller.client("dynamodb"), {**KEY, "n": {"N": str(value)}}
        dynamodb.put_item(TableName="orders", Item=item)
        return lambda: dynamodb.get_item(TableName="orders", Key=KEY).get("Item") == item

    fault = own.api.inject_fault("stale", "orders", Milliseconds=60_000)
    is_current = reads_write(own, 1)
    wait_for("the other account's write", reads_write(other, 1))
    assert not is_current()
    own.api.end_fault(fault.id)
    wait_for("the write", is_current)

    own.api.wait_for_fault(own.api.inject_fault("split", "orders"))
    for caller, count in [(own, 1), (other, 0)]:
        wait_for("the timeline", lambda api=caller.api, n=count: sum(event.kind == "Split" for event in api.get_timeline()) == n)
    leader = "dynamodb-leader:orders/1"
    assert code_of(operator.api.inject_fault, "pause", leader, Account=other.account) == "ResourceNotFoundException"
    assert len(operator.api.inject_fault("pause", leader, Account=own.account).hosts) == 1


@pytest.mark.long
@pytest.mark.parametrize("action", ["kill", "pause", "cut", "isolate", "stop", "kill-agent", "fill-disk", "wipe", "replace"])
def test_each_fault_of_a_host_is_shown_and_undone(region, operator, action):
    fault = operator.api.inject_fault(action, "dynamo-node-b1")
    assert (fault.state, fault.hosts) == ("active", ["dynamo-node-b1"])
    assert [host.name for host in operator.api.describe_hosts() if host.faults] == fault.hosts
    if action == "kill-agent":
        assert region.status()["dynamo-node-b1"]["agent_pid"] is None
    else:
        # A node notices a full disk at its next write.
        create(operator.client("dynamodb"), f"during-{action}")
        wait_for("the status to fail", lambda: not region.is_whole())
    assert operator.api.end_fault(fault.id).state == "ended"
    region.wait_whole()


@pytest.mark.long
@pytest.mark.parametrize("action", ["kill-node", "restart"])
def test_a_restart_ends_by_itself(region, operator, action):
    before = region.status()["dax-node-a1"]["pid"]
    assert operator.api.inject_fault(action, "dax-node-a1").state == "ended"
    wait_for("a new process", lambda: region.status()["dax-node-a1"].get("pid") not in (None, before))


@pytest.mark.long
def test_a_throttled_table_refuses_requests_until_the_fault_ends(operator):
    own = new_account(operator)
    dynamodb = own.client("dynamodb")
    create(dynamodb, "orders")
    throughput = {"ReadCapacityUnits": 1, "WriteCapacityUnits": 1}
    dynamodb.update_table(TableName="orders", BillingMode="PROVISIONED", ProvisionedThroughput=throughput)

    def codes():
        return {code_of(dynamodb.put_item, TableName="orders", Item={**KEY, "text": {"S": "x" * 5_000}}) for _ in range(20)}

    own.api.inject_fault("throttle", "orders", Burst=False)
    wait_for("throttling", lambda: "ProvisionedThroughputExceededException" in codes())
    assert code_of(own.api.inject_fault, "move", "orders") == "ConflictException"
    own.api.clear_faults()
    wait_for("the end of throttling", lambda: codes() == {None})


@pytest.mark.long
def test_random_faults_end_with_their_sequence(operator):
    began = time.time()
    sequence = operator.api.inject_fault("random", "all", Seed=7, Count=2, DurationSeconds=600)
    [part] = wait_for("the first fault", lambda: [fault for fault in operator.api.list_faults() if fault.id != sequence.id])
    assert operator.api.wait_for_fault(part, ["active"]).hosts
    assert operator.api.end_fault(sequence.id).state == "ended"
    assert operator.api.get_fault(part.id).state == "ended"
    wait_until_ready(operator)
    assert f"{part.action} {part.target}" in [event.text for event in operator.api.get_timeline(began)]


@pytest.mark.long
def test_a_role_is_that_of_the_named_account(operator):
    callers = {zone: new_account(operator) for zone in "ab"}
    for zone, caller in callers.items():
        caller.client("rds").create_db_instance(
            DBInstanceIdentifier="shop", Engine="postgres", DBInstanceClass="db.t3.micro", AllocatedStorage=20,
            MasterUsername="app", MasterUserPassword="secret99", AvailabilityZone=f"us-east-1{zone}")
    for zone, caller in callers.items():
        databases.available(caller.client("rds"), "shop")
        fault = operator.api.inject_fault("slow", "sql-primary:shop", Account=caller.account, Milliseconds=1)
        assert fault.hosts == [f"sql-node-{zone}1"]
    assert code_of(operator.api.inject_fault, "pause", "sql-primary:shop") == "ResourceNotFoundException"


@pytest.mark.long
def test_a_move_ends_once_the_replica_is_on_the_other_node(region, operator):
    """It comes last, because it adds a data node."""
    own = new_account(operator)
    create(own.client("dynamodb"), "moved")
    region.run("node", "add", "az-a")
    region.wait_whole()

    def partitions():
        return region.run("status", "--table", "moved", "--json")

    was_on_new_node = "dynamo-node-a2" in partitions()
    assert own.api.wait_for_fault(own.api.inject_fault("move", "moved/0")).state == "ended"
    assert ("dynamo-node-a2" in partitions()) != was_on_new_node
