"""Who may use a KMS key: tags, condition keys, grants, recreated principals and other accounts."""

import json
import subprocess

import boto3
import pytest
from calls import outcome
from identities import ONCE, allow, name, policy, remove_role, role_for, session_of, settles, trust
from key_users import DENIED, deny, key_policy, recreate
from own_region import BREAKWATER

pytestmark = pytest.mark.uses("dynamodb", "secretsmanager")

LIVE_KEY = [{"TagKey": "stage", "TagValue": "live"}]


def test_a_deny_by_tag_stops_every_use_of_a_key(kms, new_key, new_secret, new_user):
    live, other = new_key(Tags=LIVE_KEY), new_key()
    alias, secret = f"alias/{name('live')}", new_secret(KmsKeyId=live)
    kms.create_alias(AliasName=alias, TargetKeyId=live)
    blob = kms.encrypt(KeyId=live, Plaintext=b"x")["CiphertextBlob"]
    user = new_user(allow("*", "*"), deny("*", {"StringEquals": {"aws:ResourceTag/stage": "live"}}))
    own = user.client("kms")
    other_blob = own.encrypt(KeyId=other, Plaintext=b"x")["CiphertextBlob"]
    assert {
        outcome(own.decrypt, CiphertextBlob=blob),
        outcome(own.encrypt, KeyId=alias, Plaintext=b"x"),
        outcome(own.re_encrypt, CiphertextBlob=blob, DestinationKeyId=other),
        outcome(own.re_encrypt, CiphertextBlob=other_blob, DestinationKeyId=live),
        outcome(own.update_alias, AliasName=alias, TargetKeyId=other),
        outcome(own.delete_alias, AliasName=alias),
        outcome(user.client("secretsmanager").get_secret_value, SecretId=secret),
    } == {DENIED}
    kms.delete_alias(AliasName=alias)


def test_moving_an_alias_needs_the_policy_of_the_key_that_it_leaves(kms, account, new_key, new_user):
    user = new_user(allow("kms:*", "*"))
    refusal = {"Effect": "Deny", "Principal": {"AWS": user.arn}, "Action": "kms:UpdateAlias", "Resource": "*"}
    alias = f"alias/{name('guarded')}"
    kms.create_alias(AliasName=alias, TargetKeyId=new_key(Policy=key_policy(account, refusal)))
    assert outcome(user.client("kms").update_alias, AliasName=alias, TargetKeyId=new_key()) == DENIED
    kms.delete_alias(AliasName=alias)


def test_a_table_can_use_a_key_that_is_restricted_to_dynamodb(dynamodb, new_key, new_user):
    key, table = new_key(), name("table")
    via = {"StringEquals": {"kms:ViaService": "dynamodb.us-east-1.amazonaws.com"}}
    user = new_user(allow("dynamodb:CreateTable", "*"), allow("kms:*", "*", Condition=via))
    assert outcome(user.client("kms").generate_data_key, KeyId=key, KeySpec="AES_256") == DENIED
    user.client("dynamodb").create_table(
        TableName=table, BillingMode="PAY_PER_REQUEST", KeySchema=[{"AttributeName": "pk", "KeyType": "HASH"}],
        AttributeDefinitions=[{"AttributeName": "pk", "AttributeType": "S"}],
        SSESpecification={"Enabled": True, "KMSMasterKeyId": key})
    dynamodb.get_waiter("table_exists").wait(TableName=table, WaiterConfig={"Delay": 0.2, "MaxAttempts": 300})
    dynamodb.delete_table(TableName=table)


def test_a_child_grant_has_at_most_its_parents_operations_and_constraints(kms, new_key, new_user):
    user, pairs = new_user(), {"team": "blue"}
    own = user.client("kms")

    def children_of(**constraints):
        grant = {"KeyId": new_key(), "GranteePrincipal": user.arn}
        kms.create_grant(Operations=["Encrypt", "CreateGrant"], Constraints=constraints, **grant)
        return lambda operation, **constraints: outcome(own.create_grant, Operations=[operation],
                                                        Constraints=constraints, **grant)

    child = children_of()
    assert (child("Decrypt"), child("Encrypt")) == (DENIED, "OK")
    child = children_of(EncryptionContextSubset=pairs)
    assert child("Encrypt") == child("Encrypt", EncryptionContextSubset={"team": "red"}) == DENIED
    assert (child("Encrypt", EncryptionContextSubset={**pairs, "more": "1"})
            == child("Encrypt", EncryptionContextEquals=pairs) == "OK")
    child = children_of(EncryptionContextEquals=pairs)
    assert (child("Encrypt", EncryptionContextSubset=pairs)
            == child("Encrypt", EncryptionContextEquals={**pairs, "more": "1"}) == DENIED)
    assert child("Encrypt", EncryptionContextEquals=pairs) == "OK"


def test_a_recreated_user_gains_nothing_from_policies_and_grants(kms, secrets, iam, account, new_key, new_secret, new_user):
    user = new_user()
    user_id = iam.get_user(UserName=user.name)["User"]["UserId"]
    by_policy = new_key(Policy=key_policy(account, allow("kms:DescribeKey", "*", Principal={"AWS": user.arn})))
    by_grant, secret = new_key(), new_secret()
    kms.create_grant(KeyId=by_grant, GranteePrincipal=user.arn, Operations=["DescribeKey"])
    secrets.put_resource_policy(SecretId=secret,
                                ResourcePolicy=policy(allow("secretsmanager:*", "*", Principal={"AWS": user.arn})))

    def outcomes():
        keys = [outcome(user.client("kms").describe_key, KeyId=key) for key in (by_policy, by_grant)]
        return [*keys, outcome(user.client("secretsmanager").get_secret_value, SecretId=secret)]

    assert outcomes() == ["OK"] * 3
    recreate(iam, user)
    assert outcomes() == [DENIED] * 3
    assert json.loads(kms.get_key_policy(KeyId=by_policy)["Policy"])["Statement"][1]["Principal"] == {"AWS": user_id}


def test_a_recreated_role_gains_nothing_from_a_key_policy(iam, sts, account, new_key, new_user):
    role, user = role_for(iam, trust(account)), new_user()
    arn = f"arn:aws:iam::{account}:role/{role}"
    key = new_key(Policy=key_policy(account, allow("kms:DescribeKey", "*", Principal={"AWS": arn})))

    def describe_as_role():
        return user.client("kms", session_of(sts.assume_role(RoleArn=arn, RoleSessionName="test"))).describe_key(KeyId=key)

    settles(describe_as_role, "OK")
    remove_role(iam, role)
    iam.create_role(RoleName=role, AssumeRolePolicyDocument=policy(trust(account)))
    settles(describe_as_role, DENIED)
    remove_role(iam, role)


def test_a_principal_that_does_not_exist_is_refused(kms, secrets, account, new_key, new_secret):
    key, missing = new_key(), f"arn:aws:iam::{account}:role/{name('missing')}"
    document = key_policy(account, allow("*", "*", Principal={"AWS": missing}))
    assert outcome(kms.put_key_policy, KeyId=key, Policy=document) == "MalformedPolicyDocumentException"
    assert outcome(secrets.put_resource_policy, SecretId=new_secret(),
                   ResourcePolicy=document) == "MalformedPolicyDocumentException"
    assert outcome(kms.create_grant, KeyId=key, GranteePrincipal=missing, Operations=["Decrypt"]) == "InvalidArnException"


def test_the_lockout_check_knows_the_callers_account(kms, account, new_key):
    def for_account(number):
        return policy(allow("kms:*", "*", Principal="*", Condition={"StringEquals": {"kms:CallerAccount": number}}))
    key = new_key(Policy=for_account(account))
    assert outcome(kms.put_key_policy, KeyId=key, Policy=for_account("444455556666")) == "MalformedPolicyDocumentException"


@pytest.fixture(scope="module")
def other_account():
    def account(*words):
        return subprocess.run([BREAKWATER, "account", *words], check=True, capture_output=True, text=True).stdout.strip()
    profile = account("create", "--temporary")
    session = boto3.Session(profile_name=profile)
    settles(lambda: session.client("iam", config=ONCE).list_users(), "OK")
    yield session, session.client("sts").get_caller_identity()["Account"]
    account("delete", profile)


def test_another_account_can_use_a_key_but_not_manage_it(account, new_key, other_account):
    session, number = other_account
    key = new_key(Policy=key_policy(account, allow("kms:*", "*", Principal={"AWS": number})))
    other = session.client("kms", config=ONCE)
    assert outcome(other.encrypt, KeyId=key, Plaintext=b"x") == "OK"
    assert {
        outcome(other.schedule_key_deletion, KeyId=key),
        outcome(other.disable_key, KeyId=key),
        outcome(other.put_key_policy, KeyId=key, Policy=key_policy(number)),
        outcome(other.create_alias, AliasName="alias/foreign", TargetKeyId=key),
    } == {DENIED}
    grant = other.create_grant(KeyId=key, GranteePrincipal=f"arn:aws:iam::{number}:root", Operations=["Decrypt"])
    assert [one["KeyId"] for one in other.list_grants(KeyId=key)["Grants"]] == [key]
    other.retire_grant(GrantToken=grant["GrantToken"])


def test_an_aws_managed_key_serves_only_its_own_account(kms, secrets, account, new_key, new_secret, other_account):
    session, number = other_account
    other, statement = session.client("secretsmanager", config=ONCE), allow("*", "*", Principal={"AWS": number})
    default, shared = new_secret(), new_secret(KmsKeyId=new_key(Policy=key_policy(account, statement)))
    for secret in (default, shared):
        secrets.put_resource_policy(SecretId=secret, ResourcePolicy=policy(statement))
    assert other.get_secret_value(SecretId=shared)["SecretString"] == "first"
    assert outcome(other.get_secret_value, SecretId=default) == "InvalidRequestException"
    assert outcome(other.put_secret_value, SecretId=default, SecretString="x") == "InvalidRequestException"
    managed = kms.describe_key(KeyId="alias/aws/secretsmanager")["KeyMetadata"]["Arn"]
    assert outcome(other.create_secret, Name="borrowed", SecretString="x", KmsKeyId=managed) == DENIED
