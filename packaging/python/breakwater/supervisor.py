"""supervisor.py PROGRAM FOLDER NAME [OPTION…]: starts a region, and removes it and its folder when standard input ends.

It is a process in a session of its own, so it also cleans up after a test run that was killed. It prints the exit status of
`up`, whose output is in FOLDER/up.log. It imports only the standard library.
"""

import contextlib
import os
import pathlib
import select
import shutil
import signal
import subprocess
import sys

# An `up` that is killed while it starts a host could leave a process that `down` doesn't know.
UP_GRACE_S = 10


def is_dismissed(timeout: float | None) -> bool:
    return bool(select.select([sys.stdin], [], [], timeout)[0])


def serve(up: subprocess.Popen[bytes]) -> None:
    while up.poll() is None:
        if is_dismissed(0.02):
            return
    with contextlib.suppress(BrokenPipeError):
        os.write(sys.stdout.fileno(), b"%d\n" % up.returncode)
    is_dismissed(None)


def remove(command: list[str], folder: pathlib.Path, name: str, up: subprocess.Popen[bytes]) -> int:
    try:
        up.wait(UP_GRACE_S)
    except subprocess.TimeoutExpired:
        os.killpg(up.pid, signal.SIGKILL)
        up.wait()
    if (folder / name).exists():
        down = subprocess.run([*command, "down", "--wipe"], stdin=subprocess.DEVNULL, capture_output=True, text=True)
        if down.returncode != 0:
            print(down.stderr, file=sys.stderr)
            return 1
    shutil.rmtree(folder)
    return 0


def main() -> int:
    program, folder, name, *options = sys.argv[1:]
    command = [program, "--root", folder, "--name", name]
    with open(pathlib.Path(folder, "up.log"), "wb") as log:
        up = subprocess.Popen(
            [*command, "up", *options], stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True
        )
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with contextlib.suppress(KeyboardInterrupt):
        serve(up)
    signal.signal(signal.SIGTERM, lambda *_: None)
    signal.signal(signal.SIGINT, lambda *_: None)
    return remove(command, pathlib.Path(folder), name, up)


if __name__ == "__main__":
    sys.exit(main())
