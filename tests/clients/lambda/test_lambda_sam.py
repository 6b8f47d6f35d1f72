"""The Serverless transform, and the SAM CLI, unmodified."""

import json
import shutil
import time

import pytest
from botocore.exceptions import ClientError
from calls import until
from cdk_lab import with_variables
from ec2_volumes import temporary_account
from own_region import HERE
from stack_drift import assert_in_sync
from stack_functions import PYTHON, invoke, need_runtime, outputs
from stack_templates import TIMEOUT_S, Stack

pytestmark = pytest.mark.uses("cloudformation", "dynamodb", "eventbridge", "logs", "s3", "sns", "sqs")

APPLICATION = HERE / "tests/clients/sam"
CAPABILITIES = ["CAPABILITY_IAM", "CAPABILITY_AUTO_EXPAND"]
GREETER = """
Transform: [AWS::LanguageExtensions, AWS::Serverless-2016-10-31]
Parameters: {Word: {Type: String, NoEcho: true}}
Globals: {Function: {Runtime: RUNTIME, Handler: index.handler, Timeout: 20}}
Resources:
  Queue: {Type: AWS::SQS::Queue}
  Greeter:
    Type: AWS::Serverless::Function
    Properties:
      InlineCode: "import os; handler = lambda event, context: os.environ['WORD']"
      Environment: {Variables: {WORD: !Ref Word}}
      Policies: AWSLambdaRole
      AutoPublishAlias: live
      Events: {Job: {Type: SQS, Properties: {Queue: !GetAtt Queue.Arn}}}
Outputs: {Alias: {Value: !Ref Greeter.Alias}}
""".replace("RUNTIME", PYTHON)


@pytest.fixture(scope="module")
def session():
    with temporary_account() as session:
        need_runtime(session)
        yield session


def with_word(word):
    return {"Capabilities": CAPABILITIES, "Parameters": [{"ParameterKey": "Word", "ParameterValue": word}]}


def test_the_alias_follows_each_new_version(session):
    stack = Stack(session)
    assert stack.create(GREETER, **with_word("ahoy")) == "CREATE_COMPLETE", stack.reasons()
    assert stack.update(GREETER, **with_word("howdy")) == "UPDATE_COMPLETE", stack.reasons()
    assert [invoke(session, name) for name in (outputs(stack)["Alias"], stack.ids()["Greeter"] + ":1")] == ["howdy", "ahoy"]
    assert "howdy" not in str([stack.client.get_template(StackName=stack.name), stack.events()])
    stack.remove()


def test_an_api_and_a_role_without_its_capability_are_refused(session):
    stack = Stack(session)
    with pytest.raises(ClientError, match=r"Event with id \[Job\] is invalid. API Gateway is not supported"):
        stack.create(GREETER.replace("Type: SQS", "Type: Api"), **with_word("ahoy"))
    with pytest.raises(ClientError, match=r"Requires capabilities : \[CAPABILITY_IAM\]"):
        stack.create(GREETER, **with_word("ahoy") | {"Capabilities": ["CAPABILITY_AUTO_EXPAND"]})


def trigger_events(client, ids):
    client("sqs").send_message(QueueUrl=ids["Queue"], MessageBody="tea")
    client("sns").publish(TopicArn=ids["Topic"], Message="tea")
    client("s3").put_object(Bucket=ids["Bucket"], Key="tea")
    client("s3").delete_object(Bucket=ids["Bucket"], Key="tea")
    client("dynamodb").put_item(TableName=ids["Stock"], Item={"id": {"S": "tea"}})
    client("events").put_events(Entries=[{"Source": "shop", "DetailType": "sale", "Detail": "{}"}])
    stream = {"logGroupName": ids["Logs"], "logStreamName": "web"}
    client("logs").create_log_stream(**stream)
    client("logs").put_log_events(**stream, logEvents=[{"timestamp": int(time.time() * 1000), "message": "ERROR no tea"}])


@pytest.mark.long
def test_sam_deploys_updates_and_deletes(session, tmp_path):
    app, stack, client = shutil.copytree(APPLICATION, tmp_path / "app"), Stack(session), session.client
    # sam asks PyPI for a newer version, unless it has done so within a week.
    (tmp_path / "metadata.json").write_text(json.dumps({"lastVersionCheck": time.time(), "telemetryEnabled": False}))

    def sam(*words):
        command = [APPLICATION / "run", "sam", *words, "--stack-name", stack.name]
        return with_variables(session, *command, cwd=app, env={"__SAM_CLI_APP_DIR": str(tmp_path)})

    def deploy():
        return sam("deploy", "--resolve-s3", "--capabilities", "CAPABILITY_IAM", "--no-fail-on-empty-changeset")

    deploy()
    ids = stack.ids()
    trigger_events(client, ids)
    table = client("dynamodb")
    sources = {"aws:sqs", "aws:sns", "aws:s3", "aws:dynamodb", "shop", "logs", "aws.events", "scheduler"}
    until(lambda: {item["id"]["S"] for item in table.scan(TableName=ids["Sources"])["Items"]}, sources.__eq__, TIMEOUT_S)
    assert_in_sync(stack)
    assert "No changes to deploy" in deploy()

    for path, old, new in ("orders/app.py", "RELEASE = 1", "RELEASE = 2"), ("prices/python/prices.py", "3", "4"):
        (app / path).write_text((app / path).read_text().replace(old, new))
    deploy()
    assert outputs(stack)["Version"] == "2"
    assert json.loads(with_variables(session, "curl", "-fsS", outputs(stack)["Url"])) == {"release": 2, "price": 4}
    assert '"release": 2' in sam("remote", "invoke", "Orders", "--event", "{}")
    assert "REPORT RequestId" in sam("logs", "--name", "Orders")

    sam("delete", "--no-prompts")
    assert (client("lambda").list_functions()["Functions"], client("lambda").list_layers()["Layers"]) == ([], [])


@pytest.mark.long
def test_the_transform_gives_the_result_of_awss_translator(session):
    assert "1 equal" in with_variables(session, HERE / "tests/templates/compare-sam", APPLICATION)
