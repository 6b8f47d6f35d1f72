"""The steps of a deployment, and the error that is reported when one fails."""

from __future__ import annotations

import json
import pwd
import subprocess
import urllib.parse
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from eb_files import APP_USER, ENGINE_LOG, log, open_log, size_of

ERROR_BYTES_MAX, REASON_BYTES_MAX = 4096, 1024
ERROR_LINES_MAX, LINE_BYTES_MAX = 20, 500
# Larger than any secret, so that one is never cut before it is masked.
WINDOW_BYTES = 512 << 10
# Shorter text, such as 1 or on, is in every log, and masking it would only reveal it.
MASKED_CHARACTERS_MIN = 4
MASK = "****"


class DeploymentError(Exception):
    """Its message is reported as it is, so it must not have the value of a property or a secret."""


def strings_in(value: Any) -> Iterator[str]:
    if isinstance(value, str):
        yield value
    elif isinstance(value, dict | list):
        for item in value.values() if isinstance(value, dict) else value:
            yield from strings_in(item)


def printed_forms(value: str) -> set[str]:
    """A program may print a value escaped, or only one of its lines, one member of its JSON, or its URL's password."""
    parts = {value, *map(str.strip, value.splitlines())}
    try:
        parts.update(strings_in(json.loads(value)))
    except (ValueError, RecursionError):
        pass
    if "://" in value and "@" in value:
        password = value.partition("://")[2].rpartition("@")[0].partition(":")[2]
        parts |= {password, urllib.parse.unquote(password)}
    quoted = (urllib.parse.quote(part, safe="", errors="replace") for part in parts)
    forms = parts.union(quoted, (json.dumps(part)[1:-1] for part in parts), (repr(part)[1:-1] for part in parts))
    return {form for form in forms if len(form) >= MASKED_CHARACTERS_MIN}


def mask(text: str, hidden: Iterable[str]) -> str:
    """Masks everything that one of the strings covers, also where they overlap."""
    covered = bytearray(len(text))
    for value in filter(None, hidden):
        start = text.find(value)
        while start >= 0:
            covered[start : start + len(value)] = b"\1" * len(value)
            start = text.find(value, start + max(1, len(value) // 2))
    parts, position = [], 0
    while (start := covered.find(1, position)) >= 0:
        parts += [text[position:start], MASK]
        position = end if (end := covered.find(0, start)) >= 0 else len(text)
    return "".join(parts) + text[position:]


def shorten(text: str, bytes_max: int) -> str:
    """Also replaces control characters, which an event can't have."""
    printable = "".join(character if character.isprintable() else " " for character in text[:bytes_max])
    return printable.encode()[:bytes_max].decode(errors="ignore")


def describe_exit(status: int) -> str:
    return f"was killed by signal {-status}" if status < 0 else f"exited with status {status}"


class Steps:
    def __init__(self) -> None:
        self.name = "Starting the deployment"
        # The log of the current step, and where its output begins.
        self.output: Path | None = None
        self.offset = 0
        self.hidden: set[str] = set()

    def hide(self, properties: Iterable[str], secrets: Iterable[str]) -> None:
        self.hidden.update(secrets := list(secrets))
        self.hidden.update(*map(printed_forms, [*properties, *secrets]))

    def begin(self, name: str, output: Path | None = None) -> None:
        log(name)
        self.name, self.output, self.offset = name, output, size_of(output) if output else 0

    def run(
        self,
        name: str,
        command: list[str],
        directory: Path | None = None,
        environment: dict[str, str] | None = None,
        output: Path = ENGINE_LOG,
        is_root: bool = True,
    ) -> None:
        self.begin(name, output)
        options: dict[str, Any] = {"cwd": directory, "env": environment, "stdin": subprocess.DEVNULL}
        if not is_root:
            user = pwd.getpwnam(APP_USER)
            options |= {"user": user.pw_uid, "group": user.pw_gid, "extra_groups": []}
            options["env"] = (environment or {}) | {"HOME": user.pw_dir, "USER": APP_USER}
        # A pipe would stay open in the programs that the command leaves running.
        with open(open_log(output), "ab") as file:
            status = subprocess.run(command, stdout=file, stderr=file, **options).returncode
        if status != 0:
            raise DeploymentError(f"it {describe_exit(status)}")

    def last_lines(self) -> list[str]:
        if not self.output or not (size := size_of(self.output)):
            return []
        # The log may have been rotated.
        offset = self.offset if self.offset <= size else 0
        with self.output.open("rb") as file:
            file.seek(start := max(offset, size - WINDOW_BYTES))
            text = mask(file.read(WINDOW_BYTES).decode(errors="replace"), self.hidden)
        lines = [line for line in text.split("\n")[start > offset :] if line.strip()]
        return [shorten(line.rstrip(), LINE_BYTES_MAX) for line in lines[-ERROR_LINES_MAX:]]

    def describe(self, error: BaseException) -> str:
        """The failure of the current step, with the end of its output."""
        reason = str(error) if isinstance(error, DeploymentError) else mask(str(error) or type(error).__name__, self.hidden)
        head = shorten(f"{self.name} failed: {reason.rstrip('.')}.", REASON_BYTES_MAX)
        if not (lines := self.last_lines()):
            return head
        head += f" Last lines of {self.output}:"
        while len((text := "\n".join([head, *lines])).encode()) > ERROR_BYTES_MAX:
            del lines[0]
        return text
