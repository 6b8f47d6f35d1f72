"""A Testcontainers module: a region in a container. The guide is docs/guides/container.md."""

import http.client
import os
import pathlib
import secrets
import time
from collections.abc import Iterator, Sequence
from typing import Any

from testcontainers.core.container import DockerContainer

from breakwater.account import Account
from breakwater.client import AccessKey, BreakwaterError, Client
from breakwater.region import Region

API_PORT = 4566
DYNAMODB_PORT = 8000
FIRST_DATABASE_PORT = 15432
FIRST_CACHE_PORT = 16379
PORTS_PER_CACHE = 8

HOOKS_FOLDER = "/etc/breakwater/init"
READY_PATH = "/_breakwater/ready"
POLL_INTERVAL_S = 0.1
LOG_LINES = 50


class BreakwaterContainer(DockerContainer):
    """`start` returns once the region is ready and its init hooks have run.

    `init` is a folder of hooks, or a single one. `options` are those of `breakwater up`. `databases` and `caches` are the
    numbers of each whose ports are published. The default `key` is random, because Docker publishes ports on all addresses.
    """

    def __init__(
        self,
        image: str = "breakwater-region",
        *,
        init: str | os.PathLike[str] | None = None,
        region_name: str = "us-east-1",
        key: AccessKey | None = None,
        options: Sequence[str] = (),
        databases: int = 0,
        caches: int = 0,
        startup_timeout: float = 600,
        **kwargs: Any,
    ) -> None:
        if isinstance(options, str):
            raise TypeError("options must be a list of arguments, not a string")
        super().__init__(image, **kwargs)
        self.startup_timeout = startup_timeout
        self._region: Region | None = None
        key = key or AccessKey(f"AKIA{secrets.token_hex(8).upper()}", secrets.token_hex(20))
        defaults = {"AWS_ACCESS_KEY_ID": key.id, "AWS_SECRET_ACCESS_KEY": key.secret, "AWS_DEFAULT_REGION": region_name}
        self.env: dict[str, str] = defaults | self.env
        self.with_exposed_ports(API_PORT, DYNAMODB_PORT)
        self.with_exposed_ports(*range(FIRST_DATABASE_PORT, FIRST_DATABASE_PORT + databases))
        self.with_exposed_ports(*range(FIRST_CACHE_PORT, FIRST_CACHE_PORT + caches * PORTS_PER_CACHE))
        if options:
            self.with_command(list(options))
        if init is not None:
            self.with_init_hooks(init)

    def with_init_hooks(self, path: str | os.PathLike[str]) -> "BreakwaterContainer":
        """Adds a file, or a folder's contents, to the container's hooks. A copy works with a remote Docker too."""
        source = pathlib.Path(path)
        if not source.exists():
            raise BreakwaterError(f"The init hooks {source.absolute()} don't exist.")
        for file in _files(source):
            name = file.relative_to(source).as_posix() if source.is_dir() else file.name
            # The container's user must be able to read it, regardless of its owner here.
            mode = 0o755 if file.stat().st_mode & 0o111 else 0o644
            self.with_copy_into_container(file, f"{HOOKS_FOLDER}/{name}", mode)
        return self

    def start(self) -> "BreakwaterContainer":
        self._region = None
        super().start()
        try:
            self._wait_until_ready()
        except BaseException:
            self.stop()
            raise
        return self

    def stop(self, force: bool = True, delete_volume: bool = True) -> None:
        super().stop(force, delete_volume)
        # A `with` block stops the container again after a failed start.
        self._container = None

    def _wait_until_ready(self) -> None:
        container = self.get_wrapped_container()
        deadline = time.monotonic() + self.startup_timeout
        while not self._is_ready():
            container.reload()
            if container.status in ("exited", "dead"):
                failure = f"The container exited with status {container.attrs['State']['ExitCode']}"
            elif time.monotonic() > deadline:
                failure = f"The region wasn't ready within {self.startup_timeout:g} s"
            else:
                time.sleep(POLL_INTERVAL_S)
                continue
            raise BreakwaterError(f"{failure}. Its log ends with:\n{container.logs(tail=LOG_LINES).decode(errors='replace')}")

    def _is_ready(self) -> bool:
        try:
            connection = http.client.HTTPConnection(*self.address(API_PORT), timeout=5)
        except (OSError, RuntimeError):
            # A container that has exited has no ports.
            return False
        try:
            connection.request("GET", READY_PATH)
            return connection.getresponse().status == 200
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()

    def address(self, port: int) -> tuple[str, int]:
        """Returns the host and port at which this machine reaches a port of the region, such as that of a database's endpoint."""
        if not {str(port), f"{port}/tcp"} & self.ports.keys():
            raise BreakwaterError(f"The port {port} isn't published: raise `databases` or `caches`, or use with_exposed_ports.")
        return self.get_container_host_ip(), int(self.get_exposed_port(port))

    def _url(self, port: int) -> str:
        host, mapped = self.address(port)
        return f"http://[{host}]:{mapped}" if ":" in host else f"http://{host}:{mapped}"

    @property
    def endpoint(self) -> str:
        return self._url(API_PORT)

    @property
    def region(self) -> Region:
        """The region, with its hosts, its timeline and `new_account`."""
        if not self._region:
            key = AccessKey(self.env["AWS_ACCESS_KEY_ID"], self.env["AWS_SECRET_ACCESS_KEY"])
            client = Client(self.endpoint, key, self.env.get("AWS_REGION") or self.env["AWS_DEFAULT_REGION"])
            self._region = Region(client, dynamodb_endpoint=self._url(DYNAMODB_PORT))
        return self._region

    def first_account(self) -> Account:
        """The account in which the init hooks have run, with its boto3 clients and its faults."""
        return self.region.first_account()


def _files(path: pathlib.Path) -> Iterator[pathlib.Path]:
    """Follows links, whose targets wouldn't exist in the container."""
    if path.is_file():
        yield path
    elif path.is_dir():
        for child in sorted(path.iterdir()):
            yield from _files(child)
