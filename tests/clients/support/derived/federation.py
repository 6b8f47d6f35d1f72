"""Identity providers for the unsigned operations of STS, whose requests set every condition key that they can."""

from typing import Any

from identities import name
from identity_provider import Provider, thumbprint
from saml_provider import SamlProvider, packed

from derived.account import Account
from derived.callers import Condition
from derived.fixtures import TAG_KEY, TAGS, Members


class Federation:
    def __init__(self, account: Account) -> None:
        self._account, self._oidc, self._saml = account, Provider(), SamlProvider()
        iam: Any = account.client("iam")
        self._oidc_arn = iam.create_open_id_connect_provider(
            Url=self._oidc.issuer, ClientIDList=["app"], ThumbprintList=[thumbprint(self._oidc.authority)],
        )["OpenIDConnectProviderArn"]
        self._saml_arn = iam.create_saml_provider(
            Name=name("saml"), SAMLMetadataDocument=self._saml.metadata())["SAMLProviderArn"]

    def key(self, claimed: str) -> str:
        return claimed.replace("${OIDCProvider}", self._oidc.url)

    def create_role(self, denied_if: Condition) -> str:
        """Creates a tagged role that trusts both providers, unless the condition holds."""
        principal = {"Federated": [self._oidc_arn, self._saml_arn]}
        assume = ["sts:AssumeRoleWithSAML", "sts:AssumeRoleWithWebIdentity"]
        return self._account.create_role(
            {"Effect": "Allow", "Principal": principal, "Action": [*assume, "sts:TagSession", "sts:SetSourceIdentity"]},
            {"Effect": "Deny", "Principal": principal, "Action": assume, "Condition": denied_if}, Tags=TAGS)

    def request(self, operation: str, role: str) -> Members:
        if operation == "AssumeRoleWithSAML":
            attributes = {f"PrincipalTag:{TAG_KEY}": "test", "TransitiveTagKeys": TAG_KEY, "SourceIdentity": "ann"}
            assertion = self._saml.signed(self._saml.response(role, self._saml_arn, attributes=attributes))
            return {"RoleArn": role, "PrincipalArn": self._saml_arn, "SAMLAssertion": packed(assertion)}
        claims = {
            "amr": ["authenticated"], "azp": "app", "https://aws.amazon.com/source_identity": "ann",
            "https://aws.amazon.com/tags": {"principal_tags": {TAG_KEY: ["test"]}, "transitive_tag_keys": [TAG_KEY]}}
        return {"RoleArn": role, "RoleSessionName": "test", "WebIdentityToken": self._oidc.token(**claims)}

    def close(self) -> None:
        self._oidc.close()
