"""Account baselines and templates attach managed policies, and create linked roles, also for services that we lack."""

import json

import pytest
from calls import outcome
from stack_templates import Stack, resource, role

pytestmark = pytest.mark.uses("cloudformation")

AWS = "arn:aws:iam::aws:policy/"
ATTACHED = """
    AWSCertificateManagerReadOnly AWSSupportAccess AmazonEC2ContainerRegistryReadOnly AmazonEKS_CNI_Policy
    AmazonRoute53FullAccess AmazonSSMDirectoryServiceAccess job-function/Billing
    service-role/AWSBackupServiceRolePolicyForBackup service-role/AmazonECSTaskExecutionRolePolicy
""".split()
LINKED = {"ecs": "ECS", "guardduty": "AmazonGuardDuty", "spot": "EC2Spot"}


def allowed(iam, policy, actions):
    document = iam.get_policy_version(PolicyArn=AWS + policy, VersionId="v1")["PolicyVersion"]["Document"]
    results = iam.simulate_custom_policy(PolicyInputList=[json.dumps(document)], ActionNames=actions)["EvaluationResults"]
    return [result["EvalActionName"] for result in results if result["EvalDecision"] == "allowed"]


def test_a_baseline_deploys(session, iam, request):
    stack = Stack(session)
    request.addfinalizer(stack.remove)
    resources = {service: resource("IAM::ServiceLinkedRole", AWSServiceName=f"{service}.amazonaws.com") for service in LINKED}
    resources["Role"] = role("ec2", ManagedPolicyArns=[AWS + policy for policy in ATTACHED])
    assert stack.create({"Resources": resources}) == "CREATE_COMPLETE", stack.reasons()
    attached = iam.list_attached_role_policies(RoleName=stack.ids()["Role"])["AttachedPolicies"]
    assert sorted(one["PolicyArn"].removeprefix(AWS) for one in attached) == sorted(ATTACHED)
    for service, suffix in LINKED.items():
        linked = iam.get_role(RoleName=f"AWSServiceRoleFor{suffix}")["Role"]
        assert linked["Path"] == f"/aws-service-role/{service}.amazonaws.com/"
        [policy] = iam.list_attached_role_policies(RoleName=linked["RoleName"])["AttachedPolicies"]
        assert outcome(iam.get_policy, PolicyArn=policy["PolicyArn"]) == "OK"
    assert outcome(iam.create_service_linked_role, AWSServiceName="ecs.amazonaws.com", CustomSuffix="x") == "InvalidInput"


@pytest.mark.parametrize(("policy", "action", "other"), [
    ("AmazonRoute53ReadOnlyAccess", "route53:ListResourceRecordSets", "route53:ChangeResourceRecordSets"),
    ("AWSCertificateManagerReadOnly", "acm:DescribeCertificate", "acm:ExportCertificate"),
    ("AmazonVPCFullAccess", "ec2:CreateVpcPeeringConnection", "ec2:RunInstances"),
    ("AmazonVPCReadOnlyAccess", "ec2:DescribeVpcEndpoints", "ec2:CreateVpc"),
    ("ReadOnlyAccess", "route53:GetHostedZone", "route53:CreateHostedZone"),
    ("SecurityAudit", "route53:ListHostedZones", "acm:RequestCertificate"),
    ("service-role/AmazonECSTaskExecutionRolePolicy", "logs:PutLogEvents", "s3:GetObject"),
])
def test_a_policy_allows_only_what_its_name_says(iam, policy, action, other):
    assert allowed(iam, policy, [action, other]) == [action]
