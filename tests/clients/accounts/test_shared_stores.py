"""Stores that all accounts share are invisible to each, and let none push out another's data."""

import concurrent.futures
import json
import secrets

import pytest
from calls import outcome
from identities import ONCE
from own_region import FRONT, OwnRegion, create, retried, wait_for

pytestmark = [pytest.mark.long, pytest.mark.uses("cloudtrail", "dynamodb")]


@pytest.fixture
def region():
    region = OwnRegion()
    yield region
    region.remove()


def test_the_account_that_stores_the_ledger_of_transactions_does_not_see_it(region):
    region.up("--account", "000000000000")
    dynamodb = region.dynamodb()
    create(dynamodb, "orders")
    put = {"Put": {"TableName": "orders", "Item": {"pk": {"S": "a"}}}}
    retried(lambda: dynamodb.transact_write_items(TransactItems=[put], ClientRequestToken="once"))
    assert dynamodb.list_tables()["TableNames"] == ["orders"]
    assert outcome(dynamodb.delete_table, TableName="transactions") == "ResourceNotFoundException"


def test_a_flood_of_calls_evicts_only_its_own_accounts_audit_events(region):
    def has_group_event(trail):
        return trail.lookup_events(LookupAttributes=[{"AttributeKey": "EventName", "AttributeValue": "CreateGroup"}])["Events"]

    def call_with_a_large_event(_):
        statement = {"Effect": "Allow", "Action": "s3:*", "Resource": f"arn:aws:s3:::{secrets.token_urlsafe(60_000)}"}
        document = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
        iam.simulate_custom_policy(PolicyInputList=[document], ActionNames=["sqs:ListQueues"])

    # Only full segments of 64 MiB are evicted, so the limit is above that.
    region.up("--set", "audit_bytes_max=70000000")
    region.run("account", "create", "444455556666")
    key = region.run("run", "--account", "444455556666", "--", "printenv", "AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY").split()
    other = {"aws_access_key_id": key[0], "aws_secret_access_key": key[1], "config": ONCE}
    endpoint = f"http://127.0.0.1:{FRONT + region.offset}"
    iam, other_trail = (region.session().client(service, endpoint_url=endpoint, **other) for service in ("iam", "cloudtrail"))
    trail = region.client("cloudtrail")
    region.client("iam").create_group(GroupName="quiet")
    iam.create_group(GroupName="loud")
    wait_for("both events", lambda: has_group_event(trail) and has_group_event(other_trail))
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(call_with_a_large_event, range(1_400)))
    wait_for("the eviction", lambda: not has_group_event(other_trail))
    assert has_group_event(trail)
