"""Operations and services that the region doesn't have: each protocol's own client reads why a call is refused."""

import pytest
from botocore.exceptions import ClientError
from calls import error_of
from identities import ONCE

pytestmark = pytest.mark.uses("dynamodb")

NOT_YET = "is not available in this region yet"


@pytest.mark.parametrize("service, call, arguments, code", [
    # awsJson, Query, REST with XML, REST with JSON.
    ("kinesis", "list_streams", {}, "UnknownOperationException"),
    ("redshift", "describe_clusters", {}, "InvalidAction"),
    ("cloudfront", "list_distributions", {}, "NotImplemented"),
    ("eks", "list_clusters", {}, "NotImplemented"),
])
def test_a_service_that_we_lack_is_named(session, service, call, arguments, code):
    # The region's own address: nothing that a profile leaves out may go to AWS.
    client = session.client(service, config=ONCE, endpoint_url=session.client("sts").meta.endpoint_url)
    with pytest.raises(ClientError) as info:
        getattr(client, call)(**arguments)
    signed_for = client.meta.service_model.signing_name
    assert error_of(info) == (code, f"The service {signed_for} {NOT_YET}")


@pytest.mark.parametrize("service, call, arguments, code", [
    ("dynamodb", "list_global_tables", {}, "UnknownOperationException"),
    ("cloudtrail", "list_event_data_stores", {}, "UnknownOperationException"),
    ("iam", "list_organizations_features", {}, "InvalidAction"),
    ("ec2", "describe_spot_fleet_requests", {}, "InvalidAction"),
    ("s3", "list_bucket_inventory_configurations", {"Bucket": "b"}, "NotImplemented"),
    ("s3", "delete_bucket_metadata_configuration", {"Bucket": "b"}, "NotImplemented"),
])
def test_an_operation_that_we_lack_is_named(session, service, call, arguments, code):
    client = session.client(service, config=ONCE, endpoint_url=session.client("sts").meta.endpoint_url)
    with pytest.raises(ClientError) as info:
        getattr(client, call)(**arguments)
    assert error_of(info) == (code, f"{client.meta.method_to_api_mapping[call]} {NOT_YET}")


def test_the_data_nodes_endpoint_serves_the_other_services_too(session, iam):
    """A program may take the profile's endpoint of DynamoDB for all that it calls."""
    dynamodb = session.client("dynamodb").meta.endpoint_url
    assert dynamodb != iam.meta.endpoint_url
    here = {name: session.client(name, config=ONCE, endpoint_url=dynamodb) for name in ("sts", "iam", "cloudtrail")}
    assert here["sts"].get_caller_identity()["Arn"] == session.client("sts").get_caller_identity()["Arn"]
    here["cloudtrail"].lookup_events(MaxResults=1)
    here["iam"].create_user(UserName="by-the-other-door")
    try:
        with pytest.raises(ClientError) as info:
            here["iam"].create_user(UserName="by-the-other-door")
        assert error_of(info)[0] == "EntityAlreadyExists"
        assert iam.get_user(UserName="by-the-other-door")["User"]["UserName"] == "by-the-other-door"
    finally:
        iam.delete_user(UserName="by-the-other-door")
    with pytest.raises(ClientError) as info:
        unknown = {"aws_access_key_id": "AKIAIOSFODNN7EXAMPLE", "aws_secret_access_key": "x" * 40}
        session.client("iam", config=ONCE, endpoint_url=dynamodb, **unknown).list_users()
    assert error_of(info)[0] == "InvalidClientTokenId"
