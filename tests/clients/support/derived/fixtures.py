"""What a module of `services` provides: tagged resources, and the parts of requests that a model can't supply."""

import importlib
import importlib.util
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from derived.account import PLAIN, Account, Transport, User

TAG_KEY, TAG_VALUE = "stage", "live"
TAGS = [{"Key": TAG_KEY, "Value": TAG_VALUE}]
RESOURCE_TAG = "aws:ResourceTag/${TagKey}"

# Members of a request. The value None removes a member.
Members = dict[str, Any]


@dataclass
class Resource:
    """A resource that has TAGS. If requests can name it in several ways, as by name and by ARN, each is a `Resource`."""

    # The resource type in the coverage table.
    type: str
    arn: str
    # The members that name it, in every operation that has them.
    names: Members
    # The members that name it in particular operations. They replace `names`, and apply whatever the row's resource type.
    names_in: dict[str, Members] = field(default_factory=dict)
    # The condition keys that must have its tags, whether or not a row claims them.
    tag_keys: Sequence[str] = (RESOURCE_TAG,)
    # If set, it is tested only with these operations.
    only: Sequence[str] | None = None
    # The ARN that the denial of an operation names, where that isn't `arn`.
    denied_as: dict[str, str] = field(default_factory=dict)
    # Its ARN in the Tagging API, where that isn't `arn`.
    tagging_arn: str | None = None


@dataclass
class Fixtures:
    resources: list[Resource] = field(default_factory=list)
    # Values for generated members, at any depth, where an arbitrary value fails validation.
    values: Members = field(default_factory=dict)
    # Further members for an operation, where it fails before authorization without them.
    overrides: dict[str, Members] = field(default_factory=dict)
    # The members that set a condition key, by key or by operation and key. Those that an operation lacks are left out.
    # The default is the member or header with the key's name: `ExternalId` for `sts:ExternalId`.
    key_members: dict[str | tuple[str, str], Members | Callable[[User], Members]] = field(default_factory=dict)
    # The operations and keys for which one of the row's further actions is denied, and not the operation's own.
    denied_as_further_action: Sequence[str] = ()
    # Each request is sent in each of these ways, unless its key needs a particular one.
    transports: Sequence[Transport] = (PLAIN,)
    key_transports: dict[str, Transport] = field(default_factory=dict)


def module_of(service: str) -> str:
    return f"derived.services.{service.replace('-', '_')}"


def create(service: str, account: Account) -> Fixtures:
    if importlib.util.find_spec(module_of(service)) is None:
        return Fixtures()
    return importlib.import_module(module_of(service)).create(account)
