"""Elastic Beanstalk without environments: applications, versions and their bundles, templates, platforms and events."""

import io
import os
import stat
import zipfile

import pytest
from botocore.exceptions import ClientError
from calls import outcome
from derived.account import Account
from identities import allow, name, policy, settles

pytestmark = pytest.mark.uses("s3")

PYTHON = "64bit Debian 12 v4.0.0 running Python 3.11"
ASG, DATABASE = "aws:autoscaling:asg", "aws:rds:dbinstance"
CONFIG = ".ebextensions/a.config"


@pytest.fixture(scope="module")
def own_account(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def beanstalk(own_account):
    return own_account.client("elasticbeanstalk")


@pytest.fixture(scope="module")
def s3(own_account):
    return own_account.client("s3")


@pytest.fixture(scope="module")
def upload(beanstalk, s3):
    bucket = beanstalk.create_storage_location()["S3Bucket"]

    def put(contents):
        key = name("bundle")
        s3.put_object(Bucket=bucket, Key=key, Body=contents if isinstance(contents, bytes) else zipped(contents))
        return {"S3Bucket": bucket, "S3Key": key}

    return put


@pytest.fixture
def application(beanstalk):
    """The members that name a new application."""
    members = {"ApplicationName": name("shop")}
    beanstalk.create_application(**members)
    yield members
    outcome(beanstalk.delete_application, **members)


def zipped(files):
    """A name that ends in `@` is a symbolic link."""
    output = io.BytesIO()
    with zipfile.ZipFile(output, "w") as archive:
        for path, contents in files.items():
            entry = zipfile.ZipInfo(path.removesuffix("@"))
            entry.external_attr = ((stat.S_IFLNK if path.endswith("@") else stat.S_IFREG) | 0o644) << 16
            archive.writestr(entry, contents, zipfile.ZIP_DEFLATED, 1)
    return output.getvalue()


def failure(call, **arguments):
    with pytest.raises(ClientError) as info:
        call(**arguments)
    return "{Code}: {Message}".format(**info.value.response["Error"])


def labels(beanstalk, application):
    return [version["VersionLabel"] for version in beanstalk.describe_application_versions(**application)["ApplicationVersions"]]


def exists(s3, source):
    return outcome(s3.head_object, Bucket=source["S3Bucket"], Key=source["S3Key"]) == "OK"


def option(namespace, option_name, value):
    return {"Namespace": namespace, "OptionName": option_name, "Value": value}


def values(description):
    return {(setting["Namespace"], setting["OptionName"]): setting.get("Value") for setting in description["OptionSettings"]}


def test_an_application_is_deleted_with_its_versions_and_templates(beanstalk, application):
    shop = application["ApplicationName"]
    assert failure(beanstalk.create_application, **application) == f"InvalidParameterValue: Application {shop} already exists."
    assert "slash" in failure(beanstalk.create_application, ApplicationName="a/b")
    # The name of the other application begins with this one's.
    other = {"ApplicationName": shop + "2"}
    for members in (application, other):
        beanstalk.create_application_version(**members, VersionLabel="v1", AutoCreateApplication=True)
    beanstalk.create_configuration_template(**application, TemplateName="small", SolutionStackName=PYTHON)
    beanstalk.update_application(**application, Description="First")
    beanstalk.update_application(**application, Description="The café")
    [described] = beanstalk.describe_applications(ApplicationNames=[shop, "absent"])["Applications"]
    assert (described["Description"], described["Versions"], described["ConfigurationTemplates"]) == (
        "The café",
        ["v1"],
        ["small"],
    )
    assert described["ApplicationArn"].endswith(f":application/{shop}")

    beanstalk.delete_application(**application)
    assert failure(beanstalk.delete_application, **application) == f"InvalidParameterValue: No Application named '{shop}' found."
    recreated = beanstalk.create_application(**application)["Application"]
    assert (recreated["Versions"], recreated["ConfigurationTemplates"], labels(beanstalk, other)) == ([], [], ["v1"])


def test_versions_are_listed_newest_first_and_deleted_with_their_bundle(beanstalk, s3, application, upload):
    sources = {label: upload({"application.py": ""}) for label in ("b", "c", "a")}
    for label, source in sources.items():
        version = beanstalk.create_application_version(**application, VersionLabel=label, SourceBundle=source)[
            "ApplicationVersion"
        ]
        assert (version["Status"], version["SourceBundle"]) == ("UNPROCESSED", source)
    assert "Application Version a already exists." in failure(
        beanstalk.create_application_version, **application, VersionLabel="a"
    )
    pages = beanstalk.get_paginator("describe_application_versions").paginate(**application, PaginationConfig={"PageSize": 2})
    assert [[version["VersionLabel"] for version in page["ApplicationVersions"]] for page in pages] == [["a", "c"], ["b"]]
    updated = beanstalk.update_application_version(**application, VersionLabel="c", Description="Third")
    assert updated["ApplicationVersion"]["Description"] == "Third"

    beanstalk.delete_application_version(**application, VersionLabel="a")
    beanstalk.delete_application_version(**application, VersionLabel="b", DeleteSourceBundle=True)
    assert (labels(beanstalk, application), exists(s3, sources["a"]), exists(s3, sources["b"])) == (["c"], True, False)
    absent = failure(beanstalk.create_application_version, **application, VersionLabel="d", SourceBundle=sources["b"])
    assert absent.startswith("InvalidParameterCombination: Unable to download") and absent.endswith("Not Found")


def test_a_bundle_is_read_and_deleted_with_the_permissions_of_the_caller(own_account, beanstalk, s3, application, upload):
    source, user = upload({"app.js": ""}), own_account.create_user(allow("elasticbeanstalk:*", "*"))
    limited = user.client("elasticbeanstalk")
    settles(limited.describe_applications, "OK")
    assert failure(limited.create_application_version, **application, VersionLabel="v1", SourceBundle=source).endswith(
        "Forbidden"
    )
    assert outcome(limited.create_storage_location) == "InsufficientPrivilegesException"
    beanstalk.create_application_version(**application, VersionLabel="v1", SourceBundle=source)
    deletion = outcome(limited.delete_application_version, **application, VersionLabel="v1", DeleteSourceBundle=True)
    assert (deletion, labels(beanstalk, application), exists(s3, source)) == ("SourceBundleDeletionFailure", [], True)
    lifecycle = {"ServiceRole": own_account.create_service_role("elasticbeanstalk")}
    assert "iam:PassRole" in failure(
        limited.update_application_resource_lifecycle, **application, ResourceLifecycleConfig=lifecycle
    )


BUNDLES = {
    "windows": (
        {
            "Procfile": "\ufeffweb: gunicorn application\r\n",
            ".ebextensions\\a.config": "option_settings:\r\n  aws:autoscaling:asg:\r\n    MinSize: 2\r\n".encode("utf-16"),
        },
        None,
    ),
    "macos": (
        {"app.js": "", ".DS_Store": b"\0", "__MACOSX/.ebextensions/._a.config": b"\0", ".ebextensions/._a.config": b"\0"},
        None,
    ),
    "several ranges": ({CONFIG: "{}", "video": os.urandom(5 << 20), "lib/a": "", "bin/a@": "../lib/a"}, None),
    "folder at the top": ({"shop/application.py": "", "__MACOSX/._shop": b"\0"}, "are in the folder 'shop'"),
    "path that leaves": ({"app.js": "", "..\\app.js": ""}, "leaves the application's folder"),
    "link that leaves": ({"here@": ".", "parent@": "here/.."}, "leaves the application's folder"),
    "procfile": ({"Procfile": "gunicorn application"}, "Line 1 of the Procfile"),
    "unknown key": ({CONFIG.replace("/", "\\"): "command: {}"}, f"{CONFIG} is invalid: It has the unsupported key 'command'"),
    "unknown option": ({CONFIG: "option_settings: {'aws:autoscaling:asg': {Size: 1}}"}, "Unknown configuration setting"),
    "not a zip": (b"application = None\n", "not a zip file"),
}


@pytest.mark.parametrize("case", BUNDLES)
def test_processing_accepts_a_bundle_or_names_its_fault(beanstalk, application, upload, case):
    contents, fault = BUNDLES[case]
    response = beanstalk.create_application_version(**application, VersionLabel="v1", SourceBundle=upload(contents), Process=True)
    errors = [event["Message"] for event in beanstalk.describe_events(**application, Severity="ERROR")["Events"]]
    assert response["ApplicationVersion"]["Status"] == ("FAILED" if fault else "PROCESSED"), errors
    assert [fault in error for error in errors] == ([True] if fault else []), errors


def test_a_lifecycle_rule_deletes_old_versions_and_the_bundles_that_no_other_has(own_account, beanstalk, s3, application, upload):
    rules = {"VersionLifecycleConfig": {"MaxCountRule": {"Enabled": True, "MaxCount": 1, "DeleteSourceFromS3": True}}}
    assert "ServiceRole" in failure(beanstalk.update_application_resource_lifecycle, **application, ResourceLifecycleConfig=rules)
    service = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": "elasticbeanstalk.amazonaws.com"}}
    role = own_account.create_role(service)
    own_account.client("iam").put_role_policy(
        RoleName=role.split("/")[-1], PolicyName="bundles", PolicyDocument=policy(allow("s3:DeleteObject", "*"))
    )
    # This user is newer than the role's policy, so a node that knows the user knows the policy.
    settles(own_account.create_user(allow("*", "*")).client("elasticbeanstalk").describe_applications, "OK")
    own, shared = upload({"app.js": ""}), upload({"app.js": ""})
    for label, source in (("v1", own), ("v2", shared), ("v3", shared)):
        beanstalk.create_application_version(**application, VersionLabel=label, SourceBundle=source)
    beanstalk.update_application_resource_lifecycle(**application, ResourceLifecycleConfig={"ServiceRole": role, **rules})
    beanstalk.create_application_version(**application, VersionLabel="v4")
    assert (labels(beanstalk, application), exists(s3, own), exists(s3, shared)) == (["v4", "v3"], False, True)


def test_a_template_has_defaults_and_never_returns_the_password(beanstalk, application):
    stack, template = "64bit Amazon Linux 2023 v6.1.0 running Node.js 20", {**application, "TemplateName": "large"}
    settings = [option(ASG, "MaxSize", "9"), option(ASG, "MinSize", "3"), option(DATABASE, "DBPassword", "correct-horse")]
    created = beanstalk.create_configuration_template(**template, SolutionStackName=stack, OptionSettings=settings)
    assert (created["SolutionStackName"], values(created)[ASG, "MaxSize"], values(created)[ASG, "Cooldown"]) == (
        stack,
        "9",
        "360",
    )
    updated = beanstalk.update_configuration_template(**template, OptionsToRemove=[{"Namespace": ASG, "OptionName": "MinSize"}])
    copy = beanstalk.create_configuration_template(**application, TemplateName="copy", SourceConfiguration=template)
    assert (values(copy)[ASG, "MinSize"], values(copy)[ASG, "MaxSize"], copy["PlatformArn"]) == ("1", "9", created["PlatformArn"])
    assert "correct-horse" not in str([created, updated, copy, beanstalk.describe_events(**application)])

    for setting, reason in [
        (option(ASG, "Size", "1"), "Unknown configuration setting."),
        (option(ASG, "MaxSize", "10001"), "Value exceeds maximum allowed value: 10000"),
        (option("aws:elasticbeanstalk:environment", "LoadBalancerType", "classic"), "Supported values: [application]"),
        (option("aws:elasticbeanstalk:container:python", "NumThreads", "2"), "Unknown configuration setting."),
    ]:
        message = failure(beanstalk.update_configuration_template, **template, OptionSettings=[setting])
        assert message.startswith("ConfigurationValidationException") and message.endswith(reason), message
    requested = [{"Namespace": ASG, "OptionName": "MaxSize"}]
    [definition] = beanstalk.describe_configuration_options(**template, Options=requested)["Options"]
    assert (definition["DefaultValue"], definition["MaxValue"], definition["ChangeSeverity"]) == ("4", 10000, "NoInterruption")
    beanstalk.delete_configuration_template(**template)
    assert "No Configuration Template named" in failure(beanstalk.delete_configuration_template, **template)


def test_platforms_are_found_as_eb_looks_for_them(beanstalk, application):
    def arns(kind, value):
        versions = beanstalk.list_platform_versions(Filters=[{"Type": kind, "Operator": "=", "Values": [value]}])
        return [version["PlatformArn"] for version in versions["PlatformSummaryList"]]

    stacks = beanstalk.list_available_solution_stacks()["SolutionStacks"]
    assert stacks[:2] == [PYTHON, "64bit Debian 12 v4.0.0 running Node.js 18"]
    short_names = {stack.partition(" running ")[2].lower().replace(" ", "-") for stack in stacks}
    assert {"python-3.8", "python-3.9", "python-3.13", "node.js-20", "node.js-22"} <= short_names
    current = [{"Attribute": "LifecycleState", "Operator": "!=", "Values": ["Retired"]}]
    branches = beanstalk.list_platform_branches(Filters=current)["PlatformBranchSummaryList"]
    assert len(branches) == len(stacks) and {branch["PlatformName"] for branch in branches} == {"Node.js", "Python"}
    [arn] = arns("PlatformBranchName", "Python 3.11 running on 64bit Debian 12")
    assert beanstalk.describe_platform_version(PlatformArn=arn)["PlatformDescription"]["SolutionStackName"] == PYTHON
    for named, served in (("3.12", "3.12"), ("3.6", "3.11")):
        [arn] = arns("PlatformBranchName", f"Python {named} running on 64bit Amazon Linux 2023")
        description = beanstalk.describe_platform_version(PlatformArn=arn)["PlatformDescription"]
        assert (description["PlatformArn"], description["ProgrammingLanguages"][0]["Version"]) == (arn, served)
    assert arns("PlatformOwner", "self") == []
    docker = {"TemplateName": "docker", "SolutionStackName": "64bit Amazon Linux 2023 v4.3.1 running Docker"}
    assert "No Solution Stack named" in failure(beanstalk.create_configuration_template, **application, **docker)


def test_events_are_filtered_and_paged_newest_first(beanstalk, application):
    responses = [beanstalk.create_application_version(**application, VersionLabel=label) for label in ("v1", "v2", "v3")]

    def versions(**filters):
        pages = beanstalk.get_paginator("describe_events").paginate(**application, **filters, PaginationConfig={"PageSize": 3})
        return [event.get("VersionLabel") for page in pages for event in page["Events"]]

    times = [event["EventDate"] for event in beanstalk.describe_events(**application)["Events"]]
    assert (versions(), times) == (["v3", "v2", "v1", None], sorted(set(times), reverse=True))
    assert versions(RequestId=responses[1]["ResponseMetadata"]["RequestId"]) == versions(VersionLabel="v2") == ["v2"]
    assert (versions(StartTime=times[1]), versions(EndTime=times[1]), versions(Severity="WARN")) == (
        ["v3", "v2"],
        ["v1", None],
        [],
    )
    assert outcome(beanstalk.describe_events, NextToken="invalid") == "InvalidParameterValue"


def test_adding_and_removing_tags_are_separate_permissions(own_account, beanstalk, application):
    version = beanstalk.create_application_version(**application, VersionLabel="v 1", Tags=[{"Key": "a", "Value": "1"}])
    resource = {"ResourceArn": version["ApplicationVersion"]["ApplicationVersionArn"]}
    adder = own_account.create_user(allow("elasticbeanstalk:AddTags", resource["ResourceArn"])).client("elasticbeanstalk")
    settles(adder.update_tags_for_resource, "OK", **resource, TagsToAdd=[{"Key": "b", "Value": "2"}])
    assert "elasticbeanstalk:RemoveTags" in failure(adder.update_tags_for_resource, **resource, TagsToRemove=["a"])
    beanstalk.update_tags_for_resource(**resource, TagsToRemove=["a"])
    assert beanstalk.list_tags_for_resource(**resource)["ResourceTags"] == [{"Key": "b", "Value": "2"}]
    assert outcome(beanstalk.list_tags_for_resource, ResourceArn=resource["ResourceArn"] + "0") == "ResourceNotFoundException"
