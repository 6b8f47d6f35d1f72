"""Nothing that was entrusted to the region lies open on any of its disks, while it runs or after it was stopped."""

import base64
import os
import uuid

import boto3
import pytest
from calls import make_table
from identities import ONCE
from own_region import DYNAMODB, FRONT, OwnRegion

pytestmark = pytest.mark.uses("dynamodb", "secretsmanager", "ssm")


@pytest.fixture
def region():
    region = OwnRegion()
    region.up()
    yield region
    region.remove()


def clients(region):
    where = region.root / region.name / "operator/credentials"
    keys = dict(line.split(" = ") for line in where.read_text().splitlines() if " = " in line)
    session = boto3.Session(**keys, region_name="us-east-1")
    port = lambda service: DYNAMODB if service == "dynamodb" else FRONT
    return lambda service: session.client(
        service, endpoint_url=f"http://127.0.0.1:{port(service) + region.offset}", config=ONCE)


def forms(secret):
    """As it is, and as encodings would show it."""
    return [secret, secret.hex().encode(), base64.b64encode(secret)]


def found(region, planted):
    """Which of them stand in a file of the region's hosts. What the operator keeps for herself isn't a disk of a host."""
    there = set()
    for folder, _, names in os.walk(region.root / region.name / "hosts"):
        for name in names:
            path = os.path.join(folder, name)
            if not os.path.isfile(path):
                continue
            with open(path, "rb") as file:
                content = file.read()
            there |= {(what, path) for what, secret in planted.items() if any(form in content for form in forms(secret))}
    return there


def test_no_disk_has_a_plaintext(region):
    client = clients(region)
    text = lambda: uuid.uuid4().hex.encode()
    planted = {what: text() for what in ("encrypted", "secret", "secret bytes", "parameter", "item")}
    kms, secrets = client("kms"), client("secretsmanager")
    key = kms.create_key()["KeyMetadata"]["KeyId"]
    blob = kms.encrypt(KeyId=key, Plaintext=planted["encrypted"])["CiphertextBlob"]
    assert kms.decrypt(CiphertextBlob=blob)["Plaintext"] == planted["encrypted"]
    planted["data key"] = kms.generate_data_key(KeyId=key, KeySpec="AES_256")["Plaintext"]
    secrets.create_secret(Name="text", SecretString=planted["secret"].decode())
    secrets.put_secret_value(SecretId="text", SecretBinary=planted["secret bytes"])
    assert secrets.get_secret_value(SecretId="text", VersionStage="AWSPREVIOUS")["SecretString"] == planted["secret"].decode()
    client("ssm").put_parameter(Name="/p", Value=planted["parameter"].decode(), Type="SecureString")
    assert client("ssm").get_parameter(Name="/p", WithDecryption=True)["Parameter"]["Value"] == planted["parameter"].decode()
    table = make_table(client("dynamodb"))
    client("dynamodb").put_item(TableName=table, Item={"pk": {"S": "k"}, "v": {"S": planted["item"].decode()}})
    assert found(region, planted) == set()
    region.down()
    assert found(region, planted) == set()
    # The search finds what lies open.
    planted["open"] = text()
    (region.root / region.name / "hosts/edge/data/open").write_bytes(b"x" + planted["open"])
    assert [what for what, _ in found(region, planted)] == ["open"]
