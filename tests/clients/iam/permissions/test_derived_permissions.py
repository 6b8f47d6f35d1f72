"""Tests that are derived from the rows of tests/coverage.md: a Deny by tag stops every operation on a tagged resource, and
every condition key that a row claims is set. `derived/` has the fixtures and the exemptions."""

import pytest
from botocore import xform_name
from derived import coverage_table, exemptions
from derived import fixtures as service_fixtures
from derived.account import Account
from derived.callers import ALLOW_ALL, EXPLICIT_DENIAL, Callers, deny, has_tag, is_set, outcome_of
from derived.cases import key_cases, names_of, tag_cases
from derived.federation import Federation
from derived.fixtures import RESOURCE_TAG, TAG_KEY, TAG_VALUE, TAGS
from identities import name, settles, trust

pytestmark = [pytest.mark.no_retry, pytest.mark.uses("all")]

ROWS = coverage_table.read()
TAGGING_API = "resourcegroupstaggingapi"
IAM_TAG_KEYS = [RESOURCE_TAG, "iam:ResourceTag/${TagKey}"]
# An operation that is wrongly allowed runs. These come last, so that the fixtures are intact for the others.
DESTRUCTIVE = ("Untag", "RemoveTags", "Tag", "AddTags", "Delete", "Deregister", "Schedule", "Unsubscribe")


@pytest.fixture(scope="module")
def own_account(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def callers(own_account):
    return Callers(own_account)


@pytest.fixture(scope="module", params=ROWS)
def service(request):
    return request.param


@pytest.fixture(scope="module")
def fixtures(service, own_account, callers):
    yield service_fixtures.create(service, own_account)
    callers.disconnect()


@pytest.fixture
def rows(service):
    signed = [row for row in ROWS[service] if row.operation not in exemptions.UNSIGNED]
    return sorted(signed, key=lambda row: [row.operation.startswith(verb) for verb in reversed(DESTRUCTIVE)])


def module_path(service):
    return f"tests/clients/support/{service_fixtures.module_of(service).replace('.', '/')}.py"


def assert_no_problems(problems):
    lines = [f"{case}: {problem[:300]}" for case, problem in problems if problem]
    if lines:
        pytest.fail("\n".join([f"{len(lines)} of {len(problems)} checks failed", *dict.fromkeys(lines)]), pytrace=False)


def test_each_resource_type_has_a_tagged_fixture(service, fixtures, rows):
    types = {kind for row in rows for kind in row.resource_types if (service, kind) not in exemptions.RESOURCE_TYPES}
    missing = sorted(types - {resource.type for resource in fixtures.resources})
    assert not missing, (
        f"In `create` of {module_path(service)}, create a resource with TAGS for each of {missing}, and return it as a "
        "`Resource`. List a type that can't be tagged in RESOURCE_TYPES of tests/clients/support/derived/exemptions.py.")
    tagging = [row.operation for row in rows if row.access_level == "Tagging" and not row.resource_types]
    assert not tagging or service == TAGGING_API, f"{service} has tags, so {tagging} must declare a resource type."
    exempt = exemptions.WITHOUT_RESOURCE.get(service, "").split()
    untyped = [row for row in rows if not row.resource_types and row.operation not in exempt]
    naming = [row.operation for row in untyped for resource in fixtures.resources
              if row.operation not in resource.names_in and names_of(resource, row)]
    assert not naming, f"Requests of {naming} name a tagged resource: declare its kind, or list them in WITHOUT_RESOURCE."


def test_the_tagging_api_lists_tags_and_untags_each_fixture(service, fixtures, own_account):
    """It stands here because the fixtures take most of the time."""
    client = own_account.client(TAGGING_API)

    def having(key, value, **request):
        pages = client.get_paginator("get_resources").paginate(**request)
        mappings = [one for page in pages for one in page["ResourceTagMappingList"]]
        return sorted(one["ResourceARN"] for one in mappings if {"Key": key, "Value": value} in one["Tags"])

    arns = sorted({one.tagging_arn or one.arn for one in fixtures.resources
                   if (service, one.type) not in exemptions.NOT_IN_TAGGING_API})
    if not arns:
        return
    listed = having(TAG_KEY, TAG_VALUE, ResourceTypeFilters=sorted({arn.split(":")[2] for arn in arns}), ResourcesPerPage=5)
    assert [arn for arn in listed if arn in arns] == arns
    # The list also has resources that the fixtures have created without returning them.
    listed = [arn for arn in listed if arn not in arns][:20] + arns
    assert having(TAG_KEY, TAG_VALUE, ResourceARNList=listed) == sorted(listed)
    # Only UpdateStack changes a stack's tags, and the bucket has ABAC enabled. test_stack_tags.py tags another bucket.
    if service in ("cloudformation", "s3"):
        assert list(client.tag_resources(ResourceARNList=arns, Tags={"added": "1"})["FailedResourcesMap"]) == arns
        return
    # A request can name 20 resources.
    batches = [arns[start:start + 20] for start in range(0, len(arns), 20)]
    for batch in batches:
        assert client.tag_resources(ResourceARNList=batch, Tags={"added": "1"})["FailedResourcesMap"] == {}
    assert having("added", "1", ResourceARNList=arns) == arns
    for batch in batches:
        assert client.untag_resources(ResourceARNList=batch, TagKeys=["added"])["FailedResourcesMap"] == {}
    assert (having("added", "1", ResourceARNList=arns), having(TAG_KEY, TAG_VALUE, ResourceARNList=arns)) == ([], arns)


def test_a_deny_by_tag_stops_each_operation(service, fixtures, rows, callers):
    cases = [case for row in rows for case in tag_cases(row, fixtures)]
    callers.prepare(policy for key in {case.key for case in cases} for policy in (
        [ALLOW_ALL], [ALLOW_ALL, deny(has_tag(key))], [ALLOW_ALL, deny(has_tag(key, "test"))], [deny(has_tag(key, "test"))]))
    problems = []
    for case in cases:
        if not names_of(case.resource, case.row):
            problems.append((case, f"no member names the resource: add one in {module_path(service)}, or an exemption"))
            continue
        arn = case.resource.denied_as.get(case.row.operation, case.resource.arn)
        for transport in case.transports():
            control = callers.check_not_denied(case, transport, deny(has_tag(case.key, "test")))
            problems.append((case, callers.check_denied(case, transport, deny(has_tag(case.key)), arn) or control))
    assert_no_problems(problems)


def test_each_claimed_condition_key_is_set(fixtures, rows, callers):
    cases = [(case, deny(is_set(case.key), case.action_pattern())) for row in rows for case in key_cases(row, fixtures)]
    callers.prepare([[ALLOW_ALL], *([ALLOW_ALL, statement] for _, statement in cases)])
    assert_no_problems([
        (case, callers.check_denied(case, transport, statement)) for case, statement in cases for transport in case.transports()])


def test_each_exemption_matches_a_row():
    rows = [row for service in ROWS.values() for row in service]
    operations = {(exempt.service, operation) for exempt in exemptions.OPERATIONS for operation in exempt.names.split()}
    assert operations - {(row.service, row.operation) for row in rows if row.resource_types} == set()
    assert exemptions.RESOURCE_TYPES.keys() - {(row.service, kind) for row in rows for kind in row.resource_types} == set()
    assert exemptions.KEYS.keys() - {key for row in rows for key in row.condition_keys} == set()


@pytest.mark.parametrize("operation", exemptions.UNSIGNED)
def test_a_trust_policy_gets_the_tags_and_claimed_keys_of_an_unsigned_operation(own_account, nobody, operation, request):
    federation = Federation(own_account)
    request.addfinalizer(federation.close)
    row = next(row for row in ROWS["sts"] if row.operation == operation)
    conditions = [*map(has_tag, IAM_TAG_KEYS), *(is_set(federation.key(key)) for key in row.condition_keys)]
    roles = [federation.create_role(denied_if=condition) for condition in conditions]
    # This role is the newest, so a node that accepts it has the others too.
    control = federation.create_role(denied_if=has_tag(RESOURCE_TAG, "test"))
    call = getattr(nobody, xform_name(operation))
    settles(call, "OK", **federation.request(operation, control))
    outcomes = [outcome_of(call, federation.request(operation, role)) for role in roles]
    denial = f"AccessDenied: Not authorized to perform {row.action}"
    assert_no_problems([
        (condition, None if outcome == denial else f"not denied: {outcome}")
        for condition, outcome in zip(conditions, outcomes, strict=True)])


@pytest.mark.parametrize("key", IAM_TAG_KEYS)
def test_a_deny_by_tag_applies_to_the_caller_and_to_a_passed_role(own_account, key):
    role = own_account.create_role(trust(own_account.root), Tags=TAGS)
    profile = name("profile")
    own_account.client("iam").create_instance_profile(InstanceProfileName=profile)
    caller = own_account.create_user(ALLOW_ALL, deny(has_tag(key)), Tags=TAGS)
    caller.wait_until_allowed()
    iam = caller.client("iam")
    passing = outcome_of(iam.add_role_to_instance_profile, {"InstanceProfileName": profile, "RoleName": role.split("/")[-1]})
    assert EXPLICIT_DENIAL.findall(passing) == [("iam:PassRole", role)], passing
    changing = outcome_of(iam.change_password, {"OldPassword": "old-password", "NewPassword": "new-password"})
    assert EXPLICIT_DENIAL.findall(changing) == [("iam:ChangePassword", f"arn:aws:iam::{own_account.id}:user/{caller.name}")]
