"""Starts a temporary region with the program `breakwater`."""

import contextlib
import importlib.metadata
import os
import pathlib
import select
import shutil
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence

from breakwater import claims
from breakwater.client import BreakwaterError

# The path of a Unix socket has at most 107 bytes, and the region's own part of it takes about 75.
TEMPORARY_FOLDER_BYTES_MAX = 24
START_LOCK_TIMEOUT_S = 600
API_PORT = 4566


def find_program() -> str:
    if chosen := os.environ.get("BREAKWATER_BIN"):
        if not (found := shutil.which(chosen)):
            raise BreakwaterError(f"BREAKWATER_BIN is {chosen}, which isn't an executable file.")
        return os.path.abspath(found)
    # The wheel's record has the program's place in every kind of installation, whether or not that is on the PATH.
    with contextlib.suppress(importlib.metadata.PackageNotFoundError):
        for file in importlib.metadata.files("breakwater") or ():
            if file.parts[-2:] == ("bin", "breakwater") and (found := shutil.which(str(file.locate()))):
                return os.path.abspath(found)
    if found := shutil.which("breakwater"):
        return os.path.abspath(found)
    raise BreakwaterError("The program `breakwater` isn't installed. Install the wheel, or set BREAKWATER_BIN to its path.")


@contextlib.contextmanager
def temporary_region(options: Sequence[str], directory: str | os.PathLike[str] | None) -> Iterator[pathlib.Path]:
    """Yields the folder of a region that is ready. `directory` is the working directory of `up`."""
    __tracebackhide__ = True
    program = find_program()
    first_offset, options = _split_offset(options)
    with contextlib.ExitStack() as stack:
        # Regions that start at the same moment could choose the same loopback addresses.
        with claims.lock("start", "another region to start", START_LOCK_TIMEOUT_S):
            offset, locks = claims.claim_ports(first_offset)
            for lock in locks:
                stack.enter_context(lock)
            folder = _new_folder()
            name = f"test-{offset}"
            script = str(pathlib.Path(__file__).with_name("supervisor.py"))
            supervisor = subprocess.Popen(
                [sys.executable, "-I", script, program, str(folder), name, "--port-offset", str(offset), *options],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                cwd=directory,
                env=_environment(folder),
                pass_fds=[lock.fileno() for lock in locks],
                start_new_session=True,
            )
            stack.callback(_dismiss, supervisor, folder)
            assert supervisor.stdout
            # Init hooks may take minutes, and the others needn't wait for them.
            while not select.select([supervisor.stdout], [], [], 0.05)[0] and not _accepts_connections(API_PORT + offset):
                pass
        if supervisor.stdout.readline().strip() != b"0":
            log = folder / "up.log"
            raise BreakwaterError(f"`breakwater up` failed:\n{log.read_text(errors='replace') if log.exists() else ''}")
        yield folder / name


def _split_offset(options: Sequence[str]) -> tuple[int, list[str]]:
    """Several regions may start with the same options, so --port-offset is only the first offset to try."""
    first, others, words = str(claims.FIRST_OFFSET), [], iter(options)
    for word in words:
        option, has_value, value = word.partition("=")
        if option == "--port-offset":
            first = value if has_value else next(words, "")
        elif option in ("--name", "--root", "--docker"):
            raise BreakwaterError(f"A temporary region can't have the option {option}.")
        else:
            others.append(word)
    if not first.isdecimal():
        raise BreakwaterError(f"--port-offset needs a number, not {first!r}.")
    return int(first), others


def _new_folder() -> pathlib.Path:
    parent = tempfile.gettempdir()
    fits = len(os.fsencode(parent)) <= TEMPORARY_FOLDER_BYTES_MAX
    return pathlib.Path(tempfile.mkdtemp(prefix="breakwater-", dir=parent if fits else "/tmp"))


def _environment(folder: pathlib.Path) -> dict[str, str]:
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")}
    return inherited | {"AWS_CONFIG_FILE": f"{folder}/aws-config", "AWS_SHARED_CREDENTIALS_FILE": f"{folder}/aws-credentials"}


def _accepts_connections(port: int) -> bool:
    with socket.socket() as probe:
        probe.settimeout(1)
        return probe.connect_ex(("127.0.0.1", port)) == 0


def _dismiss(supervisor: subprocess.Popen[bytes], folder: pathlib.Path) -> None:
    # Closing the pipe isn't enough, because a process that a test has forked may have it open too.
    _, errors = supervisor.communicate(b"\n")
    if supervisor.returncode != 0:
        raise BreakwaterError(f"The region in {folder} couldn't be removed: {errors.decode(errors='replace')}")
