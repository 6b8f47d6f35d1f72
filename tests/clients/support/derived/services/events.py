import json

from derived.account import Account
from derived.fixtures import TAGS, Fixtures, Resource

DETAIL = {"eventTypeCode": ["a"], "service": ["a"], "userIdentity": {"principalId": ["a"]}}
PATTERN = json.dumps({"source": ["shop"], "detail-type": ["order"], "detail": DETAIL})


def create(account: Account) -> Fixtures:
    events = account.client("events")
    bus = events.create_event_bus(Name="tagged", Tags=TAGS)["EventBusArn"]
    rule = events.put_rule(Name="tagged", EventBusName="tagged", EventPattern=PATTERN, Tags=TAGS)["RuleArn"]
    entries = [{"EventBusName": "tagged", "Source": "shop", "DetailType": "order", "Detail": "{}"}]
    names = {"Name": "tagged", "EventBusName": "tagged"}
    by_arn = {operation: {"ResourceARN": rule} for operation in ("ListTagsForResource", "TagResource", "UntagResource")}
    return Fixtures(
        [
            Resource("event-bus", bus, names | {"ResourceARN": bus, "Entries": entries}),
            Resource("rule", rule, names | {"Rule": "tagged"}, by_arn),
        ],
        overrides={"PutRule": {"EventPattern": PATTERN}},
        key_members={"events:creatorAccount": {"ResourceARN": rule}},
    )
