"""The application's processes: the Procfile, and a systemd unit for each of its lines."""

from __future__ import annotations

import codecs
import contextlib
import os
import re
import select
import socket
import subprocess
import time
import urllib.parse
from pathlib import Path

from eb_files import APP_USER, CURRENT, DEPLOYMENT, size_of, write_file
from eb_steps import DeploymentError, describe_exit

WEB = "web"
UNITS, SYSTEM_UNITS = Path("/etc/systemd/system"), Path("/usr/lib/systemd/system")
WANTED_UNITS = UNITS / "multi-user.target.wants"
# The variables of the running version. Those of a deployment replace them only at the flip.
ENVIRONMENT_FILE = DEPLOYMENT / "processes.env"
UNIT_HEADER = "# Written by Elastic Beanstalk for a line of the Procfile.\n"
LINE = re.compile(r"([A-Za-z0-9_][A-Za-z0-9_-]{0,99})\s*:\s*(\S.*)")
VARIABLE_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
COMMANDS_MAX = 50
# Each further process gets a port this much higher.
PORT_STEP = 100
CHECK_INTERVAL_S = 0.02
# The value of ExecMainCode for a process that exited by itself.
CODE_EXITED = "1"
WORKER_START = re.compile(rb"Booting worker with pid: (\d{1,9})\n")
EXITED_WORKERS_MAX = 5
OUTPUT_BYTES_MAX = 256 << 10


def parse_commands(content: bytes, file_name: str) -> dict[str, str]:
    """Parses a Procfile or a Buildfile."""
    is_utf16 = content.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    try:
        text = content.decode("utf-16" if is_utf16 else "utf-8-sig")
    except UnicodeError:
        raise DeploymentError(f"the {file_name} is neither UTF-8 nor UTF-16") from None
    commands: dict[str, str] = {}
    for number, line in enumerate(map(str.strip, re.split(r"\r\n|\r|\n", text)), 1):
        if not line or line.startswith("#"):
            continue
        if "\0" in line or not (match := LINE.fullmatch(line)):
            raise DeploymentError(f"line {number} of the {file_name} is not of the form `name: command`")
        if match[1] in commands:
            raise DeploymentError(f"the {file_name} has the name {match[1]} twice")
        commands[match[1]] = match[2]
    if len(commands) > COMMANDS_MAX:
        raise DeploymentError(f"the {file_name} has more than {COMMANDS_MAX} commands")
    return commands


def read_commands(path: Path) -> dict[str, str]:
    return parse_commands(path.read_bytes(), path.name) if path.is_file() else {}


def environment_text(variables: dict[str, str]) -> str:
    """systemd and shells read this form alike. systemd would log the value of a name that it refuses."""
    escaped = {name: re.sub(r'([\\"$`])', r"\\\1", value) for name, value in variables.items()}
    return "".join(f'{name}="{value}"\n' for name, value in escaped.items() if VARIABLE_NAME.fullmatch(name))


def output_of(name: str) -> Path:
    return Path(f"/var/log/{name}.stdout.log")


def unit_text(name: str, command: str, port: int) -> str:
    quoted = re.sub(r"[\x00-\x1f\x7f\\\"]", lambda match: f"\\x{ord(match[0]):02x}", command)
    quoted = quoted.replace("%", "%%").replace("$", "$$")
    return f"""{UNIT_HEADER}[Unit]
Description=Process {name} of the application
StartLimitIntervalSec=0

[Service]
User={APP_USER}
WorkingDirectory={CURRENT}
EnvironmentFile={ENVIRONMENT_FILE}
Environment=PORT={port}
ExecStart=/bin/bash -c "{quoted}"
StandardOutput=append:{output_of(name)}
StandardError=inherit
Restart=always
RestartSec=1
TimeoutStopSec=10
OOMPolicy=continue
TasksMax=infinity
LimitNOFILE=65536

[Install]
WantedBy=multi-user.target
"""


def installed_names() -> list[str]:
    files = (path for path in UNITS.glob("*.service") if path.is_file())
    return sorted(path.stem for path in files if path.read_bytes().startswith(UNIT_HEADER.encode()))


def units_for(commands: dict[str, str], port: int) -> dict[str, str]:
    if WEB not in commands:
        raise DeploymentError(f"the Procfile has no process named {WEB}")
    for name in commands.keys() - installed_names():
        if any(os.path.lexists(directory / f"{name}.service") for directory in (UNITS, SYSTEM_UNITS)):
            raise DeploymentError(f"the instance already has a service named {name}. Rename the process")
    names = [WEB, *(name for name in commands if name != WEB)]
    return {name: unit_text(name, commands[name], port + PORT_STEP * index) for index, name in enumerate(names)}


def systemctl(*arguments: str) -> str:
    result = subprocess.run(["systemctl", *arguments], capture_output=True, text=True)
    if result.returncode != 0:
        raise DeploymentError(f"systemctl {arguments[0]} {describe_exit(result.returncode)}: {result.stderr.strip()}")
    return result.stdout.strip()


def enable(unit: Path) -> None:
    """`systemctl enable` would also reload all units, which is slow."""
    with contextlib.suppress(FileExistsError):
        (WANTED_UNITS / unit.name).symlink_to(unit)


def stop(port: int) -> None:
    if not (names := installed_names()):
        return
    stopping = subprocess.Popen(["systemctl", "stop", *(f"{name}.service" for name in names)])
    while stopping.poll() is None:
        time.sleep(CHECK_INTERVAL_S)
        # An idle worker of gunicorn notices the signal only at its next connection, or after a second.
        with contextlib.suppress(OSError):
            socket.create_connection(("127.0.0.1", port), CHECK_INTERVAL_S).close()


def install(units: dict[str, str]) -> None:
    """The previous processes must be stopped."""
    previous = {name: (UNITS / f"{name}.service").read_text() for name in installed_names()}
    for name in previous.keys() - units.keys():
        for directory in (WANTED_UNITS, UNITS):
            (directory / f"{name}.service").unlink(missing_ok=True)
    for name, text in units.items():
        if previous.get(name) != text:
            write_file(UNITS / f"{name}.service", text, 0o644)
        enable(UNITS / f"{name}.service")
        output_of(name).touch(0o640)
    # systemd finds a new unit by itself.
    if any(units.get(name) != text for name, text in previous.items()):
        systemctl("daemon-reload")


def start(names: list[str]) -> None:
    systemctl("start", *(f"{name}.service" for name in names))


def is_running(name: str) -> bool:
    try:
        return "populated 1" in Path(f"/sys/fs/cgroup/system.slice/{name}.service/cgroup.events").read_text()
    except OSError:
        return False


def web_status() -> dict[str, str]:
    lines = systemctl("show", "--property=MainPID,ExecMainCode,ExecMainStatus", f"{WEB}.service").splitlines()
    return dict(line.split("=", 1) for line in lines)


def web_process() -> Path:
    """A path that exists until the current web process exits."""
    return Path("/proc", web_status()["MainPID"])


def check_workers(output: Path, offset: int) -> None:
    """gunicorn stops at an exception in an import. But if the import exits or crashes, it starts workers forever."""
    with contextlib.suppress(OSError), output.open("rb") as file:
        file.seek(max(offset, size_of(output) - OUTPUT_BYTES_MAX))
        pids = WORKER_START.findall(file.read(OUTPUT_BYTES_MAX))
        if sum(not Path("/proc", pid.decode()).exists() for pid in pids) > EXITED_WORKERS_MAX:
            raise DeploymentError(f"the workers of the {WEB} process keep exiting")


def wait_for_response(process: Path, port: int, path: str, output_offset: int) -> None:
    """Returns when the web process answers a request with any status, and fails as soon as it exits."""
    target = urllib.parse.quote("/" + path.lstrip("/"), safe="/?=&%")
    request = f"GET {target} HTTP/1.1\r\nHost: localhost\r\nUser-Agent: eb-engine\r\nConnection: close\r\n\r\n"
    while process.exists():
        with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port), 1) as connection:
            connection.sendall(request.encode())
            while process.exists() and not select.select([connection], [], [], CHECK_INTERVAL_S)[0]:
                check_workers(output_of(WEB), output_offset)
            if process.exists() and connection.recv(1 << 16).startswith(b"HTTP/"):
                return
        time.sleep(CHECK_INTERVAL_S)
    status = web_status()
    number = int(status["ExecMainStatus"])
    if status["MainPID"] != "0":
        raise DeploymentError(f"the {WEB} process exited")
    raise DeploymentError(f"the {WEB} process {describe_exit(number if status['ExecMainCode'] == CODE_EXITED else -number)}")
