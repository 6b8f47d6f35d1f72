"""Config rules that refuse calls."""

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from botocore.exceptions import ClientError
from identities import name

ENFORCE = "breakwater:enforce"
MODES = [{"Mode": "DETECTIVE"}, {"Mode": "PROACTIVE"}]


def definition(rule: str, source: Any, parameters: Any = None, **members: Any) -> dict[str, Any]:
    """`source` is a managed rule's identifier, or a Guard policy."""
    details = {"PolicyRuntime": "guard-2.x.x", "PolicyText": source}
    source = (
        {"Owner": "AWS", "SourceIdentifier": source}
        if source.isupper()
        else {"Owner": "CUSTOM_POLICY", "CustomPolicyDetails": details}
    )
    return {
        "ConfigRuleName": rule,
        "Source": source,
        "EvaluationModes": MODES,
        "InputParameters": json.dumps(parameters or {}),
    } | members


@contextmanager
def enforced(account: Any, source: Any, parameters: Any = None, **members: Any) -> Iterator[Callable[..., Any]]:
    """Yields a function that asserts that the rule refuses a call, and returns the error."""
    config, rule = account.client("config"), name("rule")
    config.put_config_rule(
        ConfigRule=definition(rule, source, parameters, **members),
        Tags=[{"Key": ENFORCE, "Value": ""}],
    )

    def refused(call: Callable[..., Any], **arguments: Any) -> dict[str, Any]:
        with pytest.raises(ClientError, match=f"AWS Config rule {rule}") as info:
            call(**arguments)
        return info.value.response

    try:
        yield refused
    finally:
        config.delete_config_rule(ConfigRuleName=rule)
