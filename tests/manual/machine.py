"""A reader's machine for one page: a checkout with built binaries, a home folder, and a network with nothing but loopback.

The namespaces give each page the ports and addresses that it names, keep its commands from reaching anything else, and end
its processes.
"""

import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile

import botocore.loaders
from pages import Command, script

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
BINARIES = pathlib.Path(os.environ.get("BREAKWATER_BIN", REPOSITORY / "target/release/breakwater")).resolve().parent
PAGE_TIMEOUT_S = 900

# Not mapped to root: nodes that run as root switch to the engines' users, which a user namespace doesn't have.
AS_USER = [] if os.geteuid() == 0 else ["--user", "--map-current-user", "--keep-caps"]
UNSHARE = ["unshare", *AS_USER, "--net", "--pid", "--mount-proc", "--fork", "--kill-child"]


def can_unshare() -> bool:
    return subprocess.run([*UNSHARE, "true"], capture_output=True, check=False).returncode == 0


def poll_every_second(home: pathlib.Path) -> None:
    """`aws … wait` polls every 15 to 30 seconds. Models in ~/.aws/models replace that interval, and keep the time limit."""
    loader = botocore.loaders.Loader()
    for service in ("cloudformation", "dynamodb", "ec2", "elasticache", "rds"):
        model = loader.load_service_model(service, "waiters-2")
        for waiter in model["waiters"].values():
            waiter.update(delay=1, maxAttempts=waiter["delay"] * waiter["maxAttempts"])
        folder = home / ".aws/models" / service / loader.determine_latest_version(service, "waiters-2")
        folder.mkdir(parents=True)
        (folder / "waiters-2.json").write_text(json.dumps(model))


def new_folder() -> pathlib.Path:
    """The reader's working folder, with `home` in it."""
    # A Unix socket's path has at most 107 bytes, and the engines' users must be able to enter the folder.
    folder = pathlib.Path(tempfile.mkdtemp(prefix="manual-"))
    folder.chmod(0o755)
    (folder / "outputs").mkdir()
    poll_every_second(folder / "home")
    shutil.copytree(REPOSITORY / "scripts", folder / "scripts", symlinks=True, ignore=shutil.ignore_patterns("docker"))
    shutil.copytree(REPOSITORY / "docs/examples", folder / "docs/examples")
    return folder


def run(name: str, steps: list[Command]) -> str | None:
    """Runs the commands of the page `name`. Returns a description of the first one that didn't do what the page says."""
    folder = new_folder()
    environment = {
        "PATH": f"{pathlib.Path(sys.executable).parent}:/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin",
        "HOME": str(folder / "home"),
        # Pages have no network with which to build the base image of instances.
        "BREAKWATER_CACHE_DIR": os.environ.get("BREAKWATER_CACHE_DIR", str(pathlib.Path.home() / ".cache/breakwater")),
        "TMPDIR": str(folder),
        "LANG": "C.UTF-8",
        "BREAKWATER_PREBUILT": str(BINARIES),
        "BREAKWATER_NO_ENGINES": "1",
        # Not disabled, because the tour uses a host's metadata service; but a client without credentials stays on loopback.
        "AWS_EC2_METADATA_SERVICE_ENDPOINT": "http://127.0.0.1:9402",
    }
    # The outer shell is the namespace's first process, which reaps the hosts' agents.
    # The end of the namespace would leave the compute-nodes' cgroups behind, so the region is stopped first.
    shell = "ip link set lo up && bash page.sh; status=$?; scripts/down >/dev/null 2>&1; exit $status"
    return run_in(folder, name, steps, [*UNSHARE, "bash", "-c", shell], environment)


def run_in(folder: pathlib.Path, name: str, steps: list[Command], shell: list[str], environment: dict[str, str]) -> str | None:
    """`shell` must run page.sh. The folder is removed unless the page fails."""
    outputs = folder / "outputs"
    (folder / "page.sh").write_text(script(steps, outputs))
    process = subprocess.Popen(
        shell, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
    try:
        shell_output = process.communicate(timeout=PAGE_TIMEOUT_S)[0]
    except subprocess.TimeoutExpired:
        process.kill()
        shell_output = process.communicate()[0] + f"not finished after {PAGE_TIMEOUT_S} s"
    started = len(list(outputs.iterdir()))
    for number, command in enumerate(steps[:started]):
        output = (outputs / str(number)).read_text(errors="replace")
        if number == started - 1 and process.returncode != 0:
            problem = "succeeded, but must fail" if command.must_fail else "failed"
        elif not command.accepts(output):
            problem = f"didn't print {command.expected!r}"
        else:
            continue
        return f"{name}:{command.line}: {problem}\n{command.text}{output[-3000:]}{shell_output}\n(files are kept in {folder})"
    if started < len(steps):
        return f"{name}: the shell exited after {started} of {len(steps)} commands\n{shell_output}\n(files are kept in {folder})"
    shutil.rmtree(folder)
    return None
