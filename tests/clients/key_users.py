"""Fixtures for the tests of KMS, Secrets Manager and Parameter Store: clients, resources, and users with a policy."""

import pytest
from calls import outcome
from identities import ONCE, Person, allow, name, policy, settles

DENIED = "AccessDeniedException"
LIVE = [{"Key": "stage", "Value": "live"}]


def deny(action, condition):
    return {"Effect": "Deny", "Action": action, "Resource": "*", "Condition": condition}


def key_policy(account, *statements):
    return policy(allow("kms:*", "*", Principal={"AWS": f"arn:aws:iam::{account}:root"}), *statements)


@pytest.fixture(scope="module")
def kms(session):
    return session.client("kms", config=ONCE)


@pytest.fixture(scope="module")
def secrets(session):
    return session.client("secretsmanager", config=ONCE)


@pytest.fixture(scope="module")
def ssm(session):
    return session.client("ssm", config=ONCE)


@pytest.fixture
def new_key(kms):
    keys = []

    def create(**members):
        keys.append(kms.create_key(**members)["KeyMetadata"]["Arn"])
        return keys[-1]
    yield create
    for key in keys:
        outcome(kms.schedule_key_deletion, KeyId=key, PendingWindowInDays=7)


@pytest.fixture
def new_secret(secrets):
    arns = []

    def create(**members):
        arns.append(secrets.create_secret(**{"Name": name("secret"), "SecretString": "first", **members})["ARN"])
        return arns[-1]
    yield create
    for arn in arns:
        outcome(secrets.delete_secret, SecretId=arn, ForceDeleteWithoutRecovery=True)


@pytest.fixture
def new_parameter(ssm):
    names = []

    def create(parameter, **members):
        ssm.put_parameter(**{"Name": parameter, "Value": "first", "Type": "String", **members})
        names.append(parameter)
        return parameter
    yield create
    for parameter in names:
        outcome(ssm.delete_parameter, Name=parameter)


def wait_for_policy(iam, user, statements):
    """Returns when the user's calls are evaluated with these statements."""
    iam.put_user_policy(UserName=user.name, PolicyName="test", PolicyDocument=policy(allow("iam:GetUser", "*"), *statements))
    settles(lambda: user.client("iam").get_user(), "OK")


@pytest.fixture
def new_user(iam, session):
    users = []

    def create(*statements):
        users.append(Person(iam, session))
        wait_for_policy(iam, users[-1], statements)
        return users[-1]
    yield create
    for user in users:
        user.remove()


def recreate(iam, user):
    """Replaces the user by a new one of the same name."""
    user.remove()
    iam.create_user(UserName=user.name)
    user.key = iam.create_access_key(UserName=user.name)["AccessKey"]
    wait_for_policy(iam, user, [])
