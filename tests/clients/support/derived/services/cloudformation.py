import json

from identities import name
from own_region import wait_for

from derived.account import Account
from derived.fixtures import TAGS, Fixtures, Resource

NAME = "tagged"


def template(display_name: str) -> str:
    return json.dumps({"Resources": {"Topic": {"Type": "AWS::SNS::Topic", "Properties": {"DisplayName": display_name}}}})


def create(account: Account) -> Fixtures:
    client, s3, bucket = account.client("cloudformation"), account.client("s3"), name("templates")
    arn = client.create_stack(StackName=NAME, TemplateBody=template("a"), Tags=TAGS)["StackId"]
    s3.create_bucket(Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="template", Body=template("b"))
    url = f"{s3.meta.endpoint_url}/{bucket}/template"
    wait_for("the stack", lambda: client.describe_stacks(StackName=NAME)["Stacks"][0]["StackStatus"] == "CREATE_COMPLETE")
    change_set = client.create_change_set(StackName=NAME, ChangeSetName="change", TemplateBody=template("b"))["Id"]
    topic = client.describe_stack_resources(StackName=NAME)["StackResources"][0]["PhysicalResourceId"]
    role = account.create_service_role("cloudformation")
    # These requests name the stack only indirectly.
    indirect = dict.fromkeys(
        ("DeleteChangeSet", "DescribeChangeSet", "ExecuteChangeSet", "GetTemplate"), {"ChangeSetName": change_set})
    indirect["DescribeStackResources"] = {"PhysicalResourceId": topic}
    return Fixtures(
        [Resource("stack", arn, {"StackName": NAME}), Resource("stack", arn, {"StackName": arn}, indirect)],
        values={
            "ChangeSetName": "change", "RoleARN": role, "TemplateURL": url,
            "StackPolicyURL": url, "ResourceTypes": ["AWS::SNS::Topic"]},
        key_members={"cloudformation:CreateAction": {"Tags": TAGS}, "iam:PassedToService": {"RoleARN": role},
                     "cloudformation:ImportResourceTypes": {"ResourcesToImport": [
                         {"ResourceType": "AWS::SNS::Topic", "LogicalResourceId": "Topic",
                          "ResourceIdentifier": {"TopicArn": topic}}]}},
    )
