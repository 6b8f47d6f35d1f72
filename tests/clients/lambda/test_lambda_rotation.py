"""Secrets Manager rotates the password of a real database, with a user's own function and with a hosted one."""

import importlib.metadata
import json
import sys
from pathlib import Path

import databases
import psycopg
import pytest
from calls import outcome, until
from ec2_volumes import temporary_account
from events_lab import Capture
from identities import allow, name, policy, settles
from lambda_lab import DENIED, Functions
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("cloudformation", "ec2", "eventbridge", "rds", "secretsmanager")

SERVICE = "secretsmanager.amazonaws.com"
TIMEOUT_S = 180


class Database:
    """A private instance that admits the members of its security group."""

    def __init__(self, session):
        self.session = session
        self.rds = session.client("rds")
        self.secrets = session.client("secretsmanager")
        ec2 = session.client("ec2")
        subnet = ec2.describe_subnets()["Subnets"][0]
        group = ec2.create_security_group(GroupName="database", Description="database", VpcId=subnet["VpcId"])["GroupId"]
        ec2.authorize_security_group_ingress(
            GroupId=group, IpPermissions=[{"IpProtocol": "-1", "UserIdGroupPairs": [{"GroupId": group}]}]
        )
        self.network = {"SubnetIds": [subnet["SubnetId"]], "SecurityGroupIds": [group]}
        self.id = databases.create(self.rds, VpcSecurityGroupIds=[group], PubliclyAccessible=False, BackupRetentionPeriod=0)

    def add_user(self, user):
        """Returns the ARN of the user's secret."""
        databases.ask(self.session, self.rds, self.id, f"CREATE USER {user} PASSWORD 'initial'")
        endpoint = databases.describe(self.rds, self.id)["Endpoint"]
        login = {"host": endpoint["Address"], "port": endpoint["Port"], "dbname": "shop", "username": user, "password": "initial"}
        return self.secrets.create_secret(Name=user, SecretString=json.dumps(login))["ARN"]

    def rotated_password(self, user):
        """Waits for a rotation, and checks that only the new password works."""
        until(lambda: self.secrets.describe_secret(SecretId=user), lambda secret: "LastRotatedDate" in secret, TIMEOUT_S)
        password = json.loads(self.secrets.get_secret_value(SecretId=user)["SecretString"])["password"]
        assert databases.ask(self.session, self.rds, self.id, "SELECT current_user", user=user, password=password) == [(user,)]
        with pytest.raises(psycopg.OperationalError, match="password authentication failed"):
            databases.ask(self.session, self.rds, self.id, "SELECT 1", user=user, password="initial")
        return password


@pytest.fixture(scope="module")
def database():
    with temporary_account() as session:
        yield Database(session)


def rotation_code():
    """The handler with the tests' own psycopg, which is compiled for their version of Python."""
    packaged = [
        file for package in ("psycopg", "psycopg-binary", "typing_extensions") for file in importlib.metadata.files(package)
    ]
    files = {str(file): file.read_binary() for file in packaged if file.suffix not in (".pyc", ".c")}
    return files | {"index.py": (Path(__file__).parent / "handlers/rotate_postgres.py").read_bytes()}


def test_a_function_of_the_user_rotates_a_database_password(database):
    secrets = database.secrets
    secret = database.add_user("own")
    its_secrets = {"ArnLike": {"secretsmanager:resource/AllowRotationLambdaArn": "arn:aws:lambda:*:*:function:rotate"}}
    statements = [
        allow("secretsmanager:*", "*", Condition=its_secrets),
        allow(["secretsmanager:GetRandomPassword", "ec2:*"], "*"),
    ]
    runtime = f"python3.{sys.version_info.minor}"
    function = Functions(database.session).create(
        rotation_code(), statements, FunctionName="rotate", Runtime=runtime, VpcConfig=database.network, MemorySize=512
    )
    capture = Capture(database.session, {"detail-type": ["Secret Label Updated"]})
    function.permit(SERVICE, SourceArn=secret)
    version = secrets.rotate_secret(SecretId=secret, RotationLambdaARN=function.arn)["VersionId"]

    database.rotated_password("own")
    event = capture.wait("Secret Label Updated")
    assert (event["source"], event["resources"]) == ("aws.secretsmanager", [secret])
    assert [one["detail"] for one in capture.events.values()] == [
        {"name": "own", "labelUpdated": "AWSCURRENT", "versionId": version}
    ]

    other = secrets.create_secret(Name="other", SecretString="{}")["ARN"]
    assert outcome(secrets.rotate_secret, SecretId=other, RotationLambdaARN=function.arn) == DENIED
    response = function.invoke({"Step": "createSecret", "SecretId": other, "ClientRequestToken": version})
    assert DENIED in response["Payload"]["errorMessage"]


def test_a_hosted_function_is_a_built_in_one(database):
    secret = database.add_user("hosted")

    def template(**hosted):
        schedule = resource("SecretsManager::RotationSchedule", SecretId=secret, HostedRotationLambda=hosted)
        return {"Transform": "AWS::SecretsManager-2024-09-16", "Resources": {"Schedule": schedule}}

    stack = Stack(database.session)
    expand = {"Capabilities": ["CAPABILITY_AUTO_EXPAND", "CAPABILITY_IAM"]}
    single = template(RotationType="PostgreSQLSingleUser", ExcludeCharacters="%#", RotationLambdaName="unused")
    assert stack.create(single, **expand) == "CREATE_COMPLETE", stack.reasons()
    assert database.rotated_password("hosted").isalnum()
    assert stack.update(template(RotationType="PostgreSQLMultiUser"), **expand) == "UPDATE_ROLLBACK_COMPLETE"
    assert "The RotationType must be" in stack.reasons()
    assert stack.update(template(RotationType="PostgreSQLSingleUser"), **expand) == "UPDATE_COMPLETE", stack.reasons()
    assert database.secrets.describe_secret(SecretId=secret)["RotationLambdaARN"].endswith(":function:breakwater-postgres")


def test_the_caller_must_be_allowed_to_invoke_the_function(functions, iam, new_secret, new_user):
    function = functions.create()
    function.permit(SERVICE)
    user = new_user(allow("secretsmanager:*", "*"))
    secrets = user.client("secretsmanager")
    secret = new_secret()
    request = {"SecretId": secret, "RotationLambdaARN": function.arn, "RotateImmediately": False}
    settles(secrets.describe_secret, "OK", SecretId=secret)
    assert outcome(secrets.rotate_secret, **request) == DENIED
    iam.put_user_policy(
        UserName=user.name, PolicyName=name("invoke"), PolicyDocument=policy(allow("lambda:InvokeFunction", function.arn))
    )
    settles(secrets.rotate_secret, "OK", **request)
