"""An AWS account of a region, with its clients and its environment."""

from __future__ import annotations

import contextlib
import functools
import os
import re
import urllib.parse
from collections.abc import Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

from breakwater import stacks
from breakwater.client import AccessKey
from breakwater.faults import Faults
from breakwater.names import wrap
from breakwater.rehearsal import Rehearsal

if TYPE_CHECKING:
    import boto3

    from breakwater.region import Region

# These would select another identity or endpoint. Others, such as the retry settings, belong to the software under test.
CONFLICTING_VARIABLES = re.compile(
    "AWS_((DEFAULT_)?PROFILE|(SESSION|SECURITY)_TOKEN|CREDENTIAL_.*|ACCOUNT_ID|ROLE_.*|WEB_IDENTITY_.*|CONTAINER_.*|BEARER_.*"
    "|ENDPOINT_URL.*|IGNORE_CONFIGURED_ENDPOINT_URLS|USE_(FIPS|DUALSTACK)_ENDPOINT|CA_BUNDLE|(ACCESS|SECRET)_KEY"
    "|(DYNAMODB|IAM|S3|STS)_ENDPOINT)|BREAKWATER_(NAME|ROOT)"
)


class Account:
    def __init__(self, region: Region, account_id: str, key: AccessKey) -> None:
        self.region = region
        self.id = account_id
        self.key = key
        self.faults = Faults(lambda: self)

    def __repr__(self) -> str:
        return f"Account({self.id!r})"

    @functools.cached_property
    def session(self) -> boto3.Session:
        """Its clients call the region, whatever the environment and ~/.aws say."""
        import boto3
        import botocore.session

        endpoints, ca_file = self._endpoints(), self.region.client.ca_file

        class Session(botocore.session.Session):
            def create_client(self, service_name: str, *arguments: Any, **options: Any) -> Any:
                options["endpoint_url"] = options.get("endpoint_url") or endpoints.get(service_name, endpoints[""])
                if options.get("verify") is None:
                    options["verify"] = ca_file
                return super().create_client(service_name, *arguments, **options)

        defaults = {"profile": None, "config_file": os.devnull, "credentials_file": os.devnull}
        core = Session({name: (None, None, default, None) for name, default in defaults.items()})
        return boto3.Session(self.key.id, self.key.secret, self.key.session_token, self.region.client.region, core)

    def client(self, service: str, **options: Any) -> Any:
        return self.session.client(service, **options)

    def resource(self, service: str, **options: Any) -> Any:
        return self.session.resource(service, **options)

    def retrying_client(self, service: str) -> Any:
        """A client that outlasts a failover, and soon gives up a connection to a frozen node."""
        from botocore.config import Config

        return self.client(service, config=Config(read_timeout=15, retries={"mode": "standard", "max_attempts": 7}))

    def _endpoints(self) -> dict[str, str]:
        """By service. The empty name stands for all others."""
        # Clients put the account's id before S3 Control's host, so that must be a name.
        s3_control = self.region.endpoint.replace("://127.0.0.1:", "://localhost:")
        return {"": self.region.endpoint, "dynamodb": self.region.dynamodb_endpoint, "s3control": s3_control}

    def environment(self) -> dict[str, str]:
        """This process's environment, changed so that AWS's SDKs and tools use the account. It contains the secret key."""
        client, folder, endpoints = self.region.client, self.region.folder, self._endpoints()
        no_proxy = os.environ.get("no_proxy") or os.environ.get("NO_PROXY")
        if no_proxy != "*":
            no_proxy = ",".join(filter(None, [no_proxy, urllib.parse.urlsplit(client.endpoint).hostname, "localhost"]))
        variables = {
            "AWS_ACCESS_KEY_ID": self.key.id,
            "AWS_SECRET_ACCESS_KEY": self.key.secret,
            "AWS_SESSION_TOKEN": self.key.session_token,
            "AWS_REGION": client.region,
            "AWS_DEFAULT_REGION": client.region,
            "AWS_ENDPOINT_URL": endpoints[""],
            "AWS_ENDPOINT_URL_DYNAMODB": endpoints["dynamodb"],
            "AWS_ENDPOINT_URL_S3_CONTROL": endpoints["s3control"],
            "AWS_CA_BUNDLE": client.ca_file,
            "AWS_DISABLE_HOST_PREFIX_INJECTION": "true",
            # A program that names a profile, or asks a metadata service, must find no real credentials.
            "AWS_CONFIG_FILE": os.devnull,
            "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
            "AWS_EC2_METADATA_DISABLED": "true",
            "no_proxy": no_proxy,
            "NO_PROXY": no_proxy,
            "BREAKWATER_ROOT": str(folder.parent) if folder else None,
            "BREAKWATER_NAME": folder.name if folder else None,
        }
        inherited = {name: value for name, value in os.environ.items() if not CONFLICTING_VARIABLES.fullmatch(name)}
        return inherited | {name: value for name, value in variables.items() if value}

    @contextlib.contextmanager
    def activate(self) -> Iterator[Account]:
        """Makes `boto3.client()` and subprocesses use the account. Afterwards it ends the faults of `self.faults`."""
        # With --showlocals, pytest would print the keys in these variables.
        __tracebackhide__ = True
        import boto3

        previous, desired = dict(os.environ), self.environment()
        changed = [name for name in {*previous, *desired} if previous.get(name) != desired.get(name)]
        previous_session = boto3.DEFAULT_SESSION
        _set_variables(changed, desired)
        # boto3 creates another from the environment.
        boto3.DEFAULT_SESSION = None
        self.region.active_accounts.append(self)
        try:
            yield self
        finally:
            self.region.active_accounts.remove(self)
            _set_variables(changed, previous)
            boto3.DEFAULT_SESSION = previous_session
            self.faults.end_all()

    def deploy(
        self,
        template: str | os.PathLike[str] | Mapping[str, Any],
        parameters: Mapping[str, object] | None = None,
        *,
        name: str | None = None,
        timeout: float = 900,
    ) -> dict[str, str]:
        """Creates a CloudFormation stack from a template's file or dictionary, and returns its outputs."""
        __tracebackhide__ = True
        return stacks.deploy(self, template, parameters or {}, name, timeout)

    def primary_zone(self, database: str) -> str:
        """The availability zone in which an RDS instance's primary runs now."""
        response = self.retrying_client("rds").describe_db_instances(DBInstanceIdentifier=database)
        return response["DBInstances"][0]["AvailabilityZone"]

    def rehearsal(self, *behaviours: str, scale: float | None = None, seed: int | None = None) -> Rehearsal:
        """Makes the account fail as AWS does, with the default behaviours or the named ones, until the `with` block ends."""
        __tracebackhide__ = True
        return Rehearsal(self.region.client, self.id, behaviours, scale, seed)

    def with_names(self, command: Sequence[str | os.PathLike[str]]) -> list[str]:
        """The arguments that run a command which resolves the DNS names of rehearsal mode, and calls services by name."""
        return wrap(self, command)

    def reset(self) -> None:
        """Deletes all the account's resources."""
        self.region.client.reset_account(self.id)


def _set_variables(names: list[str], values: Mapping[str, str]) -> None:
    for name in names:
        if name in values:
            os.environ[name] = values[name]
        else:
            os.environ.pop(name, None)
