"""corrections.py FACTS: prints the responses of a released build, with the results corrected that were wrong in it."""

import json
import math
import pathlib
import re
import sys
from typing import Any

# The responses of later releases need no correction.
CORRECTED = ("2dc83e7", "e9a2e3e", "fb74951")
# What AWS returns of a subscription's delivery policy besides its retries.
DELIVERY_DEFAULTS = {
    "sicklyRetryPolicy": None,
    "throttlePolicy": None,
    "requestPolicy": {"headerContentType": "text/plain; charset=UTF-8"},
    "guaranteed": False,
}


def is_omitted(parent: str, name: str, value: Any) -> bool:
    if parent == "Stacks":
        return name in ("Capabilities", "Outputs", "Parameters") and value == []
    return (name, value) == ("FifoThroughputScope", "Topic")


def correct(value: Any, name: str = "") -> Any:
    match value:
        case dict():
            return {key: correct(member, key) for key, member in value.items() if not is_omitted(name, key, member)}
        case list():
            return [correct(member, name) for member in value]
        case str() if re.fullmatch("az-[abc]", value):
            return f"us-east-1{value[-1]}"
        case str() if name == "EffectiveDeliveryPolicy" and "healthyRetryPolicy" in json.loads(value):
            return json.dumps(json.loads(value) | DELIVERY_DEFAULTS, separators=(",", ":"))
        case float() if name in ("LastModified", "Initiated"):
            return float(math.floor(value))
    return value


if __name__ == "__main__":
    path = pathlib.Path(sys.argv[1])
    facts = json.loads(path.read_text())
    print(json.dumps(correct(facts) if path.stem in CORRECTED else facts))
