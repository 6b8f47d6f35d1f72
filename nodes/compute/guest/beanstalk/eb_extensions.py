"""Runs the sections of `.ebextensions`, and the hooks of `.platform`."""

from __future__ import annotations

import codecs
import os
import re
import urllib.parse
from pathlib import Path
from typing import Any

from cfn_client import is_true
from cfn_config import COMMAND_LOG, SECTIONS, Configuration
from cfn_files import s3_object
from eb_files import HOOKS_LOG, STAGING, log
from eb_steps import Steps

CRON_JOBS = Path("/etc/cron.d")
CRON_LINK_SUFFIX = "--link"
# Hidden files, and copies that editors and package managers leave.
NO_CRON_JOB = re.compile(r"^[.#]|(~|\.(bak|disabled|old|orig|swp|rpm\w+|dpkg-\w+))$")


def without_nulls(sections: dict[str, Any]) -> dict[str, Any]:
    """YAML makes an empty item null. A user or a group needs only its name, and any other such item does nothing."""
    cleaned = {
        section: {name: item or {} for name, item in items.items() if item is not None or section in ("users", "groups")}
        for section, items in sections.items()
        if items
    }
    for manager, services in cleaned.get("services", {}).items():
        cleaned["services"][manager] = {name: service or {} for name, service in services.items()}
    return cleaned


def authentications(sections: dict[str, Any]) -> dict[str, Any]:
    """An assignment has no `AWS::CloudFormation::Authentication`, so the instance's role reads everything in S3."""
    files = [file for file in sections.get("files", {}).values() if isinstance(file, dict)]
    urls = [*sections.get("sources", {}).values(), *(file["source"] for file in files if "source" in file)]
    locations = (s3_object(urllib.parse.urlsplit(str(url))) for url in urls)
    role = {"type": "s3", "buckets": [location.split("/")[0] for location in locations if location]}
    return dict.fromkeys(["role", *(file["authentication"] for file in files if "authentication" in file)], role)


def configure(steps: Steps, extensions: list[tuple[str, Any]]) -> None:
    for name, sections in extensions:
        # One for the whole file, whose services are restarted by changes of its other sections.
        sections, configuration = without_nulls(sections), None
        for section in filter(sections.get, SECTIONS):
            # A cancelled deployment may have interrupted dpkg, which then refuses further work.
            if section == "packages" and any(Path("/var/lib/dpkg/updates").iterdir()):
                steps.run("Finishing an interrupted installation", ["dpkg", "--configure", "--pending", "--force-confold"])
            steps.begin(f"Applying the {section} of {name}", Path(COMMAND_LOG))
            configuration = configuration or Configuration(authentications(sections), is_verbose=False)
            configuration.apply(name, {section: sections[section]})


def run_container_commands(steps: Steps, extensions: list[tuple[str, Any]], environment: dict[str, str], is_leader: bool) -> None:
    for name, sections in extensions:
        for key, command in sorted(without_nulls(sections).get("container_commands", {}).items()):
            steps.begin(f"Running the container command {key} of {name}", Path(COMMAND_LOG))
            command = dict(command)
            if is_true(command.get("leader_only")):
                if not is_leader:
                    log("Skipping it, as this instance is not the leader")
                    continue
                # As at AWS, leader_only takes precedence.
                command.pop("test", None)
            command["cwd"] = str(STAGING / Path(command.get("cwd", "")).expanduser())
            command["env"] = environment | (command.get("env") or {})
            Configuration({}, is_verbose=False).apply(name, {"commands": {key: command}})


def prepare_hook(path: Path) -> list[str]:
    """Makes a hook executable, also one that was written on Windows, and returns its command."""
    content = path.read_bytes()
    is_text = b"\0" not in content
    text = content.removeprefix(codecs.BOM_UTF8).replace(b"\r\n", b"\n")
    if is_text and text != content:
        path.write_bytes(text)
    path.chmod(path.stat().st_mode | 0o111)
    return ["/bin/bash", str(path)] if is_text and not text.startswith(b"#!") else [str(path)]


def run_hooks(steps: Steps, root: Path, folder: str, environment: dict[str, str]) -> bool:
    """Returns whether there were any."""
    directory = root / ".platform" / folder
    hooks = sorted(path for path in directory.glob("[!.]*") if path.is_file())
    for hook in hooks:
        name = f"Running the hook {hook.relative_to(root)}"
        log(name, path=HOOKS_LOG)
        steps.run(name, prepare_hook(hook), root, environment, HOOKS_LOG)
    return bool(hooks)


def link_cron_jobs(directory: Path = CRON_JOBS) -> None:
    """Debian's cron skips a file with a dot in its name, which Amazon Linux runs. So it gets a second name."""
    for path in sorted(directory.glob("*")):
        if path.name.endswith(CRON_LINK_SUFFIX) and not path.exists():
            path.unlink()
        elif "." in path.name and not NO_CRON_JOB.search(path.name):
            link = path.with_name(re.sub(r"[^A-Za-z0-9_-]", "_", path.name) + CRON_LINK_SUFFIX)
            if not link.is_symlink():
                link.symlink_to(path)
                # cron compares this time in whole seconds, and may have read the directory in the current one.
                changed = directory.stat().st_mtime + 1
                os.utime(directory, (changed, changed))
