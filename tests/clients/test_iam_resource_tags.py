"""A Deny on a resource's tag stops every IAM and STS operation on that resource."""

import pathlib
from contextlib import ExitStack

import pytest
from botocore import xform_name
from botocore.exceptions import ClientError
from cryptography.hazmat.primitives.asymmetric import ec
from identities import Person, allow, name, policy, sample, settles, trust
from identity_provider import certificate, pem, private_pem
from saml_provider import SamlProvider
from test_federation import Known
from test_saml import KnownSaml

TAGS = [{"Key": "stage", "Value": "live"}]
TAGGABLE = {"user", "role", "policy", "instance-profile", "mfa", "oidc-provider", "saml-provider", "server-certificate"}
# These operations have a taggable resource type, but do not act on an existing resource.
NO_EXISTING_RESOURCE = {
    "CreateInstanceProfile", "CreateOpenIDConnectProvider", "CreatePolicy", "CreateRole", "CreateSAMLProvider",
    "CreateServiceLinkedRole", "CreateUser", "CreateVirtualMFADevice", "GetServiceLinkedRoleDeletionStatus",
    "ListInstanceProfiles", "ListOpenIDConnectProviders", "ListSAMLProviders", "UploadServerCertificate",
}
# These calls are unsigned, so only the role's trust policy applies to them.
UNSIGNED = {"AssumeRoleWithSAML", "AssumeRoleWithWebIdentity"}
KEYS = ["aws:ResourceTag/stage", "iam:ResourceTag/stage"]
# The members that name a resource of each type.
MEMBERS = {
    "user": ["UserName", "AccessKeyId", "Arn", "PolicySourceArn"],
    "role": ["RoleName", "RoleArn"],
    "policy": ["PolicyArn"],
    "instance-profile": ["InstanceProfileName"],
    "mfa": ["SerialNumber"],
    "oidc-provider": ["OpenIDConnectProviderArn"],
    "saml-provider": ["SAMLProviderArn"],
    "server-certificate": ["ServerCertificateName"],
}


def operations(service):
    """The service's operations on an existing taggable resource, with its type, from the coverage table."""
    table = (pathlib.Path(__file__).parents[1] / "coverage.md").read_text()
    rows = [[cell.strip() for cell in line.split("|")] for line in table.splitlines() if line.startswith("|")]
    rows = [row for row in rows if row[2].startswith(f"`{service}:")]
    return {row[1]: row[5] for row in rows if row[5] in TAGGABLE and row[1] not in NO_EXISTING_RESOURCE | UNSIGNED}


def deny(key, **more):
    return {"Effect": "Deny", "Action": "*", "Condition": {"StringEquals": {key: "live"}}, **more}


@pytest.fixture
def tagged(iam, session):
    """One tagged resource of each type, and the request members that name them. The user is also the caller."""
    with ExitStack() as cleanup:
        user, resource = Person(iam, session), name("tagged")
        cleanup.callback(user.remove)
        iam.tag_user(UserName=user.name, Tags=TAGS)
        members = {"UserName": user.name, "AccessKeyId": user.key["AccessKeyId"], "Arn": user.arn, "PolicySourceArn": user.arn}

        def create(operation, delete, member, identify=lambda response: resource, **request):
            response = operation(Tags=TAGS, **request)
            members[member] = identify(response)
            cleanup.callback(delete, **{member: members[member]})
            return response

        role = create(iam.create_role, iam.delete_role, "RoleName",
                      RoleName=resource, Path="/a/", AssumeRolePolicyDocument=policy(trust(user.arn)))
        members["RoleArn"] = role["Role"]["Arn"]
        create(iam.create_policy, iam.delete_policy, "PolicyArn", lambda response: response["Policy"]["Arn"],
               PolicyName=resource, Path="/a/", PolicyDocument=policy(allow("s3:*", "*")))
        create(iam.create_instance_profile, iam.delete_instance_profile, "InstanceProfileName",
               InstanceProfileName=resource, Path="/a/")
        create(iam.create_virtual_mfa_device, iam.delete_virtual_mfa_device, "SerialNumber",
               lambda response: response["VirtualMFADevice"]["SerialNumber"], VirtualMFADeviceName=resource, Path="/a/")
        create(iam.create_open_id_connect_provider, iam.delete_open_id_connect_provider, "OpenIDConnectProviderArn",
               lambda response: response["OpenIDConnectProviderArn"],
               Url=f"https://127.0.0.1:1/{resource}", ThumbprintList=["a" * 40])
        create(iam.create_saml_provider, iam.delete_saml_provider, "SAMLProviderArn",
               lambda response: response["SAMLProviderArn"], Name=resource, SAMLMetadataDocument=SamlProvider().metadata())
        key = ec.generate_private_key(ec.SECP256R1())
        create(iam.upload_server_certificate, iam.delete_server_certificate, "ServerCertificateName",
               ServerCertificateName=resource, Path="/a/", CertificateBody=pem(certificate(resource, key)).decode(),
               PrivateKey=private_pem(key).decode())
        yield user, members


def error_message(call, request):
    try:
        call(**request)
    except ClientError as error:
        return error.response["Error"]["Message"]
    return "succeeded"


@pytest.mark.parametrize("key", KEYS)
def test_a_deny_by_tag_stops_every_signed_operation(iam, tagged, key):
    user, members = tagged
    iam.put_user_policy(UserName=user.name, PolicyName="p", PolicyDocument=policy(allow("*", "*"), deny(key, Resource="*")))
    # Mirrors apply changes in order, so a node that has this policy also has the tags.
    settles(user.client("iam").list_users, "OK")
    allowed, covered = {}, set()
    # STS doesn't say which kind of denial it was.
    for service, denial in (("iam", "explicit deny"), ("sts", "is not authorized")):
        client = user.client(service)
        for operation, resource_type in operations(service).items():
            shape = client.meta.service_model.operation_model(operation).input_shape
            request = sample(shape, "unused")
            request |= {member: members[member] for member in MEMBERS[resource_type] if member in shape.members}
            message = error_message(getattr(client, xform_name(operation)), request)
            if denial not in message:
                allowed[operation] = message
            covered.add(resource_type)
    assert allowed == {}
    assert covered == TAGGABLE
    # Without the tag, the same policy allows the calls.
    iam.untag_role(RoleName=members["RoleName"], TagKeys=["stage"])
    settles(user.client("iam").get_role, "OK", RoleName=members["RoleName"])
    settles(user.client("sts").assume_role, "OK", RoleArn=members["RoleArn"], RoleSessionName="untagged")


@pytest.mark.parametrize("key", KEYS)
def test_a_deny_by_tag_stops_passing_a_role(iam, tagged, key):
    user, members = tagged
    iam.untag_instance_profile(InstanceProfileName=members["InstanceProfileName"], TagKeys=["stage"])
    iam.put_user_policy(UserName=user.name, PolicyName="p", PolicyDocument=policy(allow("*", "*"), deny(key, Resource="*")))
    client = user.client("iam")
    settles(client.list_users, "OK")
    request = {member: members[member] for member in ("InstanceProfileName", "RoleName")}
    message = error_message(client.add_role_to_instance_profile, request)
    assert "iam:PassRole" in message and "explicit deny" in message


@pytest.mark.parametrize("key", KEYS)
@pytest.mark.parametrize("operation", sorted(UNSIGNED))
def test_a_deny_by_tag_in_a_trust_policy_stops_federation(iam, nobody, operation, key):
    is_saml = operation == "AssumeRoleWithSAML"
    federation = KnownSaml(iam) if is_saml else Known(iam)
    try:
        proof = federation.provider.signed(federation.response()) if is_saml else federation.provider.token()
        statement = {"Action": f"sts:{operation}", "Principal": {"Federated": federation.arn}}
        iam.update_assume_role_policy(
            RoleName=federation.role, PolicyDocument=policy({"Effect": "Allow", **statement}, deny(key, **statement)))
        call, request = getattr(nobody, xform_name(operation)), federation.ask(proof)
        settles(call, "OK", **request)
        iam.tag_role(RoleName=federation.role, Tags=TAGS)
        settles(call, "AccessDenied", **request)
    finally:
        federation.close()
