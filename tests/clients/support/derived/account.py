"""A temporary account in the shared region, and its users. Deleting the account deletes every fixture."""

import re
import subprocess
from dataclasses import dataclass
from typing import Any
from urllib.parse import urlsplit

import botocore.session
from botocore.auth import AUTH_TYPE_MAPS, S3SigV4QueryAuth
from botocore.config import Config
from identities import ONCE, name, policy, settles
from own_region import BREAKWATER, DYNAMODB, FRONT
from sessions import new_session

Statement = dict[str, Any]


def _breakwater(*words: str) -> str:
    result = subprocess.run([BREAKWATER, *words], capture_output=True, text=True, timeout=180)
    assert result.returncode == 0, result.stderr
    return result.stdout.strip()


@dataclass(frozen=True)
class Transport:
    """How a request is sent. The default is plain HTTP to the control nodes, signed in a header."""

    is_https: bool = False
    is_presigned: bool = False
    to_data_nodes: bool = False


PLAIN = Transport()


class _PresignedAuth(S3SigV4QueryAuth):
    """Signs in the query, as a presigned URL is, and keeps the body. The base class would move the body to the query."""

    def add_auth(self, request: Any) -> None:
        body, request.data = request.data, b""
        super().add_auth(request)
        request.data = body


AUTH_TYPE_MAPS["presigned-with-body"] = _PresignedAuth


def _remove_account_from_host(request: Any, **_: Any) -> None:
    """Not every system resolves the host names of S3 Control."""
    request.url = re.sub(r"//(\d{12}\.)+", "//", request.url, count=1)


class User:
    def __init__(self, user_name: str, key_id: str, secret: str, endpoint: str, ca_bundle: str) -> None:
        self.name, self._endpoint, self._ca_bundle = user_name, endpoint, ca_bundle
        self._session = new_session(key_id, secret)
        self._clients: dict[tuple[str, Transport], Any] = {}

    def _new_client(self, service: str, transport: Transport = PLAIN) -> Any:
        url = urlsplit(self._endpoint)
        port = (url.port or 0) + (DYNAMODB - FRONT if transport.to_data_nodes else 0)
        client = self._session.client(
            service, endpoint_url=f"{'https' if transport.is_https else 'http'}://{url.hostname}:{port}",
            verify=self._ca_bundle,
            config=ONCE.merge(Config(signature_version="presigned-with-body")) if transport.is_presigned else ONCE)
        client.meta.events.register("before-sign.s3-control", _remove_account_from_host)
        return client

    def client(self, service: str, transport: Transport = PLAIN) -> Any:
        if (service, transport) not in self._clients:
            self._clients[service, transport] = self._new_client(service, transport)
        return self._clients[service, transport]

    def wait_until_allowed(self) -> None:
        """Nodes apply IAM's changes in order, so they then have all earlier changes too. New connections reach each node."""
        settles(lambda: self._new_client("iam").list_account_aliases(), "OK")

    def close(self) -> None:
        while self._clients:
            self._clients.popitem()[1].close()


class Account:
    def __init__(self, endpoint: str) -> None:
        self.profile = _breakwater("account", "create", "--temporary")
        profile = botocore.session.Session(profile=self.profile)
        credentials = profile.get_credentials()
        self._endpoint, self._ca_bundle = endpoint, profile.get_scoped_config()["ca_bundle"]
        self.administrator = User("administrator", credentials.access_key, credentials.secret_key, endpoint, self._ca_bundle)
        self.administrator.wait_until_allowed()
        self.id: str = self.client("sts").get_caller_identity()["Account"]
        self.root = f"arn:aws:iam::{self.id}:root"

    def client(self, service: str) -> Any:
        return self.administrator.client(service)

    def arn(self, service: str, resource: str) -> str:
        return f"arn:aws:{service}:us-east-1:{self.id}:{resource}"

    def create_user(self, *statements: Statement, **members: Any) -> User:
        iam, user = self.client("iam"), name("caller")
        iam.create_user(UserName=user, **members)
        iam.put_user_policy(UserName=user, PolicyName="test", PolicyDocument=policy(*statements))
        key = iam.create_access_key(UserName=user)["AccessKey"]
        return User(user, key["AccessKeyId"], key["SecretAccessKey"], self._endpoint, self._ca_bundle)

    def create_role(self, *trust: Statement, **members: Any) -> str:
        """Returns the role's ARN."""
        role = self.client("iam").create_role(RoleName=name("role"), AssumeRolePolicyDocument=policy(*trust), **members)
        return role["Role"]["Arn"]

    def create_service_role(self, service: str) -> str:
        return self.create_role(
            {"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": f"{service}.amazonaws.com"}})

    def delete(self) -> None:
        _breakwater("account", "delete", self.profile)
