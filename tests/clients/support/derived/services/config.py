from derived.account import Account
from derived.fixtures import TAGS, Fixtures, Resource

NAME = "tagged"
PACK = "Resources: {R: {Type: AWS::Config::ConfigRule, Properties: {Source: {Owner: AWS, SourceIdentifier: EFS_IN_BACKUP_PLAN}}}}"


def create(account: Account) -> Fixtures:
    config = account.client("config")
    recorder = {"name": NAME, "roleARN": account.create_service_role("config")}
    config.put_configuration_recorder(ConfigurationRecorder=recorder, Tags=TAGS)
    recorder_arn = config.describe_configuration_recorders()["ConfigurationRecorders"][0]["arn"]
    rule = {"ConfigRuleName": NAME, "Source": {"Owner": "AWS", "SourceIdentifier": "S3_BUCKET_VERSIONING_ENABLED"}}
    config.put_config_rule(ConfigRule=rule, Tags=TAGS)
    rule_arn = config.describe_config_rules()["ConfigRules"][0]["ConfigRuleArn"]
    pack_arn = config.put_conformance_pack(ConformancePackName=NAME, TemplateBody=PACK, Tags=TAGS)["ConformancePackArn"]
    return Fixtures(
        [
            Resource("config-rule", rule_arn, {"ConfigRuleName": NAME, "ConfigRuleNames": [NAME], "ConfigRule": rule}),
            Resource("configuration-recorder", recorder_arn, {
                "ConfigurationRecorderName": NAME, "ConfigurationRecorderNames": [NAME], "ConfigurationRecorder": recorder}),
            Resource("conformance-pack", pack_arn, {"ConformancePackName": NAME, "ConformancePackNames": [NAME]}),
        ],
        key_members={"config:ConfigurationRecorderServicePrincipal": {"ServicePrincipal": "config.amazonaws.com"}},
    )
