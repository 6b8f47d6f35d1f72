"""What encrypted databases have on their hosts."""

import contextlib
import pathlib
from collections.abc import Iterable
from typing import Any

from databases import describe
from own_region import wait_for

RECOVERABLE = "inaccessible-encryption-credentials-recoverable"


def mounts(resource_id: str) -> list[int]:
    """The pids of the processes that serve a database's files."""
    pids = []
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            command = (process / "cmdline").read_bytes()
            if command.startswith(b"encrypted-fs\0") and f"/{resource_id}\0".encode() in command:
                pids.append(int(process.name))
    return pids


def files_with(folders: Iterable[pathlib.Path], text: str) -> list[pathlib.Path]:
    found = []
    for path in (path for folder in folders for path in folder.rglob("*")):
        with contextlib.suppress(FileNotFoundError):
            if path.is_file() and path.name != "ballast" and text.encode() in path.read_bytes():
                found.append(path)
    return found


def wait_for_status(rds: Any, instance: str, status: str) -> None:
    wait_for(status, lambda: describe(rds, instance)["DBInstanceStatus"] == status)
