"""Members of IAM and STS requests that protect access, and that the region lacks, are refused."""

import pytest
from calls import outcome
from identities import name
from saml_provider import SamlProvider
from test_federation import Known


@pytest.mark.parametrize("member", [{"AssertionEncryptionMode": "Required"}, {"AddPrivateKey": "x" * 64}])
def test_encrypted_saml_assertions_are_refused(iam, member):
    metadata = {"SAMLMetadataDocument": SamlProvider().metadata()}
    assert outcome(iam.create_saml_provider, Name=name("saml"), **metadata, **member) == "InvalidInput"
    provider = {"SAMLProviderArn": iam.create_saml_provider(Name=name("saml"), **metadata)["SAMLProviderArn"]}
    assert outcome(iam.update_saml_provider, **provider, **metadata, **member) == "InvalidInput"
    assert outcome(iam.update_saml_provider, **provider, **metadata, RemovePrivateKey="x" * 22) == "InvalidInput"
    assert outcome(iam.update_saml_provider, **provider, **metadata) == "OK"
    iam.delete_saml_provider(**provider)


def test_an_oauth_provider_id_is_refused(iam, nobody):
    federation = Known(iam)
    request = federation.ask(federation.provider.token(), ProviderId="oauth.example")
    with pytest.raises(nobody.exceptions.InvalidIdentityTokenException, match="provider id is not supported"):
        nobody.assume_role_with_web_identity(**request)
    federation.close()
