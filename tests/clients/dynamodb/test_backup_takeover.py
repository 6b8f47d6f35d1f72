"""Control nodes that make a backup or fill a table from it die: another one does it."""

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from own_region import OwnRegion, create, wait_for

pytestmark = pytest.mark.slow

# Several files' worth.
ITEMS = 3_000


@pytest.fixture
def own_region():
    region = OwnRegion()
    yield region
    region.remove()


def test_another_leader_goes_on(own_region):
    own_region.up()
    dynamodb = own_region.dynamodb()
    create(dynamodb, "orders")
    [key] = [one["AttributeName"] for one in dynamodb.describe_table(TableName="orders")["Table"]["KeySchema"]]
    text = lambda n: f"{n:04}" * 1_000
    for first in range(0, ITEMS, 25):
        puts = [{"PutRequest": {"Item": {key: {"S": str(n)}, "text": {"S": text(n)}}}} for n in range(first, first + 25)]
        dynamodb.batch_write_item(RequestItems={"orders": puts})

    def again(call, **arguments):
        """While another control node takes over, calls may fail."""
        def done():
            try:
                return [call(**arguments)]
            except (BotoCoreError, ClientError):
                return None
        return wait_for(call.__name__, done)[0]

    def kill_the_leader():
        leader = own_region.meta_leader()
        own_region.chaos("kill", leader)
        own_region.chaos("start", leader)

    arn = dynamodb.create_backup(TableName="orders", BackupName="nightly")["BackupDetails"]["BackupArn"]
    kill_the_leader()

    def details():
        return again(dynamodb.describe_backup, BackupArn=arn)["BackupDescription"]["BackupDetails"]

    wait_for("the backup", lambda: details()["BackupStatus"] == "AVAILABLE")
    again(dynamodb.restore_table_from_backup, TargetTableName="restored", BackupArn=arn)
    kill_the_leader()

    def status():
        return again(dynamodb.describe_table, TableName="restored")["Table"]["TableStatus"]

    wait_for("the table", lambda: status() == "ACTIVE")
    pages = dynamodb.get_paginator("scan").paginate(TableName="restored", ConsistentRead=True)
    found = {item[key]["S"]: item["text"]["S"] for page in pages for item in page["Items"]}
    assert found == {str(n): text(n) for n in range(ITEMS)}
