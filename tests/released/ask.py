"""ask.py FACTS.json: asks the region of the profile `released` for all that its clients were once told."""

import json
import sys
from collections.abc import Iterator
from typing import Any

import boto3
from botocore.config import Config

# What goes on after it was noted.
CHANGING = {
    "ResponseMetadata", "ItemCount", "TableSizeBytes", "IndexSizeBytes", "PasswordLastUsed", "LastUsedDate", "RoleLastUsed",
}
RETRIES = Config(retries={"max_attempts": 8, "mode": "standard"})


def plain(value: Any) -> Any:
    """As JSON has it; lists of texts in order, since sets have none."""
    if isinstance(value, dict):
        return {name: plain(member) for name, member in value.items() if name not in CHANGING}
    if isinstance(value, (list, tuple)):
        members = [plain(member) for member in value]
        return sorted(members, key=json.dumps) if members and isinstance(value[0], str) else members
    return value if isinstance(value, (str, int, float, bool, type(None))) else str(value)


def told(session: boto3.Session, access_key: tuple[str, str]) -> dict[str, Any]:
    dynamodb, iam, cloudtrail = (session.client(name, config=RETRIES) for name in ("dynamodb", "iam", "cloudtrail"))
    key_id, secret = access_key

    def of_ann(service: str) -> Any:
        # Her user, by an access key of then. The endpoint of DynamoDB serves the other services too.
        endpoint = dynamodb.meta.endpoint_url
        region = session.region_name
        ann = boto3.Session(aws_access_key_id=key_id, aws_secret_access_key=secret, region_name=region)
        return ann.client(service, config=RETRIES, endpoint_url=endpoint)

    def items(table: str) -> list[dict[str, Any]]:
        pages = dynamodb.get_paginator("scan").paginate(TableName=table, ConsistentRead=True)
        found = [item for page in pages for item in page["Items"]]
        return sorted(found, key=lambda item: json.dumps(item, sort_keys=True, default=str))

    tables = [dynamodb.describe_table(TableName=name)["Table"] for name in ("orders", "counters")]
    by_day = dynamodb.query(
        TableName="orders", IndexName="by-day", KeyConditionExpression="customer = :c",
        ExpressionAttributeValues={":c": {"S": "c3"}},
    )
    account = iam.get_account_authorization_details()
    # Auto Scaling creates its role about ten seconds after an upgraded region starts.
    account["RoleDetailList"] = [role for role in account["RoleDetailList"] if "application-autoscaling" not in role["Path"]]
    created = [{"AttributeKey": "EventName", "AttributeValue": "CreateRole"}]
    one = {"customer": {"S": "c1"}, "order": {"S": "0001"}}
    return {
        "orders": items("orders"),
        "counters": items("counters"),
        "by-day": by_day["Items"],
        "tables": tables,
        "tags": dynamodb.list_tags_of_resource(ResourceArn=tables[0]["TableArn"])["Tags"],
        "account": {name: account[name] for name in ("UserDetailList", "GroupDetailList", "RoleDetailList")},
        "policies": iam.list_policies(Scope="Local")["Policies"],
        "alias": iam.list_account_aliases()["AccountAliases"],
        "rules": iam.get_account_password_policy()["PasswordPolicy"],
        "mfa": iam.list_virtual_mfa_devices()["VirtualMFADevices"],
        "login": iam.get_login_profile(UserName="ann")["LoginProfile"],
        "trails": cloudtrail.describe_trails()["trailList"],
        "logging": cloudtrail.get_trail_status(Name="audit")["IsLogging"],
        "first events": [event["EventId"] for event in cloudtrail.lookup_events(LookupAttributes=created)["Events"]],
        "ann": of_ann("sts").get_caller_identity()["Arn"],
        "ann reads": of_ann("dynamodb").get_item(TableName="orders", Key=one, ConsistentRead=True)["Item"],
    }


def differences(was: Any, now: Any, place: str = "") -> Iterator[str]:
    """What is gone or changed; later builds may tell more."""
    if isinstance(was, dict) and isinstance(now, dict):
        for name, member in was.items():
            yield from differences(member, now.get(name, "(absent)"), f"{place}.{name}")
    elif isinstance(was, list) and isinstance(now, list) and len(was) == len(now):
        for number, (before, after) in enumerate(zip(was, now, strict=True)):
            yield from differences(before, after, f"{place}[{number}]")
    elif was != now:
        yield f"{place}: was {str(was)[:80]}, is {str(now)[:80]}"


with open(sys.argv[1], encoding="utf-8") as file:
    facts = json.load(file)
found = list(differences(facts["told"], plain(told(boto3.Session(profile_name="released"), tuple(facts["key"])))))
print("\n".join(found[:20]) or f"{sys.argv[1]}: all that was stored is there")
sys.exit(bool(found))
