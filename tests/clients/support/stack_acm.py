"""A certificate that validates itself in a hosted zone, with properties that equal defaults."""

from stack_networks import ref
from stack_templates import Json, resource

DOMAIN = {"Fn::Sub": "${AWS::AccountId}.certificates.example"}

ACM_RESOURCES: dict[str, tuple[Json, Json]] = {
    # As at AWS, the validation record outlives the certificate, and a zone with a record can't be deleted.
    "ValidationZone": (resource("Route53::HostedZone", Name=DOMAIN) | {"DeletionPolicy": "Retain"}, {}),
    "AcmCertificate": (
        resource(
            "CertificateManager::Certificate",
            DomainName=DOMAIN,
            ValidationMethod="DNS",
            DomainValidationOptions=[{"DomainName": DOMAIN, "HostedZoneId": ref("ValidationZone")}],
        ),
        {"KeyAlgorithm": "RSA_2048", "CertificateTransparencyLoggingPreference": "ENABLED", "CertificateExport": "DISABLED"},
    ),
}

ACM_DESCRIPTION_CALLS: dict[str, str] = {}
