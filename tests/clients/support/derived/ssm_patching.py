"""The fixtures of Patch Manager and compliance."""

from derived.account import Account
from derived.fixtures import RESOURCE_TAG, TAGS, Resource


def create(account: Account) -> list[Resource]:
    baseline_id = account.client("ssm").create_patch_baseline(Name="tagged", OperatingSystem="DEBIAN", Tags=TAGS)["BaselineId"]
    arn, tag_keys = (account.arn("ssm", f"patchbaseline/{baseline_id}"), (RESOURCE_TAG, "ssm:resourceTag/${TagKey}"))
    tagging = ("AddTagsToResource", "RemoveTagsFromResource", "ListTagsForResource")
    names_in = {operation: {"ResourceType": "PatchBaseline", "ResourceId": baseline_id} for operation in tagging}
    return [
        Resource("patchbaseline", arn, {"BaselineId": baseline_id}, names_in, tag_keys),
        Resource("patchbaseline", arn, {"BaselineId": arn}, tag_keys=tag_keys),
    ]
