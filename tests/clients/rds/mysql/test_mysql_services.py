"""MariaDB and MySQL in stacks, Secrets Manager, AWS Config, FIS, the console and Elastic Beanstalk."""

import json

import config_schemas
import pymysql
import pytest
from beanstalk_lab import DATABASE, SINGLE_INSTANCE, BeanstalkLab, python_files, stack_resources
from botocore.exceptions import ClientError
from calls import outcome, until
from console_pages import Visitor
from databases import PASSWORD, delete, describe, has_standby
from derived.account import Account
from fis_lab import experiments_of, target
from identities import allow, name
from mysql_instances import ENGINES, available, create, query, query_with_retries
from recorded_accounts import BAD, GOOD
from recorded_accounts import Account as RecordedAccount
from stack_drift import assert_in_sync, detect, drifts
from stack_services import ref
from stack_templates import Clients, Stack, database, resource

pytestmark = pytest.mark.uses(
    "cloudformation", "cloudtrail", "cloudwatch", "config", "console", "dax", "dynamodb", "elasticache",
    "elasticbeanstalk", "fis", "logs", "s3", "secretsmanager", "sns", "sqs", "ssm",
)

GREETING_APPLICATION = """
import json, os, socket
def application(environ, start_response):
    with socket.create_connection((os.environ["RDS_HOSTNAME"], int(os.environ["RDS_PORT"])), 30) as connection:
        greeting = connection.recv(1000).decode("latin-1")
    start_response("200 OK", [("Content-Type", "application/json")])
    return [json.dumps({"greeting": greeting, "variables": dict(os.environ)}).encode()]
"""


@pytest.fixture(scope="module")
def own(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


def function(account, engine):
    return account.arn("lambda", f"function:breakwater-{engine}")


def secret_value(account, secret):
    return json.loads(account.client("secretsmanager").get_secret_value(SecretId=secret)["SecretString"])


def next_password(account, secret, previous):
    return until(lambda: secret_value(account, secret)["password"], previous.__ne__, 90)


def wait_for_lag_on_map(visitor, description):
    def lags():
        members = visitor.map_data()["live"].get(description["DbiResourceId"], [])
        return [member["micros"] for member in members if isinstance(member, dict)]

    until(lags, len, 90)


def assert_refused(session, rds, instance, **login):
    with pytest.raises(pymysql.OperationalError, match="Access denied"):
        query(session, rds, instance, "SELECT 1", **login)


class Shop:
    """A stack with the resources that the CDK's DatabaseInstance has, an option group and a rotation."""

    def __init__(self, account, engine):
        self.account, self.engine, self.rds = account, engine, account.client("rds")
        versions = self.rds.describe_db_engine_versions(Engine=engine, DefaultOnly=True)["DBEngineVersions"]
        if engine == "mysql" and not versions:
            pytest.skip("MySQL isn't installed, and micromamba isn't on the PATH")
        self.major, self.family = versions[0]["MajorEngineVersion"], versions[0]["DBParameterGroupFamily"]
        self.stack = Stack(Clients(account))
        assert self.stack.create(self.template()) == "CREATE_COMPLETE", self.stack.reasons()
        self.ids = self.stack.ids()
        self.instance = self.ids["Database"]

    def template(self, options=(), **changes):
        def from_secret(member):
            return {"Fn::Sub": f"{{{{resolve:secretsmanager:${{Secret}}:SecretString:{member}::}}}}"}

        generated = {"SecretStringTemplate": '{"username":"admin"}', "GenerateStringKey": "password", "PasswordLength": 30,
                     "ExcludeCharacters": " %+~`#$&*()|[]{}:;<>?!'/@\"\\"}
        properties = {
            "Engine": self.engine, "EngineVersion": self.major, "AllocatedStorage": "20", "StorageType": "gp2", "DBName": "shop",
            "MasterUsername": from_secret("username"), "MasterUserPassword": from_secret("password"), "MultiAZ": True,
            "CopyTagsToSnapshot": True, "LicenseModel": "general-public-license", "BackupRetentionPeriod": 0,
            "DBParameterGroupName": ref("Parameters"), "OptionGroupName": ref("Options")} | changes
        return {"Resources": {
            "Secret": resource("SecretsManager::Secret", GenerateSecretString=generated),
            "Parameters": resource(
                "RDS::DBParameterGroup", Family=self.family, Description="TLS", Parameters={"require_secure_transport": "1"}),
            "Options": resource(
                "RDS::OptionGroup", EngineName=self.engine, MajorEngineVersion=self.major, OptionGroupDescription="none",
                OptionConfigurations=list(options)),
            "Database": database(**{key: value for key, value in properties.items() if value is not None}),
            "Attachment": resource(
                "SecretsManager::SecretTargetAttachment", SecretId=ref("Secret"), TargetId=ref("Database"),
                TargetType="AWS::RDS::DBInstance"),
            "Rotation": resource(
                "SecretsManager::RotationSchedule", SecretId=ref("Attachment"), RotateImmediatelyOnUpdate=False,
                RotationLambdaARN=function(self.account, self.engine), RotationRules={"AutomaticallyAfterDays": 30}),
        }}

    def login(self):
        secret = secret_value(self.account, self.ids["Secret"])
        return {"user": secret["username"], "password": secret["password"]}

    def option_group(self):
        return describe(self.rds, self.instance)["OptionGroupMemberships"][0]["OptionGroupName"]


@pytest.fixture(scope="module", params=ENGINES)
def shop(sts, request):
    """Each has its own account, because an account has only one recorder."""
    account = Account(sts.meta.endpoint_url)
    try:
        shop = Shop(account, request.param)
        yield shop
        shop.stack.remove()
    finally:
        account.delete()


def test_a_stack_attaches_its_secret_which_is_then_rotated(session, shop):
    secret, endpoint = secret_value(shop.account, shop.ids["Secret"]), describe(shop.rds, shop.instance)["Endpoint"]
    connection = [secret[member] for member in ("engine", "host", "port", "dbname")]
    assert connection == [shop.engine, endpoint["Address"], endpoint["Port"], "shop"]
    assert "no effect" not in shop.stack.reasons()
    assert query(session, shop.rds, shop.instance, "SELECT @@require_secure_transport", **shop.login()) == [(1,)]
    previous = shop.login()
    shop.account.client("secretsmanager").rotate_secret(SecretId=shop.ids["Secret"])
    next_password(shop.account, shop.ids["Secret"], previous["password"])
    assert query(session, shop.rds, shop.instance, "SELECT 1", **shop.login()) == [(1,)]
    assert_refused(session, shop.rds, shop.instance, **previous)


def test_another_users_password_is_rotated(session, shop):
    statements = "CREATE USER clerk IDENTIFIED BY 'first-password'", "GRANT SELECT ON shop.* TO clerk"
    query(session, shop.rds, shop.instance, *statements, **shop.login())
    secrets = shop.account.client("secretsmanager")
    value = secret_value(shop.account, shop.ids["Secret"]) | {"username": "clerk", "password": "first-password"}
    secret = secrets.create_secret(Name=name("clerk"), SecretString=json.dumps(value))["ARN"]
    secrets.rotate_secret(SecretId=secret, RotationLambdaARN=function(shop.account, shop.engine))
    password = next_password(shop.account, secret, "first-password")
    assert query(session, shop.rds, shop.instance, "SELECT CURRENT_USER()", user="clerk", password=password) == [("clerk@%",)]
    assert_refused(session, shop.rds, shop.instance, user="clerk", password="first-password")


def test_an_option_group_drifts_is_removed_and_takes_no_options(shop):
    stack, default = shop.stack, f"default:{shop.engine}-{shop.major.replace('.', '-')}"
    assert shop.option_group() == shop.ids["Options"]
    assert_in_sync(stack)
    # Neither a default that is spelled out nor the removal of the group replaces the instance.
    assert stack.update(shop.template(OptionGroupName=None, Port="3306")) == "UPDATE_COMPLETE", stack.reasons()
    assert (stack.ids(), shop.option_group()) == (shop.ids, default)
    assert stack.update(shop.template()) == "UPDATE_COMPLETE", stack.reasons()
    shop.rds.modify_db_instance(DBInstanceIdentifier=shop.instance, OptionGroupName=default, ApplyImmediately=True)
    assert detect(stack)["StackDriftStatus"] == "DRIFTED"
    assert [one["PropertyPath"] for one in drifts(stack)["Database"]["PropertyDifferences"]] == ["/OptionGroupName"]
    assert stack.update(shop.template([{"OptionName": "MARIADB_AUDIT_PLUGIN"}])) == "UPDATE_ROLLBACK_COMPLETE"
    assert "OptionConfigurations" in stack.reasons()


def test_config_records_the_engine_and_applies_its_rules(shop):
    account = RecordedAccount(Clients(shop.account))
    database_id = describe(shop.rds, shop.instance)["DbiResourceId"]
    expected = {
        f"RDS_{engine.upper()}_INSTANCE_ENCRYPTED_IN_TRANSIT": {database_id: GOOD if engine == shop.engine else None}
        for engine in ("mariadb", "mysql", "postgres")
    } | {"RDS_INSTANCE_DEFAULT_ADMIN_CHECK": {database_id: BAD}}
    for rule in expected:
        account.put_rule(rule)
    with account.recording():
        assert json.loads(account.item("RDS::DBInstance", database_id)["configuration"])["engine"] == shop.engine
        assert json.loads(account.item("RDS::OptionGroup", shop.ids["Options"])["configuration"])["EngineName"] == shop.engine
        account.wait_for_results(expected)
        assert config_schemas.problems(account.config, {"AWS::RDS::OptionGroup"}) == []


def test_the_console_names_the_engine(shop):
    visitor = Visitor(shop.account, allow("*", "*"))
    product = {"mariadb": "MariaDB", "mysql": "MySQL"}[shop.engine]
    engine = f"{product} {describe(shop.rds, shop.instance)['EngineVersion']}"
    assert visitor.open("database", name=shop.instance).field("Engine") == engine
    assert engine in [row["Engine"].text for row in visitor.rows("databases")]
    assert shop.ids["Options"] in [row["Name"].text for row in visitor.rows("list?type=AWS::RDS::OptionGroup")]
    assert f"{product} {shop.major}" in json.dumps(visitor.map_data()["region"])
    wait_for_lag_on_map(visitor, describe(shop.rds, shop.instance))


def test_an_experiment_forces_a_failover(session, shop):
    _, standby = has_standby(shop.rds, shop.instance)
    query(session, shop.rds, shop.instance, "CREATE TABLE orders AS SELECT 42 AS n", **shop.login())
    victims = target("aws:rds:db", describe(shop.rds, shop.instance)["DBInstanceArn"])
    with experiments_of(shop.account.client) as experiments:
        role = experiments.role(managed="RDS")
        experiments.run(role, "aws:rds:reboot-db-instances", victims, forceFailover="true").wait_for("completed")
    assert describe(shop.rds, shop.instance)["AvailabilityZone"] == standby
    assert query_with_retries(session, shop.rds, shop.instance, "SELECT n FROM orders", **shop.login()) == [(42,)]


@pytest.mark.parametrize("engine", ENGINES)
def test_a_managed_password_is_rotated(session, own, engine):
    rds = own.client("rds")
    instance = create(rds, engine, MasterUserPassword=None, ManageMasterUserPassword=True, BackupRetentionPeriod=0)
    secret = describe(rds, instance)["MasterUserSecret"]["SecretArn"]
    first = secret_value(own, secret)["password"]
    assert query(session, rds, instance, "SELECT 1", password=first) == [(1,)]
    rds.modify_db_instance(DBInstanceIdentifier=instance, RotateMasterUserPassword=True, ApplyImmediately=True)
    assert query(session, rds, instance, "SELECT 1", password=next_password(own, secret, first)) == [(1,)]
    assert_refused(session, rds, instance, password=first)
    delete(rds, instance)


@pytest.mark.long
def test_a_replica_in_a_stack_inherits_its_engine_and_has_its_lag_on_the_map(session, own):
    rds = own.client("rds")
    source, stack = create(rds), Stack(Clients(own))

    def template(**more):
        return {"Resources": {"Replica": database(SourceDBInstanceIdentifier=source, **more)}}

    assert stack.create(template()) == "CREATE_COMPLETE", stack.reasons()
    replica = stack.ids()["Replica"]
    assert stack.update(template(Engine="mariadb")) == "UPDATE_COMPLETE", stack.reasons()
    assert stack.ids()["Replica"] == available(rds, replica)
    assert query_with_retries(session, rds, replica, "SELECT @@read_only") == [(1,)]
    assert_in_sync(stack)
    wait_for_lag_on_map(Visitor(own, allow("*", "*")), describe(rds, replica))
    stack.remove()
    delete(rds, source)


@pytest.mark.long
@pytest.mark.parametrize("engine", ["mariadb", "mysql"])
def test_beanstalk_attaches_a_database(session, own, engine):
    rds = own.client("rds")
    if not rds.describe_db_engine_versions(Engine=engine)["DBEngineVersions"]:
        pytest.skip(f"no host can run {engine}")
    lab = BeanstalkLab(own.client)
    options = {DATABASE: {"DBEngine": engine, "DBUser": "app", "DBPassword": PASSWORD}}
    try:
        environment = lab.create(python_files("first") | {"application.py": GREETING_APPLICATION}, SINGLE_INSTANCE | options)
        # The server speaks first, and its greeting has the version.
        response = environment.response()
        assert "_password" in response["greeting"] and ("MariaDB" in response["greeting"]) == (engine == "mariadb")
        login = {key: response["variables"][f"RDS_{one}"]
                 for key, one in {"database": "DB_NAME", "user": "USERNAME", "password": "PASSWORD"}.items()}
        instance = stack_resources(environment)["AWSEBRDSDatabase"]
        assert query(session, rds, instance, "SELECT DATABASE()", **login) == [("ebdb",)]
        with pytest.raises(ClientError, match="cannot be changed"):
            environment.begin_update(options={DATABASE: {"DBEngine": "postgres"}})
        environment.terminate()
        assert outcome(rds.describe_db_instances, DBInstanceIdentifier=instance) == "DBInstanceNotFound"
    finally:
        lab.close()
