"""Applies the sections of a config. Elastic Beanstalk's `.ebextensions` have the same ones as cfn-init's metadata."""

from __future__ import annotations

import os
import subprocess
import time
from typing import Any, TextIO

from cfn_client import Failure, is_true, region_settings
from cfn_files import unpack, write_file

SECTIONS = ("packages", "groups", "users", "sources", "files", "commands", "services")
LOG, COMMAND_LOG = "/var/log/cfn-init.log", "/var/log/cfn-init-cmd.log"
PACKAGE_MANAGERS = ("apt", "yum", "python", "rubygems")
APT_GET = ["env", "DEBIAN_FRONTEND=noninteractive", "apt-get", "-y", "-o", "DPkg::Lock::Timeout=600"]


def listed(value: Any) -> list[Any]:
    return value if isinstance(value, list) else [value] if value else []


def open_log(path: str) -> TextIO:
    """The output of commands may contain secrets."""
    return open(os.open(path, os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600), "a", buffering=1)


def output_of(*command: str) -> str:
    return subprocess.run(command, capture_output=True, text=True).stdout.strip()


class Configuration:
    """Has one method for each section."""

    def __init__(self, authentications: dict[str, Any], is_verbose: bool) -> None:
        self.authentications, self.is_verbose = authentications, is_verbose
        self.log_file, self.command_log = open_log(LOG), open_log(COMMAND_LOG)
        # The sections and names of what this run has changed. Services that list one are restarted.
        self.changed: set[tuple[str, str]] = set()

    def log(self, message: str) -> None:
        print(time.strftime("%F %T"), message, file=self.log_file)
        if self.is_verbose:
            print(f"cfn-init: {message}", flush=True)

    def succeeds(self, command: str | list[Any], **options: Any) -> bool:
        words = ["/bin/bash", "-c", command] if isinstance(command, str) else [str(word) for word in command]
        # A pipe would stay open in the programs that a command leaves running.
        output = self.command_log
        return subprocess.run(words, stdin=subprocess.DEVNULL, stdout=output, stderr=output, **options).returncode == 0

    def execute(self, *command: Any) -> None:
        if not self.succeeds(list(command)):
            raise Failure(f"`{' '.join(map(str, command))}` failed, see {COMMAND_LOG}")

    def apply(self, name: str, config: dict[str, Any]) -> None:
        if unknown := sorted(config.keys() - set(SECTIONS)):
            self.log(f"Ignoring unknown sections of config {name}: {', '.join(unknown)}")
        for section in filter(config.get, SECTIONS):
            self.log(f"Applying {section} of config {name}")
            try:
                getattr(self, section)(config[section])
            except (LookupError, TypeError, ValueError, AttributeError, subprocess.CalledProcessError) as error:
                raise Failure(f"invalid {section} in config {name}: {type(error).__name__}: {error}") from None

    def packages(self, managers: dict[str, Any]) -> None:
        if unknown := sorted(managers.keys() - set(PACKAGE_MANAGERS)):
            raise Failure(f"this Debian image can't install packages with {', '.join(unknown)}")
        for manager in filter(managers.get, PACKAGE_MANAGERS):
            packages = managers[manager]
            inventory = {"python": ["pip", "freeze"], "rubygems": ["gem", "list"]}.get(manager, ["dpkg-query", "-W"])
            separator = {"apt": "=", "python": "==", "rubygems": ":"}.get(manager)
            # The versions of Amazon Linux mean nothing in Debian's archive.
            names = [
                f"{name}{separator}{version}" if version and separator else name
                for name, versions in packages.items()
                for version in listed(versions) or [""]
            ]
            before = output_of(*inventory)
            if manager == "apt":
                self.execute(*APT_GET, "update")
            installers = {"apt": APT_GET, "yum": ["/usr/local/bin/yum", "-y"], "python": ["pip"], "rubygems": ["gem"]}
            self.execute(*installers[manager], "install", *names)
            if output_of(*inventory) != before:
                self.changed |= {(manager, name) for name in packages}

    def groups(self, groups: dict[str, Any]) -> None:
        for name, group in groups.items():
            if not output_of("getent", "group", name):
                self.execute("groupadd", "-r", *(["-g", group["gid"]] if "gid" in group else []), name)

    def users(self, users: dict[str, Any]) -> None:
        for name, user in users.items():
            if not (entry := output_of("getent", "passwd", name)):
                options = [word for key, flag in (("uid", "-u"), ("homeDir", "-d")) if key in user for word in (flag, user[key])]
                # useradd refuses to create a group that exists.
                options += ["-g", name] if output_of("getent", "group", name) else []
                self.execute("useradd", "-r", "-M", "-s", "/usr/sbin/nologin", *options, name)
            elif "uid" in user and entry.split(":")[2] != str(user["uid"]):
                raise Failure(f"the user {name} exists with another uid")
            if groups := listed(user.get("groups")):
                self.execute("usermod", "-a", "-G", ",".join(groups), name)

    def sources(self, sources: dict[str, str]) -> None:
        for directory, url in sources.items():
            unpack(directory, url, self.authentications)
            self.changed.add(("sources", directory))

    def files(self, files: dict[str, Any]) -> None:
        for path, file in sorted(files.items()):
            if write_file(path, file, self.authentications):
                self.changed.add(("files", path))

    def commands(self, commands: dict[str, Any]) -> None:
        for name, command in sorted(commands.items()):
            options: dict[str, Any] = {"cwd": os.path.expanduser(command["cwd"]) if "cwd" in command else None}
            # As at AWS, `env` replaces the environment. Without the region's variables, `aws` would address the real AWS.
            if "env" in command:
                options["env"] = region_settings() | {key: str(value) for key, value in command["env"].items()}
            print(time.strftime("%F %T"), f"Command {name}", file=self.command_log)
            if "test" in command and not self.succeeds(command["test"], **options):
                self.log(f"Test for command {name} failed, skipping it")
            elif self.succeeds(command["command"], **options):
                self.log(f"Command {name} succeeded")
                self.changed.add(("commands", name))
            elif is_true(command.get("ignoreErrors")):
                self.log(f"Command {name} failed, ignoring it")
            else:
                raise Failure(f"Command {name} failed, see {COMMAND_LOG}")

    def services(self, managers: dict[str, Any]) -> None:
        self.execute("systemctl", "daemon-reload")
        for name, service in (managers.get("sysvinit", {}) | managers.get("systemd", {})).items():
            # systemctl doesn't enable an alias, such as httpd.
            unit = output_of("systemctl", "show", "--property=Id", "--value", name) or name
            watched = {(section, one) for section in ("files", "sources", "commands") for one in listed(service.get(section))}
            watched |= {(manager, one) for manager, names in service.get("packages", {}).items() for one in listed(names)}
            if "enabled" in service:
                self.execute("systemctl", "enable" if is_true(service["enabled"]) else "disable", unit)
            if "ensureRunning" in service and not is_true(service["ensureRunning"]):
                self.execute("systemctl", "stop", unit)
            elif watched & self.changed:
                self.execute("systemctl", "restart" if "ensureRunning" in service else "try-restart", unit)
            elif "ensureRunning" in service:
                self.execute("systemctl", "start", unit)
