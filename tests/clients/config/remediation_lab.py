"""A running recorder, and what tests of remediation and conformance packs build on it."""

from collections.abc import Callable
from typing import Any

from ec2_lab import poll
from identities import allow, name, policy
from own_region import retried

BUCKET = "AWS::S3::Bucket"
RESOURCE_ID = {"ResourceValue": {"Value": "RESOURCE_ID"}}
VERSIONING = {"Owner": "AWS", "SourceIdentifier": "S3_BUCKET_VERSIONING_ENABLED"}


def static(value: str) -> dict[str, Any]:
    return {"StaticValue": {"Values": [value]}}


class RemediationLab:
    """Records the buckets of an account. `client` returns the administrator's client of a service."""

    def __init__(self, client: Callable[[str], Any]) -> None:
        self.config, self.iam, self.s3, self.ssm = map(client, ("config", "iam", "s3", "ssm"))
        role = self.create_role("config", "s3:*")
        group = {"allSupported": False, "resourceTypes": [BUCKET]}
        self.config.put_configuration_recorder(ConfigurationRecorder={"name": "r", "roleARN": role, "recordingGroup": group})
        self.config.put_delivery_channel(DeliveryChannel={"name": "c", "s3BucketName": self.create_bucket()})
        self.config.start_configuration_recorder(ConfigurationRecorderName="r")
        self.role = self.create_role("ssm", "s3:PutBucketVersioning")

    def create_role(self, service: str, *actions: str) -> str:
        role = name("role")
        trust = {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": f"{service}.amazonaws.com"}}
        arn = self.iam.create_role(RoleName=role, AssumeRolePolicyDocument=policy(trust))["Role"]["Arn"]
        self.iam.put_role_policy(RoleName=role, PolicyName="test", PolicyDocument=policy(allow(list(actions), "*")))
        return arn

    def create_bucket(self) -> str:
        bucket = name("bucket")
        self.s3.create_bucket(Bucket=bucket)
        return bucket

    def is_versioned(self, bucket: str) -> bool:
        return self.s3.get_bucket_versioning(Bucket=bucket).get("Status") == "Enabled"

    def create_case(self) -> "Case":
        """Returns a new bucket without versioning, and a rule that applies only to it."""
        case = Case(self, name("rule"), self.create_bucket())
        scope = {"ComplianceResourceTypes": [BUCKET], "ComplianceResourceId": case.bucket}
        self.config.put_config_rule(ConfigRule={"ConfigRuleName": case.rule, "Source": VERSIONING, "Scope": scope})
        return case


class Case:
    def __init__(self, lab: RemediationLab, rule: str, bucket: str) -> None:
        self.lab, self.config, self.rule, self.bucket = lab, lab.config, rule, bucket
        self.run_keys = {"ConfigRuleName": rule, "ResourceKeys": [{"resourceType": BUCKET, "resourceId": bucket}]}
        self.exception_keys = {"ConfigRuleName": rule, "ResourceKeys": [{"ResourceType": BUCKET, "ResourceId": bucket}]}

    def configuration(self, role: str | None = None, **members: Any) -> dict[str, Any]:
        parameters = {"BucketName": RESOURCE_ID} | ({"AutomationAssumeRole": static(role)} if role else {})
        target = {"TargetType": "SSM_DOCUMENT", "TargetId": "AWS-ConfigureS3BucketVersioning"}
        return {"ConfigRuleName": self.rule, **target, "Parameters": parameters, **members}

    def configure(self, role: str | None = None, **members: Any) -> None:
        response = self.config.put_remediation_configurations(RemediationConfigurations=[self.configuration(role, **members)])
        assert response["FailedBatches"] == []

    def wait_for_compliance(self, compliance: str) -> None:
        def has_it() -> bool:
            results = self.config.get_compliance_details_by_config_rule(ConfigRuleName=self.rule)["EvaluationResults"]
            return [result["ComplianceType"] for result in results] == [compliance]

        poll(f"{compliance} of {self.bucket}", has_it)

    def runs(self) -> list[dict[str, Any]]:
        response = retried(lambda: self.config.describe_remediation_execution_status(ConfigRuleName=self.rule))
        return response["RemediationExecutionStatuses"]

    def wait_for_run(self, state: str) -> dict[str, Any]:
        return poll(f"a run that is {state}", lambda: next((run for run in self.runs() if run["State"] == state), None))

    def exceptions(self) -> list[dict[str, Any]]:
        return self.config.describe_remediation_exceptions(ConfigRuleName=self.rule)["RemediationExceptions"]

    def executions(self) -> list[dict[str, Any]]:
        """Returns the Automation executions whose parameter is the bucket."""
        ssm = self.lab.ssm
        ids = (
            ssm.get_paginator("describe_automation_executions")
            .paginate()
            .search("AutomationExecutionMetadataList[].AutomationExecutionId")
        )
        found = (ssm.get_automation_execution(AutomationExecutionId=one)["AutomationExecution"] for one in ids)
        return [execution for execution in found if execution["Parameters"].get("BucketName") == [self.bucket]]
