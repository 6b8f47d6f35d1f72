"""A region is slow instead of down: with stuck handlers, slow disks, slow networks and an overloaded machine."""

import contextlib
import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from calls import make_table, until
from overload import CONTROL_NODES, DATA_NODES, SlowRegion, busy_processes
from own_region import DYNAMODB, all_keys, create, load, retried, wait_for
from stream_readers import Reader

pytestmark = [pytest.mark.alone, pytest.mark.uses("cloudformation", "dynamodb", "ec2", "s3", "sns", "ssm")]

TABLE = "orders"
ZONES = ("az-a", "az-b", "az-c")


def trust(principal):
    return json.dumps({"Statement": [{"Effect": "Allow", "Principal": principal, "Action": "sts:AssumeRole"}]})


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
    started.arm("", CONTROL_NODES + DATA_NODES)
    started.run("chaos", "clear")


@pytest.mark.slow
def test_busy_loops_in_handlers_cost_no_leader_and_are_named(region):
    before = wait_for("a leader", region.leadership)
    region.arm("front.operation=spin@1")
    addresses = [region.control_endpoint(host) for host in CONTROL_NODES]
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
            # The followers get requests again while the leader's handlers are still stuck, for longer than an election timeout.
            region.arm("", [host for host in CONTROL_NODES if host != before[0]])
            time.sleep(2)
            region.arm("")
    retried(lambda: region.client("iam").create_user(UserName="after-the-loops"))
    region.wait_whole()
    assert region.leadership() == before


@pytest.mark.long
def test_a_call_that_a_data_node_relays_to_a_stuck_control_node_ends(region):
    config = Config(retries={"total_max_attempts": 1}, read_timeout=150)
    iam = region.session().client("iam", endpoint_url=f"http://127.0.0.1:{DYNAMODB + region.offset}", config=config)
    retried(iam.list_users)
    region.arm("front.operation=spin@1")
    with pytest.raises(ClientError) as failure:
        iam.list_users()
    assert failure.value.response["ResponseMetadata"]["HTTPStatusCode"] >= 500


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


def lagging_clients(region, service):
    """IAM at the control store's leader, a service at a follower, and a function that delays the follower's next change."""
    leader = region.meta_leader()
    follower = next(host for host in CONTROL_NODES if host != leader)
    iam, client = region.client("iam", region.control_endpoint(leader)), region.client(service, region.control_endpoint(follower))
    return iam, client, lambda: region.arm("machine.before_apply=delay:2000#1", [follower])


def test_a_lagging_node_launches_with_a_profile_that_just_got_its_role(region):
    iam, ec2, lag = lagging_clients(region, "ec2")
    image = ec2.describe_images(Owners=["amazon"])["Images"][0]["ImageId"]
    iam.create_role(RoleName="fresh", AssumeRolePolicyDocument=trust({"Service": "ec2.amazonaws.com"}))
    iam.create_instance_profile(InstanceProfileName="fresh")
    lag()
    iam.add_role_to_instance_profile(InstanceProfileName="fresh", RoleName="fresh")
    (instance,) = ec2.run_instances(ImageId=image, MinCount=1, MaxCount=1, IamInstanceProfile={"Name": "fresh"})["Instances"]
    ec2.terminate_instances(InstanceIds=[instance["InstanceId"]])
    assert instance["IamInstanceProfile"]["Arn"].endswith("/fresh")


def test_a_lagging_node_assumes_a_role_that_was_just_created(region):
    iam, sts, lag = lagging_clients(region, "sts")
    account = sts.get_caller_identity()["Account"]
    lag()
    role = iam.create_role(RoleName="assumed", AssumeRolePolicyDocument=trust({"AWS": account}))["Role"]
    assert sts.assume_role(RoleArn=role["Arn"], RoleSessionName="first")["AssumedRoleUser"]["Arn"].endswith("/assumed/first")


@pytest.mark.no_retry
def test_a_stream_that_is_enabled_while_slow_disks_erase_a_large_table_has_every_write(region):
    dynamodb = region.patient_client("dynamodb", 5)
    throughput = {"ReadCapacityUnits": 20_000, "WriteCapacityUnits": 20_000}
    specification = {"StreamEnabled": True, "StreamViewType": "KEYS_ONLY"}
    table = make_table(dynamodb)
    # With a stream, each partition is a group that has to be erased.
    large = make_table(dynamodb, BillingMode="PROVISIONED", ProvisionedThroughput=throughput, StreamSpecification=specification)
    region.arm("kv.before_sync=delay:200@1", DATA_NODES)
    dynamodb.delete_table(TableName=large)
    updating = dynamodb.update_table(TableName=table, StreamSpecification=specification)["TableDescription"]
    dynamodb.get_waiter("table_exists").wait(TableName=table, WaiterConfig={"Delay": 0.1, "MaxAttempts": 1200})
    load(dynamodb, table, map(str, range(40)))
    region.arm("", DATA_NODES)
    reader, records = Reader(region.patient_client("dynamodbstreams", 5), updating["LatestStreamArn"]), []
    until(lambda: records.extend(reader.read()) or len(records), lambda count: count == 40, 60)
    assert updating["TableStatus"] == "UPDATING"
    dynamodb.delete_table(TableName=table)


@pytest.mark.slow
@pytest.mark.parametrize("kill", ["kill", "kill-node"])
def test_a_killed_host_does_not_blame_the_record_that_it_was_working_on(region, kill):
    """After two such crashes, the stack would be set aside for an hour."""
    stack = f"interrupted-{kill}"
    stacks, leader = region.patient_client("cloudformation", 5), region.meta_leader()
    region.arm("task.stack=delay:3000@1")
    stacks.create_stack(StackName=stack, TemplateBody=json.dumps({"Resources": {"Topic": {"Type": "AWS::SNS::Topic"}}}))
    wait_for("the work has begun", lambda: f"/{stack}".encode() in (region.folder(leader) / "run/running-tasks").read_bytes())
    region.chaos(kill, leader)
    if kill == "kill":
        region.chaos("start", leader)
    region.wait_whole()
    region.arm("")
    stacks.get_waiter("stack_create_complete").wait(StackName=stack, WaiterConfig={"Delay": 1, "MaxAttempts": 120})
    assert "crashed or timed out on this record" not in (region.folder(leader) / "log/control-node.log").read_text()


@pytest.mark.slow
@pytest.mark.parametrize("scope", ["host", "region"])
def test_a_planned_stop_delivers_the_buffered_access_log(region, scope):
    host, source, target = CONTROL_NODES[0], f"source-{scope}", f"target-{scope}"
    s3 = region.client("s3", region.control_endpoint(host))
    for bucket in (source, target):
        s3.create_bucket(Bucket=bucket)
    statement = {"Effect": "Allow", "Principal": {"Service": "logging.s3.amazonaws.com"}, "Action": "s3:PutObject",
                 "Resource": f"arn:aws:s3:::{target}/*"}
    s3.put_bucket_policy(Bucket=target, Policy=json.dumps({"Statement": [statement]}))
    s3.put_bucket_logging(Bucket=source, BucketLoggingStatus={"LoggingEnabled": {"TargetBucket": target, "TargetPrefix": ""}})
    request_id = s3.list_objects_v2(Bucket=source)["ResponseMetadata"]["RequestId"]
    if scope == "host":
        region.chaos("stop", host)
    else:
        region.down()
    region.up()
    region.wait_whole()
    s3 = region.patient_client("s3", 5)
    keys = [one["Key"] for one in s3.list_objects_v2(Bucket=target).get("Contents", [])]
    assert any(request_id.encode() in s3.get_object(Bucket=target, Key=key)["Body"].read() for key in keys)


@pytest.mark.parametrize("round_trip_ms", [260, pytest.param(1000, marks=pytest.mark.long)])
@pytest.mark.slow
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


@pytest.mark.long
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


@pytest.mark.long
def test_a_large_stack_completes_beside_busy_processes(region):
    policy = json.loads(trust({"Service": "ec2.amazonaws.com"}))
    resources = {}
    for n in range(20):
        resources |= {
            f"Role{n}": {"Type": "AWS::IAM::Role", "Properties": {"AssumeRolePolicyDocument": policy}},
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


@pytest.mark.long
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
