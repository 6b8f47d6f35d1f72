"""Worker environments and log streaming. The application prints its requests, and tests read them from CloudWatch Logs."""

import json
import re
import time
from collections import Counter

import pytest
from beanstalk_lab import (
    COMMAND,
    LAUNCH,
    PYTHON,
    SINGLE_INSTANCE,
    TWO_INSTANCES,
    BeanstalkLab,
    get,
    option_settings,
    request_id,
)
from botocore.exceptions import ClientError
from derived.account import Account
from ec2_lab import poll
from identities import allow, name, settles

pytestmark = pytest.mark.uses("cloudformation", "ec2", "logs", "s3", "sqs")

SQSD, LOGS = "aws:elasticbeanstalk:sqsd", "aws:elasticbeanstalk:cloudwatch:logs"
WORKER = {"Name": "Worker", "Type": "SQS/HTTP"}
STREAMING = {LOGS: {"StreamLogs": "true"}}
MANAGED = "arn:aws:iam::aws:policy/"
FLOOD_LINES = 12_000
FILES = {
    "application.py": f"""
import json, os, time

def application(environ, start_response):
    body, began = environ["wsgi.input"].read().decode(), time.time()
    if body.startswith("sleep"):
        os.write(1, f"began {{body}}\\n".encode())
        time.sleep(float(body.split()[1]))
    if environ["PATH_INFO"] == "/flood":
        for number in range({FLOOD_LINES}):
            os.write(1, f"flood {{environ['QUERY_STRING']}}-{{number}} {{'x' * 1000}}\\n".encode())
    if environ["REQUEST_METHOD"] == "POST":
        request = {{key.removeprefix("HTTP_X_AWS_SQSD_"): value for key, value in environ.items() if key.isupper()}}
        os.write(1, json.dumps(request | {{"body": body, "began": began, "ended": time.time()}}).encode() + b"\\n")
    start_response("202 Accepted" if body == "refuse" else "200 OK", [])
    return []
"""
}
CRON = {"cron.yaml": "version: 1\ncron:\n - name: tick\n   url: /tick\n   schedule: '* * * * *'\n"}
ISO_8601 = r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ"


@pytest.fixture(scope="module")
def own_account(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def lab(own_account):
    lab = BeanstalkLab(own_account.client, "AWSElasticBeanstalkWorkerTier")
    yield lab
    lab.close()


@pytest.fixture(scope="module")
def worker(lab, own_account):
    """Its creator and its instance have only AWS's managed policies."""
    user = own_account.create_user(allow("iam:GetUser", "*"))
    lab.client_of("iam").attach_user_policy(UserName=user.name, PolicyArn=f"{MANAGED}AdministratorAccess-AWSElasticBeanstalk")
    client = user.client("elasticbeanstalk")
    settles(client.describe_environments, "OK")
    options = {
        SQSD: {"HttpPath": "/jobs", "MimeType": "text/plain", "MaxRetries": 2, "ErrorVisibilityTimeout": 0},
        LOGS: {"StreamLogs": "true", "RetentionInDays": 3, "DeleteOnTerminate": "true"},
    }
    environment = lab.create(FILES | CRON, options, client=client, Tier=WORKER)
    yield environment
    urls = queues(environment).values()
    assert environment.wait(request_id(client.terminate_environment(EnvironmentId=environment.id)), "Terminated") == []
    assert retentions(environment) == {}
    assert not set(map(queue_name, urls)) & set(map(queue_name, lab.client_of("sqs").list_queues().get("QueueUrls", [])))


def queue_name(url):
    return url.rpartition("/")[2]


def queues(environment):
    return {queue["Name"]: queue["URL"] for queue in environment.resources()["Queues"]}


def send(environment, body, **members):
    url = queues(environment)["WorkerQueue"]
    return environment.lab.client_of("sqs").send_message(QueueUrl=url, MessageBody=body, **members)["MessageId"]


def wait_until_empty(environment):
    names = ["ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"]
    sqs, url = environment.lab.client_of("sqs"), queues(environment)["WorkerQueue"]
    counts = lambda: sqs.get_queue_attributes(QueueUrl=url, AttributeNames=names)["Attributes"].values()
    poll("an empty queue", lambda: set(counts()) == {"0"})


def retentions(environment):
    prefix = f"/aws/elasticbeanstalk/{environment.name}/var/log/"
    groups = environment.lab.client_of("logs").describe_log_groups(logGroupNamePrefix=prefix)["logGroups"]
    return {group["logGroupName"].removeprefix(prefix): group["retentionInDays"] for group in groups}


def lines(environment, file="web.stdout.log", **members):
    paginator = environment.lab.client_of("logs").get_paginator("filter_log_events")
    pages = paginator.paginate(logGroupName=f"/aws/elasticbeanstalk/{environment.name}/var/log/{file}", **members)
    return [event["message"] for page in pages for event in page["events"]]


def wait_for_requests(environment, count, **expected):
    def read():
        requests = (json.loads(line) for line in lines(environment) if line.startswith("{"))
        matching = [request for request in requests if expected.items() <= request.items()]
        return matching if len(matching) >= count else time.sleep(0.4)

    return poll(f"{count} requests with {expected}", read, 240)


def test_a_worker_has_queues_instead_of_an_address(worker):
    described = worker.describe()
    assert described["Tier"] == WORKER | {"Version": "1.0"}
    assert not {"CNAME", "EndpointURL"} & described.keys() and worker.resources()["LoadBalancers"] == []
    assert list(queues(worker)) == ["WorkerQueue", "WorkerDeadLetterQueue"]
    with pytest.raises(ClientError, match="tier of an environment can't be changed"):
        worker.begin_update(Tier={"Name": "WebServer"})


def test_a_message_is_posted_with_its_headers_and_deleted(worker):
    attributes = {
        "note": {"DataType": "String", "StringValue": "two\r\nLines: 1"},
        "size": {"DataType": "Number", "StringValue": "7"},
        "image": {"DataType": "Binary", "BinaryValue": b"\0"},
    }
    (request,) = wait_for_requests(worker, 1, MSGID=send(worker, "grüße", MessageAttributes=attributes))
    expected = {"body": "grüße", "PATH_INFO": "/jobs", "CONTENT_TYPE": "text/plain", "RECEIVE_COUNT": "1"}
    expected |= {"QUEUE": queue_name(queues(worker)["WorkerQueue"]), "ATTR_NOTE": "two  Lines: 1", "ATTR_SIZE": "7"}
    assert {key: request.get(key) for key in expected} == expected and "ATTR_IMAGE" not in request
    assert request["HTTP_USER_AGENT"].startswith("aws-sqsd/") and re.fullmatch(ISO_8601, request["FIRST_RECEIVED_AT"])
    wait_until_empty(worker)


def test_any_other_status_than_200_leads_to_the_dead_letter_queue(worker):
    message_id, url = send(worker, "refuse"), queues(worker)["WorkerDeadLetterQueue"]
    (letter,) = poll("a dead letter", lambda: worker.lab.client_of("sqs").receive_message(QueueUrl=url).get("Messages"))
    assert letter["MessageId"] == message_id
    assert [request["RECEIVE_COUNT"] for request in wait_for_requests(worker, 2, MSGID=message_id)] == ["1", "2"]


def test_logs_have_a_group_for_each_file_and_a_stream_for_each_instance(worker):
    files = "eb-engine.log eb-hooks.log nginx/access.log nginx/error.log web.stdout.log aws-sqsd/default.log".split()
    assert retentions(worker) == dict.fromkeys(files, 3)
    streams = list(worker.instance_ids())
    poll("the engine's log", lambda: "Deployment 1 succeeded" in str(lines(worker, "eb-engine.log", logStreamNames=streams)))


def test_a_missed_periodic_task_is_queued_when_the_daemon_starts(worker):
    s3, bucket, prefix = worker.lab.client_of("s3"), worker.lab.bucket, f"resources/environments/{worker.id}/periodic-tasks/"
    (cursor,) = poll("the task's cursor", lambda: s3.list_objects_v2(Bucket=bucket, Prefix=prefix).get("Contents"))
    # An instance took a lease long ago, and failed.
    s3.put_object(Bucket=bucket, Key=cursor["Key"], Body=json.dumps({"queued_s": 60, "lease_end_s": 150}))
    assert worker.wait(request_id(worker.client.restart_app_server(EnvironmentId=worker.id))) == []
    request = wait_for_requests(worker, 1, TASKNAME="tick")[0]
    assert request["PATH_INFO"] == "/tick" and re.fullmatch(ISO_8601, request["SCHEDULED_AT"])


@pytest.mark.parametrize(
    ("files", "options", "members", "error"),
    [
        ({}, {}, {"CNAMEPrefix": "jobs"}, "has no CNAME"),
        ({}, {}, {"Tier": {"Name": "Worker", "Type": "Standard"}}, "tier definition not found"),
        ({}, {SQSD: {"WorkerQueueURL": "jobs"}}, {}, "URL of an SQS queue"),
        ({}, {"aws:autoscaling:trigger": {"MeasureName": "Latency"}}, {}, "no load balancer"),
        (CRON, {SQSD: {"WorkerQueueURL": "http://127.0.0.1/123456789012/jobs.fifo"}}, {}, "need a standard queue"),
        ({"cron.yaml": CRON["cron.yaml"].replace("'*", "'61")}, {}, {}, "schedule of 'tick'"),
    ],
)
def test_an_invalid_worker_is_refused(lab, files, options, members, error):
    with pytest.raises(ClientError, match=error):
        lab.begin_creation(FILES | files, options, **{"Tier": WORKER} | members)


@pytest.mark.long
def test_a_restart_lets_a_request_finish_and_a_reboot_resumes_both_daemons(worker):
    message_id = send(worker, "sleep 14")
    poll("the request to begin", lambda: "began sleep 14" in lines(worker))
    assert worker.wait(request_id(worker.client.restart_app_server(EnvironmentId=worker.id))) == []
    worker.lab.client_of("ec2").reboot_instances(InstanceIds=list(worker.instance_ids()))
    poll("the next boot", lambda: str(lines(worker, "eb-engine.log")).count("Starting the engine") == 2, 180)
    wait_for_requests(worker, 1, MSGID=send(worker, "after the reboot"))
    assert [request["RECEIVE_COUNT"] for request in wait_for_requests(worker, 1, MSGID=message_id)] == ["1"]


@pytest.mark.long
def test_the_daemon_keeps_to_its_connections_and_its_timeout(worker):
    assert worker.update({SQSD: {"HttpConnections": 2, "InactivityTimeout": 4}}) == []
    for _ in range(6):
        send(worker, "sleep 1")
    requests = wait_for_requests(worker, 6, body="sleep 1")
    assert max(sum(other["began"] <= one["began"] < other["ended"] for other in requests) for one in requests) == 2
    wait_for_requests(worker, 1, MSGID=send(worker, "sleep 8"), RECEIVE_COUNT="2")


@pytest.mark.long
def test_the_generated_queues_stay_while_the_worker_reads_its_dead_letters(worker):
    before = queues(worker)
    url = before["WorkerDeadLetterQueue"]
    message_id = worker.lab.client_of("sqs").send_message(QueueUrl=url, MessageBody="second try")["MessageId"]
    assert worker.update({SQSD: {"WorkerQueueURL": url, "ErrorVisibilityTimeout": 60}}) == []
    wait_for_requests(worker, 1, MSGID=message_id)
    assert worker.update({SQSD: {"WorkerQueueURL": ""}}) == [] and queues(worker) == before


@pytest.mark.long
def test_two_instances_queue_each_occurrence_once_through_a_rolling_deployment(lab):
    pair = lab.create(FILES | CRON, TWO_INSTANCES | STREAMING, Tier=WORKER)
    update = pair.begin_update({COMMAND: {"DeploymentPolicy": "Rolling"}}, VersionLabel=lab.version(FILES | CRON))
    sent = {send(pair, "sleep 0.5") for _ in range(50)}
    assert pair.wait(update) == [] and "Batch 2" in str(pair.events(RequestId=update))
    ticks = {request["MSGID"]: request["SCHEDULED_AT"] for request in wait_for_requests(pair, 2, TASKNAME="tick")}
    assert set(Counter(ticks.values()).values()) == {1}
    assert {request["MSGID"] for request in wait_for_requests(pair, len(sent), body="sleep 0.5")} == sent
    pair.terminate()


@pytest.mark.long
def test_a_fifo_queue_keeps_its_order_and_its_absence_degrades_the_health(lab):
    sqs, queue = lab.client_of("sqs"), name("jobs") + ".fifo"
    url = sqs.create_queue(QueueName=queue.removesuffix(".fifo"))["QueueUrl"] + ".fifo"
    environment = lab.create(FILES, SINGLE_INSTANCE | STREAMING | {SQSD: {"WorkerQueueURL": url}}, Tier=WORKER)
    assert queues(environment) == {"WorkerQueue": url}
    poll("the cause", lambda: "failed to receive messages" in str(environment.health()["Causes"]))
    assert environment.health()["Color"] == "Red"
    sqs.create_queue(QueueName=queue, Attributes={"FifoQueue": "true", "ContentBasedDeduplication": "true"})
    sent = [send(environment, f"sleep 0.{tenths}", MessageGroupId="one") for tenths in range(5, 0, -1)]
    assert [request["MSGID"] for request in wait_for_requests(environment, len(sent))] == sent
    environment.wait_for_health("Ok")
    environment.terminate()
    assert sqs.get_queue_url(QueueName=queue)["QueueUrl"] == url


@pytest.mark.long
def test_a_stack_creates_a_worker_for_its_own_queue(lab):
    settings = option_settings({LAUNCH: {"IamInstanceProfile": lab.profile}})
    settings.append({"Namespace": SQSD, "OptionName": "WorkerQueueURL", "Value": {"Ref": "Jobs"}})
    stack, stacks = name("jobs"), lab.client_of("cloudformation")
    properties = {"ApplicationName": lab.application, "EnvironmentName": stack, "SolutionStackName": PYTHON}
    properties |= {"Tier": WORKER, "OptionSettings": settings}
    resources = {
        "Jobs": {"Type": "AWS::SQS::Queue"},
        "Worker": {"Type": "AWS::ElasticBeanstalk::Environment", "Properties": properties},
    }
    stacks.create_stack(StackName=stack, TemplateBody=json.dumps({"Resources": resources}))
    stacks.get_waiter("stack_create_complete").wait(StackName=stack, WaiterConfig={"Delay": 2})
    environment = lab.find(stack)
    send(environment, "for the sample application")
    wait_until_empty(environment)
    stacks.delete_stack(StackName=stack)
    stacks.get_waiter("stack_delete_complete").wait(StackName=stack, WaiterConfig={"Delay": 2})


@pytest.mark.long
def test_a_web_server_streams_every_line_once_through_a_missing_permission_and_rotations(own_account):
    lab = BeanstalkLab(own_account.client)
    iam, policy = lab.client_of("iam"), {"RoleName": lab.profile, "PolicyArn": f"{MANAGED}AWSElasticBeanstalkWebTier"}
    try:
        web = lab.create(FILES | {"cron.yaml": "["}, SINGLE_INSTANCE)
        assert retentions(web) == {}
        iam.detach_role_policy(**policy)
        assert web.update(STREAMING) == []
        assert web.instances()[0]["Deployment"]["DeploymentId"] == 1
        # Each flood exceeds the size at which a log is rotated. The pauses let the engine poll, and rotate.
        for flood in "ab":
            time.sleep(10)
            assert get(web.address, f"/flood?{flood}")[0] == 200
        assert lines(web) == []
        iam.attach_role_policy(**policy)
        poll("the last line", lambda: lines(web, filterPattern=f'"b-{FLOOD_LINES - 1}"') or time.sleep(2), 180)
        numbers = [line.split()[1] for line in lines(web) if line.startswith("flood")]
        assert numbers == [f"{flood}-{number}" for flood in "ab" for number in range(FLOOD_LINES)]
        assert web.update({LOGS: {"RetentionInDays": 30}}) == []
    finally:
        lab.close()
    assert list(retentions(web).values()) == [30] * 5
