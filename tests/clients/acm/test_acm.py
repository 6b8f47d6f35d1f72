"""Certificates: requested and validated by DNS, imported, served by listeners, and in stacks."""

import base64
import json
import socket
import ssl
import types

import botocore.session
import config_schemas
import pytest
from balancer_lab import Network
from calls import outcome
from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from derived.account import Account
from ec2_lab import poll
from identities import name
from identity_provider import certificate, pem, private_pem
from root_users import events
from stack_acm import ACM_RESOURCES
from stack_drift import assert_in_sync
from stack_templates import Stack, resource

pytestmark = pytest.mark.uses("cloudformation", "config", "ec2", "elasticloadbalancing", "route53", "s3")

ALL_KEYS = {"keyTypes": ["RSA_2048", "EC_prime256v1", "EC_secp384r1"]}
LOGGING = "CertificateTransparencyLoggingPreference"
PORT = 7443


@pytest.fixture(scope="module")
def own(sts):
    account = Account(sts.meta.endpoint_url)
    yield account
    account.delete()


@pytest.fixture(scope="module")
def acm(own):
    return own.client("acm")


class Zone:
    def __init__(self, account, **members):
        self.route53, self.name = account.client("route53"), members.pop("Name", name("shop") + ".example")
        self.id = self.route53.create_hosted_zone(Name=self.name, CallerReference=name("zone"), **members)["HostedZone"]["Id"]

    def add(self, record):
        values = {"Name": record["Name"], "Type": record["Type"], "TTL": 60, "ResourceRecords": [{"Value": record["Value"]}]}
        changes = [{"Action": "UPSERT", "ResourceRecordSet": values}]
        self.route53.change_resource_record_sets(HostedZoneId=self.id, ChangeBatch={"Changes": changes})


def describe(acm, arn):
    return acm.describe_certificate(CertificateArn=arn)["Certificate"]


def request(acm, domain, **members):
    return acm.request_certificate(DomainName=domain, **{"ValidationMethod": "DNS", **members})["CertificateArn"]


def records(acm, arn):
    return [validation["ResourceRecord"] for validation in describe(acm, arn)["DomainValidationOptions"]]


def wait_until_issued(acm, arn):
    poll("the certificate", lambda: describe(acm, arn)["Status"] == "ISSUED")


def importable(host, key=None):
    """The members of ImportCertificate for a certificate with a chain."""
    issuer_key, key = ec.generate_private_key(ec.SECP256R1()), key or ec.generate_private_key(ec.SECP256R1())
    body, chain = certificate(host, key, "issuer", issuer_key), certificate("issuer", issuer_key)
    return {"Certificate": pem(body), "CertificateChain": pem(chain), "PrivateKey": private_pem(key)}


@pytest.mark.smoke("acm")
def test_a_certificate_is_issued_once_a_public_zone_has_the_records_of_all_names(own, acm):
    zone = Zone(own)
    vpc = {"VPCRegion": "us-east-1", "VPCId": own.client("ec2").describe_vpcs()["Vpcs"][0]["VpcId"]}
    names = [zone.name, f"*.{zone.name}", f"a.b.{zone.name}", f"c.d.{zone.name}"]
    members = {"SubjectAlternativeNames": names[1:], "IdempotencyToken": "once"}
    arn = request(acm, zone.name, **members)
    assert request(acm, zone.name, **members) == arn
    apex, wildcard, private, wrong = records(acm, arn)
    assert apex == wildcard and apex["Name"].endswith(f".{zone.name}.") and apex["Value"].endswith(".acm-validations.aws.")

    Zone(own, Name=zone.name, VPC=vpc).add(private)
    zone.add(wrong | {"Value": apex["Value"]})
    zone.add(apex)
    statuses = lambda: [validation["ValidationStatus"] for validation in describe(acm, arn)["DomainValidationOptions"]]
    poll("the first validation", lambda: statuses()[0] == "SUCCESS")
    assert statuses() == ["SUCCESS", "SUCCESS", "PENDING_VALIDATION", "PENDING_VALIDATION"]
    assert outcome(acm.get_certificate, CertificateArn=arn) == "RequestInProgressException"
    zone.add(private)
    zone.add(wrong)
    wait_until_issued(acm, arn)

    texts, description = acm.get_certificate(CertificateArn=arn), describe(acm, arn)
    issued, chain = (x509.load_pem_x509_certificate(texts[member].encode()) for member in ("Certificate", "CertificateChain"))
    issued.verify_directly_issued_by(chain)
    assert list(issued.extensions.get_extension_for_class(x509.SubjectAlternativeName).value) == list(map(x509.DNSName, names))
    assert list(issued.extensions.get_extension_for_class(x509.ExtendedKeyUsage).value) == [x509.OID_SERVER_AUTH]
    assert (issued.public_key().key_size, description["KeyAlgorithm"]) == (2048, "RSA-2048")
    assert int(description["Serial"].replace(":", ""), 16) == issued.serial_number
    assert (description["NotAfter"], description["Type"]) == (issued.not_valid_after_utc, "AMAZON_ISSUED")

    acm.update_certificate_options(CertificateArn=arn, Options={LOGGING: "DISABLED"})
    assert describe(acm, arn)["Options"][LOGGING] == "DISABLED"
    assert outcome(acm.import_certificate, CertificateArn=arn, **importable("a.example")) == "ValidationException"
    acm.delete_certificate(CertificateArn=arn)
    assert outcome(acm.describe_certificate, CertificateArn=arn) == "ResourceNotFoundException"


def test_invalid_requests_are_refused_and_the_regions_own_names_fail(acm):
    for members, code in [
        ({"DomainName": "control-node-a1"}, "ValidationException"),
        ({"DomainName": "a.*.example"}, "ValidationException"),
        ({"SubjectAlternativeNames": ["-a.example"]}, "ValidationException"),
        ({"DomainName": "a" * 60 + ".example"}, "InvalidDomainValidationOptionsException"),
        ({"DomainValidationOptions": [{"DomainName": "a.example", "ValidationDomain": "b.example"}]},
         "InvalidDomainValidationOptionsException"),
        ({"ValidationMethod": "EMAIL"}, "ValidationException"),
        ({"KeyAlgorithm": "RSA_1024"}, "ValidationException"),
        ({"Options": {"Export": "ENABLED"}}, "ValidationException"),
        ({"CertificateAuthorityArn": "arn:aws:acm-pca:us-east-1:111122223333:certificate-authority/a"}, "ValidationException"),
    ]:  # fmt: skip
        assert outcome(acm.request_certificate, **{"DomainName": "a.example", "ValidationMethod": "DNS", **members}) == code
    for own_name in ("sts.amazonaws.com", "*.rds.us-east-1.breakwater.internal", "a.localhost", "127.0.0.10"):
        failed = describe(acm, request(acm, "a.example", SubjectAlternativeNames=[own_name]))
        assert (failed["Status"], failed["FailureReason"]) == ("FAILED", "DOMAIN_NOT_ALLOWED"), own_name


def test_an_import_is_checked_and_its_key_is_never_returned(own, acm, session):
    key = rsa.generate_private_key(65537, 2048)
    pkcs1 = key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL,
                              serialization.NoEncryption())  # fmt: skip
    first, other = importable("first.example", key) | {"PrivateKey": pkcs1}, importable("other.example")
    for wrong in [
        {"PrivateKey": other["PrivateKey"]},
        {"PrivateKey": b"no key"},
        {"CertificateChain": other["CertificateChain"]},
        {"CertificateChain": b"no chain"},
        {"Certificate": first["Certificate"] + first["CertificateChain"]},
        {"Certificate": first["Certificate"][:300]},
    ]:
        assert outcome(acm.import_certificate, **first | wrong) == "ValidationException", list(wrong)
    tags = [{"Key": "a", "Value": "1"}, {"Key": "b", "Value": "2"}, {"Key": "c", "Value": "3"}]
    arn = acm.import_certificate(**first, Tags=tags)["CertificateArn"]
    texts, description = acm.get_certificate(CertificateArn=arn), describe(acm, arn)
    assert all(texts[member].encode() == first[member] for member in ("Certificate", "CertificateChain"))
    expected = {"Type": "IMPORTED", "Status": "ISSUED", "Subject": "CN=first.example", "Issuer": "issuer", "InUseBy": []}
    assert description.items() >= expected.items()
    event = json.dumps(poll("the event", lambda: [one for one in events(own, "ImportCertificate") if arn in json.dumps(one)]))
    assert base64.b64encode(pkcs1).decode()[60:120] not in event and pkcs1.decode().splitlines()[2] not in event
    assert outcome(session.client("acm").describe_certificate, CertificateArn=arn) == "ResourceNotFoundException"

    second = importable("second.example", key)
    assert outcome(acm.import_certificate, CertificateArn=arn, **other) == "ValidationException"
    assert outcome(acm.import_certificate, CertificateArn=arn, **second, Tags=tags) == "ValidationException"
    assert acm.import_certificate(CertificateArn=arn, **second)["CertificateArn"] == arn
    assert describe(acm, arn)["DomainName"] == "second.example"
    acm.remove_tags_from_certificate(CertificateArn=arn, Tags=[{"Key": "a"}, {"Key": "b", "Value": "other"}, tags[2]])
    assert acm.list_tags_for_certificate(CertificateArn=arn)["Tags"] == [tags[1]]


def test_lists_are_filtered_sorted_and_paged(acm):
    def listed(**members):
        pages = acm.get_paginator("list_certificates").paginate(**members, PaginationConfig={"PageSize": 2})
        return [arn for arn in pages.search("CertificateSummaryList[].CertificateArn") if arn in arns]

    arns = [request(acm, "list.example"), request(acm, "list.example", KeyAlgorithm="EC_secp384r1")]
    arns.append(acm.import_certificate(**importable("list.example"))["CertificateArn"])
    assert listed() == arns[:1]
    assert listed(Includes=ALL_KEYS, SortBy="CREATED_AT", SortOrder="DESCENDING") == arns[::-1]
    assert listed(Includes=ALL_KEYS, CertificateStatuses=["ISSUED"]) == arns[2:]
    assert listed(Includes=ALL_KEYS | {"extendedKeyUsage": ["CODE_SIGNING"]}) == []
    assert outcome(acm.list_certificates, NextToken="!") == "InvalidArgsException"


def served(address, host, context):
    """Returns the certificate that the listener serves for the host, or None if the handshake fails."""
    try:
        with socket.create_connection((address, PORT), 30) as plain, context.wrap_socket(plain, server_hostname=host) as tls:
            return ssl.DER_cert_to_PEM_cert(tls.getpeercert(binary_form=True))
    except OSError:
        return None


def test_a_listener_serves_its_certificates_and_prevents_their_deletion(own, acm):
    zone, net = Zone(own), Network(own)
    requested = request(acm, f"*.{zone.name}")
    group = net.ec2.create_security_group(GroupName="tls", Description="tls")["GroupId"]
    net.ec2.authorize_security_group_ingress(GroupId=group, IpProtocol="tcp", FromPort=PORT, ToPort=PORT, CidrIp="0.0.0.0/0")
    balancer = net.balancer(SecurityGroups=[group])
    https = {"balancer": balancer, "Protocol": "HTTPS", "Port": PORT, "Certificates": [{"CertificateArn": requested}]}
    assert outcome(net.listener, **https) == "UnsupportedCertificate"
    zone.add(records(acm, requested)[0])
    wait_until_issued(acm, requested)
    listener, address = net.listener(**https), net.describe(balancer)["DNSName"]

    region_ca = botocore.session.Session(profile=own.profile).get_scoped_config()["ca_bundle"]
    verifying = ssl.create_default_context(cafile=region_ca)
    body = poll("the handshake", lambda: served(address, f"www.{zone.name}", verifying))
    assert body == acm.get_certificate(CertificateArn=requested)["Certificate"]

    trusting = ssl.create_default_context()
    trusting.check_hostname, trusting.verify_mode = False, ssl.CERT_NONE
    first, second = importable("imported.example"), importable("imported.example")
    imported = acm.import_certificate(**first)["CertificateArn"]
    net.elb.add_listener_certificates(ListenerArn=listener, Certificates=[{"CertificateArn": imported}])
    poll("the imported certificate", lambda: served(address, "imported.example", trusting) == first["Certificate"].decode())
    acm.import_certificate(CertificateArn=imported, **second)
    poll("the reimported certificate", lambda: served(address, "imported.example", trusting) == second["Certificate"].decode())

    for arn, eligibility in (requested, "ELIGIBLE"), (imported, "INELIGIBLE"):
        assert describe(acm, arn).items() >= {"InUseBy": [balancer], "RenewalEligibility": eligibility}.items()
        assert outcome(acm.delete_certificate, CertificateArn=arn) == "ResourceInUseException"
    net.elb.delete_load_balancer(LoadBalancerArn=balancer)
    for arn in requested, imported:
        acm.delete_certificate(CertificateArn=arn)


def test_a_stack_validates_its_certificate_in_the_zone_that_it_names(own, acm):
    def template(**more):
        resources = {logical: one for logical, (one, _) in ACM_RESOURCES.items()}
        properties = resources["AcmCertificate"]["Properties"] | more
        return {"Resources": resources | {"AcmCertificate": resource("CertificateManager::Certificate", **properties)}}

    clients = types.SimpleNamespace(client=lambda service, **_: own.client(service))
    stack = Stack(clients)
    assert stack.create(template(Tags=[{"Key": "a", "Value": "1"}])) == "CREATE_COMPLETE", stack.reasons()
    arn = stack.ids()["AcmCertificate"]
    assert describe(acm, arn)["Status"] == "ISSUED"
    changes = ACM_RESOURCES["AcmCertificate"][1] | {LOGGING: "DISABLED"}
    assert stack.update(template(**changes)) == "UPDATE_COMPLETE", stack.reasons()
    assert describe(acm, arn)["Options"][LOGGING] == "DISABLED"
    tags = acm.list_tags_for_certificate(CertificateArn=arn)["Tags"]
    assert {tag["Key"]: tag["Value"] for tag in tags} == stack.system_tags("AcmCertificate")
    assert_in_sync(stack)
    assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
    assert outcome(acm.describe_certificate, CertificateArn=arn) == "ResourceNotFoundException"

    reserved = Stack(clients)
    assert reserved.create(template(SubjectAlternativeNames=["s3.amazonaws.com"])) == "ROLLBACK_COMPLETE"
    assert "DOMAIN_NOT_ALLOWED" in reserved.reasons()


@pytest.mark.long
def test_config_records_certificates_with_awss_schema(own, acm):
    config, role = own.client("config"), own.create_service_role("config")
    policy = "arn:aws:iam::aws:policy/service-role/AWS_ConfigRole"
    own.client("iam").attach_role_policy(RoleName=role.rpartition("/")[2], PolicyArn=policy)
    acm.import_certificate(**importable("recorded.example"))
    group = {"allSupported": False, "resourceTypes": ["AWS::ACM::Certificate"]}
    config.put_configuration_recorder(ConfigurationRecorder={"name": "default", "roleARN": role, "recordingGroup": group})
    bucket, s3 = name("config"), own.client("s3")
    s3.create_bucket(Bucket=bucket)
    delivery = {"Effect": "Allow", "Principal": {"Service": "config.amazonaws.com"}, "Action": "s3:*"}
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": [delivery | {"Resource": f"arn:aws:s3:::{bucket}/*"}]}))
    config.put_delivery_channel(DeliveryChannel={"name": "default", "s3BucketName": bucket})
    config.start_configuration_recorder(ConfigurationRecorderName="default")
    poll("the item", lambda: config_schemas.select(config, "SELECT resourceId WHERE resourceName = 'recorded.example'"))
    assert config_schemas.problems(config, {"AWS::ACM::Certificate"}) == []
