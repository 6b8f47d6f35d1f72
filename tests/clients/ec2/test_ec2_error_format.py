"""EC2's errors have its own envelope and codes. That envelope is the only one that Terraform's provider reads."""

from xml.etree import ElementTree

import pytest
from botocore.config import Config
from calls import outcome
from identities import ONCE

UNCHECKED = ONCE.merge(Config(parameter_validation=False))


def error_in_envelope(ec2, call, **arguments):
    bodies = []
    ec2.meta.events.register("after-call", lambda http_response, **_: bodies.append(http_response.content))
    code = outcome(lambda: getattr(ec2, call)(**arguments))
    root = ElementTree.fromstring(bodies[0])
    assert (root.tag, root.findtext("Errors/Error/Code")) == ("Response", code)
    assert root.findtext("RequestID")
    return code, root.findtext("Errors/Error/Message")


@pytest.fixture
def client(session):
    endpoint = session.client("sts").meta.endpoint_url
    return lambda **options: session.client("ec2", config=UNCHECKED, endpoint_url=endpoint, **options)


def test_the_error_is_in_the_envelope_of_ec2(client):
    expected = ("InvalidAction", "DescribeSpotFleetRequests is not available in this region yet")
    assert error_in_envelope(client(), "describe_spot_fleet_requests") == expected


def test_an_action_that_aws_lacks_is_invalid(client):
    def rename(params, **_):
        params["body"]["Action"] = "DescribeNothing"

    ec2 = client()
    ec2.meta.events.register("before-call", rename)
    assert error_in_envelope(ec2, "describe_vpcs")[0] == "InvalidAction"


def test_wrong_credentials_are_an_auth_failure(session, client):
    for key_id in (session.get_credentials().access_key, "AKIAIOSFODNN7EXAMPLE"):
        ec2 = client(aws_access_key_id=key_id, aws_secret_access_key="x" * 40)
        assert error_in_envelope(ec2, "describe_vpcs")[0] == "AuthFailure"


def test_bad_parameters_have_the_codes_of_ec2(client):
    expected = ("MissingParameter", "The request must contain the parameter InstanceId")
    assert error_in_envelope(client(), "get_console_output") == expected
    assert error_in_envelope(client(), "describe_instances", MaxResults="many")[0] == "InvalidParameterValue"
