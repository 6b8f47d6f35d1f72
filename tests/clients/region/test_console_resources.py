"""The console's pages that are derived from the descriptions of resource types. They need no browser."""

import base64
import io
import tarfile
import zipfile
from urllib.parse import unquote

import pytest
from calls import outcome, until
from console_pages import Visitor
from derived import ssm_automation
from derived.account import Account
from derived.services import elbv2, fis
from ec2_lab import BASE_IMAGE
from identities import Device, allow
from ssm_lab import CORE_POLICY
from stack_functions import need_runtime
from stack_groups import PLATFORM
from stack_templates import TIMEOUT_S, Clients, Stack, resource
from stack_types import RESOURCES, merged
from subscribers import Subscriber

pytestmark = pytest.mark.uses("all")

EVERYTHING = allow("*", "*")
MARKUP = "<b>bold</b>"
SECRET = "never-on-a-page"
ELB = "AWS::ElasticLoadBalancingV2"


@pytest.fixture(scope="module")
def own(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def visitor(own):
    return Visitor(own, EVERYTHING)


@pytest.fixture(scope="module")
def balancer(own):
    """The ARNs of a load balancer, its listener and that one's rule, by their types."""
    return {one.type: one.arn for one in elbv2.create(own).resources}


def lists(visitor):
    """Returns the addresses of the index's lists, by type."""
    return {unquote(address.removeprefix("list?type=")): address for address, _ in visitor.open("catalog").all_links()}


def test_every_list_opens_and_leads_to_its_resources(visitor, balancer):
    addresses = lists(visitor)
    assert {"AWS::EC2::VPC", "AWS::AutoScaling::AutoScalingGroup", f"{ELB}::LoadBalancer"} <= set(addresses)
    opened = set()
    for kind, address in addresses.items():
        for row in visitor.rows(address)[:1]:
            page = visitor.details(row)
            assert (page.field("Type"), page.errors) == (kind, [])
            opened.add(kind)
    assert {"AWS::EC2::VPC", "AWS::EC2::SecurityGroup", "AWS::IAM::User", f"{ELB}::ListenerRule"} <= opened


def test_a_load_balancer_leads_to_its_listeners_network_and_history(own, visitor, balancer):
    [row] = visitor.rows("load-balancers")
    page = visitor.details(row)
    [described] = own.client("elbv2").describe_load_balancers()["LoadBalancers"]
    assert page.field("ARN") == balancer["loadbalancer"]
    assert page.field("CreatedTime") == row["Created"].text == described["CreatedTime"].strftime("%Y-%m-%d %H:%M:%S UTC")
    assert page.card("Tags").text == "Tags Key Value stage live"
    for target, kind in [(described["VpcId"], "VPC"), (described["SecurityGroups"][0], "SecurityGroup")]:
        assert visitor.open(page.links[target]).field("Type") == f"AWS::EC2::{kind}"
    [listener] = page.card("Listeners").rows()
    assert (listener["Protocol"].text, listener["Port"].text) == ("HTTP", "80")
    page_of_listener = visitor.details(listener)
    [rule] = page_of_listener.card("Listener rules").rows()
    assert visitor.details(rule).field("ARN") == balancer["listener-rule"]
    assert visitor.open(page_of_listener.links[balancer["loadbalancer"]]).field("ARN") == balancer["loadbalancer"]
    assert len(visitor.open("list", type=f"{ELB}::Listener", parent=balancer["loadbalancer"]).rows()) == 1
    until(lambda: visitor.open(page.links["CloudTrail events"]).text, lambda text: "CreateListener" in text, TIMEOUT_S)


def test_a_denied_part_leaves_the_rest_of_the_page(own, balancer):
    reader = Visitor(own, allow(["elasticloadbalancing:DescribeLoadBalancers", "iam:ListAccountAliases"], "*"))
    page = reader.open("detail", arn=balancer["loadbalancer"])
    assert page.field("Scheme") == "internet-facing"
    assert "elasticloadbalancing:DescribeListeners" in page.card("Listeners").errors[0]
    assert "elasticloadbalancing:DescribeTags" in page.card("Tags").errors[0]
    assert "UnauthorizedOperation" in reader.open("vpcs").errors[0]


def test_long_lists_have_pages_whether_or_not_the_operation_has(own, visitor):
    names = [f"paged-{number:02}" for number in range(52)]
    for name in names:
        own.client("iam").create_group(GroupName=name)
        own.client("ec2").create_key_pair(KeyName=name, KeyType="ed25519")
    for kind in ("AWS::IAM::Group", "AWS::EC2::KeyPair"):
        pages = visitor.pages(f"list?type={kind}")
        assert [len(page) for page in pages] == [50, 2]
        assert sorted(row["Name"].text for page in pages for row in page) == names


def test_resources_with_the_same_id_have_their_own_pages(own, visitor):
    for application in ("one", "two"):
        own.client("elasticbeanstalk").create_application_version(
            ApplicationName=application, VersionLabel="v1", AutoCreateApplication=True
        )
    rows = visitor.rows("list?type=AWS::ElasticBeanstalk::ApplicationVersion")
    pairs = [(row["Application"].text, visitor.details(row).field("ApplicationName")) for row in rows]
    assert sorted(pairs) == [("one", "one"), ("two", "two")]


def test_pages_have_no_secrets_and_users_text_stays_text(own, visitor):
    user_data = base64.b64encode(SECRET.encode()).decode()
    tags = [{"Key": "Name", "Value": MARKUP}]
    resources = {
        "Parameter": resource("SSM::Parameter", Type="String", Value={"Ref": "Password"}, Description=MARKUP),
        "Launch": resource("AutoScaling::LaunchConfiguration", ImageId=BASE_IMAGE, InstanceType="t3.micro", UserData=user_data),
        "Gateway": resource("EC2::InternetGateway", Tags=tags),
    }
    stack = Stack(Clients(own))
    template = {"Description": MARKUP, "Parameters": {"Password": {"Type": "String", "Default": SECRET}}, "Resources": resources}
    assert stack.create(template) == "CREATE_COMPLETE", stack.reasons()
    ids, links = stack.ids(), visitor.open("stack", name=stack.name).links
    pages = {logical: visitor.open(links[physical]) for logical, physical in ids.items()}
    pages["Stack"] = visitor.open("detail", arn=stack.arn)
    gateways = visitor.open("list", type="AWS::EC2::InternetGateway")
    for page in [*pages.values(), gateways]:
        assert not page.errors and all(text not in page.markup for text in (SECRET, user_data, MARKUP))
    assert [pages[logical].field("Id") for logical in ids] == list(ids.values())
    assert pages["Stack"].field("Description") == MARKUP and "Password" in pages["Stack"].text
    assert f"{MARKUP} {ids['Gateway']}" in [row["Name"].text for row in gateways.rows()]
    assert pages["Gateway"].field("Stack") == stack.name


@pytest.mark.parametrize(
    ("address", "expected"),
    [
        ("list", "There is no such page"),
        ("list?type=AWS::EC2::Route", "There is no such page"),
        ("list?type=AWS::EC2::VPC&marker=%00", "The marker is not that of a page"),
        (f"list?type={ELB}::Listener&parent=none", "There are none"),
        ("detail?type=AWS::EC2::VPC", "There is no such page"),
        ("detail?type=AWS::EC2::VPC&id=vpc-0123456789abcdef0", "no such resource"),
        ("detail?arn=arn:aws:iam::111122223333:role/none", "no such resource"),
        ("detail?arn=arn:", "no such resource"),
    ],
)
def test_a_wrong_address_is_explained(visitor, address, expected):
    assert expected in visitor.open(address).text


# Values for the columns that the stack of all types leaves empty.
MORE_PROPERTIES = {
    "Worker": {"Description": "worker"},
    "Secret": {"Description": "secret"},
    "Channel": {"SnsTopicARN": {"Ref": "Topic"}},
    "Application": {"Description": "shop"},
    "Filter": {"Description": "low"},
    "DaxParameters": {"Description": "short"},
    "Dhcp": {"DomainNameServers": ["AmazonProvidedDNS"]},
    "FleetAction": {"DesiredCapacity": 0},
    "EventBus": {"Description": "orders"},
    "Interface": {"Description": "spare"},
    "Association": {"ScheduleExpression": "rate(1 day)"},
}


def deploy_all_stack_types(account):
    need_runtime(Clients(account))
    resources = {
        logical: merged(one, {"Properties": MORE_PROPERTIES.get(logical, {})}) for logical, (one, _) in RESOURCES.items()
    }
    parameters = {"Subscriber": {"Type": "String", "Default": Subscriber().url("/orders")}}
    stack = Stack(Clients(account))
    template = {"Description": "all", "Parameters": parameters, "Resources": resources}
    assert stack.create(template) == "CREATE_COMPLETE", stack.reasons()
    return stack.ids()


def launch_managed_node(account):
    iam = account.client("iam")
    role = account.create_service_role("ec2").split("/")[-1]
    iam.attach_role_policy(RoleName=role, PolicyArn=CORE_POLICY)
    iam.create_instance_profile(InstanceProfileName="node")
    iam.add_role_to_instance_profile(InstanceProfileName="node", RoleName=role)
    account.create_user(EVERYTHING).wait_until_allowed()
    request = {"ImageId": BASE_IMAGE, "InstanceType": "t3.micro", "IamInstanceProfile": {"Name": "node"}}
    return account.client("ec2").run_instances(MinCount=1, MaxCount=1, **request)["Instances"][0]["InstanceId"]


def import_image(account, bucket):
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w:gz") as tar:
        tar.addfile(tarfile.TarInfo("usr/lib/systemd/systemd"), io.BytesIO())
    account.client("s3").put_object(Bucket=bucket, Key="root", Body=archive.getvalue())
    ec2 = account.client("ec2")
    ec2.import_image(DiskContainers=[{"Format": "tar", "UserBucket": {"S3Bucket": bucket, "S3Key": "root"}}])
    until(lambda: ec2.describe_import_image_tasks()["ImportImageTasks"][0], lambda task: task["Status"] != "active", TIMEOUT_S)


def publish_layer(account):
    archive = io.BytesIO()
    with zipfile.ZipFile(archive, "w") as files:
        files.writestr("python/shared.py", "")
    content = {"ZipFile": archive.getvalue()}
    account.client("lambda").publish_layer_version(LayerName="shared", Description="shared", Content=content)


def create_environment(account):
    """The caller may not create a stack, so the environment has no resources."""
    user = account.create_user(allow(["elasticbeanstalk:*", "iam:List*", "s3:*"], "*"))
    user.wait_until_allowed()
    client, version = user.client("elasticbeanstalk"), {"ApplicationName": "shop", "VersionLabel": "v1"}
    client.create_application_version(**version, AutoCreateApplication=True)
    client.create_environment(**version, EnvironmentName="shop", SolutionStackName=PLATFORM)


@pytest.fixture
def with_every_type(sts):
    """An account with a resource of every type."""
    account = Account(sts.meta.endpoint_url)
    try:
        node = launch_managed_node(account)
        ids = deploy_all_stack_types(account)
        for fixtures in (fis, ssm_automation):
            fixtures.create(account)
        create_environment(account)
        Device(account.client("iam")).enable(account.create_user(EVERYTHING))
        import_image(account, ids["Logs"])
        ec2, ssm = account.client("ec2"), account.client("ssm")
        address = ec2.allocate_address()
        ec2.associate_address(InstanceId=node, AllocationId=address["AllocationId"])
        # The stack's health check is calculated, so it has no endpoint.
        endpoint = {"IPAddress": address["PublicIp"], "FullyQualifiedDomainName": "www.shop.test", "Disabled": True}
        account.client("route53").create_health_check(CallerReference="node", HealthCheckConfig={"Type": "HTTP", **endpoint})
        account.client("events").put_rule(Name="daily", ScheduleExpression="rate(1 day)")
        publish_layer(account)
        ec2.create_snapshot(VolumeId=ids["Volume"])
        ec2.create_replace_root_volume_task(InstanceId=ids["Server"])
        until(lambda: outcome(ssm.start_session, Target=node), lambda result: result == "OK", TIMEOUT_S)
        yield account
    finally:
        account.delete()


def problems_of(visitor, kind, address):
    page = visitor.open(address)
    rows = page.rows()
    if not rows:
        yield f"the list has no rows: {page.errors}"
        return
    for column in rows[0]:
        if all(row[column].text in ("", "–") for row in rows):
            yield f"no row has a value in the column {column}"
    details = visitor.details(rows[0])
    if details.errors or details.field("Type") != kind:
        yield f"its page has the type {details.field('Type')} and the errors {details.errors}"
    if (arn := details.field("ARN")) and (by_arn := visitor.open("detail", arn=arn)).field("ARN") != arn:
        yield f"{arn} leads to {by_arn.text[:200]}"
    if "Overview" in details.links and (errors := visitor.open(details.links["Overview"]).errors):
        yield f"its hand-written page has the errors {errors}"


@pytest.mark.long
def test_every_type_has_a_page_and_every_column_a_value(with_every_type):
    visitor = Visitor(with_every_type, EVERYTHING)
    problems = [f"{kind}: {one}" for kind, address in lists(visitor).items() for one in problems_of(visitor, kind, address)]
    [stack] = [row["Name"].text for row in visitor.rows("stacks") if row["Description"].text == "all"]
    links = visitor.open("stack", name=stack).card("Resources").links
    assert len(links) > len(RESOURCES) / 2
    problems += [f"{address}: {error}" for address in links.values() for error in visitor.open(address).errors]
    assert not problems, "\n".join(problems)
