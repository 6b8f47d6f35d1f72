"""The fixtures of Systems Manager's documents."""

from derived.account import Account
from derived.fixtures import RESOURCE_TAG, TAGS, Resource

NAME = "tagged-document"
CONTENT = (
    '{"schemaVersion": "2.2", "mainSteps": [{"name": "s", "action": "aws:runShellScript", "inputs": {"runCommand": ["true"]}}]}'
)


def create(account: Account) -> list[Resource]:
    account.client("ssm").create_document(Name=NAME, Content=CONTENT, Tags=TAGS)
    arn, tag_keys = account.arn("ssm", f"document/{NAME}"), (RESOURCE_TAG, "ssm:resourceTag/${TagKey}")
    tagging = ("AddTagsToResource", "RemoveTagsFromResource", "ListTagsForResource")
    names_in = {operation: {"ResourceType": "Document", "ResourceId": NAME} for operation in tagging}
    names_in["UpdateDocumentDefaultVersion"] = {"Name": NAME, "DocumentVersion": "1"}
    return [Resource("document", arn, {"Name": NAME, "DocumentName": NAME}, names_in, tag_keys)]
