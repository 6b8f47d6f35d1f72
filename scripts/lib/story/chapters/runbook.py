from typing import Any

from story.checks import TIMEOUT_S, require, wait_for
from story.context import Chapter, Story
from story.output import note, passed
from story.region import REPOSITORY

EXAMPLES = REPOSITORY / "docs/examples"
IMAGE = "resolve:ssm:/aws/service/debian/release/12/latest/amd64"
RUNBOOK = "PatchPostgreSQL"
RUNNING = ("Pending", "InProgress", "Delayed", "Waiting")
# publish-update.sh invents them, because Debian may have no update on the day.
VULNERABILITIES = {"CVE-2099-0001", "CVE-2099-0002"}
ROWS = 100_000
INSTALL = f"""
set -e
mkfs -t ext4 -q /dev/sdf
mkdir /var/lib/postgresql
echo /dev/sdf /var/lib/postgresql ext4 defaults 0 0 >>/etc/fstab
mount /var/lib/postgresql
yum install -qy postgresql-server
systemctl enable postgresql
systemctl start postgresql
until pg_isready -q; do sleep 1; done
sudo -iu postgres psql -c 'CREATE TABLE invoices AS SELECT generate_series(1, {ROWS}) AS id'
"""


def run_command(story: Story, instance: str, script: str) -> str:
    ssm = story.client("ssm")
    online = [{"Key": "InstanceIds", "Values": [instance]}, {"Key": "PingStatus", "Values": ["Online"]}]
    wait_for("the instance's agent", lambda: ssm.describe_instance_information(Filters=online)["InstanceInformationList"])
    command = ssm.send_command(InstanceIds=[instance], DocumentName="AWS-RunShellScript", Parameters={"commands": [script]})
    result = wait_for(
        "a command in the instance",
        lambda: ssm.get_command_invocation(CommandId=command["Command"]["CommandId"], InstanceId=instance),
        lambda result: result["Status"] not in RUNNING,
        2 * TIMEOUT_S,
    )
    require(result["Status"] == "Success", f"A command in {instance} is {result['Status']}: {result['StandardErrorContent']}")
    return result["StandardOutputContent"].strip()


def query(story: Story, instance: str, statement: str) -> str:
    return run_command(story, instance, f"until pg_isready -q; do sleep 1; done; sudo -iu postgres psql -Atc '{statement}'")


def prepare(story: Story) -> str:
    """Launches an instance with PostgreSQL, for which there is a security update. Returns its id."""
    instance = story.client("ec2").run_instances(
        ImageId=IMAGE,
        InstanceType="t3.small",
        MinCount=1,
        MaxCount=1,
        SubnetId=story.outputs["Subnets"].split(",")[-1],
        IamInstanceProfile={"Name": story.outputs["ManagedProfile"]},
        BlockDeviceMappings=[{"DeviceName": "/dev/sdf", "Ebs": {"VolumeSize": 1}}],
        TagSpecifications=[{"ResourceType": "instance", "Tags": [{"Key": "Name", "Value": "accounting"}]}],
    )["Instances"][0]["InstanceId"]
    run_command(story, instance, INSTALL)
    # The chapter `zone` may cut the instance's power.
    run_command(story, instance, (EXAMPLES / "publish-update.sh").read_text() + "sync -f / /var/lib/postgresql\n")
    return instance


def findings(story: Story, instance: str, status: str) -> set[str]:
    criteria = {"resourceId": instance, "findingStatus": status}
    response = story.client("inspector2").list_findings(
        filterCriteria={name: [{"comparison": "EQUALS", "value": value}] for name, value in criteria.items()}
    )
    return {finding["packageVulnerabilityDetails"]["vulnerabilityId"] for finding in response["findings"]}


def execute_runbook(story: Story, instance: str) -> list[dict[str, Any]]:
    """Returns the steps that ran."""
    ssm, content = story.client("ssm"), (EXAMPLES / "patch-postgresql.yaml").read_text()
    ssm.create_document(Name=RUNBOOK, DocumentType="Automation", DocumentFormat="YAML", Content=content)
    parameters = {
        "InstanceId": [instance],
        "Table": ["invoices"],
        "TopicArn": [story.outputs["Alerts"]],
        "AutomationAssumeRole": [story.outputs["RunbookRole"]],
    }
    execution_id = ssm.start_automation_execution(DocumentName=RUNBOOK, Parameters=parameters)["AutomationExecutionId"]
    execution = wait_for(
        "the runbook",
        lambda: ssm.get_automation_execution(AutomationExecutionId=execution_id)["AutomationExecution"],
        lambda execution: execution["AutomationExecutionStatus"] not in RUNNING,
        2 * TIMEOUT_S,
    )
    status, steps = execution["AutomationExecutionStatus"], execution["StepExecutions"]
    failures = [f"{step['StepName']}: {step['FailureMessage']}" for step in steps if step.get("FailureMessage")]
    require(status == "Success", f"The runbook is {status}. " + "\n".join(failures))
    return [step for step in steps if step["StepStatus"] == "Success"]


def run(story: Story) -> None:
    instance = story.wait_for_preparation(CHAPTER.name)
    story.client("inspector2").enable(resourceTypes=["EC2"])
    old = query(story, instance, "SHOW server_version")
    note(f"{instance} runs PostgreSQL {old}. Its package source has an update with two invented CVEs.")
    wait_for("Inspector's findings", lambda: findings(story, instance, "ACTIVE"), VULNERABILITIES.issubset)
    passed(f"Inspector found {' and '.join(sorted(VULNERABILITIES))}.")

    steps = execute_runbook(story, instance)
    passed(f"The runbook succeeded: {' → '.join(step['StepName'] for step in steps)}.")
    new, rows = query(story, instance, "SHOW server_version; SELECT count(*) FROM invoices").splitlines()
    require(new != old, f"PostgreSQL is still {old}.")
    require(int(rows) == ROWS, f"The table has {rows} rows instead of {ROWS}.")
    passed(f"The server is now {new}, and has all {ROWS:,} invoices.")
    wait_for("the findings to close", lambda: findings(story, instance, "CLOSED"), VULNERABILITIES.issubset)
    passed("Inspector closed both findings.")


CHAPTER = Chapter(
    "runbook",
    "Inspector and the runbook",
    "Accounting runs its own PostgreSQL on an EC2 instance. Inspector scans it, and a Systems Manager runbook patches it, "
    "with snapshots to return to if the update fails.",
    run,
    needs=("stack",),
    prepare=prepare,
)
