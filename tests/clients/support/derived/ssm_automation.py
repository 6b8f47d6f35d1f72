"""The fixtures of Automation."""

import json

from derived.account import Account
from derived.fixtures import RESOURCE_TAG, TAGS, Resource

NAME = "tagged-runbook"
CONTENT = json.dumps(
    {"schemaVersion": "0.3", "mainSteps": [{"name": "s", "action": "aws:sleep", "inputs": {"Duration": "PT0S"}}]}
)


def create(account: Account) -> list[Resource]:
    ssm, tag_keys = account.client("ssm"), (RESOURCE_TAG, "ssm:resourceTag/${TagKey}")
    ssm.create_document(Name=NAME, DocumentType="Automation", Content=CONTENT, Tags=TAGS)
    execution_id = ssm.start_automation_execution(DocumentName=NAME, Tags=TAGS)["AutomationExecutionId"]
    tagging = ("AddTagsToResource", "RemoveTagsFromResource", "ListTagsForResource")
    names_in = {operation: {"ResourceType": "Automation", "ResourceId": execution_id} for operation in tagging}
    runbook_arn, execution_arn = (
        account.arn("ssm", f"document/{NAME}"),
        account.arn("ssm", f"automation-execution/{execution_id}"),
    )
    return [
        Resource("document", runbook_arn, {"DocumentName": NAME}, tag_keys=tag_keys, only=["StartAutomationExecution"]),
        Resource("automation-execution", execution_arn, {"AutomationExecutionId": execution_id}, names_in, tag_keys),
    ]
