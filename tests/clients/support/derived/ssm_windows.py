"""Fixtures of maintenance windows and associations."""

from derived.account import Account
from derived.fixtures import RESOURCE_TAG, TAGS, Members, Resource
from derived.ssm_documents import NAME as DOCUMENT_NAME

TAG_KEYS = (RESOURCE_TAG, "ssm:resourceTag/${TagKey}")
TAGGING = ("AddTagsToResource", "ListTagsForResource", "RemoveTagsFromResource")
ANY_ID = "01234567-89ab-cdef-0123-456789abcdef"
OVERRIDES: dict[str, Members] = {
    "RegisterTargetWithMaintenanceWindow": {"ResourceType": "INSTANCE"},
    "UpdateMaintenanceWindowTarget": {"WindowTargetId": ANY_ID},
    "DeregisterTargetFromMaintenanceWindow": {"WindowTargetId": ANY_ID},
    "GetMaintenanceWindowTask": {"WindowTaskId": ANY_ID},
    "UpdateMaintenanceWindowTask": {"WindowTaskId": ANY_ID},
    "DeregisterTaskFromMaintenanceWindow": {"WindowTaskId": ANY_ID},
    "DescribeAssociationExecutionTargets": {"ExecutionId": ANY_ID},
    # A new association has no tags yet, so its document supplies them.
    "CreateAssociation": {"Name": DOCUMENT_NAME},
}


def resource(account: Account, kind: str, resource_type: str, resource_id: str, **names: object) -> Resource:
    names_in = {operation: {"ResourceType": resource_type, "ResourceId": resource_id} for operation in TAGGING}
    return Resource(kind, account.arn("ssm", f"{kind}/{resource_id}"), names, names_in, tag_keys=TAG_KEYS)


def create(account: Account) -> list[Resource]:
    ssm = account.client("ssm")
    window = {
        "Name": "tagged",
        "Schedule": "at(2100-01-01T00:00:00)",
        "Duration": 1,
        "Cutoff": 0,
        "AllowUnassociatedTargets": False,
    }
    window_id = ssm.create_maintenance_window(**window, Tags=TAGS)["WindowId"]
    association = ssm.create_association(
        Name="AWS-RunShellScript", Parameters={"commands": ["true"]}, Targets=[{"Key": "tag-key", "Values": ["none"]}], Tags=TAGS
    )
    association_id = association["AssociationDescription"]["AssociationId"]
    return [
        resource(account, "maintenancewindow", "MaintenanceWindow", window_id, WindowId=window_id),
        resource(
            account, "association", "Association", association_id, AssociationId=association_id, AssociationIds=[association_id]
        ),
    ]
