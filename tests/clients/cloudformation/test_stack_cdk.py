"""The AWS CDK, unmodified, and the resources that its templates need."""

import functools
import json
import shutil
import subprocess

import databases
import psycopg
import pytest
import redis
from calls import outcome, until
from cdk_lab import COMMAND_TIMEOUT_S, FUNCTION, bucket_template, custom, fill, with_variables
from ec2_volumes import temporary_account
from identities import allow
from own_region import HERE
from stack_drift import assert_in_sync
from stack_functions import need_runtime
from stack_templates import TIMEOUT_S, Stack, resource, role

pytestmark = pytest.mark.uses(
    "cloudwatch", "dynamodb", "ec2", "elasticache", "lambda", "logs", "rds", "s3", "secretsmanager", "sns", "sqs", "ssm",
)


@pytest.fixture(scope="module")
def session():
    """An account has few VPCs, and one bootstrap stack."""
    with temporary_account() as session:
        yield session


def count_rules(ec2, vpc):
    filters = [{"Name": "vpc-id", "Values": [vpc]}, {"Name": "group-name", "Values": ["default"]}]
    [group] = ec2.describe_security_groups(Filters=filters)["SecurityGroups"]
    return len(group["IpPermissions"]), len(group["IpPermissionsEgress"])


def test_a_bucket_is_emptied_only_while_it_has_the_tag(session):
    stack, s3 = Stack(session), session.client("s3")
    assert stack.create(bucket_template(True)) == "CREATE_COMPLETE", stack.reasons()
    bucket = stack.ids()["Bucket"]
    fill(s3, bucket)
    assert stack.update(bucket_template(False)) == "UPDATE_COMPLETE", stack.reasons()
    assert len(s3.list_object_versions(Bucket=bucket)["Versions"]) == 3
    assert stack.update(bucket_template(True)) == "UPDATE_COMPLETE", stack.reasons()
    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    assert outcome(s3.list_objects_v2, Bucket=bucket) == "NoSuchBucket"


@pytest.mark.no_retry
def test_a_bucket_is_emptied_with_the_permissions_of_the_stack(session):
    statements = [allow("s3:*", "*"), allow("s3:DeleteObjectVersion", "*") | {"Effect": "Deny"}]
    policies = [{"PolicyName": "buckets", "PolicyDocument": {"Version": "2012-10-17", "Statement": statements}}]
    roles, stack, s3 = Stack(session), Stack(session), session.client("s3")
    assert roles.create({"Resources": {"Role": role("cloudformation", Policies=policies)}}) == "CREATE_COMPLETE"
    role_arn = session.client("iam").get_role(RoleName=roles.ids()["Role"])["Role"]["Arn"]
    assert stack.create(bucket_template(True), RoleARN=role_arn) == "CREATE_COMPLETE", stack.reasons()
    bucket = stack.ids()["Bucket"]
    fill(s3, bucket)
    assert stack.delete() == "DELETE_FAILED"
    assert f"Failed to delete an object of {bucket}: AccessDenied" in stack.reasons()
    assert len(s3.list_object_versions(Bucket=bucket)["Versions"]) == 3


def test_the_default_security_group_has_no_rules_while_it_is_restricted(session):
    def template(restricted):
        resources = {logical: resource("EC2::VPC", CidrBlock="10.0.0.0/16") for logical in ("First", "Second")}
        group = {"Fn::GetAtt": [restricted, "DefaultSecurityGroup"]}
        restriction = custom("VpcRestrictDefaultSG", DefaultSecurityGroupId=group, Account={"Ref": "AWS::AccountId"})
        return {"Resources": resources | {"Function": FUNCTION, "Restriction": restriction}}

    stack, ec2 = Stack(session), session.client("ec2")
    assert stack.create(template("First")) == "CREATE_COMPLETE", stack.reasons()
    vpcs = [stack.ids()[logical] for logical in ("First", "Second")]
    assert [count_rules(ec2, vpc) for vpc in vpcs] == [(0, 0), (1, 1)]
    assert stack.update(template("Second")) == "UPDATE_COMPLETE", stack.reasons()
    assert [count_rules(ec2, vpc) for vpc in vpcs] == [(1, 1), (0, 0)]
    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()


def test_a_repository_and_a_helper_function_are_recorded_only(session):
    stack, account = Stack(session), session.client("sts").get_caller_identity()["Account"]
    template = bucket_template(True) | {"Outputs": {"Arn": {"Value": {"Fn::GetAtt": ["Images", "Arn"]}}}}
    template["Resources"]["Images"] = resource("ECR::Repository", RepositoryName="images")
    assert stack.create(template) == "CREATE_COMPLETE", stack.reasons()
    assert stack.describe()["Outputs"][0]["OutputValue"] == f"arn:aws:ecr:{session.region_name}:{account}:repository/images"
    recorded = [event for event in stack.events() if event.get("ResourceStatusReason", "").startswith("Recorded only")]
    assert {event["LogicalResourceId"] for event in recorded} == {"Function", "Images"}
    assert "The function could not be created: ZipFile can only be used" in stack.reasons()

    ids = stack.ids()
    template["Resources"]["Function"] = resource("Lambda::Function", **FUNCTION["Properties"], Timeout=900)
    assert stack.update(template, Tags=[{"Key": "team", "Value": "shop"}]) == "UPDATE_COMPLETE", stack.reasons()
    assert_in_sync(stack)
    template["Resources"]["Topic"] = resource("SNS::Topic", DisplayName={"Ref": "Function"})
    assert (stack.update(template), stack.ids()) == ("UPDATE_ROLLBACK_COMPLETE", ids)
    stack.remove()


def test_the_printed_variables_make_clients_use_https(session):
    output = with_variables(session, "aws", "--debug", "dynamodb", "list-tables", env={"AWS_ACCESS_KEY_ID": "stale"})
    assert "url=https://127." in output and "url=http://" not in output and '"TableNames"' in output


def check_application(session, outputs):
    client = session.client
    assert count_rules(client("ec2"), outputs["VpcId"]) == (0, 0)
    [instance] = client("ec2").describe_instances(InstanceIds=[outputs["InstanceId"]])["Reservations"][0]["Instances"]
    assert (instance["State"]["Name"], instance["VpcId"]) == ("running", outputs["VpcId"])
    assert databases.describe(client("rds"), outputs["DatabaseId"])["StorageEncrypted"]
    secret = json.loads(client("secretsmanager").get_secret_value(SecretId=outputs["SecretArn"])["SecretString"])
    login = {"host": secret["host"], "port": secret["port"], "user": secret["username"], "password": secret["password"]}
    with psycopg.connect(**login, dbname="postgres") as connection:
        assert connection.execute("SELECT current_user").fetchone() == (secret["username"],)
    [group] = client("elasticache").describe_replication_groups(ReplicationGroupId=outputs["CacheId"])["ReplicationGroups"]
    endpoint = group["NodeGroups"][0]["PrimaryEndpoint"]
    assert redis.Redis(endpoint["Address"], endpoint["Port"]).ping()
    client("dynamodb").put_item(TableName=outputs["TableName"], Item={"id": {"S": "1"}})


def tag_lists(session, outputs):
    client = session.client
    table = client("dynamodb").describe_table(TableName=outputs["TableName"])["Table"]["TableArn"]
    [group] = client("elasticache").describe_replication_groups(ReplicationGroupId=outputs["CacheId"])["ReplicationGroups"]
    [alarm] = client("cloudwatch").describe_alarms(AlarmNames=[outputs["AlarmName"]])["MetricAlarms"]
    return {
        "vpc": client("ec2").describe_vpcs(VpcIds=[outputs["VpcId"]])["Vpcs"][0]["Tags"],
        "instance": client("ec2").describe_tags(Filters=[{"Name": "resource-id", "Values": [outputs["InstanceId"]]}])["Tags"],
        "database": databases.describe(client("rds"), outputs["DatabaseId"])["TagList"],
        "secret": client("secretsmanager").describe_secret(SecretId=outputs["SecretArn"])["Tags"],
        "cache": client("elasticache").list_tags_for_resource(ResourceName=group["ARN"])["TagList"],
        "table": client("dynamodb").list_tags_of_resource(ResourceArn=table)["Tags"],
        "bucket": client("s3", endpoint_url=https(session)).get_bucket_tagging(Bucket=outputs["BucketName"])["TagSet"],
        "alarm": client("cloudwatch").list_tags_for_resource(ResourceARN=alarm["AlarmArn"])["Tags"],
    }


def https(session):
    return session.client("s3").meta.endpoint_url.replace("http://", "https://")


@pytest.fixture(scope="module")
def app(tmp_path_factory):
    if not shutil.which("npm"):
        pytest.skip("needs npm")
    app = tmp_path_factory.mktemp("cdk") / "app"
    shutil.copytree(HERE / "tests/clients/cdk", app, ignore=shutil.ignore_patterns("node_modules", "cdk.out"))
    subprocess.run(["npm", "ci", "--silent", "--no-audit", "--no-fund"], cwd=app, check=True, timeout=COMMAND_TIMEOUT_S)
    return app


def run_cdk(session, app, *words):
    return with_variables(session, "node_modules/.bin/cdk", *words, cwd=app, env={"CDK_HOME": str(app.parent / "home")})


@pytest.mark.long
def test_the_cdks_own_functions_run(app):
    with temporary_account() as session:
        for runtime in "nodejs24.x", "python3.13":
            need_runtime(session, runtime)
        cdk = functools.partial(run_cdk, session, app, "--app=node functions.js")
        s3, ssm, logs = (session.client(service) for service in ("s3", "ssm", "logs"))
        cdk("bootstrap")
        for release in "1", "2":
            cdk("deploy", "--require-approval=never", "--outputs-file=site.json", f"--context=release={release}")
            outputs = json.loads((app / "site.json").read_text())["Site"]
            bucket, note = outputs["BucketName"], f"release-{release}.txt"
            assert [one["Key"] for one in s3.list_objects_v2(Bucket=bucket)["Contents"]] == ["index.html", note]
            assert s3.get_object(Bucket=bucket, Key=note)["Body"].read().decode() == f"in {bucket}"
            assert ssm.get_parameter(Name="/site/release")["Parameter"]["Value"] == outputs["ParameterVersion"] == release
            assert outputs["EchoedRelease"] == release
        functions = [one["FunctionName"] for one in session.client("lambda").list_functions()["Functions"]]
        assert len(functions) == 5

        cdk("destroy", "--force")
        assert outcome(s3.list_objects_v2, Bucket=bucket) == "NoSuchBucket"
        assert outcome(ssm.get_parameter, Name="/site/release") == "ParameterNotFound"
        [emptier] = [name for name in functions if "AutoDelete" in name]
        query = {"logGroupName": f"/aws/lambda/{emptier}", "filterPattern": "%RequestType.{3,4}Delete%"}
        until(lambda: logs.filter_log_events(**query)["events"], len, TIMEOUT_S)


@pytest.mark.long
def test_the_cdk_bootstraps_deploys_updates_and_destroys(app, monkeypatch):
    # It would override the profile's certificate authority.
    monkeypatch.delenv("AWS_CA_BUNDLE", raising=False)
    with temporary_account() as session:
        cdk = functools.partial(run_cdk, session, app)

        def deploy(*words):
            cdk("deploy", "--require-approval=never", "--outputs-file=outputs.json", *words)
            return json.loads((app / "outputs.json").read_text())["Shop"]

        client = session.client
        cdk("bootstrap")
        outputs = deploy()
        check_application(session, outputs)
        fill(client("s3", endpoint_url=https(session)), outputs["BucketName"])

        assert "There were no differences" in cdk("diff", "--method=change-set")
        changes = cdk("diff", "--method=change-set", "--context=release=2")
        assert "Threshold" in changes and "checkout" in changes and "requires replacement" not in changes, changes
        assert deploy("--context=release=2") == outputs
        assert client("cloudwatch").describe_alarms()["MetricAlarms"][0]["Threshold"] == 80
        for kind, tags in tag_lists(session, outputs).items():
            assert ("team", "checkout") in [(tag["Key"], tag["Value"]) for tag in tags], kind

        cdk("destroy", "--force", "--context=release=2")
        assert [stack["StackName"] for stack in client("cloudformation").describe_stacks()["Stacks"]] == ["CDKToolkit"]
        assert outputs["BucketName"] not in [bucket["Name"] for bucket in client("s3").list_buckets()["Buckets"]]
        assert all(vpc["IsDefault"] for vpc in client("ec2").describe_vpcs()["Vpcs"])
        assert client("rds").describe_db_instances()["DBInstances"] == []
        assert client("elasticache").describe_replication_groups()["ReplicationGroups"] == []
        until(lambda: client("dynamodb").list_tables()["TableNames"], lambda names: names == [], TIMEOUT_S)
