"""Sets up AWS Config in an account."""

from derived.account import Account
from identities import allow, name, policy


def start_recorder(account: Account) -> None:
    s3, config, bucket = account.client("s3"), account.client("config"), name("config")
    s3.create_bucket(Bucket=bucket)
    arns = [f"arn:aws:s3:::{bucket}", f"arn:aws:s3:::{bucket}/*"]
    s3.put_bucket_policy(Bucket=bucket, Policy=policy(allow("s3:*", arns, Principal={"Service": "config.amazonaws.com"})))
    role = account.create_service_role("config")
    managed = "arn:aws:iam::aws:policy/service-role/AWS_ConfigRole"
    account.client("iam").attach_role_policy(RoleName=role.split("/")[-1], PolicyArn=managed)
    account.administrator.wait_until_allowed()
    group = {"allSupported": True, "includeGlobalResourceTypes": True}
    config.put_configuration_recorder(ConfigurationRecorder={"name": "default", "roleARN": role, "recordingGroup": group})
    config.put_delivery_channel(DeliveryChannel={"name": "default", "s3BucketName": bucket})
    config.start_configuration_recorder(ConfigurationRecorderName="default")


def put_rule(account: Account, identifier: str, tags: dict[str, str] | None = None, **members: object) -> str:
    rule = {"ConfigRuleName": name("rule"), "Source": {"Owner": "AWS", "SourceIdentifier": identifier}, **members}
    account.client("config").put_config_rule(
        ConfigRule=rule, Tags=[{"Key": key, "Value": value} for key, value in (tags or {}).items()])
    return str(rule["ConfigRuleName"])


def compliance(account: Account, rule: str) -> str:
    [entry] = account.client("config").describe_compliance_by_config_rule(ConfigRuleNames=[rule])["ComplianceByConfigRules"]
    return str(entry["Compliance"]["ComplianceType"])
