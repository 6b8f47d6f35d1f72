"""EC2's launch templates: versions, launches from them, permissions, and the tags that only services set."""

import base64

import pytest
from calls import outcome
from derived.account import Account
from ec2_lab import BASE_IMAGE
from enforced_rules import enforced
from identities import name
from scaling_lab import SMALL, create_template, tags_of

pytestmark = pytest.mark.uses("config", "ec2-autoscaling")

ALLOW_ALL = {"Effect": "Allow", "Action": "*", "Resource": "*"}
ONE = {"MinCount": 1, "MaxCount": 1}


@pytest.fixture(scope="module")
def account(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def ec2(account):
    return account.client("ec2")


def dry_run(ec2, template_id, **members):
    return outcome(ec2.run_instances, LaunchTemplate={"LaunchTemplateId": template_id}, DryRun=True, **ONE, **members)


def test_versions_are_added_selected_and_deleted(ec2):
    named = {"LaunchTemplateName": name("template")}
    tags = [{"ResourceType": "launch-template", "Tags": [{"Key": "team", "Value": "shop"}]}]
    template = ec2.create_launch_template(**named, LaunchTemplateData=SMALL, TagSpecifications=tags)["LaunchTemplate"]
    assert outcome(ec2.create_launch_template, **named, LaunchTemplateData=SMALL).endswith(".AlreadyExistsException")
    ec2.create_launch_template_version(**named, SourceVersion="1", LaunchTemplateData={"InstanceType": "t3.micro"})
    ec2.create_launch_template_version(**named, LaunchTemplateData={"KeyName": "later"})
    ec2.modify_launch_template(**named, DefaultVersion="2")

    def versions(**members):
        found = ec2.describe_launch_template_versions(**named, **members)["LaunchTemplateVersions"]
        return {version["VersionNumber"]: version["LaunchTemplateData"] for version in found}

    assert versions(Versions=["$Default"]) == {2: {"ImageId": BASE_IMAGE, "InstanceType": "t3.micro"}}
    assert versions(Versions=["$Latest"]) == {3: {"KeyName": "later"}}
    assert list(versions(MaxVersion="2")) == [2, 1]
    assert list(versions(Filters=[{"Name": "instance-type", "Values": ["t3.nano"]}])) == [1]
    deletion = ec2.delete_launch_template_versions(**named, Versions=["2", "3", "9"])
    assert [item["VersionNumber"] for item in deletion["UnsuccessfullyDeletedLaunchTemplateVersions"]] == [2, 9]
    assert outcome(versions, Versions=["3"]) == "InvalidLaunchTemplateId.VersionNotFound"
    ec2.create_launch_template_version(**named, LaunchTemplateData=SMALL)
    [found] = ec2.describe_launch_templates(Filters=[{"Name": "tag:team", "Values": ["shop"]}])["LaunchTemplates"]
    assert found == template | {"DefaultVersionNumber": 2, "LatestVersionNumber": 4}
    ec2.delete_launch_template(LaunchTemplateId=template["LaunchTemplateId"])
    assert outcome(versions) == "InvalidLaunchTemplateName.NotFoundException"
    assert outcome(ec2.describe_launch_templates, LaunchTemplateIds=[found["LaunchTemplateId"]]).endswith("Id.NotFound")


@pytest.mark.parametrize(
    ("data", "code"),
    [
        ({"InstanceMarketOptions": {"MarketType": "spot"}}, "UnsupportedOperation"),
        ({"Placement": {"Tenancy": "dedicated"}}, "UnsupportedOperation"),
        ({"NetworkInterfaces": [{"DeviceIndex": 0}, {"DeviceIndex": 1}]}, "UnsupportedOperation"),
        ({"UserData": "not base64"}, "InvalidUserData.Malformed"),
        ({"TagSpecifications": [{"ResourceType": "instance", "Tags": [{"Key": "aws:own"}]}]}, "InvalidParameterValue"),
    ],
)
def test_what_a_launch_would_refuse_is_not_stored(ec2, data, code):
    assert outcome(create_template, ec2=ec2, **data) == code


def test_a_launch_merges_the_template_and_gets_tags_that_users_cannot_change(ec2):
    def tagged(**tags):
        return [{"ResourceType": "instance", "Tags": [{"Key": key, "Value": value} for key, value in tags.items()]}]

    user_data, subnet = base64.b64encode(b"#!/bin/sh\n").decode(), ec2.describe_subnets()["Subnets"][0]["SubnetId"]
    private = [{"DeviceIndex": 0, "AssociatePublicIpAddress": False}]
    template = create_template(ec2, UserData=user_data, NetworkInterfaces=private, TagSpecifications=tagged(a="1", b="1"))
    [instance] = ec2.run_instances(
        LaunchTemplate={"LaunchTemplateId": template},
        InstanceType="t3.micro",
        SubnetId=subnet,
        TagSpecifications=tagged(b="2"),
        **ONE,
    )["Instances"]
    instance_id = instance["InstanceId"]
    assert (instance["InstanceType"], instance["SubnetId"], instance.get("PublicIpAddress")) == ("t3.micro", subnet, None)
    assert ec2.describe_instance_attribute(InstanceId=instance_id, Attribute="userData")["UserData"]["Value"] == user_data
    reserved = {"aws:ec2launchtemplate:id": template, "aws:ec2launchtemplate:version": "1"}
    assert tags_of(ec2, instance_id) == reserved | {"a": "1", "b": "2"}
    for call in (ec2.create_tags, ec2.delete_tags):
        assert outcome(call, Resources=[instance_id], Tags=[{"Key": "aws:ec2launchtemplate:id"}]) == "InvalidParameterValue"
    ec2.delete_tags(Resources=[instance_id])
    ec2.create_tags(Resources=[instance_id], Tags=[{"Key": str(number), "Value": ""} for number in range(50)])
    assert tags_of(ec2, instance_id).items() >= reserved.items()
    ec2.terminate_instances(InstanceIds=[instance_id])


def test_a_launch_is_authorized_on_the_merged_request(account, ec2):
    iam, role = account.client("iam"), account.create_service_role("ec2")
    iam.create_instance_profile(InstanceProfileName="web")
    iam.add_role_to_instance_profile(InstanceProfileName="web", RoleName=role.split("/")[-1])
    plain, with_role = create_template(ec2), create_template(ec2, IamInstanceProfile={"Name": "web"})
    overridden = {"Bool": {"ec2:IsLaunchTemplateResource": "false"}}
    user = account.create_user(
        ALLOW_ALL,
        {"Effect": "Deny", "Action": "iam:PassRole", "Resource": role},
        {"Effect": "Deny", "Action": "ec2:RunInstances", "Resource": "*", "Condition": overridden},
    )
    user.wait_until_allowed()
    own = user.client("ec2")
    assert [dry_run(ec2, with_role), dry_run(own, plain)] == ["DryRunOperation"] * 2
    assert [dry_run(own, with_role), dry_run(own, plain, ImageId=BASE_IMAGE)] == ["UnauthorizedOperation"] * 2
    # Nobody could be authorized for a role that doesn't exist yet.
    assert dry_run(own, create_template(ec2, IamInstanceProfile={"Name": "missing"})) == "InvalidParameterValue"


def test_an_enforced_rule_sees_the_members_of_the_template(account, ec2):
    template = create_template(ec2, MetadataOptions={"HttpTokens": "optional"})
    with enforced(account, "EC2_IMDSV2_CHECK") as refused:
        refused(ec2.run_instances, LaunchTemplate={"LaunchTemplateId": template}, DryRun=True, **ONE)
        assert dry_run(ec2, template, MetadataOptions={"HttpTokens": "required"}) == "DryRunOperation"
