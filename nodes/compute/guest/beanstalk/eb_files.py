"""The engine's files. Those that applications and hooks use have the paths of AWS's platforms."""

from __future__ import annotations

import json
import os
import shutil
import time
from pathlib import Path
from typing import Any

APP_USER = "webapp"
STAGING, CURRENT = Path("/var/app/staging"), Path("/var/app/current")
# The files in this directory are readable only by root.
DEPLOYMENT = Path("/opt/elasticbeanstalk/deployment")
ENGINE_LOG, HOOKS_LOG = Path("/var/log/eb-engine.log"), Path("/var/log/eb-hooks.log")


def write_file(path: Path, text: str, mode: int = 0o600, is_durable: bool = False) -> None:
    """Replaces the file atomically."""
    temporary = path.with_name(f".{path.name}.new")
    with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode), "w", encoding="utf-8") as file:
        file.write(text)
        if is_durable:
            file.flush()
            os.fsync(file)
    temporary.replace(path)


def read_json(path: Path) -> dict[str, Any]:
    """A file that is missing, or that a loss of power has left empty, has no members."""
    try:
        return dict(json.loads(path.read_bytes()))
    except (FileNotFoundError, ValueError):
        return {}


def remove(path: Path) -> None:
    if path.is_dir() and not path.is_symlink():
        shutil.rmtree(path)
    else:
        path.unlink(missing_ok=True)


def size_of(path: Path) -> int:
    try:
        return path.stat().st_size
    except OSError:
        return 0


def open_log(path: Path) -> int:
    return os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o640)


def log(message: str, level: str = "INFO", path: Path = ENGINE_LOG) -> None:
    now = time.time()
    line = f"{time.strftime('%Y/%m/%d %T', time.gmtime(now))}.{int(now % 1 * 1000):03} [{level}] {message}"
    try:
        with open(open_log(path), "a", encoding="utf-8", errors="replace") as file:
            print(line, file=file)
    except OSError:
        # The engine must keep reporting when the disk is full. This goes to the journal.
        print(line, flush=True)
