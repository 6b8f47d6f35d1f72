"""Starts imports and exports of tables, and waits for their ends."""

import uuid
from typing import Any

from calls import outcome, until
from own_region import retried, wait_for

KEYS = {
    "KeySchema": [{"AttributeName": "pk", "KeyType": "HASH"}],
    "AttributeDefinitions": [{"AttributeName": "pk", "AttributeType": "S"}],
    "BillingMode": "PAY_PER_REQUEST",
}


def import_request(bucket: str, prefix: str, table: dict | None = None, **members: Any) -> dict:
    return {
        "S3BucketSource": {"S3Bucket": bucket, "S3KeyPrefix": prefix},
        "InputFormat": "CSV",
        "TableCreationParameters": {"TableName": "imported-" + uuid.uuid4().hex[:12], **KEYS, **(table or {})},
        **members,
    }


def ended_import(dynamodb: Any, started: dict) -> dict:
    """`started` is the response of ImportTable."""
    arn = started["ImportTableDescription"]["ImportArn"]

    def ended() -> dict | None:
        description = retried(lambda: dynamodb.describe_import(ImportArn=arn))["ImportTableDescription"]
        return None if description["ImportStatus"] == "IN_PROGRESS" else description

    return wait_for(f"the end of {arn}", ended)


def ended_export(dynamodb: Any, started: dict) -> dict:
    """`started` is the response of ExportTableToPointInTime."""
    arn = started["ExportDescription"]["ExportArn"]

    def ended() -> dict | None:
        description = retried(lambda: dynamodb.describe_export(ExportArn=arn))["ExportDescription"]
        return None if description["ExportStatus"] == "IN_PROGRESS" else description

    return wait_for(f"the end of {arn}", ended)


def enable_recovery(dynamodb: Any, table: str) -> str:
    """Returns the table's ARN."""
    dynamodb.update_continuous_backups(TableName=table, PointInTimeRecoverySpecification={"PointInTimeRecoveryEnabled": True})
    return dynamodb.describe_table(TableName=table)["Table"]["TableArn"]


def await_unusable_key(dynamodb: Any, backup: str, existing_table: str) -> None:
    """Waits until the client's node has learned that the backup's key is disabled. Until then, the table's name is refused."""
    restore = {"BackupArn": backup, "TargetTableName": existing_table}
    until(lambda: outcome(dynamodb.restore_table_from_backup, **restore), lambda code: code == "ValidationException")
