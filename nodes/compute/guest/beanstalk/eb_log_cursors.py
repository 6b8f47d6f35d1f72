"""Reads the new lines of streamed logs, and rotates those logs without losing the reader's position.

A cursor has an offset, and identifies the NAME.1 that existed when it was taken. If there is another NAME.1 now, the log has
been rotated, and the offset applies to that file. A crash at any point can repeat lines, but skips none.
"""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import json
import os
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO, NamedTuple

import eb_logs
from eb_files import DEPLOYMENT, open_log, read_json, size_of, write_file

CURSORS = DEPLOYMENT / "log-cursors.json"
LOCK = Path("/run/eb-log-rotation.lock")
# A batch stays within PutLogEvents' 1 MiB, even if every byte is invalid and becomes three.
BATCH_BYTES_MAX, BATCH_LINES_MAX = 256 << 10, 10_000
# A larger log is rotated even if that drops unsent lines.
BACKLOG_BYTES_MAX = 100 << 20
BLOCK_BYTES = 4096
FALLOC_FL_COLLAPSE_RANGE = 8


class Cursor(NamedTuple):
    offset: int
    rotation: str


def load() -> dict[str, Cursor]:
    return {file: Cursor(*cursor) for file, cursor in read_json(CURSORS).items()}


def store(cursors: dict[str, Cursor]) -> None:
    write_file(CURSORS, json.dumps(cursors), is_durable=True)


@contextlib.contextmanager
def locked() -> Iterator[None]:
    with open(open_log(LOCK), "ab") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def rotation_of(file: str) -> str:
    try:
        status = os.lstat(f"{file}.1")
    except FileNotFoundError:
        return ""
    return f"{status.st_size}-{status.st_mtime_ns}"


def read_at(file: str, offset: int) -> bytes:
    try:
        with eb_logs.open_to_read(Path(file)) as opened:
            return os.pread(opened.fileno(), BATCH_BYTES_MAX, offset)
    except FileNotFoundError:
        return b""


def next_batch(file: str, cursor: Cursor | None) -> tuple[list[str], Cursor]:
    """Returns lines, and the cursor to store once they are acknowledged. At the log's end, that is the given one."""
    with locked():
        rotation = rotation_of(file)
        if cursor is None:
            return [], Cursor(0, rotation)
        is_rotated = rotation not in ("", cursor.rotation)
        data = read_at(f"{file}.1" if is_rotated else file, cursor.offset)
        if not data and (is_rotated or size_of(Path(file)) < cursor.offset):
            return [], Cursor(0, rotation)
    *lines, rest = data.split(b"\n", BATCH_LINES_MAX)
    # An unfinished line waits for its end, unless that can't come or can't fit.
    if not lines and (is_rotated or len(data) == BATCH_BYTES_MAX):
        lines, rest = [rest], b""
    texts = [line.decode(errors="replace") for line in lines if line]
    return texts, cursor._replace(offset=cursor.offset + len(data) - len(rest))


def has_backlog(file: str, cursor: Cursor) -> bool:
    return rotation_of(file) not in ("", cursor.rotation) or size_of(Path(file)) - cursor.offset >= BATCH_BYTES_MAX


def remove_start(descriptor: int, size: int) -> bool:
    """Returns False if the file system can't. It removes only whole blocks, so the rest becomes empty lines."""
    removed = (size - 1) // BLOCK_BYTES * BLOCK_BYTES
    if ctypes.CDLL(None).fallocate(descriptor, FALLOC_FL_COLLAPSE_RANGE, ctypes.c_int64(0), ctypes.c_int64(removed)):
        return False
    os.pwrite(descriptor, b"\n" * (size - removed), 0)
    return True


def copy_appended(source: BinaryIO, target: BinaryIO) -> None:
    while target.tell() < BACKLOG_BYTES_MAX and (appended := source.read(BATCH_BYTES_MAX)):
        target.write(appended)
        target.flush()


def move_all(path: Path) -> None:
    """Moves the log's contents to NAME.1. The writers keep appending, so a truncation directly follows the last read."""
    copy = path.with_name(f".{path.name}.new")
    copy.unlink(missing_ok=True)
    try:
        with open(os.open(path, os.O_RDWR | os.O_NOFOLLOW), "rb") as source, open(open_log(copy), "ab") as target:
            for _ in range(size_of(path) // BATCH_BYTES_MAX + 1):
                target.write(source.read(BATCH_BYTES_MAX))
            target.flush()
            copy.replace(f"{path}.1")
            copy_appended(source, target)
            if not remove_start(source.fileno(), source.tell()):
                copy_appended(source, target)
                os.ftruncate(source.fileno(), 0)
    finally:
        copy.unlink(missing_ok=True)


def rotate(files: list[str]) -> None:
    """A log waits for its rotation until the previous NAME.1 has been sent."""
    for path in eb_logs.find(files):
        if size_of(path) <= eb_logs.LOG_BYTES_MAX:
            continue
        with locked():
            if size_of(path) > BACKLOG_BYTES_MAX:
                eb_logs.rotate([str(path)])
            elif (cursor := load().get(str(path))) and rotation_of(str(path)) in ("", cursor.rotation):
                try:
                    move_all(path)
                except OSError:
                    # The disk has no room for a copy. This frees the log's space first.
                    eb_logs.rotate([str(path)])
