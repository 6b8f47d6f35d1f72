"""What calls end in, and what they are waited for with."""

import subprocess
import time
import uuid

from botocore.exceptions import ClientError
from own_region import BREAKWATER, pause


def outcome(call, **arguments):
    """`OK`, or the error's code."""
    try:
        call(**arguments)
        return "OK"
    except ClientError as e:
        return e.response["Error"]["Code"]


def make_table(dynamodb, hash_type="S", range_type=None, **more):
    name = "t-" + uuid.uuid4().hex[:12]
    keys = [{"AttributeName": "pk", "KeyType": "HASH"}]
    attributes = [{"AttributeName": "pk", "AttributeType": hash_type}]
    if range_type:
        keys.append({"AttributeName": "sk", "KeyType": "RANGE"})
        attributes.append({"AttributeName": "sk", "AttributeType": range_type})
    attributes += more.pop("attributes", [])
    more.setdefault("BillingMode", "PAY_PER_REQUEST")
    dynamodb.create_table(TableName=name, KeySchema=keys, AttributeDefinitions=attributes, **more)
    dynamodb.get_waiter("table_exists").wait(TableName=name, WaiterConfig={"Delay": 0.1, "MaxAttempts": 300})
    return name


def until(read, there, seconds=10):
    """What an eventually consistent read answers when it has what was written."""
    end = time.monotonic() + seconds
    while True:
        answer = read()
        if there(answer):
            return answer
        assert time.monotonic() < end, f"still not there after {seconds} s: {str(answer)[:200]}"
        pause(end, seconds, 0.02)


def error_of(info):
    return info.value.response["Error"]["Code"], info.value.response["Error"]["Message"]


def chaos(*words):
    """On the region that these tests share: nothing that others would notice."""
    return subprocess.run([BREAKWATER, "chaos", *words], check=True, capture_output=True, text=True).stdout


def has_standby(cache):
    """Until a primary has one, nobody takes over from it, though it may have replicas already."""
    return subprocess.run([BREAKWATER, "chaos", "resume", f"cache-standby:{cache}"], capture_output=True, check=False).returncode == 0
