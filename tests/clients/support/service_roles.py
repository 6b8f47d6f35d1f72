"""Roles that a service assumes."""

from typing import Any

from identities import allow, name, policy


def create_role(iam: Any, service: str, action: str) -> str:
    trust = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": f"{service}.amazonaws.com"}})
    created = iam.create_role(RoleName=name("role"), AssumeRolePolicyDocument=trust)["Role"]
    iam.put_role_policy(RoleName=created["RoleName"], PolicyName="own", PolicyDocument=policy(allow(action, "*")))
    return created["Arn"]
