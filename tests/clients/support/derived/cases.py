"""Derives the requests to test from a row of the coverage table, its model and the service's fixtures."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from botocore.model import Shape

from derived import exemptions
from derived.account import Transport, User
from derived.coverage_table import Row
from derived.fixtures import RESOURCE_TAG, TAG_KEY, TAG_VALUE, Fixtures, Members, Resource

# In the operations that add, remove and list tags, these members take the ARN of a resource of any type.
ARN_MEMBERS = ("ResourceArn", "ResourceARN", "ResourceName")
# Resources of several types have these keys, so claiming one says nothing about the types that an operation uses.
SHARED_TAG_KEYS = (RESOURCE_TAG, "ssm:resourceTag/${TagKey}")
TAG_MEMBERS = ("Tags", "TagsList", "TagKeys")
# Requests use the fixtures' tag key, so that one policy fits all. The value differs, so that it can't pass for the resource's.
TAG_VALUES = {"Key": TAG_KEY, "TagKey": TAG_KEY, "TagKeys": [TAG_KEY], "Value": f"not-{TAG_VALUE}"}


def concrete(key: str) -> str:
    """`aws:ResourceTag/${TagKey}` becomes `aws:ResourceTag/stage`."""
    return re.sub(r"\$\{\w+\}$", TAG_KEY, key)


def sample(shape: Shape, member: str, values: Members) -> Any:
    """Returns a minimal value that satisfies the model."""
    if member in values:
        return values[member]
    minimum = shape.metadata.get("min", 1)
    match shape.type_name:
        case "structure":
            members = {*shape.required_members, *(name for name in ("Key", "Value") if name in shape.members)}
            return {name: sample(shape.members[name], name, values) for name in members}
        case "list":
            return [sample(shape.member, "", values)]
        case "map":
            return {TAG_KEY: sample(shape.value, "", values)}
        case "string":
            return shape.enum[0] if shape.enum else "x" * min(max(8, minimum), shape.metadata.get("max", 2048))
        case "integer" | "long" | "double" | "float":
            return max(1, minimum)
    return {"boolean": True, "blob": b"x" * max(1, minimum), "timestamp": 0}[shape.type_name]


def _takes_any_arn(row: Row) -> bool:
    return "tag" in row.operation.lower() and any(member in row.input.members for member in ARN_MEMBERS)


def names_of(resource: Resource, row: Row) -> Members:
    if row.operation in resource.names_in:
        return resource.names_in[row.operation]
    names = dict.fromkeys(ARN_MEMBERS, resource.arn) | resource.names if _takes_any_arn(row) else resource.names
    return {member: value for member, value in names.items() if member in row.input.members}


def _acts_on(row: Row, resource: Resource) -> bool:
    if resource.only is not None and row.operation not in resource.only:
        return False
    # A key such as `rds:pg-tag` in a row for instances shows that the operation also uses a parameter group.
    claims_its_key = any(key not in SHARED_TAG_KEYS and key in row.condition_keys for key in resource.tag_keys)
    return resource.type in row.resource_types or row.operation in resource.names_in or _takes_any_arn(row) or claims_its_key


def resources_of(row: Row, fixtures: Fixtures) -> list[Resource]:
    """Returns the fixtures that the operation acts on, those of the row's first resource type first."""
    resources = [resource for resource in fixtures.resources if _acts_on(row, resource)]
    return sorted(resources, key=lambda resource: (resource.type,) != row.resource_types[:1])


@dataclass
class Case:
    """A request, and the condition key that it must set."""

    row: Row
    fixtures: Fixtures
    resource: Resource | None
    key: str

    def __str__(self) -> str:
        return f"{self.row.operation}, {self.key}" + (f", {self.resource.type}" if self.resource else "")

    def _allows_further_actions(self) -> bool:
        return not {self.row.operation, self.key}.isdisjoint(self.fixtures.denied_as_further_action)

    def actions(self) -> tuple[str, ...]:
        """Returns the actions whose denial counts."""
        return (self.row.action, *self.row.further_actions) if self._allows_further_actions() else (self.row.action,)

    def action_pattern(self) -> str:
        """Returns the actions to deny. A denial of `iam:PassRole` comes first, and would hide that of the operation."""
        return "*" if self._allows_further_actions() else self.row.action.split(":")[0] + ":*"

    def transports(self) -> Sequence[Transport]:
        needed = self.fixtures.key_transports.get(self.key)
        return [needed] if needed else self.fixtures.transports

    def request(self, caller: User) -> Members:
        values = TAG_VALUES | self.fixtures.values
        request = sample(self.row.input, "", values) | self.fixtures.overrides.get(self.row.operation, {})
        request |= names_of(self.resource, self.row) if self.resource else {}
        request |= self._key_members(caller, values, request)
        return {member: value for member, value in request.items() if value is not None}

    def _key_members(self, caller: User, values: Members, request: Members) -> Members:
        shapes, listed = self.row.input.members, self.fixtures.key_members
        members = listed.get((self.row.operation, self.key), listed.get(self.key))
        if members is not None:
            members = members(caller) if callable(members) else members
            return {member: value for member, value in members.items() if member in shapes}
        name = self.key.split(":")[1].lower()
        is_request_tag = name in ("requesttag/${tagkey}", "req-tag/${tagkey}", "tagkeys")

        def sets_key(member: str) -> bool:
            wire_name = shapes[member].serialization.get("name", member)
            return member in TAG_MEMBERS if is_request_tag else name in (member.lower(), wire_name.lower())

        return {member: sample(shapes[member], member, values) for member in shapes if member not in request and sets_key(member)}


def tag_cases(row: Row, fixtures: Fixtures) -> Iterator[Case]:
    """The cases follow from the row's resource types. Its claims can add keys, but never remove one."""
    claimed = [key for key in row.condition_keys if key != RESOURCE_TAG and key.lower().endswith(":resourcetag/${tagkey}")]
    for resource in resources_of(row, fixtures):
        if not exemptions.from_deny_by_tag(row, resource.type):
            yield from (Case(row, fixtures, resource, key) for key in dict.fromkeys([*resource.tag_keys, *claimed]))


def key_cases(row: Row, fixtures: Fixtures) -> Iterator[Case]:
    resources = resources_of(row, fixtures)
    for key in row.condition_keys:
        if key not in exemptions.KEYS and (row.operation, key) not in exemptions.KEYS_OF_OPERATIONS:
            candidates = [resource for resource in resources if key in resource.tag_keys] or resources
            yield Case(row, fixtures, next(iter(candidates), None), key)
