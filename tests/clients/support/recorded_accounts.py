"""An account whose resources AWS Config records and evaluates."""

import contextlib
import json
from collections.abc import Iterator
from typing import Any

from calls import outcome, until
from identities import ONCE, allow, name, policy

TIMEOUT_S = 90
TRUST = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": "config.amazonaws.com"}})
ADMIN = policy(allow("*", "*"))
GOOD, BAD = "COMPLIANT", "NON_COMPLIANT"
# A value for each required parameter.
REQUIRED = {
    "amiIds": "ami-0",
    "amisByTagKeyAndValue": "approved",
    "blacklistedActionPattern": "s3:Get*",
    "blockedActionsPatterns": "kms:Decrypt",
    "controlPolicy": policy(allow("s3:GetObject", "*", Principal={"AWS": "444455556666"})),
    "desyncMode": "defensive",
    "instanceType": "t3.nano",
    "metricName": "VolumeReadOps",
    "policyARN": "arn:aws:iam::aws:policy/service-role/AWS_ConfigRole",
    "resourceType": "AWS::EC2::Volume",
    "runtime": "python3.13",
    "serviceName": "s3",
    "tag1Key": "team",
    "tenancy": "DEFAULT",
}


class Account:
    """An account whose attributes are its clients. The recorder is put, but not started."""

    def __init__(self, session: Any, actions: Any = None) -> None:
        self.session, self.bucket = session, name("recorded")
        role = self.iam.create_role(RoleName="recorder", AssumeRolePolicyDocument=TRUST)["Role"]
        self.id, self.role_id = role["Arn"].split(":")[4], role["RoleId"]
        if actions is None:
            self.iam.attach_role_policy(RoleName="recorder", PolicyArn=REQUIRED["policyARN"])
        own = policy(allow(["s3:PutObject", *(actions or [])], "*"))
        self.iam.put_role_policy(RoleName="recorder", PolicyName="own", PolicyDocument=own)
        self.s3.create_bucket(Bucket=self.bucket)
        group = {"allSupported": True, "includeGlobalResourceTypes": True}
        recorder = {"name": "default", "roleARN": role["Arn"], "recordingGroup": group}
        until(lambda: outcome(self.config.put_configuration_recorder, ConfigurationRecorder=recorder), "OK".__eq__)
        channel = {"s3BucketName": self.bucket}
        until(lambda: outcome(self.config.put_delivery_channel, DeliveryChannel=channel), "OK".__eq__)

    def __getattr__(self, service: str) -> Any:
        setattr(self, service, self.session.client(service.replace("_", "-"), config=ONCE))
        return getattr(self, service)

    @contextlib.contextmanager
    def recording(self) -> Iterator["Account"]:
        self.config.start_configuration_recorder(ConfigurationRecorderName="default")
        try:
            yield self
        finally:
            self.config.stop_configuration_recorder(ConfigurationRecorderName="default")

    def status(self) -> dict[str, Any]:
        [status] = self.config.describe_configuration_recorder_status()["ConfigurationRecordersStatus"]
        return status

    def put_rule(self, identifier: str, parameters: Any = ()) -> None:
        rule = {"ConfigRuleName": identifier, "Source": {"Owner": "AWS", "SourceIdentifier": identifier}}
        self.config.put_config_rule(ConfigRule={**rule, "InputParameters": json.dumps(dict(parameters))})

    def history(self, kind: str, resource: str) -> list[dict[str, Any]]:
        try:
            response = self.config.get_resource_config_history(resourceType=f"AWS::{kind}", resourceId=resource)
        except self.config.exceptions.ResourceNotDiscoveredException:
            return []
        return response["configurationItems"]

    def item(self, kind: str, resource: str) -> dict[str, Any]:
        return until(lambda: self.history(kind, resource), len, TIMEOUT_S)[0]

    def wait_for_types(self, kinds: str) -> None:
        def missing() -> set[Any]:
            counts = self.config.get_discovered_resource_counts(limit=100)["resourceCounts"]
            return {f"AWS::{kind}" for kind in kinds.split()} - {count["resourceType"] for count in counts}

        until(missing, lambda kinds: not kinds, TIMEOUT_S)

    def wait_for_relationships(self, kind: str, resource: str, *expected: Any) -> None:
        def missing() -> set[Any]:
            relationships = self.item(kind, resource)["relationships"]
            found = {(one["relationshipName"], one.get("resourceId") or one["resourceName"]) for one in relationships}
            return set(expected) - found

        until(missing, lambda relationships: not relationships, TIMEOUT_S)

    def results(self, rule: str) -> dict[str, str]:
        results = self.config.get_compliance_details_by_config_rule(ConfigRuleName=rule, Limit=100)["EvaluationResults"]
        return {
            one["EvaluationResultIdentifier"]["EvaluationResultQualifier"]["ResourceId"]: one["ComplianceType"] for one in results
        }

    def wait_for_results(self, expected: Any) -> None:
        """Takes the results of each rule by resource. None stands for no result."""

        def wrong() -> list[str]:
            actual = {rule: self.results(rule) for rule in expected}
            return [rule for rule in expected if any(actual[rule].get(one) != result for one, result in expected[rule].items())]

        until(wrong, lambda rules: not rules, TIMEOUT_S)
