from derived.account import Account
from derived.fixtures import TAGS, Fixtures, Resource

DOMAIN = "tagged.example"


def create(account: Account) -> Fixtures:
    arn = account.client("acm").request_certificate(DomainName=DOMAIN, ValidationMethod="DNS", Tags=TAGS)["CertificateArn"]
    return Fixtures(
        [Resource("certificate", arn, {"CertificateArn": arn})],
        values={"DomainName": DOMAIN},
        key_members={
            "acm:CertificateTransparencyLogging": {"Options": {"CertificateTransparencyLoggingPreference": "DISABLED"}},
            "acm:DomainNames": {"DomainName": DOMAIN},
            "acm:KeyAlgorithm": {"KeyAlgorithm": "EC_prime256v1"},
            "acm:ValidationMethod": {"ValidationMethod": "DNS"},
        },
    )
