"""Log groups, streams, tags, resource policies, permissions and encryption."""

import itertools
import os
import time

import pytest
from botocore.config import Config
from calls import outcome, until
from ec2_volumes import temporary_account
from identities import ONCE, allow, name, policy
from logs_lab import DAY_MS, EXISTS, HOUR_MS, INVALID, NOT_FOUND, TIMEOUT_S, log_group, messages

pytestmark = pytest.mark.uses("cloudwatch")

DENIED = "AccessDeniedException"


@pytest.fixture(scope="module")
def logs(session):
    return session.client("logs", config=ONCE.merge(Config(parameter_validation=False)))


@pytest.fixture
def group(logs):
    with log_group(logs) as group:
        yield group


def test_a_log_group_is_described_with_both_forms_of_its_arn(group, account):
    described = group.describe()
    arn = f"arn:aws:logs:us-east-1:{account}:log-group:{group.name}"
    assert described.pop("creationTime") > group.start_ms
    assert described == {
        "logGroupName": group.name, "arn": f"{arn}:*", "logGroupArn": arn, "metricFilterCount": 0, "storedBytes": 0,
        "logGroupClass": "STANDARD", "deletionProtectionEnabled": False}
    assert group.outcome("create_log_group") == EXISTS
    assert group.call("describe_subscription_filters")["subscriptionFilters"] == []


@pytest.mark.parametrize("group_name", ["", "a b", "a:b", "ä", "aws/mine", "a" * 513], ids=lambda text: text[:10])
def test_an_invalid_name_is_refused(logs, group_name):
    assert outcome(logs.create_log_group, logGroupName=group_name) == INVALID


def test_operations_on_a_missing_log_group_fail(group):
    group.call("delete_log_group")
    stream = {"logStreamName": "a"}
    transformation = {"metricName": "m", "metricNamespace": "n", "metricValue": "1"}
    requests = {
        "create_log_stream": stream, "delete_log_stream": stream, "get_log_events": stream,
        "put_log_events": {**stream, "logEvents": [{"timestamp": group.start_ms, "message": "m"}]},
        "put_retention_policy": {"retentionInDays": 1},
        "put_metric_filter": {"filterName": "f", "filterPattern": "", "metricTransformations": [transformation]},
        "delete_metric_filter": {"filterName": "f"},
        "tag_log_group": {"tags": {"a": "b"}}, "untag_log_group": {"tags": ["a"]},
        "start_query": {"startTime": 0, "endTime": 1, "queryString": "limit 1"},
        "delete_log_group": {}, "delete_retention_policy": {}, "describe_log_streams": {}, "filter_log_events": {},
        "describe_metric_filters": {}, "describe_subscription_filters": {}, "disassociate_kms_key": {}, "list_tags_log_group": {},
    }
    # Until a node's copy of the log group is gone, PutLogEvents reports a missing stream instead, with the same code.
    assert {call: group.outcome(call, **members) for call, members in requests.items()} == dict.fromkeys(requests, NOT_FOUND)
    assert outcome(group.logs.list_tags_for_resource, resourceArn=group.arn) == NOT_FOUND


def test_a_log_group_that_is_created_again_is_empty(logs, group):
    group.put("old")
    group.create_streams("b")
    group.put_filter("Count", "")
    group.call("delete_log_group")
    with log_group(logs, logGroupName=group.name) as again:
        again.put("new")
        assert messages(again.filter()) == ["new"]
        assert len(again.call("describe_log_streams")["logStreams"]) == 1
        assert again.call("describe_metric_filters")["metricFilters"] == []


def test_log_groups_are_selected_and_paged(logs):
    prefix = name("/list")
    names = [f"{prefix}/{suffix}" for suffix in ("a", "a/b", "c#1")]
    for one, kind in zip(names, ("STANDARD", "STANDARD", "INFREQUENT_ACCESS"), strict=True):
        logs.create_log_group(logGroupName=one, logGroupClass=kind)

    def listed(**members):
        return list(logs.get_paginator("describe_log_groups").paginate(**members).search("logGroups[].logGroupName"))

    assert listed(logGroupNamePrefix=prefix, limit=1) == names
    assert listed(logGroupNamePattern=f"{prefix[3:]}/a") == names[:2]
    assert listed(logGroupNamePrefix=prefix, logGroupClass="INFREQUENT_ACCESS") == names[2:]
    for members in ({"nextToken": "!"}, {"logGroupNamePrefix": "a", "logGroupNamePattern": "a"}):
        assert outcome(logs.describe_log_groups, **members) == INVALID, members
    for one in names:
        logs.delete_log_group(logGroupName=one)
    assert listed(logGroupNamePrefix=prefix) == []


def test_retention_hides_older_events(group):
    group.put_at([(-2 * DAY_MS, "old")])
    group.put("new")
    assert group.outcome("put_retention_policy", retentionInDays=2) == INVALID
    group.call("put_retention_policy", retentionInDays=1)
    assert group.describe()["retentionInDays"] == 1
    assert messages(group.get()) == messages(group.filter()) == ["new"]
    group.call("delete_retention_policy")
    assert "retentionInDays" not in group.describe()


def test_a_protected_log_group_is_not_deleted(logs):
    with log_group(logs, deletionProtectionEnabled=True) as group:
        assert group.outcome("delete_log_group") == "ValidationException"
        logs.put_log_group_deletion_protection(logGroupIdentifier=group.arn, deletionProtectionEnabled=False)
        assert group.outcome("delete_log_group") == "OK"


def test_both_generations_of_tag_operations_share_the_tags(logs):
    with log_group(logs, tags={"a": "1", "b": "2"}) as group:
        logs.tag_resource(resourceArn=group.arn, tags={"c": "3"})
        group.call("tag_log_group", tags={"d": ""})
        logs.untag_resource(resourceArn=group.arn, tagKeys=["a"])
        group.call("untag_log_group", tags=["b"])
        assert logs.list_tags_for_resource(resourceArn=group.arn)["tags"] == {"c": "3", "d": ""}
        assert group.call("list_tags_log_group")["tags"] == {"c": "3", "d": ""}
        assert outcome(logs.list_tags_for_resource, resourceArn=f"{group.arn}:*") in ("ValidationException", INVALID)
        many = {f"key{number}": "" for number in range(49)}
        assert outcome(logs.tag_resource, resourceArn=group.arn, tags=many) == "TooManyTagsException"


def test_streams_are_ordered_selected_and_paged(group):
    odd = "2026/01/01/[$LATEST] ä"
    group.create_streams("b1", "b2", odd)
    for time_ms, stream in enumerate(("b2", odd, "a", "b1")):
        group.put_at([(0, "first"), (time_ms, "last")], stream)

    def listed(**members):
        pages = group.logs.get_paginator("describe_log_streams").paginate(logGroupIdentifier=group.arn, limit=1, **members)
        return list(pages.search("logStreams[].logStreamName"))

    assert listed() == listed(descending=True)[::-1] == [odd, "a", "b1", "b2"]
    assert listed(logStreamNamePrefix="b") == listed(logStreamNamePrefix="b", descending=True)[::-1] == ["b1", "b2"]
    assert listed(orderBy="LastEventTime", descending=True) == ["b1", "a", odd, "b2"]
    [stream] = group.call("describe_log_streams", logStreamNamePrefix="a")["logStreams"]
    assert (stream["firstEventTimestamp"], stream["lastEventTimestamp"]) == (group.start_ms, group.start_ms + 2)
    assert stream["arn"] == f"{group.arn}:log-stream:a"
    for members in ({"orderBy": "LastEventTime", "logStreamNamePrefix": "b"}, {"nextToken": "!"}, {"logGroupIdentifier": "a"}):
        assert group.outcome("describe_log_streams", **members) == INVALID, members


def test_a_deleted_stream_takes_its_events_along(group):
    group.put("old")
    assert [group.outcome("create_log_stream", logStreamName=one) for one in ("a", "a:b")] == [EXISTS, INVALID]
    assert [group.outcome("delete_log_stream", logStreamName="a") for _ in range(2)] == ["OK", NOT_FOUND]
    assert group.outcome("get_log_events", logStreamName="a") == NOT_FOUND
    group.create_streams("a")
    assert group.get() == group.filter() == []


def test_an_account_has_ten_resource_policies_and_sees_no_other_account(group):
    document = policy(allow("logs:PutLogEvents", "*", Principal={"Service": "events.amazonaws.com"}))
    with temporary_account() as other:
        logs = other.client("logs", config=ONCE)
        assert logs.describe_log_groups()["logGroups"] == []
        assert outcome(logs.filter_log_events, logGroupName=group.name) == NOT_FOUND
        assert outcome(logs.filter_log_events, logGroupIdentifier=group.arn) in (NOT_FOUND, DENIED)
        assert outcome(logs.list_tags_for_resource, resourceArn=group.arn) != "OK"

        assert outcome(logs.put_resource_policy, policyName="p", policyDocument="{") == INVALID
        results = [outcome(logs.put_resource_policy, policyName=f"p{number}", policyDocument=document) for number in range(11)]
        assert results == ["OK"] * 10 + ["LimitExceededException"]
        assert [outcome(logs.delete_resource_policy, policyName="p0") for _ in range(2)] == ["OK", NOT_FOUND]
        policies = list(logs.get_paginator("describe_resource_policies").paginate(limit=4).search("resourcePolicies"))
        assert [(one["policyName"], one["policyDocument"]) for one in policies] == [(f"p{n}", document) for n in range(1, 10)]


def permitted(user, group):
    """Returns the short names of the calls that the user may make."""
    logs, events = user.client("logs"), [{"timestamp": group.start_ms, "message": "m"}]
    calls = {"filter": (logs.filter_log_events, {}), "streams": (logs.describe_log_streams, {})}
    for stream in "ab":
        calls[f"put-{stream}"] = logs.put_log_events, {"logStreamName": stream, "logEvents": events}
        calls[f"get-{stream}"] = logs.get_log_events, {"logStreamName": stream}
    results = {short: outcome(call, logGroupName=group.name, **members) for short, (call, members) in calls.items()}
    results["groups"] = outcome(logs.describe_log_groups)
    results["tags"] = outcome(logs.list_tags_for_resource, resourceArn=group.arn)
    assert set(results.values()) <= {"OK", DENIED}, results
    return {short for short, result in results.items() if result == "OK"}


IN_GROUP = "filter streams put-a get-a put-b get-b"


@pytest.mark.no_retry
@pytest.mark.parametrize(("allowed", "denied", "expected"), [
    ("{arn}:*", None, IN_GROUP),
    ("{arn}:log-stream:*", None, IN_GROUP),
    ("{arn}:log-stream:a", None, "put-a get-a"),
    ("{arn}", None, "tags"),
    ("{arn}-other:*", None, ""),
    ("arn:aws:logs:*:*:*", None, f"{IN_GROUP} groups tags"),
    ("arn:aws:logs:*:*:log-group:*", "{arn}:*", "groups tags"),
    ("*", "{arn}:log-stream:*", "groups tags"),
])
def test_policies_name_log_groups_and_streams_as_at_aws(group, new_user, allowed, denied, expected):
    group.create_streams("b")
    denials = [{"Effect": "Deny", "Action": "logs:*", "Resource": denied.format(arn=group.arn)}] if denied else []
    assert permitted(new_user(allow("logs:*", allowed.format(arn=group.arn)), *denials), group) == set(expected.split())


@pytest.mark.no_retry
def test_streams_have_the_tags_of_their_log_group(logs, group, new_user):
    user = new_user(allow("logs:*", "*", Condition={"StringEquals": {"aws:ResourceTag/team": "shop"}}))
    with log_group(logs, tags={"team": "shop"}) as tagged:
        tagged.create_streams("b")
        assert permitted(user, tagged) == {*IN_GROUP.split(), "tags"}
    assert permitted(user, group) == set()


@pytest.mark.no_retry
def test_a_query_needs_permission_on_each_log_group(logs, group, new_user):
    with log_group(logs) as other:
        limited = new_user(allow("logs:*", f"{group.arn}:*")).client("logs")
        request = {"startTime": 0, "endTime": 1, "queryString": "limit 1"}
        for names, expected in (([group.name], "OK"), ([group.name, other.name], DENIED), ([other.name, group.name], DENIED)):
            assert outcome(limited.start_query, logGroupNames=names, **request) == expected
            query = logs.start_query(logGroupNames=names, **request)["queryId"]
            assert outcome(limited.get_query_results, queryId=query) == expected


@pytest.mark.no_retry
def test_a_log_group_name_cannot_smuggle_a_stream_into_the_authorized_arn(group, new_user):
    logs = new_user(allow("logs:*", f"{group.arn}:log-stream:mine*")).client("logs")
    forged, events = f"{group.name}:log-stream:mine", [{"timestamp": group.start_ms, "message": "m"}]
    assert outcome(logs.put_log_events, logGroupName=forged, logStreamName="a", logEvents=events) == INVALID
    assert outcome(logs.delete_log_stream, logGroupName=forged, logStreamName="a") == INVALID
    assert outcome(logs.get_log_events, logGroupIdentifier=forged, logStreamName="a") == INVALID


def key_policy(account, group_name):
    """The statement for the service is the one in AWS's guide."""
    context = {"kms:EncryptionContext:aws:logs:arn": f"arn:aws:logs:us-east-1:{account}:log-group:{group_name}"}
    actions = ["kms:Encrypt", "kms:Decrypt", "kms:ReEncrypt*", "kms:GenerateDataKey*", "kms:Describe*"]
    return policy(
        allow("kms:*", "*", Principal={"AWS": f"arn:aws:iam::{account}:root"}),
        allow(actions, "*", Principal={"Service": "logs.us-east-1.amazonaws.com"}, Condition={"ArnEquals": context}))


@pytest.mark.no_retry
def test_a_key_is_denied_unless_its_policy_allows_the_service_for_that_log_group(logs, group, new_key, account):
    for key in (new_key(), new_key(Policy=key_policy(account, "other"))):
        assert group.outcome("associate_kms_key", kmsKeyId=key) == DENIED
        assert outcome(logs.create_log_group, logGroupName=name("group"), kmsKeyId=key) == DENIED
    assert group.outcome("associate_kms_key", kmsKeyId="alias/mine") == INVALID
    assert "kmsKeyId" not in group.describe()


def test_events_need_their_key_even_after_it_is_disassociated(logs, kms, new_key, account):
    group_name = name("encrypted")
    key = new_key(Policy=key_policy(account, group_name))
    with log_group(logs, logGroupName=group_name, kmsKeyId=key) as group:
        assert group.describe()["kmsKeyId"] == key
        group.put("secret")
        assert messages(group.get()) == ["secret"]
        kms.disable_key(KeyId=key)
        until(lambda: group.outcome("filter_log_events"), DENIED.__eq__, TIMEOUT_S)
        until(lambda: outcome(lambda: group.put_at([(-1, "refused")])), DENIED.__eq__, TIMEOUT_S)

        group.call("disassociate_kms_key")
        until(lambda: outcome(lambda: group.put_at([(1, "plain")])), "OK".__eq__, TIMEOUT_S)
        assert messages(group.filter(startTime=group.start_ms + 1)) == ["plain"]
        assert group.outcome("filter_log_events") == DENIED
        kms.enable_key(KeyId=key)
        until(lambda: group.outcome("associate_kms_key", kmsKeyId=key), "OK".__eq__, TIMEOUT_S)
        assert messages(group.filter(startTime=group.start_ms)) == ["secret", "plain"]


@pytest.mark.parametrize("key_returns", [True, pytest.param(False, marks=pytest.mark.long)])
def test_metric_filters_wait_for_a_disabled_key_but_not_forever(session, kms, group, new_key, account, key_returns):
    """Filters run a second or two after the write, by when the key is usually disabled."""
    key = new_key(Policy=key_policy(account, group.name))
    cloudwatch = session.client("cloudwatch")
    group.call("associate_kms_key", kmsKeyId=key)
    for word in ("secret", "plain"):
        group.put_filter(word, word)
    group.put("secret")
    kms.disable_key(KeyId=key)
    group.call("disassociate_kms_key")
    group.put("plain")
    if key_returns:
        time.sleep(3)
        kms.enable_key(KeyId=key)
    until(lambda: group.statistic(cloudwatch, "secret" if key_returns else "plain"), lambda total: total == 1, 4 * TIMEOUT_S)


@pytest.mark.long
def test_a_late_stream_does_not_multiply_the_pages_of_a_search(group):
    group.create_streams("late")
    for batch in range(200):
        for stream, start_ms in ("a", 0), ("late", -HOUR_MS):
            group.put_at([(start_ms + batch * 100 + event, os.urandom(500).hex()) for event in range(100)], stream)
    pages = group.logs.get_paginator("filter_log_events").paginate(logGroupName=group.name, filterPattern="missing")
    assert len(list(itertools.islice(pages, 10))) < 10


def test_a_test_of_a_filter_is_refused_if_its_response_would_be_too_large(logs):
    assert outcome(logs.test_metric_filter, filterPattern="[a, ...]", logEventMessages=["x " * 40_000] * 50) == INVALID
