"""Creates Elastic Beanstalk applications and environments for tests, and terminates them afterwards."""

import collections
import contextlib
import http.client
import io
import json
import threading
import time
import zipfile
from collections.abc import Callable, Iterator
from typing import Any

from boto3.s3.transfer import TransferConfig
from botocore.exceptions import ClientError
from ec2_lab import FIRST_BOOT_TIMEOUT_S, poll
from identities import name
from own_region import retried

PYTHON = "64bit Debian 12 v4.0.0 running Python 3.11"
# A node that may not bind port 80 binds 8080.
HTTP_PORTS = (80, 8080)
ASG = "aws:autoscaling:asg"
COMMAND = "aws:elasticbeanstalk:command"
DATABASE = "aws:rds:dbinstance"
ENVIRONMENT = "aws:elasticbeanstalk:environment"
LAUNCH = "aws:autoscaling:launchconfiguration"
PROCESS = "aws:elasticbeanstalk:environment:process:default"
PROPERTIES = "aws:elasticbeanstalk:application:environment"

# Values by namespace and name.
Options = dict[str, dict[str, Any]]
SINGLE_INSTANCE: Options = {ENVIRONMENT: {"EnvironmentType": "SingleInstance"}}
TWO_INSTANCES: Options = {ASG: {"MinSize": 2, "MaxSize": 2}}

APPLICATION = """
import json, os, socket, time

def application(environ, start_response):
    path = environ["PATH_INFO"]
    if path == "/slow":
        time.sleep(0.3)
    if path == "/database":
        socket.create_connection((os.environ["RDS_HOSTNAME"], int(os.environ["RDS_PORT"])), 5).close()
    start_response("500 Broken" if path == "/error" else "200 OK", [("Content-Type", "application/json")])
    return [json.dumps({"version": VERSION, "host": socket.gethostname(), "variables": dict(os.environ)}).encode()]
"""
BROKEN = {"application.py": "import a_module_that_is_missing\n"}


def python_files(version: str) -> dict[str, str]:
    """An application that responds with its version, its host and its variables."""
    return {"application.py": f"VERSION = {version!r}\n{APPLICATION}"}


def option_settings(options: Options) -> list[dict[str, str]]:
    return [
        {"Namespace": namespace, "OptionName": option, "Value": str(value)}
        for namespace, values in options.items()
        for option, value in values.items()
    ]


def get(address: str, path: str = "/") -> tuple[int, bytes]:
    """Returns the status and the body. Without a response, the status is 0 and the body is the error."""
    for port in HTTP_PORTS:
        with contextlib.closing(http.client.HTTPConnection(address, port, timeout=10)) as connection:
            try:
                connection.request("GET", path)
                response = connection.getresponse()
                return response.status, response.read()
            except ConnectionRefusedError:
                continue
            except (OSError, http.client.HTTPException) as error:
                return 0, repr(error).encode()
    return 0, b"connection refused"


@contextlib.contextmanager
def load(address: str, paths: tuple[str, ...] = ("/", "/", "/slow")) -> Iterator[collections.Counter[str]]:
    """Sends requests from one thread for each path. It counts the responses by version, and failures by their text."""
    counts: collections.Counter[str] = collections.Counter()
    stop, lock = threading.Event(), threading.Lock()

    def send(path: str) -> None:
        while not stop.is_set():
            status, body = get(address, path)
            with lock:
                counts[json.loads(body)["version"] if status == 200 else f"failed with {status}: {body[:60]!r}"] += 1
            time.sleep(0.02)

    threads = [threading.Thread(target=send, args=(path,)) for path in paths]
    for thread in threads:
        thread.start()
    try:
        yield counts
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def request_id(response: dict[str, Any]) -> str:
    return response["ResponseMetadata"]["RequestId"]


class Environment:
    def __init__(self, lab: "BeanstalkLab", created: dict[str, Any]) -> None:
        self.lab, self.client = lab, lab.client
        self.id, self.name, self.creation = created["EnvironmentId"], created["EnvironmentName"], request_id(created)
        self.stack_name = f"awseb-{self.id}-stack"

    def describe(self) -> dict[str, Any]:
        return retried(lambda: self.client.describe_environments(EnvironmentIds=[self.id]))["Environments"][0]

    @property
    def address(self) -> str:
        return self.describe()["CNAME"]

    def resources(self) -> dict[str, Any]:
        return retried(lambda: self.client.describe_environment_resources(EnvironmentId=self.id))["EnvironmentResources"]

    def instance_ids(self) -> set[str]:
        return {instance["Id"] for instance in self.resources()["Instances"]}

    def health(self) -> dict[str, Any]:
        return retried(lambda: self.client.describe_environment_health(EnvironmentId=self.id, AttributeNames=["All"]))

    def instances(self) -> list[dict[str, Any]]:
        response = retried(lambda: self.client.describe_instances_health(EnvironmentId=self.id, AttributeNames=["All"]))
        return response["InstanceHealthList"]

    def events(self, **filters: Any) -> list[str]:
        """Returns the messages, the oldest first."""
        events = retried(lambda: self.client.describe_events(EnvironmentId=self.id, **filters))["Events"]
        return [event["Message"] for event in reversed(events)]

    def wait(self, request: str, status: str = "Ready") -> list[str]:
        """Waits for the end of the operation that a request began, and returns its errors."""
        poll(f"{self.name} to be {status}", lambda: self.describe()["Status"] in (status, "Ready"), FIRST_BOOT_TIMEOUT_S)
        return self.events(RequestId=request, Severity="ERROR")

    def wait_for_health(self, *statuses: str) -> None:
        poll(f"the health of {self.name} to be one of {statuses}", lambda: self.describe()["HealthStatus"] in statuses)

    def begin_update(self, options: Options | None = None, **members: Any) -> str:
        settings = option_settings(options or {})
        return request_id(self.client.update_environment(EnvironmentId=self.id, OptionSettings=settings, **members))

    def update(self, options: Options | None = None, **members: Any) -> list[str]:
        return self.wait(self.begin_update(options, **members))

    def response(self, path: str = "/") -> dict[str, Any]:
        """Waits for a successful response of the application."""
        address = self.address
        return json.loads(
            poll(f"a response of {self.name}", lambda: reply[1] if (reply := get(address, path))[0] == 200 else None)
        )

    def begin_termination(self) -> str | None:
        """Returns the request's id, or None if the environment is terminated already."""
        try:
            return request_id(self.client.terminate_environment(EnvironmentId=self.id))
        except ClientError:
            if self.describe()["Status"] != "Terminated":
                raise
            return None

    def terminate(self) -> None:
        if request := self.begin_termination():
            errors = self.wait(request, "Terminated")
            assert not errors, errors


class BeanstalkLab:
    """An application, and an instance profile for its environments. `client_of` returns the client of a service."""

    def __init__(self, client_of: Callable[[str], Any], policy: str = "AWSElasticBeanstalkWebTier") -> None:
        self.client_of, self.client, iam = client_of, client_of("elasticbeanstalk"), client_of("iam")
        self.application, self.profile = name("shop"), name("web")
        self.environments: list[Environment] = []
        self.client.create_application(ApplicationName=self.application)
        self.bucket = self.client.create_storage_location()["S3Bucket"]
        trust = {"Effect": "Allow", "Principal": {"Service": "ec2.amazonaws.com"}, "Action": "sts:AssumeRole"}
        iam.create_role(
            RoleName=self.profile, AssumeRolePolicyDocument=json.dumps({"Version": "2012-10-17", "Statement": [trust]})
        )
        iam.attach_role_policy(RoleName=self.profile, PolicyArn=f"arn:aws:iam::aws:policy/{policy}")
        iam.create_instance_profile(InstanceProfileName=self.profile)
        iam.add_role_to_instance_profile(InstanceProfileName=self.profile, RoleName=self.profile)

    def version(self, files: dict[str, str]) -> str:
        """Creates a version, and returns its label."""
        label, contents = name("v"), io.BytesIO()
        with zipfile.ZipFile(contents, "w") as archive:
            for path, text in files.items():
                archive.writestr(path, text)
        source = {"S3Bucket": self.bucket, "S3Key": f"{self.application}/a b+{label}.zip"}
        s3, serial = self.client_of("s3"), TransferConfig(use_threads=False)
        retried(lambda: s3.upload_fileobj(io.BytesIO(contents.getvalue()), self.bucket, source["S3Key"], Config=serial))
        self.client.create_application_version(ApplicationName=self.application, VersionLabel=label, SourceBundle=source)
        return label

    def begin_creation(self, files: dict[str, str], options: Options, client: Any = None, **members: Any) -> Environment:
        """`client` is that of another caller."""
        settings = option_settings({LAUNCH: {"IamInstanceProfile": self.profile}}) + option_settings(options)
        request = {"ApplicationName": self.application, "EnvironmentName": name("env"), "SolutionStackName": PYTHON} | members
        created = (client or self.client).create_environment(**request, VersionLabel=self.version(files), OptionSettings=settings)
        self.environments.append(Environment(self, created))
        return self.environments[-1]

    def create(self, files: dict[str, str], options: Options, **members: Any) -> Environment:
        environment = self.begin_creation(files, options, **members)
        errors = environment.wait(environment.creation)
        assert not errors, errors
        return environment

    def find(self, environment_name: str) -> Environment:
        """Returns an environment that a stack has created."""
        response = self.client.describe_environments(EnvironmentNames=[environment_name])
        self.environments.append(Environment(self, response | response["Environments"][0]))
        return self.environments[-1]

    def close(self) -> None:
        requests = [(environment, environment.begin_termination()) for environment in self.environments]
        for environment, request in requests:
            errors = environment.wait(request, "Terminated") if request else []
            assert not errors, errors


def stack_resources(environment: Environment) -> dict[str, str]:
    resources = environment.lab.client_of("cloudformation").describe_stack_resources(StackName=environment.stack_name)
    return {resource["LogicalResourceId"]: resource["PhysicalResourceId"] for resource in resources["StackResources"]}
