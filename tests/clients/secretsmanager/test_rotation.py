"""Secrets that rotate: a function as it is written for AWS's Lambda, behind an HTTP endpoint."""

import http.server
import json
import threading

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from calls import error_of, until
from own_region import FRONT, OwnRegion

ARN = "arn:aws:lambda:us-east-1:111122223333:function:"


class Function:
    """Rotates by the four steps of AWS's templates; each call of the first step fails once."""

    def __init__(self):
        self.events, self.secrets, self.failed = [], None, set()
        outer = self

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                event = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                outer.events.append(event)
                self.send_response(200 if outer.handle(**event) else 500)
                self.send_header("Content-Length", "0")
                self.end_headers()

            def log_message(self, *_):
                pass

        self.server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def handle(self, Step, SecretId, ClientRequestToken):  # noqa: N803
        versions = self.secrets.describe_secret(SecretId=SecretId)["VersionIdsToStages"]
        assert "AWSPENDING" in versions[ClientRequestToken]
        if Step == "createSecret":
            if ClientRequestToken not in self.failed:
                self.failed.add(ClientRequestToken)
                return False
            value = self.secrets.get_secret_value(SecretId=SecretId)["SecretString"]
            self.secrets.put_secret_value(
                SecretId=SecretId, ClientRequestToken=ClientRequestToken, SecretString=value + "+", VersionStages=["AWSPENDING"])
        if Step == "finishSecret":
            current = next(version for version, stages in versions.items() if "AWSCURRENT" in stages)
            self.secrets.update_secret_version_stage(
                SecretId=SecretId, VersionStage="AWSCURRENT", MoveToVersionId=ClientRequestToken, RemoveFromVersionId=current)
        return True


@pytest.fixture(scope="module")
def function():
    function = Function()
    yield function
    function.server.shutdown()


@pytest.fixture(scope="module")
def region(function):
    region = OwnRegion()
    region.settings = f'control-node: functions = ["rotate=http://127.0.0.1:{function.server.server_port}/"]'
    region.up()
    yield region
    region.remove()


@pytest.fixture(scope="module")
def secrets(region, function):
    where = region.root / region.name / "operator/credentials"
    keys = dict(line.split(" = ") for line in where.read_text().splitlines() if " = " in line)
    # A control node dies meanwhile.
    patient = Config(retries={"mode": "standard", "total_max_attempts": 10})
    function.secrets = boto3.Session(**keys, region_name="us-east-1").client(
        "secretsmanager", endpoint_url=f"http://127.0.0.1:{FRONT + region.offset}", config=patient)
    return function.secrets


def test_a_secret_rotates_when_asked_and_on_schedule(region, secrets, function):
    name = {"SecretId": secrets.create_secret(Name="db", SecretString="first")["ARN"]}
    value = lambda **which: secrets.get_secret_value(**name, **which)["SecretString"]
    begun = secrets.rotate_secret(
        RotationLambdaARN=ARN + "rotate", RotationRules={"AutomaticallyAfterDays": 10}, **name)["VersionId"]
    with pytest.raises(ClientError) as info:
        secrets.rotate_secret(**name)
    assert "A previous rotation isn't complete" in error_of(info)[1]
    # The control node that works on it dies: another one goes on.
    region.chaos("kill", region.meta_leader())
    until(value, lambda now: now == "first+", 60)
    shown = until(lambda: secrets.describe_secret(**name), lambda shown: "LastRotatedDate" in shown, 60)
    assert shown["VersionIdsToStages"][begun] == ["AWSCURRENT"] and value(VersionStage="AWSPREVIOUS") == "first"
    assert (shown["RotationEnabled"], shown["RotationRules"]) == (True, {"AutomaticallyAfterDays": 10})
    steps = [event["Step"] for event in function.events]
    assert [step for n, step in enumerate(steps) if step not in steps[:n]] == [
        "createSecret", "setSecret", "testSecret", "finishSecret"]
    secrets.cancel_rotate_secret(**name)
    assert not secrets.describe_secret(**name)["RotationEnabled"]


def test_functions_that_the_operator_hasnt_named_are_refused(secrets):
    name = secrets.create_secret(Name="other", SecretString="x")["ARN"]
    for arn, code in [(ARN + "unknown", "AccessDeniedException"), ("http://127.0.0.1:9/", "AccessDeniedException"),
                      (None, "InvalidRequestException")]:
        with pytest.raises(ClientError) as info:
            secrets.rotate_secret(SecretId=name, **({"RotationLambdaARN": arn} if arn else {}))
        assert error_of(info)[0] == code
