"""SelectResourceConfig over recorded resources."""

import json

import pytest
from calls import outcome, until
from config_lab import BUCKET, TIMEOUT_S, Recording
from derived.account import Account
from identities import name
from subscribers import Subscriber

pytestmark = pytest.mark.uses("s3", "sns")


@pytest.fixture
def recording(session):
    account = Account(session.client("sts").meta.endpoint_url)
    yield Recording(account.client, Subscriber(), BUCKET)
    account.delete()


def test_queries_see_the_current_items_page_by_page(recording):
    s3, config = recording.s3, recording.config
    buckets = sorted(name("queried") for _ in range(4))
    for bucket, team in zip(buckets, ["shop", "shop", "shop", "billing"], strict=True):
        s3.create_bucket(Bucket=bucket)
        s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": [{"Key": "team", "Value": team}]})
    recording.start()

    def wait_for(expression, expected):
        pages = config.get_paginator("select_resource_config").paginate(Expression=expression, PaginationConfig={"PageSize": 2})
        until(lambda: [json.loads(row) for row in pages.search("Results")], expected.__eq__, TIMEOUT_S)

    shop = "SELECT resourceId WHERE tags.tag = 'team=shop'"
    wait_for(f"{shop} ORDER BY resourceId DESC", [{"resourceId": bucket} for bucket in buckets[2::-1]])
    s3.delete_bucket(Bucket=buckets[0])
    s3.put_bucket_versioning(Bucket=buckets[1], VersioningConfiguration={"Status": "Enabled"})
    versioned = "supplementaryConfiguration.BucketVersioningConfiguration.status = 'Enabled'"
    wait_for(f"{shop} AND {versioned}", [{"resourceId": buckets[1]}])
    counts = [{"tags": {"value": "billing"}, "COUNT(*)": 1}, {"tags": {"value": "shop"}, "COUNT(*)": 2}]
    wait_for("SELECT tags.value, COUNT(*) GROUP BY tags.value ORDER BY COUNT(*)", counts)

    response = config.select_resource_config(Expression="select resourceType, count(*) group by resourceType")
    assert response["QueryInfo"] == {"SelectFields": [{"Name": "resourceType"}, {"Name": "COUNT(*)"}]}
    assert [json.loads(row) for row in response["Results"]] == [{"resourceType": BUCKET, "COUNT(*)": 4}]
    assert outcome(config.select_resource_config, Expression="SELECT a FROM b") == "InvalidExpressionException"
    assert outcome(config.select_resource_config, Expression=shop, NextToken="?") == "InvalidNextTokenException"


def test_a_query_that_expands_to_too_many_bytes_is_refused(recording):
    bucket = name("tagged")
    recording.s3.create_bucket(Bucket=bucket)
    tags = [{"Key": f"key-{n}", "Value": f"value-{n}"} for n in range(40)]
    recording.s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": tags})
    recording.start()
    select = recording.config.select_resource_config
    until(lambda: select(Expression="SELECT resourceId WHERE tags.key = 'key-39'")["Results"], bool, TIMEOUT_S)

    grouped = "SELECT COUNT(*) GROUP BY tags.key,tags.value"
    assert outcome(select, Expression=grouped) == "OK"
    with pytest.raises(recording.config.exceptions.InvalidExpressionException, match="too many bytes"):
        select(Expression=grouped + ",configuration" * 200)
