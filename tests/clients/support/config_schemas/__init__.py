"""Compares recorded items with AWS's schemas.

A path that begins with a dot leads into the configuration, and any other into the supplementary configuration. A
difference is a path with a sign: `-` if no item of the type has it, `+` if the schema lacks it, and `!` if its value has
another type. A member that the service's API has under the same spelling is no difference: an item has it exactly when
the service returns it, and AWS's schema names only what can be queried.
"""

import functools
import json
import pathlib
import re
from collections.abc import Iterator
from typing import Any

import botocore.session

from .differences import DIFFERENCES, UNSET

Json = dict[str, Any]

FOLDER = pathlib.Path(__file__).parent
HERE = FOLDER.parents[3]
PUBLISHED: dict[str, dict[str, str] | None] = json.loads((FOLDER / "types.json").read_text())
TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?Z")
PYTHON_TYPES: dict[str, list[type]] = {"boolean": [bool], "integer": [int], "float": [int, float], "number": [int, float]}
# AWS's items repeat the tags too, but a query reads them from `tags`.
TAGS = {"+Tags", "+.Tags", "+BucketTaggingConfiguration"}
# These exist only for an instance with a running agent.
OF_MANAGED_NODES = {f"AWS::SSM::{name}" for name in ("AssociationCompliance", "ManagedInstanceInventory", "PatchCompliance")}

# The model and the shapes of the descriptions that a type's configuration begins as.
SHAPES = {
    "ACM": ("acm", {"Certificate": "CertificateDetail"}),
    "AutoScaling": ("autoscaling", {"AutoScalingGroup": "", "LaunchConfiguration": "", "ScalingPolicy": "",
                                    "ScheduledAction": "ScheduledUpdateGroupAction"}),
    "CloudFormation": ("cloudformation", {"Stack": ""}),
    "CloudTrail": ("cloudtrail", {"Trail": ""}),
    "CloudWatch": ("cloudwatch", {"Alarm": "MetricAlarm"}),
    "DAX": ("dax", {"Cluster": ""}),
    "DynamoDB": ("dynamodb", {"Table": "TableDescription"}),
    "EC2": ("ec2", {"EIP": "Address", "Instance": "", "InternetGateway": "", "LaunchTemplate": "LaunchTemplateVersion",
                    "NatGateway": "", "NetworkAcl": "", "NetworkInterface": "", "RouteTable": "", "SecurityGroup": "",
                    "FlowLog": "", "Subnet": "", "VPC": "Vpc", "Volume": "", "EgressOnlyInternetGateway": "",
                    "PrefixList": "ManagedPrefixList GetManagedPrefixListEntriesResult", "VPCEndpoint": "VpcEndpoint",
                    "VPCPeeringConnection": "VpcPeeringConnection"}),
    "ElastiCache": ("elasticache", {"CacheCluster": "", "ReplicationGroup": ""}),
    "ElasticBeanstalk": ("elasticbeanstalk", {name: f"{name}Description"
                                              for name in ("Application", "ApplicationVersion", "Environment")}),
    "ElasticLoadBalancing": ("elb", {"LoadBalancer": "LoadBalancerDescription"}),
    "ElasticLoadBalancingV2": ("elbv2", {"Listener": "", "LoadBalancer": "", "TargetGroup": ""}),
    "Events": ("events", {"EventBus": "EventBus CreateEventBusRequest", "Rule": "Rule ListTargetsByRuleResponse"}),
    "IAM": ("iam", {"Group": "GroupDetail", "Policy": "ManagedPolicyDetail", "Role": "Role RoleDetail",
                    "User": "UserDetail"}),
    "InspectorV2": ("inspector2", {"Filter": "FilterCriteria"}),
    "KMS": ("kms", {"Key": "KeyMetadata"}),
    "Lambda": ("lambda", {"Function": "FunctionConfiguration"}),
    "RDS": ("rds", {"DBInstance": "", "DBSnapshot": "", "DBSubnetGroup": "", "EventSubscription": "", "OptionGroup": ""}),
    "S3": ("s3", {"Bucket": ""}),
    "SecretsManager": ("secretsmanager", {"Secret": "SecretListEntry"}),
}  # fmt: skip


def recorded_types() -> set[str]:
    reference = (HERE / "docs/reference/resource-types.md").read_text()
    rows = re.findall(r"^\| `(AWS::[\w:]+)` \| [^|]+ \| (?:yes|`(AWS::[\w:]+)`) \|", reference, re.MULTILINE)
    return {own or name for name, own in rows} | {"AWS::Config::ResourceCompliance"}


@functools.cache
def stack_schemas() -> Json:
    files = (HERE / "cluster/services").rglob("schemas.json")
    return {name: schema for path in files for name, schema in json.loads(path.read_text()).items()}


def property_types(node: Json, path: str) -> Iterator[tuple[str, str]]:
    if "items" in node:
        yield from property_types(node["items"], path)
    elif "properties" in node:
        for name, member in node["properties"].items():
            yield from property_types(member, f"{path}.{name}")
    else:
        yield path, node["type"]


def schema_of(kind: str, is_pascal_case: bool) -> dict[str, str]:
    """The type of each path. Without a published schema, a type may have that of CloudFormation."""
    published = PUBLISHED[kind]
    if published is not None:
        return {path: name for name, paths in published.items() for path in paths.split()}
    return dict(property_types(stack_schemas()[kind], "")) if is_pascal_case and kind in stack_schemas() else {}


def shape_paths(shape: Any, path: str, is_pascal_case: bool) -> Iterator[tuple[str, str]]:
    yield path, shape.type_name
    if shape.type_name == "list":
        yield from shape_paths(shape.member, path, is_pascal_case)
    elif shape.type_name == "structure":
        for name, member in shape.members.items():
            spelled = (name[0].upper() if is_pascal_case else name[0].lower()) + name[1:]
            yield from shape_paths(member, f"{path}.{spelled}", is_pascal_case)


@functools.cache
def service_model(name: str) -> Any:
    return botocore.session.get_session().get_service_model(name)


def api_of(kind: str, is_pascal_case: bool) -> dict[str, str]:
    _, service, name = kind.split("::")
    model, shapes = SHAPES.get(service, ("", {}))
    if name not in shapes:
        return {}
    # Only this part of a filter's item is the API's.
    root = ".FilterCriteria" if service == "InspectorV2" else ""
    found = [service_model(model).shape_for(shape) for shape in (shapes[name] or name).split()]
    return dict(path for shape in found for path in shape_paths(shape, root, is_pascal_case))


def members(value: Any, path: str, documents: set[str]) -> Iterator[tuple[str, Any]]:
    """Yields every value with its path. The members of documents are the user's."""
    if isinstance(value, list) and value and path not in documents:
        for element in value:
            yield from members(element, path, documents)
        return
    yield path, value
    if isinstance(value, dict) and path not in documents:
        for name, member in value.items():
            yield from members(member, f"{path}.{name}", documents)


def has_type(value: Any, name: str) -> bool:
    if name == "date":
        return isinstance(value, str) and bool(TIME.fullmatch(value))
    return name == "document" or type(value) in PYTHON_TYPES.get(name, [str])


def prefixes(path: str) -> list[str]:
    steps = path.split(".")
    return [prefix for count in range(len(steps)) if (prefix := ".".join(steps[: count + 1]))]


def differences(kind: str, items: list[Json]) -> set[str]:
    """Each difference has the shortest path at which the items and the schema differ."""
    is_pascal_case = all(name[0].isupper() for name in items[0]["configuration"])
    schema, api = schema_of(kind, is_pascal_case), api_of(kind, is_pascal_case)
    documents = {path for path, name in [*schema.items(), *api.items()] if name in ("document", "map")}
    roots = [root for item in items for root in [("", item["configuration"]), *item["supplementaryConfiguration"].items()]]
    values = [member for path, root in roots for member in members(root, path, documents) if member[0]]
    # A query names some strings as objects with a `value`.
    strings = {path for path, value in values if isinstance(value, str)} | {path for path in api if api[path] == "string"}
    schema = {(base if (base := path.removesuffix(".value")) in strings else path): name for path, name in schema.items()}
    expected = {prefix for path in schema for prefix in prefixes(path)}
    present = {path for path, _ in values}
    unset = {path for path, value in values if value in (None, [])} - {path.rpartition(".")[0] for path in present}
    by_lower_case = {path.lower(): path for path in expected - present}
    found = set()
    for path, value in values:
        if path not in expected and path.lower() in by_lower_case and path.rpartition(".")[0] in expected | {""}:
            found.add(f"{path} misspells {by_lower_case[path.lower()]}")
        elif value in (None, []):
            continue
        elif path in schema and not has_type(value, schema[path]):
            found.add(f"!{path}")
        elif path in expected and path not in schema and not isinstance(value, dict):
            found.add(f"!{path}")
        elif path not in expected and path not in api:
            found.add("+" + next(prefix for prefix in prefixes(path) if prefix not in expected and prefix not in api))
    for path in schema.keys() - present - api.keys():
        missing = next(prefix for prefix in prefixes(path) if prefix not in present and prefix not in api)
        if unset.isdisjoint(prefixes(path)):
            found.add(f"-{missing}")
    if not api and not any(path.startswith(".") for path in schema):
        # AWS publishes nothing about this type's configuration.
        found = {one for one in found if not one.startswith("+.")}
    return found - TAGS


def listed(kind: str) -> set[str]:
    return {one for types in DIFFERENCES.values() for one in types.get(kind.removeprefix("AWS::"), "").split()}


def select(config: Any, expression: str) -> list[Json]:
    pages = config.get_paginator("select_resource_config").paginate(Expression=expression)
    return [json.loads(row) for page in pages for row in page["Results"]]


def problems(config: Any, kinds: set[str]) -> list[str]:
    """What differs between the account's items and the schemas without being listed, and what is listed needlessly."""
    items = select(config, "SELECT resourceType, configuration, supplementaryConfiguration")
    found = []
    for kind in sorted(kinds):
        own = [item for item in items if item["resourceType"] == kind]
        if not own:
            found.append(f"{kind} has no item")
            continue
        actual = differences(kind, own)
        found += [f"{kind}: {one}" for one in sorted(actual - listed(kind))]
        # Whether a setting is used depends on the tests that ran before.
        optional = set(DIFFERENCES[UNSET].get(kind.removeprefix("AWS::"), "").split())
        found += [f"{kind}: {one} is listed needlessly" for one in sorted(listed(kind) - actual - optional)]
    return found
