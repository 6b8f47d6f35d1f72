import json
import secrets
import time
from typing import Any

from subscribers import subscribe

from story.checks import require, require_error, wait_for
from story.context import Chapter, Story
from story.output import count, duration, passed

DATABASE_RULE = "rds-storage-encrypted"
RULES = ("root-account-mfa-enabled", "s3-bucket-server-side-encryption-enabled", "encrypted-volumes", DATABASE_RULE)
FOUND_DATABASE, REFUSED_DATABASE = "scratch", "scratch-2"
ONLY_VIOLATIONS = json.dumps({"newEvaluationResult": {"complianceType": ["NON_COMPLIANT"]}})


def managed_rule(name: str) -> dict[str, Any]:
    return {"ConfigRuleName": name, "Source": {"Owner": "AWS", "SourceIdentifier": name.upper().replace("-", "_")}}


def database_request(name: str) -> dict[str, Any]:
    return {
        "DBInstanceIdentifier": name,
        "Engine": "postgres",
        "DBInstanceClass": "db.t3.micro",
        "AllocatedStorage": 20,
        "MasterUsername": "bob",
        "MasterUserPassword": secrets.token_hex(16),
    }


def start_recorder(story: Story) -> None:
    config, outputs = story.client("config"), story.outputs
    subscribe(
        story.client("sns"),
        outputs["Compliance"],
        story.pager,
        "/compliance",
        FilterPolicyScope="MessageBody",
        FilterPolicy=ONLY_VIOLATIONS,
    )
    config.put_configuration_recorder(ConfigurationRecorder={"name": "default", "roleARN": outputs["RecorderRole"]})
    channel = {"name": "default", "s3BucketName": outputs["Archive"], "snsTopicARN": outputs["Compliance"]}
    config.put_delivery_channel(DeliveryChannel=channel)
    config.start_configuration_recorder(ConfigurationRecorderName="default")
    for rule in RULES:
        config.put_config_rule(ConfigRule=managed_rule(rule))


def results(story: Story, rule: str) -> list[str]:
    response = story.client("config").get_compliance_details_by_config_rule(ConfigRuleName=rule, Limit=100)
    return [result["ComplianceType"] for result in response["EvaluationResults"]]


def violations(story: Story) -> list[tuple[str, str]]:
    """Returns the rule and the resource of each notification."""
    messages = [json.loads(text) for text in story.pager.texts("/compliance")]
    return [(message["configRuleName"], message["resourceId"]) for message in messages]


def check_existing_resources(story: Story) -> None:
    compliant = [rule for rule in RULES if rule != "encrypted-volumes"]
    wait_for(
        "the first evaluations",
        lambda: {rule: set(results(story, rule)) for rule in compliant},
        lambda found: all(types == {"COMPLIANT"} for types in found.values()),
    )
    passed("The root user has MFA, and the buckets and databases are encrypted.")
    ec2 = story.client("ec2")
    unencrypted = [{"Name": "encrypted", "Values": ["false"]}, {"Name": "status", "Values": ["in-use"]}]
    volumes, _ = wait_for(
        "a result for each unencrypted volume",
        lambda: (len(ec2.describe_volumes(Filters=unencrypted)["Volumes"]), results(story, "encrypted-volumes")),
        lambda found: found[0] == found[1].count("NON_COMPLIANT"),
    )
    if volumes:
        passed(f"The rule encrypted-volumes found what the instances lack: {count(volumes, 'unencrypted volume')}.")


def run(story: Story) -> None:
    config, create_as_bob = story.client("config"), story.bob.client("rds").create_db_instance
    start_recorder(story)
    check_existing_resources(story)

    started = time.monotonic()
    resource_id = create_as_bob(**database_request(FOUND_DATABASE))["DBInstance"]["DbiResourceId"]
    wait_for("the notification", lambda: violations(story), lambda found: (DATABASE_RULE, resource_id) in found)
    delay = duration(time.monotonic() - started)
    passed(f"Somebody created the unencrypted database {FOUND_DATABASE}. Ann was paged {delay} later.")

    modes = [{"Mode": "DETECTIVE"}, {"Mode": "PROACTIVE"}]
    config.put_config_rule(ConfigRule=managed_rule(DATABASE_RULE) | {"EvaluationModes": modes})
    arn = config.describe_config_rules(ConfigRuleNames=[DATABASE_RULE])["ConfigRules"][0]["ConfigRuleArn"]
    config.tag_resource(ResourceArn=arn, Tags=[{"Key": "breakwater:enforce", "Value": "true"}])
    message = require_error("AccessDenied", create_as_bob, **database_request(REFUSED_DATABASE))
    require(DATABASE_RULE in message, f"The database was refused, but not by the rule: {message}")
    passed(f"She enforced the rule, and the next one was refused: “{message}”")

    story.wait_for_database(FOUND_DATABASE)
    story.client("rds").delete_db_instance(DBInstanceIdentifier=FOUND_DATABASE, SkipFinalSnapshot=True)
    wait_for("the rule to pass again", lambda: set(results(story, DATABASE_RULE)), lambda found: found == {"COMPLIANT"})
    passed(f"She deleted {FOUND_DATABASE}, and all databases comply again.")


CHAPTER = Chapter(
    "config",
    "AWS Config finds and blocks",
    "Everything should be encrypted. AWS Config records each resource, and checks it against managed rules.",
    run,
    needs=("stack",),
)
