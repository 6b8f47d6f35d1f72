from derived import ssm_automation, ssm_documents, ssm_patching, ssm_sessions, ssm_windows
from derived.account import Account
from derived.fixtures import RESOURCE_TAG, TAGS, Fixtures, Resource

NAME = "/shop/tagged"


def create(account: Account) -> Fixtures:
    account.client("ssm").put_parameter(Name=NAME, Value="a", Type="String", Tags=TAGS)
    names = {"Name": NAME, "Names": [NAME], "ResourceId": NAME, "Path": "/shop"}
    return Fixtures(
        [Resource(
            "parameter", account.arn("ssm", f"parameter{NAME}"), names, tag_keys=(RESOURCE_TAG, "ssm:resourceTag/${TagKey}"),
            denied_as={"GetParametersByPath": account.arn("ssm", "parameter/shop")}),
         *ssm_automation.create(account),
         *ssm_documents.create(account),
         *ssm_patching.create(account),
         *ssm_sessions.create(account),
         *ssm_windows.create(account),
        ],
        values={"ResourceType": "Parameter", "Policies": "[]"},
        overrides=ssm_windows.OVERRIDES,
        key_members={
            ("StartAutomationExecution", "ssm:DocumentVersion"): {"DocumentVersion": "1"},
            ("SendCommand", "iam:PassedToService"): {"ServiceRoleArn": f"arn:aws:iam::{account.id}:role/notifications"},
        },
    )
