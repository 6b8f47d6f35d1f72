"""Stacks are created, updated, rolled back and deleted while their leader fails."""

import functools
import json

import own_region
import pytest
from calls import until
from nested_stacks import CHILD, parent, upload
from stack_templates import resource, role

pytestmark = [pytest.mark.long, pytest.mark.uses("s3", "sns", "ssm")]

TIMEOUT_S = 900
CONTROL_NODES = ["control-node-a1", "control-node-b1", "control-node-c1"]
# While each new leader dies at once, the region answers nothing until the operation has ended.
retried = functools.partial(own_region.retried, timeout_s=TIMEOUT_S)


@pytest.fixture
def region():
    region = own_region.OwnRegion()
    yield region
    region.remove()


@pytest.mark.no_retry
@pytest.mark.parametrize("faults", [
    # The worker is dropped, and starts again from the record.
    pytest.param("seed=38;task.stack_before_save=error@0.3;task.stack_after_save=error@0.3", id="restarts"),
    # Each leader records one step, makes the calls of the next one, and dies before it can record them.
    pytest.param("task.stack_before_save=crash#2", id="kills_before"),
    pytest.param("task.stack_after_save=crash@1", id="kills_after"),
])
def test_no_resource_exists_twice_and_none_is_left(region, faults):
    region.settings = f'control-node: faults = "{faults}"'
    region.up()
    stacks, s3, kms, sns, ssm = (region.client(service) for service in ("cloudformation", "s3", "kms", "sns", "ssm"))
    s3.create_bucket(Bucket="templates")
    url = upload(s3, "templates", "child.json", CHILD)

    def run(operation, token, **request):
        retried(lambda: operation(StackName="shop", ClientRequestToken=token, **request))
        statuses = until(
            lambda: [one["StackStatus"] for one in retried(stacks.list_stacks)["StackSummaries"]],
            lambda statuses: not any("_IN_PROGRESS" in status for status in statuses), TIMEOUT_S)
        return [status for status in statuses if status != "DELETE_COMPLETE"]

    def resources():
        keys = [kms.describe_key(KeyId=key["KeyId"])["KeyMetadata"] for key in kms.list_keys()["Keys"]]
        names = [one["Name"] for one in ssm.describe_parameters()["Parameters"]]
        parameters = [ssm.get_parameter(Name=name)["Parameter"]["Value"] for name in names]
        topics = [topic["TopicArn"] for topic in sns.list_topics()["Topics"]]
        assert parameters == topics
        return [key["Description"] for key in keys if key["Enabled"]] + [topic.rsplit("-", 1)[1] for topic in topics]

    def body(version, **more):
        return json.dumps(parent(url, version, **more))

    assert run(stacks.create_stack, "a", TemplateBody=body("1")) == ["CREATE_COMPLETE"] * 2
    assert retried(resources) == ["1", "1"]
    assert run(stacks.update_stack, "b", TemplateBody=body("2")) == ["UPDATE_COMPLETE"] * 2
    assert retried(resources) == ["2", "2"]
    assert run(stacks.update_stack, "c", TemplateBody=body("3", is_failing=True)) == ["UPDATE_ROLLBACK_COMPLETE"] * 2
    assert retried(resources) == ["2", "2"]
    assert (run(stacks.delete_stack, "d"), retried(resources)) == ([], [])
    assert run(stacks.create_stack, "e", TemplateBody=body("4", is_failing=True)) == ["ROLLBACK_COMPLETE"]
    assert retried(resources) == []
    if "crash" in faults:
        assert sum(region.status()[host]["restarts"] for host in CONTROL_NODES) >= 50


@pytest.mark.no_retry
def test_a_hundred_resources_are_created_and_deleted_through_elections(region):
    region.up()
    stacks, iam = region.client("cloudformation"), region.client("iam")
    resources = {f"Role{n}": role("ec2") for n in range(50)}
    resources |= {f"Profile{n}": resource("IAM::InstanceProfile", Roles=[{"Ref": f"Role{n}"}]) for n in range(50)}

    def status():
        return retried(stacks.list_stacks)["StackSummaries"][0]["StackStatus"]

    def run(operation, **request):
        retried(lambda: operation(StackName="shop", ClientRequestToken=operation.__name__.replace("_", "-"), **request))
        for _ in range(5):
            leader = region.meta_leader()
            region.chaos("kill", leader)
            status()
            region.chaos("start", leader)
        return until(status, lambda status: "_IN_PROGRESS" not in status, TIMEOUT_S)

    def roles_of_profiles():
        return [len(profile["Roles"]) for profile in iam.list_instance_profiles()["InstanceProfiles"]]

    body = json.dumps({"Resources": resources})
    assert run(stacks.create_stack, TemplateBody=body, Capabilities=["CAPABILITY_IAM"]) == "CREATE_COMPLETE"
    assert retried(roles_of_profiles) == [1] * 50
    assert run(stacks.delete_stack) == "DELETE_COMPLETE"
    assert retried(roles_of_profiles) == []
    assert [one for one in retried(iam.list_roles)["Roles"] if one["RoleName"].startswith("shop-")] == []
