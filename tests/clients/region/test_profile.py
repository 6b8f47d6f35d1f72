"""Where each client goes by the profile that scripts/up writes. Nothing is sent."""

import contextlib
import io
import os
import pathlib

import awscli.clidriver
import botocore.httpsession
import botocore.session
import pytest
from own_region import DYNAMODB, FRONT

pytestmark = pytest.mark.uses("all")

# Version 1 of the aws CLI has addresses of its own for these in us-east-1, whatever is configured.
IGNORED_BY_CLI_1 = {"sqs", "rds", "docdb", "neptune", "health"}


# Those that the region has or will have, and one for each protocol beside them. A client of each of boto3's 424 takes minutes.
SERVICES = [
    "autoscaling", "cloudformation", "cloudtrail", "cloudwatch", "config", "dax", "docdb", "dynamodb", "dynamodbstreams", "ec2",
    "elasticache", "elasticbeanstalk", "health", "iam", "kms", "lambda", "logs", "neptune", "rds", "route53", "s3",
    "secretsmanager", "sns", "sqs", "ssm", "sts",
]


class NothingIsSent(BaseException):
    """Passes by the client's own handling of errors."""


@pytest.fixture
def asked(monkeypatch, session):
    """The URLs that clients would ask, each with the certificates that it would trust."""
    asked = []

    def send(session, request):
        asked.append((request.url, session._verify))
        raise NothingIsSent

    monkeypatch.setattr(botocore.httpsession.URLLib3Session, "send", send)
    for variable in [name for name in os.environ if name.startswith("AWS_ENDPOINT_URL") or name.endswith("_CA_BUNDLE")]:
        monkeypatch.delenv(variable)
    monkeypatch.setenv("AWS_PROFILE", session.profile_name)
    return asked


@pytest.fixture
def endpoints(session):
    front = session.client("sts").meta.endpoint_url
    address, port = front.rsplit(":", 1)
    return front, f"{address}:{int(port) - FRONT + DYNAMODB}"


def test_boto3_asks_the_region_for_every_service(asked, endpoints):
    front, dynamodb = endpoints
    session = botocore.session.Session()
    for service in SERVICES:
        wanted = dynamodb if service == "dynamodb" else front
        assert session.create_client(service).meta.endpoint_url == wanted, service
    assert wanted.startswith("http://127.0.0.1:")
    # At AWS this operation has a name of its own before the endpoint's.
    with pytest.raises(NothingIsSent):
        session.create_client("servicediscovery").discover_instances(NamespaceName="n", ServiceName="s")
    assert asked[0][0].startswith(f"{front}/")


@pytest.mark.parametrize("words", [
    "dynamodb list-tables", "iam list-users", "sts get-caller-identity", "cloudtrail describe-trails", "s3 ls",
    "s3api list-buckets", "ec2 describe-instances", "cloudformation list-stacks", "sns list-topics", "kms list-keys",
    "emr list-clusters", "sqs list-queues", "rds describe-db-instances", "docdb describe-db-clusters",
    "neptune describe-db-clusters", "health describe-events",
])
def test_the_aws_cli_1_asks_the_region_but_for_what_it_asks_aws_always(asked, endpoints, session, words):
    front, dynamodb = endpoints
    service = words.split()[0]
    with contextlib.redirect_stderr(io.StringIO()), pytest.raises(NothingIsSent):
        awscli.clidriver.create_clidriver().main(words.split())
    [(url, trusted)] = asked
    if service in IGNORED_BY_CLI_1:
        # It trusts the region's CA alone, with which AWS has no certificate: the connection ends before a request is sent.
        assert url.startswith("https://") and ".amazonaws.com/" in url
        assert pathlib.Path(trusted).name == "ca.pem" and b"BEGIN CERTIFICATE" in pathlib.Path(trusted).read_bytes()
        asked.clear()
        with contextlib.redirect_stderr(io.StringIO()), pytest.raises(NothingIsSent):
            awscli.clidriver.create_clidriver().main(["--endpoint-url", front, *words.split()])
        [(url, _)] = asked
    assert url.startswith(f"{dynamodb if service == 'dynamodb' else front}/")
