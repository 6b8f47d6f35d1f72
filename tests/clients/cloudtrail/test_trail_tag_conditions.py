"""A Deny on a trail's tag stops every operation on the trail."""

from calls import outcome
from identities import ONCE, Person, allow, name, policy, settles

DENIED = "AccessDeniedException"


def requests(trail, arn):
    """`trail` is a name or an ARN."""
    tags = {"ResourceId": arn, "TagsList": [{"Key": "team", "Value": "shop"}]}
    return [
        ("list_tags", {"ResourceIdList": [arn]}), ("add_tags", tags), ("remove_tags", tags),
        ("get_event_selectors", {"TrailName": trail}),
        ("put_event_selectors", {"TrailName": trail, "EventSelectors": [{"ReadWriteType": "WriteOnly"}]}),
        *((call, {"Name": trail}) for call in ("get_trail", "get_trail_status", "update_trail", "start_logging", "stop_logging")),
    ]


def test_a_deny_by_tag_stops_every_operation(session, iam):
    admin, person = session.client("cloudtrail", config=ONCE), Person(iam, session)
    denies = [{**allow("cloudtrail:*", "*", Condition={"StringEquals": {key: "live"}}), "Effect": "Deny"}
              for key in ("aws:ResourceTag/stage", "aws:RequestTag/stage")]
    iam.put_user_policy(UserName=person.name, PolicyName="p", PolicyDocument=policy(allow("cloudtrail:*", "*"), *denies))
    live, test = (admin.create_trail(Name=name(stage), S3BucketName="logs", TagsList=[{"Key": "stage", "Value": stage}])
                  for stage in ("live", "test"))
    try:
        client = person.client("cloudtrail")
        settles(client.list_trails, "OK")
        for trail in (live["Name"], live["TrailARN"]):
            more = [("get_insight_selectors", {"TrailName": trail}), ("delete_trail", {"Name": trail}),
                    ("list_tags", {"ResourceIdList": [test["TrailARN"], live["TrailARN"]]})]
            for call, arguments in requests(trail, live["TrailARN"]) + more:
                assert outcome(getattr(client, call), **arguments) == DENIED, call
        # Each of these is harmless to repeat.
        for call, arguments in requests(test["Name"], test["TrailARN"]):
            assert [outcome(getattr(client, call), **arguments) for _ in range(2)] == ["OK", "OK"], call
        assert outcome(client.add_tags, ResourceId=test["TrailARN"], TagsList=[{"Key": "stage", "Value": "live"}]) == DENIED
    finally:
        for trail in (live, test):
            admin.delete_trail(Name=trail["Name"])
        person.remove()
