"""Bounds the size of logs, and sends them to S3 on request."""

from __future__ import annotations

import glob
import io
import os
import zipfile
from collections.abc import Container, Iterable, Iterator
from pathlib import Path
from typing import Any, BinaryIO

from eb_daemons import WORKER_LOG
from eb_files import ENGINE_LOG, HOOKS_LOG, open_log, size_of
from eb_region import upload
from eb_steps import DeploymentError

PROXY_LOGS = ("/var/log/nginx/access.log", "/var/log/nginx/error.log", "/var/log/httpd/access_log", "/var/log/httpd/error_log")
TAIL_LOGS = ("/var/log/*.stdout.log", str(ENGINE_LOG), str(HOOKS_LOG), *PROXY_LOGS, str(WORKER_LOG))
ROTATED_LOGS = (*TAIL_LOGS, "/var/log/cfn-init.log", "/var/log/cfn-init-cmd.log")
BUNDLE_LOGS = (*ROTATED_LOGS, *(f"{pattern}.1" for pattern in ROTATED_LOGS), "/var/log/cloud-init-output.log")
# Its folders have files with further patterns, one on each line.
TASKS = Path("/opt/elasticbeanstalk/tasks")
LOG_BYTES_MAX = 10 << 20
TAIL_LINES, TAIL_BYTES_MAX = 100, 256 << 10
UPLOAD_BYTES_MAX = 64 << 20


def find(patterns: Iterable[str]) -> list[Path]:
    """Skips links, with which the application could have any file read as root."""
    paths = dict.fromkeys(Path(name) for pattern in patterns for name in sorted(glob.glob(pattern)))
    return [path for path in paths if path.is_file() and not path.is_symlink()]


def open_to_read(path: Path) -> BinaryIO:
    return open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb")


def read_end(path: Path, bytes_max: int) -> bytes:
    with open_to_read(path) as file:
        file.seek(max(0, size_of(path) - bytes_max))
        return file.read(bytes_max)


def rotate(patterns: Iterable[str] = ROTATED_LOGS, excluded: Container[str] = ()) -> None:
    """The writers append, and keep their files open. So the end of a log is copied, and the log emptied."""
    for path in find(patterns):
        if size_of(path) > LOG_BYTES_MAX and str(path) not in excluded:
            end, previous = read_end(path, LOG_BYTES_MAX), Path(f"{path}.1")
            os.truncate(path, 0)
            previous.unlink(missing_ok=True)
            with open(open_log(previous), "ab") as file:
                file.write(end)


def requested_patterns(folder: str) -> Iterator[str]:
    for task in sorted((TASKS / folder).glob("*.conf")):
        for line in filter(None, map(str.strip, task.read_text(errors="replace").splitlines())):
            yield f"{line}/*" if os.path.isdir(line) else line


def tail(paths: list[Path]) -> bytes:
    text, rule = b"", b"-" * 40
    for path in paths[: UPLOAD_BYTES_MAX // TAIL_BYTES_MAX]:
        lines = read_end(path, TAIL_BYTES_MAX).lstrip(b"\n").splitlines()[-TAIL_LINES:]
        text += b"\n".join([rule, bytes(path), rule, *lines, b"", b""])
    return text.decode(errors="replace").encode()


def bundle(paths: list[Path]) -> bytes:
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w", zipfile.ZIP_DEFLATED, compresslevel=1) as archive:
        for path in paths:
            archive.writestr(str(path).lstrip("/"), read_end(path, LOG_BYTES_MAX))
            if buffer.tell() > UPLOAD_BYTES_MAX:
                raise DeploymentError(f"the logs are larger than {UPLOAD_BYTES_MAX >> 20} MiB when compressed")
    return buffer.getvalue()


def publish(request: dict[str, Any]) -> str | None:
    """Returns the error."""
    try:
        if request["is_bundle"]:
            body, content_type = bundle(find([*BUNDLE_LOGS, *requested_patterns("bundlelogs.d")])), "application/zip"
        else:
            body, content_type = tail(find([*TAIL_LOGS, *requested_patterns("taillogs.d")])), "text/plain; charset=utf-8"
        upload(request["destination"], body, content_type)
    except (DeploymentError, OSError) as error:
        return f"Sending the logs failed: {error}."
    return None
