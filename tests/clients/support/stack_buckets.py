"""A bucket with access logs, archive classes and replication, each resource with properties that equal defaults."""

from stack_networks import attribute, ref
from stack_templates import Json, resource, role

VERSIONED = {"VersioningConfiguration": {"Status": "Enabled"}}
DESTINATION = {"Bucket": attribute("ReplicaBucket", "Arn"), "StorageClass": "GLACIER"}
TAG = {"Key": "copy", "Value": "yes"}
RULE = {"Status": "Enabled", "DeleteMarkerReplication": {"Status": "Disabled"}, "Destination": DESTINATION}

BUCKET_RESOURCES: dict[str, tuple[Json, Json]] = {
    "ReplicationRole": (role("s3"), {}),
    "ReplicaBucket": (resource("S3::Bucket", **VERSIONED), {}),
    "ReplicatedBucket": (
        resource(
            "S3::Bucket",
            **VERSIONED,
            LifecycleConfiguration={
                "Rules": [{"Status": "Enabled", "Transitions": [{"StorageClass": "GLACIER", "TransitionInDays": 90}]}]},
            # The target has no policy, so it stays empty and can be deleted.
            LoggingConfiguration={"DestinationBucketName": ref("ReplicaBucket"), "LogFilePrefix": "access/",
                                  "TargetObjectKeyFormat": {"PartitionedPrefix": {"PartitionDateSource": "EventTime"}}},
            ReplicationConfiguration={
                "Role": attribute("ReplicationRole", "Arn"),
                "Rules": [RULE | {"Id": "one", "Priority": 1, "Filter": {"TagFilter": TAG}},
                          RULE | {"Priority": 2, "Filter": {"And": {"Prefix": "a/", "TagFilters": [TAG]}}}],
            },
        ),
        {},
    ),
}

BUCKET_DESCRIPTION_CALLS = {"ReplicationRole": "UpdateRole"}
