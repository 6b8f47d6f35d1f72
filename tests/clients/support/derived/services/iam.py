from cryptography.hazmat.primitives.asymmetric import ec
from identities import allow, policy, trust
from identity_provider import certificate, pem, private_pem
from saml_provider import SamlProvider

from derived.account import Account
from derived.fixtures import RESOURCE_TAG, TAGS, Fixtures, Resource

TAG_KEYS = (RESOURCE_TAG, "iam:ResourceTag/${TagKey}")
DOCUMENT = policy(allow("s3:*", "*"))
BOUNDARY = "arn:aws:iam::aws:policy/ReadOnlyAccess"


def create(account: Account) -> Fixtures:
    iam, name, trust_policy = account.client("iam"), "tagged", policy(trust(account.root))
    # With a path, an operation can't derive the ARN from the name alone.
    common = {"Path": "/a/", "Tags": TAGS}
    user = iam.create_user(UserName=name, PermissionsBoundary=BOUNDARY, **common)["User"]["Arn"]
    access_key = iam.create_access_key(UserName=name)["AccessKey"]["AccessKeyId"]
    role = iam.create_role(
        RoleName=name, AssumeRolePolicyDocument=trust_policy, PermissionsBoundary=BOUNDARY, **common)["Role"]["Arn"]
    managed = iam.create_policy(PolicyName=name, PolicyDocument=DOCUMENT, **common)["Policy"]["Arn"]
    profile = iam.create_instance_profile(InstanceProfileName=name, **common)["InstanceProfile"]["Arn"]
    device = iam.create_virtual_mfa_device(VirtualMFADeviceName=name, **common)["VirtualMFADevice"]["SerialNumber"]
    oidc = iam.create_open_id_connect_provider(
        Url="https://127.0.0.1:1/tagged", ThumbprintList=["a" * 40], Tags=TAGS)["OpenIDConnectProviderArn"]
    saml = iam.create_saml_provider(Name=name, SAMLMetadataDocument=SamlProvider().metadata(), Tags=TAGS)["SAMLProviderArn"]
    key = ec.generate_private_key(ec.SECP256R1())
    server_certificate = iam.upload_server_certificate(
        ServerCertificateName=name, CertificateBody=pem(certificate(name, key)).decode(), PrivateKey=private_pem(key).decode(),
        **common)["ServerCertificateMetadata"]["Arn"]
    account.create_user(allow("*", "*")).wait_until_allowed()
    resources = [
        ("user", user, {"UserName": name, "AccessKeyId": access_key, "Arn": user, "PolicySourceArn": user}),
        ("role", role, {"RoleName": name}),
        ("policy", managed, {"PolicyArn": managed}),
        ("instance-profile", profile, {"InstanceProfileName": name}),
        ("mfa", device, {"SerialNumber": device}),
        ("oidc-provider", oidc, {"OpenIDConnectProviderArn": oidc}),
        ("saml-provider", saml, {"SAMLProviderArn": saml}),
        ("server-certificate", server_certificate, {"ServerCertificateName": name}),
    ]
    return Fixtures(
        [Resource(kind, arn, names, tag_keys=TAG_KEYS) for kind, arn, names in resources],
        values={
            "PolicyDocument": DOCUMENT, "AssumeRolePolicyDocument": trust_policy, "PolicyArn": BOUNDARY, "VersionId": "v1",
            "PermissionsBoundary": BOUNDARY, "Url": "https://127.0.0.1:1/new", "AuthenticationCode1": "123456",
            "AuthenticationCode2": "123456"},
        overrides={"CreateOpenIDConnectProvider": {"ThumbprintList": ["a" * 40]}},
        key_members={"iam:ServiceSpecificCredentialAgeDays": {"CredentialAgeDays": 1}},
    )
