"""The plugin's accounts and faults, on the region that it starts for this session."""

import json
import os
import subprocess
import sys

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from breakwater import ApiError, BreakwaterError

ONE_ATTEMPT = Config(retries={"total_max_attempts": 1})
TEMPLATE = """# Größe
Parameters:
  Colours: {Type: CommaDelimitedList}
Resources:
  Colour: {Type: AWS::SSM::Parameter, Properties: {Type: String, Value: !Select [1, !Ref Colours]}}
Outputs:
  Colour: {Value: !GetAtt Colour.Value}
"""


def create_table(account):
    dynamodb = account.client("dynamodb")
    dynamodb.create_table(
        TableName="items",
        BillingMode="PAY_PER_REQUEST",
        AttributeDefinitions=[{"AttributeName": "id", "AttributeType": "S"}],
        KeySchema=[{"AttributeName": "id", "KeyType": "HASH"}],
    )
    dynamodb.get_waiter("table_exists").wait(TableName="items", WaiterConfig={"Delay": 1, "MaxAttempts": 120})
    return dynamodb


def test_an_account_is_new_takes_over_the_environment_and_is_removed(region, monkeypatch):
    for name in ("AWS_PROFILE", "AWS_SESSION_TOKEN", "AWS_ENDPOINT_URL_STS"):
        monkeypatch.setenv(name, "of-the-user")
    before, seen = dict(os.environ), []
    for _ in range(2):
        with region.new_account() as account:
            seen.append(account.id)
            assert boto3.client("sts").get_caller_identity()["Account"] == account.id
            s3 = account.client("s3")
            assert s3.list_buckets()["Buckets"] == []
            s3.create_bucket(Bucket="same-name")
            assert account.key.secret not in repr((account, account.key, region.client))
        assert dict(os.environ) == before
    assert len(set(seen)) == 2 and not set(seen) & set(region.client.list_accounts())
    assert region.first_account().id == "111122223333"


def test_a_subprocess_uses_the_innermost_account(module_account, account):
    program = "import boto3; print(boto3.client('sts').get_caller_identity()['Account'])"
    assert subprocess.check_output([sys.executable, "-c", program], text=True).strip() == account.id
    assert module_account.client("sts").get_caller_identity()["Account"] == module_account.id != account.id


def test_faults_hit_the_account_that_the_environment_selects(region, module_account, faults):
    with faults.errors("sns") as injected:
        assert injected.fault.account == module_account.id
    with region.new_account() as inner, faults.errors("sns"), pytest.raises(ClientError, match="InternalError"):
        inner.client("sns", config=ONE_ATTEMPT).list_topics()


@pytest.mark.smoke
def test_a_template_is_deployed_as_it_was_saved(account, tmp_path):
    file = tmp_path / "stack.yaml"
    # It is too large for a request.
    file.write_text(TEMPLATE + "# padding\n" * 6000, encoding="utf-16", newline="\r\n")
    assert account.deploy(file, {"Colours": ["red", "green"]}) == {"Colour": "green"}
    with pytest.raises(BreakwaterError, match=r"Wrong: CREATE_FAILED \w+"):
        account.deploy({"Resources": {"Wrong": {"Type": "AWS::S3::Bucket", "Properties": {"BucketName": "a..b"}}}})


def test_faults_end_after_an_exception(region, module_account, account, faults):
    sns = account.client("sns", config=ONE_ATTEMPT)
    with pytest.raises(ClientError, match="Throttling"), faults.kill("az-b") as killed, faults.errors("sns", "throttling"):
        assert "control-node-b1" in killed.hosts
        assert not any(host.ready for host in region.hosts() if host.name in killed.hosts)
        of_another_account = module_account.retrying_client("sns").list_topics()
        sns.list_topics()
    assert of_another_account["Topics"] == []
    assert all(host.ready and not host.faults for host in region.hosts())
    assert region.client.list_faults() == []
    sns.list_topics()


def test_a_refused_fault_is_an_error(region, faults):
    with pytest.raises(ApiError, match="ResourceNotFoundException"):
        faults.kill("sql-primary:unknown")
    for target in ("all", "az-a, az-b, az-c"):
        with pytest.raises(BreakwaterError, match="needs `seconds`"):
            faults.kill(target)
    assert region.host_lock.holders == 0


def test_workers_share_a_running_region_and_take_turns_with_its_hosts(region, pytester, monkeypatch):
    pytester.makepyfile("""
        import time, pytest

        @pytest.mark.parametrize("host", ["dax-node-a1", "dax-node-c1"])
        def test_alone(region, faults, host):
            # Without `with`, it ends with the test.
            faults.pause(host)
            time.sleep(1)
            assert [fault.target for fault in region.client.list_faults()] == [host]
    """)
    monkeypatch.setenv("BREAKWATER_ROOT", str(region.folder.parent))
    pytester.runpytest_subprocess(f"--breakwater-name={region.folder.name}", "-n", "2").assert_outcomes(passed=2)
    assert region.client.list_faults() == []


def test_an_endpoint_and_a_key_select_a_region(region, pytester, monkeypatch):
    pytester.makeini(f"[pytest]\nbreakwater_endpoint = {region.endpoint}")
    pytester.makepyfile(f"def test_it(account): assert account.client('sts').meta.endpoint_url == {region.endpoint!r}")
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", region.client.key.id)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", region.client.key.secret)
    pytester.runpytest_subprocess().assert_outcomes(passed=1)
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "wrong-secret")
    result = pytester.runpytest_subprocess()
    result.assert_outcomes(errors=1)
    assert "Signature" in result.stdout.str() and "wrong-secret" not in result.stdout.str()


@pytest.mark.long
@pytest.mark.parametrize("action", "kill pause cut isolate stop kill_agent fill_disk wipe replace slow".split())
def test_each_fault_of_a_host_is_applied_and_undone(region, faults, action):
    with getattr(faults, action)("dynamo-node-b1", *([50] if action == "slow" else [])):
        assert [host.name for host in region.hosts() if host.faults] == ["dynamo-node-b1"]
    assert all(host.ready and not host.faults for host in region.hosts())


@pytest.mark.long
@pytest.mark.parametrize("action", ["kill_node", "restart"])
def test_a_fault_that_ends_by_itself_replaces_the_process(region, account, faults, action):
    def pid():
        status = subprocess.run([os.environ["BREAKWATER_BIN"], "status", "--json"], capture_output=True).stdout
        return next(host["pid"] for host in json.loads(status)["hosts"] if host["name"] == "dax-node-a1")

    before = pid()
    getattr(faults, action)("dax-node-a1").wait()
    assert pid() not in (before, None)


@pytest.mark.long
def test_the_faults_of_a_table(region, account, faults):
    dynamodb = create_table(account)
    dynamodb.put_item(TableName="items", Item={"id": {"S": "a"}})
    with faults.stale("items", 500), faults.throttle("items", burst=False), faults.delay("dynamodb", 10, percent=50):
        assert {fault.action for fault in region.client.list_faults(account.id)} == {"stale", "throttle", "delay"}
    with faults.split("items") as split:
        pass
    assert split.fault.state == "ended"
    with pytest.raises(BreakwaterError), faults.move("items"):
        # A zone has no second data node.
        pass
    faults.random("items", seed=7, count=2, seconds=4).wait()
    assert region.client.list_faults() == []
    assert dynamodb.scan(TableName="items", ConsistentRead=True)["Count"] == 1


@pytest.mark.long
def test_a_fault_of_every_control_node_ends_after_its_time(region, account, faults):
    dynamodb = create_table(account)
    dynamodb.put_item(TableName="items", Item={"id": {"S": "a"}})
    with faults.kill("control-node", seconds=15):
        with pytest.raises(BreakwaterError, match="no response"):
            region.client.with_timeout(1).list_faults()
        assert dynamodb.scan(TableName="items")["Count"] == 1
    assert all(host.ready for host in region.hosts())
