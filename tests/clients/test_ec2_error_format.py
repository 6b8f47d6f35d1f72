"""The region has no EC2. The error has EC2's own envelope, which is the only one that Terraform's provider reads."""

from xml.etree import ElementTree

from calls import outcome
from identities import ONCE


def test_the_error_is_in_the_envelope_of_ec2(session):
    ec2, bodies = session.client("ec2", config=ONCE, endpoint_url=session.client("sts").meta.endpoint_url), []
    ec2.meta.events.register("after-call", lambda http_response, **_: bodies.append(http_response.content))
    assert outcome(ec2.describe_vpcs) == "InvalidAction"
    root = ElementTree.fromstring(bodies[0])
    assert (root.tag, root.findtext("Errors/Error/Code")) == ("Response", "InvalidAction")
    assert root.findtext("Errors/Error/Message") == "The service ec2 is not available in this region yet"
    assert root.findtext("RequestID")
