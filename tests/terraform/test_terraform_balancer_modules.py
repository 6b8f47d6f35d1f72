"""terraform-aws-modules' alb (10.5.0) and autoscaling (9.2.1) apply with production inputs, and plan no change."""

import os
import pathlib
import shutil

import boto3
import module_examples
import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from identity_provider import certificate, pem, private_pem
from terraform_providers import VERSIONS

SOURCES = pathlib.Path(__file__).parent / "balancer_modules"

# These versions of the modules need version 6 of the provider.
pytestmark = [
    *module_examples.MARKS[:2],
    pytest.mark.parametrize("provider_version", VERSIONS[1:], indirect=True),
    pytest.mark.uses("acm", "ec2", "elasticloadbalancing", "s3"),
]


def test_load_balancers_and_a_group_are_applied_planned_and_destroyed(tmp_path, monkeypatch):
    session = boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))
    elb = session.client("elbv2")
    sources = shutil.copytree(SOURCES, tmp_path / "sources")
    key = ec.generate_private_key(ec.SECP256R1())
    (sources / "certificate.pem").write_bytes(pem(certificate("shop.test", key)))
    (sources / "key.pem").write_bytes(private_pem(key))
    monkeypatch.setenv("TF_VAR_endpoint", elb.meta.endpoint_url)

    def types():
        balancers = elb.describe_load_balancers()["LoadBalancers"]
        return sorted(one["Type"] for one in balancers if one["LoadBalancerName"].startswith("modules-"))

    with module_examples.applied(session, tmp_path, sources, {}, providers=()):
        assert types() == ["application", "network"]
    assert types() == []
