"""Creation policies, wait conditions, metadata, custom resources, and cfn-init in an instance."""

import io
import json
import urllib.error
import urllib.request
import zipfile
from types import SimpleNamespace

import pytest
from calls import outcome, until
from ec2_lab import BASE_IMAGE, FIRST_BOOT_TIMEOUT_S, Instance
from identities import allow, name, policy
from nested_stacks import upload
from own_region import OwnRegion, retried
from stack_templates import TIMEOUT_S, Stack, resource, role
from subscribers import Subscriber, subscribe

pytestmark = pytest.mark.uses("ec2", "s3", "sns", "ssm")

HANDLE = resource("CloudFormation::WaitConditionHandle")


@pytest.fixture
def stack(session):
    stack = Stack(session)
    yield stack
    stack.remove()


def of(outputs=None, **resources):
    return {"Resources": resources, "Outputs": {key: {"Value": value} for key, value in (outputs or {}).items()}}


def signaled(base=None, **signal):
    return (base or resource("CloudFormation::WaitCondition")) | {"CreationPolicy": {"ResourceSignal": signal}}


def condition(**properties):
    return resource("CloudFormation::WaitCondition", Handle={"Ref": "Handle"}, **({"Timeout": "600"} | properties))


def begin(stack, template):
    stack.arn = stack.client.create_stack(**stack.request(template))["StackId"]


def detail(stack, logical):
    return stack.client.describe_stack_resource(StackName=stack.arn, LogicalResourceId=logical)["StackResourceDetail"]


def wait_for_resource(stack, logical):
    return until(stack.ids, lambda ids: ids.get(logical), TIMEOUT_S)


def outputs(stack):
    return {output["OutputKey"]: output["OutputValue"] for output in stack.describe()["Outputs"]}


def signal(stack, logical, unique_id, status="SUCCESS"):
    return outcome(
        stack.client.signal_resource, StackName=stack.arn, LogicalResourceId=logical, UniqueId=unique_id, Status=status
    )


def put(url, method="PUT", **members):
    try:
        with urllib.request.urlopen(urllib.request.Request(url, json.dumps(members).encode(), method=method)) as response:
            return response.status
    except urllib.error.HTTPError as error:
        return error.code


def test_a_creation_policy_waits_for_signals_with_different_ids(stack):
    topic = signaled(resource("SNS::Topic"), Count=2, Timeout="PT10M") | {"Metadata": {"Stack": {"Ref": "AWS::StackName"}}}
    begin(stack, of(Topic=topic, Later=signaled() | {"DependsOn": "Topic"}))
    wait_for_resource(stack, "Topic")
    assert [signal(stack, "Topic", "a"), signal(stack, "Topic", "a"), signal(stack, "Later", "early")] == ["OK"] * 3
    assert signal(stack, "Unknown", "a") == "ValidationError"
    until(stack.reasons, lambda reasons: "Received SUCCESS signal with UniqueId a" in reasons)
    waiting = detail(stack, "Topic")
    assert (waiting["ResourceStatus"], json.loads(waiting["Metadata"])) == ("CREATE_IN_PROGRESS", {"Stack": stack.name})
    assert signal(stack, "Topic", "b") == "OK"
    assert stack.wait() == "CREATE_COMPLETE"
    assert stack.reasons().splitlines() == [f"Received SUCCESS signal with UniqueId {one}" for one in ("early", "b", "a")]
    assert signal(stack, "Topic", "c") == "ValidationError"


def test_a_failure_signal_rolls_back(stack):
    begin(stack, of(Wait=signaled(Count=2)))
    assert signal(stack, "Wait", "a", "FAILURE") == "OK"
    assert stack.wait() == "ROLLBACK_COMPLETE"
    assert "Received FAILURE signal with UniqueId a" in stack.reasons()


@pytest.mark.parametrize(
    ("wait", "reason"),
    [
        (signaled(Timeout="PT1S"), "Failed to receive 1 resource signal(s) within the specified duration"),
        (signaled(Timeout="5 minutes"), "must be a duration such as PT15M"),
        (condition(Timeout="1", Count=2), "WaitCondition timed out. Received 0 conditions when expecting 2"),
        (
            resource("CloudFormation::WaitCondition", Handle="x", Timeout="9"),
            "must be the URL of an existing WaitConditionHandle",
        ),
    ],
)
def test_a_wait_that_cannot_succeed_rolls_back(stack, wait, reason):
    assert stack.create(of(Handle=HANDLE, Wait=wait)) == "ROLLBACK_COMPLETE"
    assert reason in stack.reasons()


def test_a_handle_collects_data_until_it_is_deleted(stack):
    begin(stack, of({"Data": {"Fn::GetAtt": ["Wait", "Data"]}}, Handle=HANDLE, Wait=condition(Count=2)))
    url, success = wait_for_resource(stack, "Wait")["Handle"], {"Status": "SUCCESS", "UniqueId": "a"}
    assert put(url[:-1] + "x", **success) == 403
    assert put(url, "POST", **success) == 405
    assert put(url, Status="MAYBE", UniqueId="a") == 400
    assert put(url, **success, Data="x" * 5000) == 413
    for unique_id, data in [("a", "first"), ("a", "repeated"), ("b", "second")]:
        assert put(url, Status="SUCCESS", UniqueId=unique_id, Data=data) == 200
    assert stack.wait() == "CREATE_COMPLETE"
    assert json.loads(outputs(stack)["Data"]) == {"a": "first", "b": "second"}
    assert stack.delete() == "DELETE_COMPLETE"
    assert put(url, **success) == 403


def test_metadata_orders_resources_and_is_updated_and_rolled_back(stack):
    def template(version, **more):
        metadata = {"Version": version, "Topic": {"Ref": "Topic"}}
        return of(Described=HANDLE | {"Metadata": metadata}, Topic=resource("SNS::Topic"), **more)

    def metadata():
        return json.loads(detail(stack, "Described")["Metadata"])

    assert stack.create(template(1)) == "CREATE_COMPLETE"
    ids = stack.ids()
    assert metadata() == {"Version": 1, "Topic": ids["Topic"]}
    assert stack.update(template(2)) == "UPDATE_COMPLETE"
    assert (metadata()["Version"], detail(stack, "Described")["ResourceStatus"], stack.ids()) == (2, "UPDATE_COMPLETE", ids)
    assert stack.update(template(3, Broken=signaled(Timeout="PT0S") | {"DependsOn": "Described"})) == "UPDATE_ROLLBACK_COMPLETE"
    assert metadata()["Version"] == 2


class Provider:
    """The test takes each request of a custom resource, and responds to it."""

    def __init__(self, sns):
        self.subscriber, self.taken = Subscriber(), []
        self.topic = sns.create_topic(Name=name("provider"))["TopicArn"]
        subscribe(sns, self.topic, self.subscriber, "/")

    def resource(self, **properties):
        return {"Type": "Custom::Thing", "Properties": {"ServiceToken": self.topic, **properties}}

    def pending(self):
        return [request for request in map(json.loads, self.subscriber.texts("/")) if request not in self.taken]

    def take(self, kind, physical_id=None):
        (request, *_) = until(self.pending, bool, TIMEOUT_S)
        self.taken.append(request)
        assert (request["RequestType"], request.get("PhysicalResourceId")) == (kind, physical_id)
        return request

    def respond(self, request, physical_id, status="SUCCESS", **members):
        copied = {key: request[key] for key in ("StackId", "RequestId", "LogicalResourceId")}
        assert put(request["ResponseURL"], Status=status, PhysicalResourceId=physical_id, **copied, **members) == 200
        return request

    def handle(self, kind, physical_id=None, new_id=None, **members):
        return self.respond(self.take(kind, physical_id), new_id or physical_id, **members)


@pytest.fixture
def provider(session):
    sns = session.client("sns")
    provider = Provider(sns)
    yield provider
    sns.delete_topic(TopicArn=provider.topic)
    provider.subscriber.server.shutdown()


def test_a_custom_resource_is_created_updated_replaced_and_rolled_back(provider, stack):
    def template(size, **more):
        thing = provider.resource(Size=size, Id=[True, {"Deep": 1.5}])
        return of({"Id": {"Ref": "Thing"}, "Color": {"Fn::GetAtt": ["Thing", "Color"]}}, Thing=thing, **more)

    def update(size, **more):
        stack.client.update_stack(**stack.request(template(size, **more)))

    begin(stack, template(1))
    request = provider.handle("Create", new_id="one", Data={"Color": "red"})
    assert request["ResourceProperties"] == {"ServiceToken": provider.topic, "Size": "1", "Id": ["true", {"Deep": "1.5"}]}
    assert (request["StackId"], request["ResourceType"], request["LogicalResourceId"]) == (stack.arn, "Custom::Thing", "Thing")
    assert (stack.wait(), outputs(stack)) == ("CREATE_COMPLETE", {"Id": "one", "Color": "red"})
    assert put(request["ResponseURL"], Status="FAILED") == 403

    update(2)
    request = provider.handle("Update", "one", "two", Data={"Color": "blue"})
    assert (request["OldResourceProperties"]["Size"], request["ResourceProperties"]["Size"]) == ("1", "2")
    assert provider.handle("Delete", "one")["ResourceProperties"]["Size"] == "1"
    assert (stack.wait(), outputs(stack)) == ("UPDATE_COMPLETE", {"Id": "two", "Color": "blue"})

    update(3, Broken=signaled(Timeout="PT0S") | {"DependsOn": "Thing"})
    provider.handle("Update", "two", "three", Data={"Color": "green"})
    assert provider.handle("Delete", "three")["ResourceProperties"]["Size"] == "3"
    assert (stack.wait(), outputs(stack)) == ("UPDATE_ROLLBACK_COMPLETE", {"Id": "two", "Color": "blue"})

    update(4)
    provider.handle("Update", "two", status="FAILED", Reason="too large")
    request = provider.handle("Update", "two", Data={"Color": "blue"})
    assert (request["OldResourceProperties"]["Size"], request["ResourceProperties"]["Size"]) == ("4", "2")
    assert stack.wait() == "UPDATE_ROLLBACK_COMPLETE"
    assert "Received response status [FAILED] from custom resource. Message returned: too large" in stack.reasons()

    stack.client.delete_stack(StackName=stack.arn)
    provider.handle("Delete", "two")
    assert (stack.wait(), provider.pending()) == ("DELETE_COMPLETE", [])


def test_a_failed_creation_is_deleted(provider, stack):
    begin(stack, of(Thing=provider.resource()))
    provider.handle("Create", new_id="half", status="FAILED", Reason="no room")
    provider.handle("Delete", "half")
    assert stack.wait() == "ROLLBACK_COMPLETE"


def test_a_provider_that_does_not_respond_times_out(provider, stack):
    stack.arn = stack.client.create_stack(**stack.request(of(Thing=provider.resource(ServiceTimeout=1))))["StackId"]
    assert stack.wait() == "ROLLBACK_FAILED"
    assert "did not receive a response from your Custom Resource" in stack.reasons()
    assert stack.delete() == "DELETE_FAILED"
    stack.client.delete_stack(StackName=stack.arn, RetainResources=["Thing"])
    assert stack.wait() == "DELETE_COMPLETE"


def test_no_echo_data_reaches_only_other_resources(provider, stack, ssm):
    password = {"Fn::GetAtt": ["Thing", "Password"]}
    copy = resource("SSM::Parameter", Type="String", Value="v", Description=password)
    begin(stack, of({"Password": password}, Thing=provider.resource(), Copy=copy))
    provider.handle("Create", new_id="one", NoEcho=True, Data={"Password": "hunter2"})
    assert (stack.wait(), outputs(stack)) == ("CREATE_COMPLETE", {"Password": "****"})
    assert ssm.get_parameter_history(Name=stack.ids()["Copy"])["Parameters"][0]["Description"] == "hunter2"
    stack.client.delete_stack(StackName=stack.arn)
    provider.handle("Delete", "one")
    assert stack.wait() == "DELETE_COMPLETE"
    assert "hunter2" not in str(stack.events())


def test_no_echo_data_of_a_nested_stack_is_masked_in_its_parent(provider, stack, session):
    s3, bucket = session.client("s3"), stack.name
    s3.create_bucket(Bucket=bucket)
    child = of({"Password": {"Fn::GetAtt": ["Thing", "Password"]}}, Thing=provider.resource())
    nested = resource("CloudFormation::Stack", TemplateURL=upload(s3, bucket, "child.json", child))
    begin(stack, of({"Password": {"Fn::GetAtt": ["Child", "Outputs.Password"]}}, Child=nested))
    provider.handle("Create", new_id="one", NoEcho=True, Data={"Password": "hunter2"})
    assert (stack.wait(), outputs(stack)) == ("CREATE_COMPLETE", {"Password": "****"})
    stack.client.delete_stack(StackName=stack.arn)
    provider.handle("Delete", "one")
    assert stack.wait() == "DELETE_COMPLETE"
    s3.delete_object(Bucket=bucket, Key="child.json")
    s3.delete_bucket(Bucket=bucket)


def test_a_missing_function_as_provider_fails_the_resource_at_once(stack):
    token = {"Fn::Sub": "arn:aws:lambda:${AWS::Region}:${AWS::AccountId}:function:provider"}
    assert stack.create(of(Thing={"Type": "Custom::Thing", "Properties": {"ServiceToken": token}})) == "ROLLBACK_COMPLETE"
    assert "Function not found" in stack.reasons()


@pytest.mark.long
@pytest.mark.no_retry
def test_waits_survive_the_loss_of_all_control_nodes():
    region = OwnRegion()
    try:
        region.up()
        stack, provider = (
            Stack(SimpleNamespace(client=lambda service, **_: region.client(service))),
            Provider(region.client("sns")),
        )
        begin(stack, of(Handle=HANDLE, Wait=condition(Count=2), Signaled=signaled(Count=2), Thing=provider.resource()))
        url, request = wait_for_resource(stack, "Wait")["Handle"], provider.take("Create")
        assert (put(url, Status="SUCCESS", UniqueId="a"), signal(stack, "Signaled", "a")) == (200, "OK")
        until(stack.reasons, lambda reasons: "UniqueId a" in reasons)
        for action in ("kill", "start"):
            for zone in "abc":
                region.chaos(action, f"control-node-{zone}1")
        region.wait_whole()
        retried(stack.ids)
        assert (put(url, Status="SUCCESS", UniqueId="b"), signal(stack, "Signaled", "b")) == (200, "OK")
        provider.respond(request, "one")
        assert stack.wait() == "CREATE_COMPLETE"
        assert (stack.reasons().count("UniqueId a"), provider.pending()) == (1, [])
    finally:
        region.remove()


USER_DATA = """#!/bin/bash -x
yum install -y aws-cfn-bootstrap && yum update -y aws-cfn-bootstrap &&
    sudo pip3 install https://s3.amazonaws.com/cloudformation-examples/aws-cfn-bootstrap-py3-latest.tar.gz &&
    /opt/aws/bin/cfn-init -v --stack ${AWS::StackId} --resource Server --configsets all --region ${AWS::Region} &&
    cfn-signal -d ready '${Handle}'
status=$?
tail /var/log/cfn-init-cmd.log
/opt/aws/bin/cfn-signal -e $status --stack ${AWS::StackName} --resource Server --region ${AWS::Region}
"""
HOOK = """[reload]
triggers=post.update
path=Resources.Server.Metadata.AWS::CloudFormation::Init
action=/opt/aws/bin/cfn-init -s ${AWS::StackName} -r Server -c all
"""


def server(lab, init, metadata=None, **properties):
    instance = resource(
        "EC2::Instance",
        ImageId=BASE_IMAGE,
        InstanceType="t3.micro",
        KeyName=lab.key_name,
        SecurityGroupIds=[lab.group_id],
        UserData={"Fn::Base64": {"Fn::Sub": USER_DATA}},
        **properties,
    )
    return signaled(instance, Timeout="PT5M") | {"Metadata": {"AWS::CloudFormation::Init": init, **(metadata or {})}}


def boot(lab, stack, template):
    stack.arn = stack.client.create_stack(**stack.request(template, DisableRollback=True))["StackId"]
    status = until(lambda: stack.describe()["StackStatus"], lambda status: status != "CREATE_IN_PROGRESS", FIRST_BOOT_TIMEOUT_S)
    assert stack.ids().get("Server"), stack.reasons()
    instance = Instance(lab, stack.ids()["Server"])
    assert status == "CREATE_COMPLETE", stack.reasons() + instance.console()[-3000:]
    assert f"Received SUCCESS signal with UniqueId {instance.id}" in stack.reasons()
    return instance


@pytest.fixture
def other_stack(session):
    other = Stack(session)
    assert other.create(of(Handle=HANDLE | {"Metadata": {"Owner": "other"}})) == "CREATE_COMPLETE"
    yield other
    other.remove()


@pytest.mark.long
def test_an_instance_without_a_role_configures_itself_and_reaches_only_its_stack(lab, stack, other_stack):
    def template(greeting):
        page = {"content": "{{#names}}\n{{greeting}} {{.}}\n{{/names}}\n", "context": {"greeting": greeting, "names": ["a", "b"]}}
        hup_files = {
            "/etc/cfn/cfn-hup.conf": {"content": {"Fn::Sub": "[main]\nstack=${AWS::StackId}\nregion=${AWS::Region}\n"}},
            "/etc/cfn/hooks.d/reload.conf": {"content": {"Fn::Sub": HOOK}},
        }
        running = {"enabled": "true", "ensureRunning": "true"}
        init = {
            "configSets": {"base": ["accounts"], "all": [{"ConfigSet": "base"}, "web"]},
            "accounts": {"groups": {"shop": {"gid": "4000"}}, "users": {"clerk": {"groups": ["shop"], "uid": "400"}}},
            "web": {
                "packages": {"yum": {"httpd": []}},
                "files": hup_files
                | {
                    "/var/www/html/index.html": page,
                    "/srv/key": {"content": "a2V5", "encoding": "base64", "mode": "000640", "owner": "clerk", "group": "shop"},
                    "/srv/link": {"content": "/srv/key", "mode": "120644"},
                },
                "commands": {
                    "2": {"command": "echo $WORD >>order", "cwd": "/srv", "env": {"WORD": "second"}},
                    "1": {"command": ["sh", "-c", "echo first >/srv/order"]},
                    "3": {"command": "echo skipped >>/srv/order", "test": "false"},
                    "4": {"command": "false", "ignoreErrors": "true"},
                },
                "services": {"sysvinit": {"httpd": running, "cfn-hup": running | {"files": list(hup_files)}}},
            },
        }
        return of({"Data": {"Fn::GetAtt": ["Wait", "Data"]}}, Handle=HANDLE, Wait=condition(), Server=server(lab, init))

    instance = boot(lab, stack, template("hello"))
    assert json.loads(outputs(stack)["Data"]) == {instance.id: "ready"}
    assert instance.run("curl -s localhost") == "hello a\nhello b"
    assert instance.sudo("stat -Lc '%a %U %G' /srv/link; cat /srv/order /srv/key") == "640 clerk shop\nfirst\nsecond\nkey"
    assert instance.run("id -Gn clerk; systemctl is-active cfn-hup") == "clerk shop\nactive"
    key = "AWS::CloudFormation::Init.accounts.groups.shop.gid"
    assert instance.run(f"cfn-get-metadata -s {stack.name} -r Server -k {key}") == "4000"
    for command in ("cfn-get-metadata", "cfn-signal"):
        for target in (other_stack.name, other_stack.arn, "absent"):
            refused = instance.ssh(f"{command} --stack {target} --resource Handle")
            assert refused.returncode == 1 and "AccessDenied" in refused.stderr

    instance.sudo("cfn-hup --no-daemon")
    assert stack.update(template("goodbye")) == "UPDATE_COMPLETE"
    instance.sudo("cfn-hup --no-daemon")
    assert instance.run("curl -s localhost") == "goodbye a\ngoodbye b"


@pytest.mark.long
def test_an_instance_uses_its_role_for_buckets_and_other_stacks(lab, stack, other_stack, session, request):
    s3, bucket, archive = session.client("s3"), name("sources"), io.BytesIO()
    with zipfile.ZipFile(archive, "w") as files:
        files.writestr("lib/app.txt", "zipped\n")
    s3.create_bucket(Bucket=bucket)
    request.addfinalizer(lambda: s3.delete_bucket(Bucket=bucket))
    for key, body in [("app.zip", archive.getvalue()), ("a note", b"private")]:
        s3.put_object(Bucket=bucket, Key=key, Body=body)
        request.addfinalizer(lambda key=key: s3.delete_object(Bucket=bucket, Key=key))
    document = policy(allow("s3:GetObject", f"arn:aws:s3:::{bucket}/*"), allow("cloudformation:Describe*", other_stack.arn))
    config = {
        "sources": {"/srv/app": f"https://{bucket}.s3.amazonaws.com/app.zip"},
        "files": {"/srv/note": {"source": f"https://s3.us-east-1.amazonaws.com/{bucket}/a%20note", "authentication": "Role"}},
    }
    metadata = {"AWS::CloudFormation::Authentication": {"Role": {"type": "S3", "roleName": {"Ref": "Role"}, "buckets": [bucket]}}}
    instance = boot(
        lab,
        stack,
        of(
            Handle=HANDLE,
            Role=role("ec2", Policies=[{"PolicyName": "read", "PolicyDocument": document}]),
            Profile=resource("IAM::InstanceProfile", Roles=[{"Ref": "Role"}]),
            Server=server(
                lab, {"configSets": {"all": ["config"]}, "config": config}, metadata, IamInstanceProfile={"Ref": "Profile"}
            ),
        ),
    )
    assert instance.run("cat /srv/app/lib/app.txt /srv/note") == "zipped\nprivate"
    assert instance.run(f"cfn-get-metadata -s {other_stack.name} -r Handle -k Owner") == "other"
    assert "AccessDenied" in instance.ssh(f"cfn-signal --stack {other_stack.name} --resource Handle").stderr
