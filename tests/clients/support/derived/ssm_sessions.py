"""The fixtures of Systems Manager's sessions."""

from ec2_lab import BASE_IMAGE

from derived.account import Account
from derived.fixtures import RESOURCE_TAG, TAGS, Resource


def create(account: Account) -> list[Resource]:
    """Authorization needs only the instance's tags, so it need not be running or managed."""
    tags = [{"ResourceType": "instance", "Tags": TAGS}]
    request = {"ImageId": BASE_IMAGE, "InstanceType": "t3.nano", "MinCount": 1, "MaxCount": 1, "TagSpecifications": tags}
    instance_id = account.client("ec2").run_instances(**request)["Instances"][0]["InstanceId"]
    arn, tag_keys = account.arn("ec2", f"instance/{instance_id}"), (RESOURCE_TAG, "ssm:resourceTag/${TagKey}")
    return [Resource("instance", arn, {"Target": instance_id}, tag_keys=tag_keys, only=("StartSession", "GetConnectionStatus"))]
