"""Runs an instance's user data: scripts, boot hooks and the common keys of `#cloud-config`, also in gzip and MIME.

Usage: user_data.py FILE STATE_DIRECTORY. Boot hooks and `bootcmd` run at every boot, the rest once for each instance.
"""

from __future__ import annotations

import base64
import codecs
import email
import gzip
import importlib
import os
import pathlib
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from typing import Any

SCRIPT, CONFIG, BOOT_HOOK = "text/x-shellscript", "text/cloud-config", "text/cloud-boothook"
EVERY_BOOT_SCRIPT = "text/x-shellscript-per-boot"
FIRST_LINES = {b"#!": SCRIPT, b"#cloud-config": CONFIG, b"#cloud-boothook": BOOT_HOOK}
UPDATE_KEYS = ("package_update", "repo_update")
UPGRADE_KEYS = ("package_upgrade", "repo_upgrade")
OTHER_KEYS = ("bootcmd", "cloud_final_modules", "final_message", "packages", "runcmd", "timezone", "write_files")
YUM = "/usr/local/bin/yum"


def parts(data: bytes, declared_type: str = "text/plain") -> Iterator[tuple[str, bytes]]:
    """Yields the type and the content of each part."""
    if data.startswith(b"\x1f\x8b"):
        data = gzip.decompress(data)
    data = data.removeprefix(codecs.BOM_UTF8).lstrip()
    # A script with Unix line ends may have a binary payload, which must stay as it is.
    if data.partition(b"\n")[0].endswith(b"\r"):
        data = data.replace(b"\r\n", b"\n")
    if data.lower().startswith((b"content-type:", b"mime-version:", b"from ")):
        for part in email.message_from_bytes(data).walk():
            if isinstance(payload := part.get_payload(decode=True), bytes):
                yield from parts(payload, part.get_content_type())
    elif declared_type in (BOOT_HOOK, EVERY_BOOT_SCRIPT):
        yield declared_type, data
    elif data:
        yield next((kind for start, kind in FIRST_LINES.items() if data.startswith(start)), declared_type), data


def script_of(commands: list[Any]) -> bytes:
    """Each command is a line of shell, or a list of words."""
    lines = [shlex.join(map(str, command)) if isinstance(command, list) else str(command) for command in commands]
    return "\n".join(["#!/bin/sh", *lines, ""]).encode()


def write_file(entry: dict[str, Any]) -> None:
    content, encoding = entry.get("content", ""), entry.get("encoding", "")
    data = content if isinstance(content, bytes) else str(content).encode()
    if "b64" in encoding or "base64" in encoding:
        data = base64.b64decode(data)
    if "gz" in encoding:
        data = gzip.decompress(data)
    path, mode = pathlib.Path(entry["path"]), entry.get("permissions", 0o644)
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("ab" if entry.get("append") else "wb") as file:
        user, _, group = entry.get("owner", "root:root").partition(":")
        shutil.chown(path, user, group or user)
        path.chmod(int(mode, 8) if isinstance(mode, str) else mode)
        file.write(data)


class UserData:
    def __init__(self, state: pathlib.Path) -> None:
        self.state = state
        self.config: dict[str, Any] = {}
        self.scripts: dict[str, list[bytes]] = {SCRIPT: [], BOOT_HOOK: [], EVERY_BOOT_SCRIPT: []}
        self.scripts_started = 0
        self.has_failed = False

    def attempt(self, what: str, step: Callable[..., object], *arguments: Any) -> None:
        """A step that fails doesn't stop the others."""
        try:
            step(*arguments)
        except Exception as error:
            print(f"user data: {what} failed: {error}")
            self.has_failed = True

    def read(self, data: bytes) -> None:
        for kind, content in parts(data):
            if kind == CONFIG:
                self.attempt("reading #cloud-config", self.add_config, content)
            elif kind in self.scripts:
                self.scripts[kind].append(content.removeprefix(b"#cloud-boothook\n"))
            else:
                print(f"user data: ignoring a part of type {kind}: it starts with neither #! nor #cloud-config")

    def add_config(self, content: bytes) -> None:
        for key, value in (importlib.import_module("yaml").safe_load(content) or {}).items():
            if key not in (*UPDATE_KEYS, *UPGRADE_KEYS, *OTHER_KEYS):
                print(f"user data: ignoring the unsupported #cloud-config key {key}")
            elif isinstance(value, list):
                self.config[key] = self.config.get(key, []) + value
            elif value is not None:
                self.config[key] = value

    def run_script(self, content: bytes) -> None:
        self.scripts_started += 1
        path = self.state / "scripts" / f"part-{self.scripts_started:03}"
        path.parent.mkdir(mode=0o700, exist_ok=True)
        path.write_bytes(content if content.startswith(b"#!") else b"#!/bin/sh\n" + content)
        path.chmod(0o700)
        subprocess.run([str(path)], check=True)

    def run_commands(self, key: str) -> None:
        if key in self.config:
            self.run_script(script_of(self.config[key]))

    def write_files(self, is_deferred: bool) -> None:
        for entry in self.config.get("write_files", []):
            if bool(entry.get("defer")) == is_deferred:
                self.attempt(f"writing {entry.get('path')}", write_file, entry)

    def install_packages(self) -> None:
        if any(self.config.get(key) for key in UPDATE_KEYS):
            subprocess.run([YUM, "makecache"], check=True)
        if any(self.config.get(key) not in (None, False, "none") for key in UPGRADE_KEYS):
            subprocess.run([YUM, "-y", "upgrade"], check=True)
        names = ["=".join(map(str, one)) if isinstance(one, list) else one for one in self.config.get("packages", [])]
        if names:
            # Such user data is mostly written for Debian or Ubuntu, where installing a service starts it.
            subprocess.run([YUM, "-y", "--start-services", "install", *names], check=True)

    def set_timezone(self) -> None:
        if "timezone" in self.config:
            zone = pathlib.Path("/usr/share/zoneinfo", self.config["timezone"]).resolve(strict=True)
            subprocess.run(["ln", "-sf", str(zone), "/etc/localtime"], check=True)

    def claim_first_boot(self) -> bool:
        """The marker is on disk before anything runs, so user data that reboots the instance doesn't loop."""
        marker = self.state / "started"
        if marker.exists():
            return False
        marker.mkdir()
        descriptor = os.open(marker, os.O_RDONLY)
        os.fsync(descriptor)
        os.close(descriptor)
        return True

    def run(self) -> None:
        is_first_boot = self.claim_first_boot()
        for script in self.scripts[BOOT_HOOK] + self.scripts[EVERY_BOOT_SCRIPT]:
            self.attempt("a boot hook", self.run_script, script)
        self.attempt("bootcmd", self.run_commands, "bootcmd")
        if is_first_boot:
            self.attempt("write_files", self.write_files, False)
            self.attempt("timezone", self.set_timezone)
            self.attempt("installing packages", self.install_packages)
            self.attempt("write_files", self.write_files, True)
        if is_first_boot or ["scripts-user", "always"] in self.config.get("cloud_final_modules", []):
            for script in self.scripts[SCRIPT]:
                self.attempt("a script", self.run_script, script)
            self.attempt("runcmd", self.run_commands, "runcmd")
        if "final_message" in self.config:
            print(self.config["final_message"])


def main() -> int:
    user_data = UserData(pathlib.Path(sys.argv[2]))
    user_data.attempt("reading", user_data.read, pathlib.Path(sys.argv[1]).read_bytes())
    user_data.run()
    return int(user_data.has_failed)


if __name__ == "__main__":
    sys.exit(main())
