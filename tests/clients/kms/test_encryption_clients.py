"""AWS's own encryption clients, unmodified: what they encrypted opens after a restart, a rotation and the loss of a node."""

import uuid

import aws_encryption_sdk
import botocore.session
import pytest
from aws_encryption_sdk import CommitmentPolicy, StrictAwsKmsMasterKeyProvider
from calls import chaos, make_table
from dynamodb_encryption_sdk.encrypted.table import EncryptedTable
from dynamodb_encryption_sdk.identifiers import CryptoAction
from dynamodb_encryption_sdk.material_providers.aws_kms import AwsKmsCryptographicMaterialsProvider
from dynamodb_encryption_sdk.structures import AttributeActions
from identities import ONCE

pytestmark = pytest.mark.uses("dynamodb")


def alone(session):
    """These libraries add boto3's methods to a session once more, and then it makes no clients of S3."""
    return botocore.session.Session(profile=session.profile_name)


@pytest.fixture(scope="module")
def key(session):
    kms = session.client("kms", config=ONCE)
    key = kms.create_key()["KeyMetadata"]["Arn"]
    yield key
    kms.schedule_key_deletion(KeyId=key, PendingWindowInDays=7)


def after_trouble(session, key, opens):
    """Called after each: all kms-nodes started anew, a rotation, one of them gone."""
    for zone in "abc":
        chaos("kill-node", f"kms-node-{zone}1")
    opens()
    session.client("kms", config=ONCE).rotate_key_on_demand(KeyId=key)
    opens()
    chaos("kill", "kms-node-b1")
    try:
        opens()
    finally:
        chaos("start", "kms-node-b1")


def test_the_encryption_sdk_opens_what_it_encrypted(session, key):
    client = aws_encryption_sdk.EncryptionSDKClient(commitment_policy=CommitmentPolicy.REQUIRE_ENCRYPT_REQUIRE_DECRYPT)
    provider = StrictAwsKmsMasterKeyProvider(key_ids=[key], botocore_session=alone(session))
    text = b"a long text " * 1_000
    sealed, _ = client.encrypt(source=text, key_provider=provider, encryption_context={"purpose": "tests"})

    def opens():
        opened, header = client.decrypt(source=sealed, key_provider=provider)
        assert opened == text and header.encryption_context["purpose"] == "tests"

    opens()
    after_trouble(session, key, opens)


def test_the_dynamodb_encryption_client_reads_what_it_wrote(session, dynamodb, key):
    name = make_table(dynamodb)
    provider = AwsKmsCryptographicMaterialsProvider(key_id=key, botocore_session=alone(session))
    actions = AttributeActions(
        default_action=CryptoAction.ENCRYPT_AND_SIGN, attribute_actions={"public": CryptoAction.SIGN_ONLY})
    plain = session.resource("dynamodb").Table(name)
    table = EncryptedTable(table=plain, materials_provider=provider, attribute_actions=actions)
    item = {"pk": uuid.uuid4().hex, "card": "4111 1111", "public": "yes"}
    table.put_item(Item=item)
    stored = plain.get_item(Key={"pk": item["pk"]})["Item"]
    assert stored["public"] == "yes" and b"4111" not in bytes(stored["card"])

    def opens():
        assert table.get_item(Key={"pk": item["pk"]}, ConsistentRead=True)["Item"] == item

    after_trouble(session, key, opens)
    dynamodb.delete_table(TableName=name)
