import pathlib

from subscribers import subscribe

from story.checks import require, wait_for
from story.context import Chapter, Story
from story.output import passed

TEMPLATE = pathlib.Path(__file__).parents[1] / "stack.yaml"
STACK = "shop"


def run(story: Story) -> None:
    cloudformation = story.client("cloudformation")
    cloudformation.create_stack(StackName=STACK, TemplateBody=TEMPLATE.read_text(), Capabilities=["CAPABILITY_NAMED_IAM"])
    stack = wait_for(
        "the stack",
        lambda: cloudformation.describe_stacks(StackName=STACK)["Stacks"][0],
        lambda stack: stack["StackStatus"] != "CREATE_IN_PROGRESS",
    )
    if stack["StackStatus"] != "CREATE_COMPLETE":
        events = cloudformation.describe_stack_events(StackName=STACK)["StackEvents"]
        failed = [event for event in reversed(events) if event["ResourceStatus"] == "CREATE_FAILED"]
        reasons = [f"{event['LogicalResourceId']}: {event.get('ResourceStatusReason')}" for event in failed]
        require(False, f"The stack is {stack['StackStatus']}. " + "\n".join(reasons))
    story.outputs = {output["OutputKey"]: output["OutputValue"] for output in stack["Outputs"]}
    resources = cloudformation.list_stack_resources(StackName=STACK)["StackResourceSummaries"]
    services = {resource["ResourceType"].split("::")[1] for resource in resources}
    passed(f"CloudFormation created {len(resources)} resources of {len(services)} services.")

    database = wait_for("the standby", story.describe_database, lambda database: database.get("SecondaryAvailabilityZone"))
    primary, standby = database["AvailabilityZone"], database["SecondaryAvailabilityZone"]
    require(primary != standby, f"The primary and the standby are both in {primary}.")
    require(database.get("KmsKeyId") == story.outputs["DatabaseKey"], "The database isn't encrypted with the stack's key.")
    passed(f"PostgreSQL {database['EngineVersion']} runs encrypted in {primary}, with a standby in {standby}.")

    subscribe(story.client("sns"), story.outputs["Alerts"], story.pager, "/alerts")
    passed("Ann's pager confirmed its subscription to the topic for alerts.")


CHAPTER = Chapter(
    "stack",
    "The infrastructure as one stack",
    "One CloudFormation template describes a network in three zones, a Multi-AZ database, a DynamoDB table, topics and roles.",
    run,
    needs=("root",),
)
