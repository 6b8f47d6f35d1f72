"""Elastic Beanstalk's environments: their stacks, configuration, health and logs. Most tests share one instance."""

import io
import json
import urllib.error
import urllib.request
import zipfile
from datetime import UTC, datetime, timedelta

import boto3
import pytest
from beanstalk_lab import (
    ASG,
    BROKEN,
    COMMAND,
    DATABASE,
    ENVIRONMENT,
    LAUNCH,
    PROPERTIES,
    PYTHON,
    SINGLE_INSTANCE,
    BeanstalkLab,
    get,
    load,
    option_settings,
    python_files,
    request_id,
    stack_resources,
)
from botocore.exceptions import ClientError
from calls import outcome
from derived.account import Account
from ec2_lab import poll
from events_lab import Capture
from identities import allow, name

pytestmark = pytest.mark.uses("cloudformation", "cloudwatch", "ec2", "ec2-autoscaling", "eventbridge", "rds", "s3", "sns")

PREFIX = name("shop")


@pytest.fixture(scope="module")
def own_account(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def lab(own_account):
    lab = BeanstalkLab(own_account.client)
    yield lab
    lab.close()


@pytest.fixture(scope="module")
def bus(own_account):
    return Capture(boto3.Session(profile_name=own_account.profile), {"detail": {"EnvironmentName": [{"exists": True}]}})


@pytest.fixture(scope="module")
def single(lab, bus):
    options = SINGLE_INSTANCE | {PROPERTIES: {"GREETING": "it's $HOME"}}
    return lab.create(python_files("first"), options, CNAMEPrefix=PREFIX, Tags=[{"Key": "team", "Value": "web"}])


def failure(call, **arguments):
    with pytest.raises(ClientError) as info:
        call(**arguments)
    return "{Code}: {Message}".format(**info.value.response["Error"])


def pull_logs(environment, info_type):
    request = request_id(environment.client.request_environment_info(EnvironmentId=environment.id, InfoType=info_type))
    poll("the logs", lambda: "Pulled logs for environment instances." in environment.events(RequestId=request))
    (info,) = environment.client.retrieve_environment_info(EnvironmentId=environment.id, InfoType=info_type)["EnvironmentInfo"]
    return info["Message"]


def download(url):
    with urllib.request.urlopen(url, timeout=30) as response:
        return response.read()


def test_a_creation_sends_events_to_the_default_bus(bus, single):
    for detail_type, status in [
        ("Elastic Beanstalk resource status change", "Environment creation started"),
        ("Elastic Beanstalk resource status change", "Environment creation successful"),
        ("Other resource status change", "Instance added"),
        ("Health status change", "Environment health changed"),
    ]:
        event = bus.wait(detail_type, lambda detail, status=status: detail["Status"] == status)
        assert (event["resources"], event["detail"]["EnvironmentName"]) == ([single.describe()["EnvironmentArn"]], single.name)


@pytest.mark.smoke("elasticbeanstalk")
def test_an_environment_is_a_stack_that_serves_its_version(lab, single):
    assert single.response()["variables"]["GREETING"] == "it's $HOME"
    assert single.events(RequestId=single.creation)[-1] == f"Successfully launched environment: {single.name}"
    resources = stack_resources(single)
    assert single.resources()["AutoScalingGroups"] == [{"Name": resources["AWSEBAutoScalingGroup"]}]
    assert single.describe()["EndpointURL"] == resources["AWSEBEIP"]
    (reservation,) = lab.client_of("ec2").describe_instances(InstanceIds=list(single.instance_ids()))["Reservations"]
    assert reservation["Instances"][0]["PublicIpAddress"] == resources["AWSEBEIP"]
    assert {"Key": "team", "Value": "web"} in reservation["Instances"][0]["Tags"]
    single.wait_for_health("Ok")
    (instance,) = single.instances()
    assert (instance["Deployment"]["Status"], instance["InstanceType"]) == ("Deployed", "t3.micro")


def test_invalid_requests_are_refused(lab, single):
    new = {"ApplicationName": lab.application, "SolutionStackName": PYTHON, "EnvironmentName": name("env")}
    assert "already exists" in failure(lab.client.create_environment, **new | {"EnvironmentName": single.name})
    assert "is not available" in failure(lab.client.create_environment, **new, CNAMEPrefix=PREFIX.upper())
    assert "only letters" in failure(lab.client.create_environment, **new | {"EnvironmentName": "a/b/c"})
    assert "No Application Version" in failure(lab.client.create_environment, **new, VersionLabel="missing")
    assert [lab.client.check_dns_availability(CNAMEPrefix=one)["Available"] for one in (PREFIX, name("x"))] == [False, True]
    assert "No Environment found" in failure(lab.client.terminate_environment, EnvironmentName="missing")
    assert "invalid state" in failure(lab.client.abort_environment_update, EnvironmentId=single.id)
    assert "ConfigurationValidationException" in failure(single.begin_update, options={COMMAND: {"Timeout": "soon"}})
    in_a_folder = lab.version({"shop/application.py": "", "shop/requirements.txt": ""})
    assert "folder" in failure(single.begin_update, VersionLabel=in_a_folder)
    selection = {"ApplicationName": lab.application, "EnvironmentName": single.name}
    validated = lab.client.validate_configuration_settings(**selection, OptionSettings=option_settings({ASG: {"MinSize": "x"}}))
    assert [message["OptionName"] for message in validated["Messages"]] == ["MinSize"]
    assert "running environments" in failure(lab.client.delete_application, ApplicationName=lab.application)
    assert single.describe()["Status"] == "Ready"


def test_a_deployment_changes_version_and_properties_but_not_the_stack(lab, single):
    label = lab.version(python_files("second"))
    request = single.begin_update({PROPERTIES: {"STAGE": "live"}}, VersionLabel=label)
    assert single.wait(request) == []
    assert single.events(RequestId=request)[-1] == "Environment update completed successfully."
    response = single.response()
    assert (response["version"], response["variables"]["STAGE"], single.describe()["VersionLabel"]) == ("second", "live", label)
    (stack,) = lab.client_of("cloudformation").describe_stacks(StackName=single.stack_name)["Stacks"]
    assert stack["StackStatus"] == "CREATE_COMPLETE"
    described = lab.client.describe_configuration_settings(ApplicationName=lab.application, EnvironmentName=single.name)
    assert option_settings({PROPERTIES: {"STAGE": "live"}})[0] in described["ConfigurationSettings"][0]["OptionSettings"]


def test_a_failed_deployment_returns_to_the_previous_version_and_configuration(lab, single):
    before, label = single.response(), single.describe()["VersionLabel"]
    errors = single.update({PROPERTIES: {"GREETING": "changed"}}, VersionLabel=lab.version(BROKEN))
    assert "a_module_that_is_missing" in errors[0] and errors[1] == "Failed to deploy application."
    after = single.response()
    assert (after["version"], after["variables"]["GREETING"]) == (before["version"], before["variables"]["GREETING"])
    assert single.describe()["VersionLabel"] == label


def test_logs_are_served_only_at_their_url(single):
    single.response("/a-path-for-the-log")
    url = pull_logs(single, "tail")
    assert b"/a-path-for-the-log" in download(url)
    start, secret, instance = url.rsplit("/", 2)
    with pytest.raises(urllib.error.HTTPError, match="403"):
        download(f"{start}/{secret[::-1]}/{instance}")
    names = zipfile.ZipFile(io.BytesIO(download(pull_logs(single, "bundle")))).namelist()
    assert any(one.endswith("eb-engine.log") for one in names)


@pytest.mark.no_retry
def test_the_stack_has_only_the_callers_permissions(lab, own_account):
    user = own_account.create_user(allow(["elasticbeanstalk:*", "cloudformation:*", "s3:*", "ec2:Describe*", "iam:List*"], "*"))
    user.wait_until_allowed()
    environment = lab.begin_creation(python_files("first"), SINGLE_INSTANCE, user.client("elasticbeanstalk"))
    errors = environment.wait(environment.creation)
    assert "not authorized" in errors[0] and errors[-1] == "Failed to launch environment."
    assert (environment.describe()["Health"], environment.instance_ids()) == ("Red", set())
    environment.terminate()
    assert lab.client.describe_environments(EnvironmentIds=[environment.id], IncludeDeleted=False)["Environments"] == []


@pytest.mark.long
def test_health_follows_failing_requests_and_is_a_metric(lab, single):
    with load(single.address, ("/error",)):
        single.wait_for_health("Severe")
        health = single.health()
    assert health["Color"] == "Red" and any("failing with HTTP 5xx" in cause for cause in health["Causes"])
    assert health["ApplicationMetrics"]["StatusCodes"]["Status5xx"] > 0
    single.wait_for_health("Ok")
    assert any("to Severe" in message for message in single.events(Severity="WARN"))
    now, dimensions = datetime.now(UTC), [{"Name": "EnvironmentName", "Value": single.name}]
    metric = {"Namespace": "AWS/ElasticBeanstalk", "MetricName": "EnvironmentHealth", "Dimensions": dimensions}
    period = {"StartTime": now - timedelta(hours=1), "EndTime": now + timedelta(hours=1), "Period": 60, "Statistics": ["Maximum"]}
    poll("the metric", lambda: lab.client_of("cloudwatch").get_metric_statistics(**metric, **period)["Datapoints"])


@pytest.mark.long
def test_a_hanging_application_fails_at_the_timeout_with_its_output(lab, single):
    before = single.response()["version"]
    hanging = {"application.py": "import time\nprint('waiting for nothing', flush=True)\ntime.sleep(3600)\n"}
    errors = single.update({COMMAND: {"Timeout": 8}}, VersionLabel=lab.version(hanging))
    assert "waiting for nothing" in errors[0]
    assert single.response()["version"] == before


@pytest.mark.long
def test_an_application_that_exits_at_import_fails_with_its_output(lab, single):
    errors = single.update(VersionLabel=lab.version({"application.py": "raise SystemExit('a setting is missing')\n"}))
    assert "keep exiting" in errors[0] and "a setting is missing" in errors[0]


@pytest.mark.long
def test_a_failed_termination_resumes_the_processes_of_the_deployment_that_it_interrupted(lab, single):
    protect = lab.client_of("cloudformation").update_termination_protection
    slow = python_files("interrupted") | {".platform/hooks/predeploy/wait.sh": "sleep 300\n"}
    request = single.begin_update(VersionLabel=lab.version(slow))
    poll("the first batch", lambda: any("Batch 1: Starting" in message for message in single.events(RequestId=request)))
    protect(StackName=single.stack_name, EnableTerminationProtection=True)
    try:
        assert "TerminationProtection" in single.wait(single.begin_termination())[0]
    finally:
        protect(StackName=single.stack_name, EnableTerminationProtection=False)
    names = [group["Name"] for group in single.resources()["AutoScalingGroups"]]
    (group,) = lab.client_of("autoscaling").describe_auto_scaling_groups(AutoScalingGroupNames=names)["AutoScalingGroups"]
    assert group["SuspendedProcesses"] == []


@pytest.mark.long
def test_a_replacement_gets_the_address_and_the_last_good_version(lab, single):
    before, (old,) = single.response(), single.instance_ids()
    s3 = lab.client_of("s3")
    for source in s3.list_objects_v2(Bucket=lab.bucket, Prefix=f"{lab.application}/")["Contents"]:
        s3.delete_object(Bucket=lab.bucket, Key=source["Key"])
    lab.client_of("ec2").terminate_instances(InstanceIds=[old])
    after = poll("another host", lambda: response if (response := single.response())["host"] != before["host"] else None)
    assert after["version"] == before["version"]

    assert single.wait(request_id(lab.client.restart_app_server(EnvironmentId=single.id))) == []
    assert single.response()["variables"]["INVOCATION_ID"] != after["variables"]["INVOCATION_ID"]
    assert single.update({"aws:ec2:instances": {"InstanceTypes": "t3.small"}}) == []
    assert [instance["InstanceType"] for instance in single.instances()] == ["t3.small"]
    assert single.response()["version"] == before["version"]


@pytest.mark.long
def test_a_failed_creation_is_mended_scaled_out_and_rebuilt(lab):
    environment = lab.begin_creation(BROKEN, SINGLE_INSTANCE | {LAUNCH: {"EC2KeyName": "missing"}})
    assert environment.wait(environment.creation)[-1] == "Failed to launch environment."
    errors = environment.update(OptionsToRemove=[{"Namespace": LAUNCH, "OptionName": "EC2KeyName"}])
    assert "a_module_that_is_missing" in errors[0] and environment.describe()["Health"] == "Red"
    assert environment.update(VersionLabel=lab.version(python_files("mended"))) == []
    assert environment.response()["version"] == "mended"

    assert environment.update({ENVIRONMENT: {"EnvironmentType": "LoadBalanced"}, ASG: {"MinSize": 2, "MaxSize": 2}}) == []
    hosts = set()
    poll("responses of both instances", lambda: hosts.add(environment.response()["host"]) or len(hosts) == 2)
    before = environment.instance_ids()
    assert environment.wait(request_id(lab.client.rebuild_environment(EnvironmentId=environment.id))) == []
    assert environment.response()["version"] == "mended" and not environment.instance_ids() & before

    address = environment.address
    environment.terminate()
    assert outcome(lab.client_of("cloudformation").describe_stacks, StackName=environment.stack_name) == "ValidationError"
    assert (
        lab.client_of("s3").list_objects_v2(Bucket=lab.bucket, Prefix=f"resources/environments/{environment.id}")["KeyCount"] == 0
    )
    poll("the name to be released", lambda: get(address)[0] == 0)


@pytest.mark.long
def test_a_swap_fails_no_request(lab, single):
    green, version = lab.create(python_files("green"), SINGLE_INSTANCE), single.response()["version"]
    addresses = (single.address, green.address)
    with load(addresses[0]) as counts:
        poll("responses of the first environment", lambda: counts[version] > 10)
        lab.client.swap_environment_cnames(SourceEnvironmentName=single.name, DestinationEnvironmentName=green.name)
        poll("responses of the second environment", lambda: counts["green"] > 10)
    assert set(counts) == {version, "green"}
    assert (green.address, single.address) == addresses
    green.terminate()
    assert single.response()["version"] == version


@pytest.mark.long
def test_extensions_add_resources_and_pass_their_values_to_instances(lab):
    configuration = {
        "Resources": {
            "Orders": {
                "Type": "AWS::SNS::Topic",
                "Properties": {"DisplayName": {"Fn::GetOptionSetting": {"OptionName": "Title"}}},
            },
            "AWSEBAutoScalingGroup": {"Properties": {"Cooldown": "77"}},
        },
        "option_settings": {"aws:elasticbeanstalk:customoption": {"Title": "orders"}, PROPERTIES: {"TOPIC": {"Ref": "Orders"}}},
        "container_commands": {
            "version": {"command": """echo 'VERSION = "`{"Ref": "AWSEBEnvironmentName"}`"' >> application.py"""}
        },
    }
    environment = lab.create(python_files("plain") | {".ebextensions/a.config": json.dumps(configuration)}, SINGLE_INSTANCE)
    resources, response = stack_resources(environment), environment.response()
    assert (response["version"], response["variables"]["TOPIC"]) == (environment.name, resources["Orders"])
    assert lab.client_of("sns").get_topic_attributes(TopicArn=resources["Orders"])["Attributes"]["DisplayName"] == "orders"
    groups = lab.client_of("autoscaling").describe_auto_scaling_groups(AutoScalingGroupNames=[resources["AWSEBAutoScalingGroup"]])
    assert groups["AutoScalingGroups"][0]["DefaultCooldown"] == 77

    # A failed deployment takes its resources with it, and a successful one removes those of its predecessor.
    configuration["Resources"]["Returns"] = {"Type": "AWS::SNS::Topic"}
    assert environment.update(VersionLabel=lab.version(BROKEN | {".ebextensions/a.config": json.dumps(configuration)})) != []
    assert stack_resources(environment) == resources
    assert environment.update(VersionLabel=lab.version(python_files("plain"))) == []
    assert "Orders" not in stack_resources(environment) and "TOPIC" not in environment.response()["variables"]
    environment.terminate()


@pytest.mark.long
def test_an_attached_database_is_reachable_and_leaves_a_snapshot(lab):
    password = name("password")
    database = {DATABASE: {"DBEngine": "postgres", "DBUser": "shop", "DBPassword": password, "DBDeletionPolicy": "Snapshot"}}
    environment = lab.create(python_files("first"), SINGLE_INSTANCE | database)
    variables = environment.response("/database")["variables"]
    assert [variables[f"RDS_{one}"] for one in ("DB_NAME", "USERNAME", "PASSWORD")] == ["ebdb", "shop", password]
    stacks, stack = lab.client_of("cloudformation"), {"StackName": environment.stack_name}
    visible = [
        stacks.describe_stacks(**stack),
        stacks.get_template(**stack),
        stacks.describe_stack_events(**stack),
        environment.events(),
    ]
    assert password not in repr(visible)
    decoupled = {DATABASE: {"HasCoupledDatabase": "false", "DBDeletionPolicy": "Retain"}}
    assert "Change DBDeletionPolicy first" in failure(environment.begin_update, options=decoupled)
    identifier, rds = stack_resources(environment)["AWSEBRDSDatabase"], lab.client_of("rds")
    environment.terminate()
    assert outcome(rds.describe_db_instances, DBInstanceIdentifier=identifier) == "DBInstanceNotFound"
    (snapshot,) = rds.describe_db_snapshots(DBInstanceIdentifier=identifier, SnapshotType="manual")["DBSnapshots"]
    rds.delete_db_snapshot(DBSnapshotIdentifier=snapshot["DBSnapshotIdentifier"])


@pytest.mark.long
def test_options_of_the_network_and_the_listeners_and_a_large_bundle(lab):
    ec2, group = lab.client_of("ec2"), name("group")
    subnets = ec2.describe_subnets()["Subnets"][:2]
    ids = ",".join(subnet["SubnetId"] for subnet in subnets)
    group_id = ec2.create_security_group(GroupName=group, Description="test")["GroupId"]
    options = {
        "aws:ec2:vpc": {"VPCId": subnets[0]["VpcId"], "Subnets": ids, "ELBSubnets": ids, "AssociatePublicIpAddress": "false"},
        LAUNCH: {"RootVolumeSize": 9, "SecurityGroups": group_id},
        "aws:elbv2:listener:default": {"Rules": "admin"},
        "aws:elbv2:listenerrule:admin": {"PathPatterns": "/admin/*", "Process": "admin"},
        "aws:elasticbeanstalk:environment:process:admin": {"HealthCheckPath": "/admin/health"},
        "aws:autoscaling:trigger": {"MeasureName": "RequestCount", "Statistic": "Sum", "Unit": "Count"},
    }
    # Both need more than one request: the bundle to be copied, and the template to reach CloudFormation.
    mappings = {"Mappings": {"Large": {"Key": {"Value": "x" * 60_000}}}}
    files = python_files("large") | {"padding": "x" * (65 << 20), ".ebextensions/a.config": json.dumps(mappings)}
    environment = lab.create(files, options)
    assert environment.response("/admin/users")["version"] == "large"
    assert {"admin", "admin80"} <= stack_resources(environment).keys()
    instance = ec2.describe_instances(InstanceIds=list(environment.instance_ids()))["Reservations"][0]["Instances"][0]
    assert instance["SubnetId"] in ids and "PublicIpAddress" not in instance
    assert group in [one["GroupName"] for one in instance["SecurityGroups"]]
    assert ec2.describe_volumes(VolumeIds=[instance["BlockDeviceMappings"][0]["Ebs"]["VolumeId"]])["Volumes"][0]["Size"] == 9
    assert environment.update({ENVIRONMENT: {"EnvironmentType": "SingleInstance"}}) == []
    assert environment.response()["version"] == "large" and environment.resources()["LoadBalancers"] == []
    environment.terminate()


@pytest.mark.long
def test_a_node_application_runs(lab):
    server = """
    const body = JSON.stringify({version: process.release.name, variables: process.env});
    require("http").createServer((request, response) => response.end(body)).listen(process.env.PORT);
    """
    files = {"index.js": server, "package.json": json.dumps({"name": "shop", "scripts": {"start": "node index.js"}})}
    platform = next(one for one in lab.client.list_available_solution_stacks()["SolutionStacks"] if "Node.js" in one)
    # In the default VPC, a security group may be given by its name.
    options = {PROPERTIES: {"STAGE": "live"}, LAUNCH: {"SecurityGroups": "default"}}
    environment = lab.create(files, options, SolutionStackName=platform)
    response = environment.response()
    assert (response["version"], response["variables"]["STAGE"]) == ("node", "live")
    environment.terminate()
