"""The Resource Groups Tagging API. test_derived_permissions.py runs it on a resource of every type."""

import json

import pytest
from calls import outcome
from derived.account import Account
from identities import allow, name

pytestmark = pytest.mark.uses("s3", "sns", "ssm")

TAGGING = "resourcegroupstaggingapi"
INVALID = "InvalidParameterException"


@pytest.fixture(scope="module")
def own(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def tagging(own):
    return own.client(TAGGING)


def pairs(tags):
    return [{"Key": key, "Value": value} for key, value in tags.items()]


def pages(tagging, **request):
    return [page["ResourceTagMappingList"] for page in tagging.get_paginator("get_resources").paginate(**request)]


def search(tagging, **request):
    mappings = [one for page in pages(tagging, **request) for one in page]
    tags = {one["ResourceARN"]: {tag["Key"]: tag["Value"] for tag in one["Tags"]} for one in mappings}
    assert len(tags) == len(mappings)
    return tags


def topic(own, **tags):
    return own.client("sns").create_topic(Name=name("topic"), Tags=pairs(tags))["TopicArn"]


def parameter(own, path, tags):
    own.client("ssm").put_parameter(Name=path, Value="1", Type="String", Tags=pairs(tags))
    return own.arn("ssm", f"parameter/{path.lstrip('/')}")


@pytest.mark.smoke("resourcegroupstaggingapi")
def test_filters_select_by_tags_types_and_arns(own, tagging):
    shop, sales, untagged = (
        topic(own, team="shop", tier=""),
        topic(own, team="sales"),
        topic(own),
    )
    flat, rooted = (
        parameter(own, "flat", {"team": "shop"}),
        parameter(own, "/rooted", {"team": "other"}),
    )

    def having(*filters, **more):
        return set(search(tagging, TagFilters=list(filters), **more))

    assert having({"Key": "team"}) == {shop, sales, flat, rooted}
    assert having({"Key": "team", "Values": ["shop", "sales"]}) == {shop, sales, flat}
    assert having({"Key": "team", "Values": ["shop"]}, {"Key": "tier"}) == {shop}
    assert having({"Key": "Team"}) == having({"Key": "team"}, ResourceTypeFilters=["lambda", "ssm:document"]) == set()
    assert having({"Key": "team"}, ResourceTypeFilters=["sns", "sns:topic"]) == {
        shop,
        sales,
    }
    assert having({"Key": "team"}, ResourceTypeFilters=["ssm:parameter"]) == {
        flat,
        rooted,
    }
    # Neither an AWS managed key nor a default group has tags, or fails a search.
    own.client("ssm").put_parameter(Name="secret", Value="1", Type="SecureString")
    assert search(tagging, ResourceTypeFilters=["kms", "rds", "elasticache"]) == {}

    foreign = shop.replace(own.id, "444455556666")
    arns = [
        shop,
        shop,
        flat,
        rooted,
        untagged,
        f"{sales}-missing",
        foreign,
        own.arn("lambda", "function:f"),
    ]
    expected = {
        shop: {"team": "shop", "tier": ""},
        flat: {"team": "shop"},
        rooted: {"team": "other"},
    }
    assert search(tagging, ResourceARNList=arns) == expected
    assert {"team", "tier"} <= set(tagging.get_tag_keys()["TagKeys"])
    assert tagging.get_tag_values(Key="team")["TagValues"] == ["other", "sales", "shop"]
    [mapping] = tagging.get_resources(ResourceARNList=[shop], IncludeComplianceDetails=True)["ResourceTagMappingList"]
    assert mapping["ComplianceDetails"]["ComplianceStatus"]
    assert search(tagging, IncludeComplianceDetails=True, ExcludeCompliantResources=True) == {}


def test_pages_cross_types_and_the_pages_of_services(own, tagging):
    tags = {"paged": "yes", "second": "2"}
    # Parameter Store returns 50 at a time.
    arns = {parameter(own, f"/paged/{number}", tags) for number in range(55)} | {topic(own, **tags) for _ in range(2)}
    request = {"TagFilters": [{"Key": "paged"}]}
    assert search(tagging, ResourcesPerPage=9, **request) == dict.fromkeys(arns, tags)
    assert max(map(len, pages(tagging, ResourcesPerPage=9, **request))) == 9
    by_tags = [len(page) for page in pages(tagging, TagsPerPage=101, **request)]
    assert max(by_tags) <= 50 and sum(by_tags) == 57

    deleted = []
    for page in tagging.get_paginator("get_resources").paginate(ResourcesPerPage=10, ResourceTypeFilters=["ssm"], **request):
        names = [one["ResourceARN"].split(":parameter")[1] for one in page["ResourceTagMappingList"]]
        deleted += own.client("ssm").delete_parameters(Names=names)["DeletedParameters"] if names else []
    assert len(deleted) == 55


def test_invalid_requests_are_refused(own, tagging):
    arns = {"ResourceARNList": [own.arn("sns", "topic")]}
    for request in (
        {"ResourcesPerPage": 0},
        {"ResourcesPerPage": 101},
        {"TagsPerPage": 99},
        {"TagsPerPage": 501},
        {"PaginationToken": "nonsense"},
        {"TagFilters": [{"Values": ["shop"]}]},
        {"ResourceTypeFilters": [""]},
        {"ExcludeCompliantResources": True},
        {"ResourceARNList": ["topic"]},
        arns | {"ResourcesPerPage": 1},
        arns | {"TagFilters": [{"Key": "team"}]},
        arns | {"ResourceTypeFilters": ["sns"]},
    ):
        assert outcome(tagging.get_resources, **request) == INVALID, request
    for arn in "topic", f"arn:aws:sns:eu-west-1:{own.id}:topic":
        assert outcome(tagging.tag_resources, ResourceARNList=[arn], Tags={"a": "b"}) == INVALID
    assert outcome(tagging.get_tag_keys, PaginationToken="nonsense") == INVALID
    assert outcome(tagging.get_compliance_summary) == "ConstraintViolationException"


def test_reads_need_no_permission_of_the_service_but_changes_do(own, tagging):
    allowed, denied, missing = (
        topic(own, old="1"),
        topic(own, old="1"),
        own.arn("sns", "missing"),
    )
    user = own.create_user(
        allow(["tag:*", "iam:ListAccountAliases"], "*"),
        allow("sns:TagResource", allowed),
    )
    user.wait_until_allowed()
    client = user.client(TAGGING)

    def failures(response):
        return {arn: (one["StatusCode"], one["ErrorCode"]) for arn, one in response["FailedResourcesMap"].items()}

    response = client.tag_resources(ResourceARNList=[denied, missing, allowed], Tags={"new": "2"})
    assert failures(response) == {
        denied: (400, "AccessDeniedException"),
        missing: (400, INVALID),
    }
    assert failures(client.untag_resources(ResourceARNList=[allowed], TagKeys=["old"])) == {
        allowed: (400, "AccessDeniedException")
    }
    assert failures(tagging.tag_resources(ResourceARNList=[allowed], Tags={"aws:mine": "1"})) == {allowed: (400, INVALID)}
    assert search(client, TagFilters=[{"Key": "old"}]) == {
        allowed: {"old": "1", "new": "2"},
        denied: {"old": "1"},
    }

    other = own.create_user(allow(["sns:*", "iam:ListAccountAliases"], "*"))
    other.wait_until_allowed()
    assert outcome(other.client(TAGGING).get_resources) == "AccessDeniedException"


def test_another_accounts_resources_are_neither_read_nor_tagged(own, tagging, session):
    s3, ssm = session.client("s3"), session.client("ssm")
    bucket, document = name("private").lower(), name("shared")
    s3.create_bucket(Bucket=bucket)
    s3.put_bucket_tagging(Bucket=bucket, Tagging={"TagSet": pairs({"owner": "other"})})
    step = {"action": "aws:runShellScript", "name": "run", "inputs": {"runCommand": ["true"]}}
    content = json.dumps({"schemaVersion": "2.2", "mainSteps": [step]})
    ssm.create_document(Name=document, Content=content, DocumentType="Command", Tags=pairs({"owner": "other"}))
    ssm.modify_document_permission(Name=document, PermissionType="Share", AccountIdsToAdd=[own.id])
    other = session.client("sts").get_caller_identity()["Account"]
    arns = [f"arn:aws:s3:::{bucket}", own.arn("ssm", f"document/{document}").replace(own.id, other)]
    assert set(search(session.client(TAGGING), ResourceARNList=arns)) == set(arns)

    arns.append(own.arn("ssm", f"document/{arns[1]}"))
    assert search(tagging, ResourceARNList=arns) == {}
    assert set(tagging.tag_resources(ResourceARNList=arns, Tags={"a": "b"})["FailedResourcesMap"]) == set(arns)
    ssm.modify_document_permission(Name=document, PermissionType="Share", AccountIdsToRemove=[own.id])
    ssm.delete_document(Name=document)
    s3.delete_bucket(Bucket=bucket)
