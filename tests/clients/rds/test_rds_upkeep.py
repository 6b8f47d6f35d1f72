"""What operators of databases look after: events that topics are told of, servers' logs, and passwords in secrets."""

import json

import psycopg
import pytest
from botocore.exceptions import ClientError
from calls import error_of, outcome
from databases import ENGINE, PASSWORD, ask, available, create, delete, describe, place
from identities import ONCE, name
from own_region import wait_for
from subscribers import Subscriber, subscribe

pytestmark = pytest.mark.uses("secretsmanager", "sns")


@pytest.fixture(scope="module")
def rds(session):
    return session.client("rds", config=ONCE)


@pytest.fixture(scope="module")
def secrets(session):
    return session.client("secretsmanager", config=ONCE)


@pytest.fixture(scope="module")
def instance(rds):
    instance = create(rds)
    yield instance
    delete(rds, instance)


def test_a_topic_is_told_of_an_instances_events(session, rds, instance):
    sns, subscriber, alerts = session.client("sns", config=ONCE), Subscriber(), name("alerts")
    topic = sns.create_topic(Name=alerts)["TopicArn"]
    subscribe(sns, topic, subscriber, "/pager")
    wanted = {"SubscriptionName": alerts, "SnsTopicArn": topic, "SourceType": "db-instance", "SourceIds": [instance]}
    for wrong, code in (
        ({"SnsTopicArn": topic + "x"}, "SNSTopicArnNotFound"), ({"EventCategories": ["weather"]}, "SubscriptionCategoryNotFound"),
        ({"SourceIds": ["no-such-instance"]}, "SourceNotFound"),
    ):
        assert outcome(rds.create_event_subscription, **{**wanted, **wrong}) == code
    made = rds.create_event_subscription(**wanted, EventCategories=["availability"])["EventSubscription"]
    assert (made["Status"], made["SourceIdsList"], made["EventCategoriesList"]) == ("active", [instance], ["availability"])
    assert outcome(rds.create_event_subscription, **wanted) == "SubscriptionAlreadyExist"
    rds.reboot_db_instance(DBInstanceIdentifier=instance)
    [told] = wait_for("a message", lambda: [json.loads(text) for text in subscriber.texts("/pager")])
    assert (told["Source ID"], told["Event Message"]) == (instance, "DB instance restarted.")
    rds.modify_event_subscription(SubscriptionName=alerts, Enabled=False)
    assert not rds.describe_event_subscriptions(SubscriptionName=alerts)["EventSubscriptionsList"][0]["Enabled"]
    rds.delete_event_subscription(SubscriptionName=alerts)
    assert outcome(rds.describe_event_subscriptions, SubscriptionName=alerts) == "SubscriptionNotFound"
    sns.delete_topic(TopicArn=topic)
    subscriber.server.shutdown()


def test_a_servers_log_is_read_in_portions(session, rds, instance):
    available(rds, instance)
    mark = "no_such_table_" + name("t").replace("-", "_")
    with pytest.raises(psycopg.errors.UndefinedTable):
        ask(session, rds, instance, f"SELECT * FROM {mark}")
    [file] = rds.describe_db_log_files(DBInstanceIdentifier=instance, FilenameContains="postgres")["DescribeDBLogFiles"]
    assert file["Size"] > 0
    asked = {"DBInstanceIdentifier": instance, "LogFileName": file["LogFileName"]}
    last = rds.download_db_log_file_portion(**asked, NumberOfLines=20)
    assert mark in last["LogFileData"] and len(last["LogFileData"].splitlines()) <= 20
    pages = rds.get_paginator("download_db_log_file_portion").paginate(**asked, Marker="0", NumberOfLines=5)
    text = "".join(page.get("LogFileData") or "" for page in pages)
    assert mark in text and len(text.splitlines()) > 5
    asked["LogFileName"] = "../../identity/node.key"
    assert outcome(rds.download_db_log_file_portion, **asked) == "DBLogFileNotFoundFault"


def value(secrets, secret):
    return json.loads(secrets.get_secret_value(SecretId=secret)["SecretString"])


def test_a_master_password_is_kept_in_a_secret_and_rotated_there(session, rds, secrets):
    instance = name("db")
    wanted = {"DBInstanceIdentifier": instance, **ENGINE, "DBInstanceClass": "db.t3.micro", "AllocatedStorage": 20,
              "DBName": "shop", "MasterUsername": "app", "ManageMasterUserPassword": True}
    assert outcome(rds.create_db_instance, **wanted, MasterUserPassword=PASSWORD) == "InvalidParameterCombination"
    secret = rds.create_db_instance(**wanted)["DBInstance"]["MasterUserSecret"]["SecretArn"]
    available(rds, instance)
    first = value(secrets, secret)
    assert ask(session, rds, instance, "SELECT current_user", password=first["password"]) == [("app",)]
    shown = secrets.describe_secret(SecretId=secret)
    assert (shown["OwningService"], shown["RotationRules"]) == ("rds", {"AutomaticallyAfterDays": 7})
    with pytest.raises(ClientError) as refused:
        secrets.delete_secret(SecretId=secret)
    assert "managed by another service" in error_of(refused)[1]
    secrets.cancel_rotate_secret(SecretId=secret)
    assert not secrets.describe_secret(SecretId=secret)["RotationEnabled"]
    rds.modify_db_instance(DBInstanceIdentifier=instance, RotateMasterUserPassword=True)
    second = wait_for("another password", lambda: [now for now in [value(secrets, secret)] if now != first])[0]
    assert ask(session, rds, instance, "SELECT 1", password=second["password"]) == [(1,)]
    with pytest.raises(psycopg.OperationalError):
        ask(session, rds, instance, "SELECT 1", password=first["password"])
    # Out of the secret again, but not out of everybody's hands.
    assert outcome(
        rds.modify_db_instance, DBInstanceIdentifier=instance, ManageMasterUserPassword=False) == "InvalidParameterCombination"
    rds.modify_db_instance(DBInstanceIdentifier=instance, ManageMasterUserPassword=False, MasterUserPassword=PASSWORD)
    assert "MasterUserSecret" not in describe(rds, instance)
    assert outcome(secrets.describe_secret, SecretId=secret) == "ResourceNotFoundException"
    wait_for("the chosen password", lambda: outcome_of_login(session, rds, instance, PASSWORD))
    secret = rds.modify_db_instance(
        DBInstanceIdentifier=instance, ManageMasterUserPassword=True)["DBInstance"]["MasterUserSecret"]["SecretArn"]
    delete(rds, instance)
    assert outcome(secrets.describe_secret, SecretId=secret) == "ResourceNotFoundException"


def outcome_of_login(session, rds, instance, password):
    try:
        return ask(session, rds, instance, "SELECT 1", password=password)
    except psycopg.OperationalError:
        return None


def test_a_users_password_is_rotated_in_its_database(session, rds, secrets, instance):
    available(rds, instance)
    ask(session, rds, instance, "CREATE ROLE clerk LOGIN PASSWORD 'first-password'")
    at, account = place(session, rds, instance), session.client("sts").get_caller_identity()["Account"]
    login = {"engine": "postgres", "host": at["host"], "port": at["port"], "dbname": "shop", "username": "clerk"}
    function = f"arn:aws:lambda:{session.region_name}:{account}:function:breakwater-postgres"
    secret = secrets.create_secret(Name=name("clerk"), SecretString=json.dumps({**login, "password": "first-password"}))["ARN"]
    secrets.rotate_secret(SecretId=secret, RotationLambdaARN=function, RotationRules={"AutomaticallyAfterDays": 30})
    now = wait_for("another password", lambda: [v for v in [value(secrets, secret)] if v["password"] != "first-password"])[0]
    assert {member: now[member] for member in login} == login
    assert ask(session, rds, instance, "SELECT current_user", user="clerk", password=now["password"]) == [("clerk",)]
    with pytest.raises(psycopg.OperationalError):
        ask(session, rds, instance, "SELECT 1", user="clerk", password="first-password")
    # A secret that doesn't know the password has no right to change it.
    wrong = secrets.create_secret(Name=name("clerk"), SecretString=json.dumps({**login, "password": "a-guess"}))["ARN"]
    secrets.rotate_secret(SecretId=wrong, RotationLambdaARN=function)
    assert ask(session, rds, instance, "SELECT 1", user="clerk", password=now["password"]) == [(1,)]
    for one in (secret, wrong):
        secrets.delete_secret(SecretId=one, ForceDeleteWithoutRecovery=True)
