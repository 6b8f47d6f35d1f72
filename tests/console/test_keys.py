"""KMS keys, secrets and parameters in the console: values are shown only to who asks for them, and that leaves an event."""

import uuid

import pytest
from calls import until
from conftest import ONCE

pytestmark = pytest.mark.uses("cloudtrail", "secretsmanager", "ssm")


@pytest.fixture
def client(session):
    return lambda service: session.client(service, config=ONCE)


def test_a_key_is_looked_at_and_disabled(at, client, person, account):
    kms = client("kms")
    key, alias = kms.create_key(Description="<b>of a test")["KeyMetadata"]["KeyId"], f"alias/{uuid.uuid4().hex}"
    kms.create_alias(AliasName=alias, TargetKeyId=key)
    at.sign_in(account, person, page=f"kms-key?id={key}")
    assert at.title == key and at.text("#state") == "Enabled" and alias in at.text("main") and "<b>of a test" in at.text("main")
    at.press("Disable")
    assert at.text("#state") == "Disabled" == kms.describe_key(KeyId=key)["KeyMetadata"]["KeyState"]
    at.press("Enable")
    assert at.text("#state") == "Enabled"
    at.open("kms-keys")
    assert any(row[0] == key and alias in row[1] for row in at.rows("[aria-label=Keys]"))
    kms.schedule_key_deletion(KeyId=key, PendingWindowInDays=7)


def test_values_are_hidden_until_asked_for_and_each_look_is_an_event(at, client, person, account):
    secrets, ssm = client("secretsmanager"), client("ssm")
    name, value = f"tests/{uuid.uuid4().hex}", f"<i>{uuid.uuid4().hex}"
    secrets.create_secret(Name=name, SecretString=value)
    ssm.put_parameter(Name=f"/{name}", Value=value, Type="SecureString")
    at.sign_in(account, person, page="secrets")
    for page, one, called in (("secrets", name, "GetSecretValue"), ("parameters", f"/{name}", "GetParameter")):
        at.open(page)
        at.follow(one)
        assert value not in at.driver.page_source and value not in at.text("main")
        at.press("Show the value")
        assert at.text("#value") == value
        looked = {"AttributeKey": "EventName", "AttributeValue": called}
        events = lambda looked=looked: client("cloudtrail").lookup_events(LookupAttributes=[looked])["Events"]
        until(events, lambda events: any(event["Username"] == person for event in events), 30)
    at.open("parameter?name=none")
    assert "ParameterNotFound" in at.notice
    secrets.delete_secret(SecretId=name, ForceDeleteWithoutRecovery=True)
    ssm.delete_parameter(Name=f"/{name}")
