"""Runs `breakwater shell`, with pipes or on a pseudo-terminal."""

import contextlib
import os
import select
import subprocess
import termios
import time
from collections.abc import Iterator

from ec2_lab import TIMEOUT_S
from own_region import BREAKWATER


def run_shell(instance_id: str, stdin: bytes, *options: str, **variables: str) -> subprocess.CompletedProcess[bytes]:
    command = [BREAKWATER, "shell", instance_id, *options]
    return subprocess.run(command, input=stdin, capture_output=True, env=os.environ | variables, timeout=TIMEOUT_S)


class Terminal:
    """The command on a terminal of 24 rows and 80 columns, which is its controlling terminal."""

    def __init__(self, instance_id: str, **variables: str) -> None:
        self.master, self.slave = os.openpty()
        self.resize(24, 80)
        self.initial_mode = termios.tcgetattr(self.slave)
        command, environment = ["setsid", "--ctty", BREAKWATER, "shell", instance_id], os.environ | {"TERM": "vt100"} | variables
        self.process = subprocess.Popen(command, stdin=self.slave, stdout=self.slave, stderr=self.slave, env=environment)
        self.unread = b""

    def resize(self, rows: int, columns: int) -> None:
        termios.tcsetwinsize(self.master, (rows, columns))

    def type(self, keys: str) -> None:
        os.write(self.master, keys.encode())

    def expect(self, text: str) -> str:
        """Waits for a text, and returns what came before it."""
        deadline = time.monotonic() + TIMEOUT_S
        while text.encode() not in self.unread:
            has_exited = self.process.poll() is not None
            if select.select([self.master], [], [], 0.1)[0]:
                self.unread += os.read(self.master, 1 << 16)
            else:
                assert not has_exited and time.monotonic() < deadline, f"no {text!r} in {self.unread[-2000:]!r}"
        before, _, self.unread = self.unread.partition(text.encode())
        return before.decode(errors="replace")

    def output(self, command: str) -> str:
        """Runs a command at the prompt. The quotes keep the echo of the typed line from matching."""
        self.type(f'echo "<""<$({command})>"">"\r')
        self.expect("<<")
        return self.expect(">>")

    def wait(self) -> int:
        """Returns the exit code, and checks that the terminal's mode was restored."""
        code = self.process.wait(TIMEOUT_S)
        assert termios.tcgetattr(self.slave) == self.initial_mode
        return code


@contextlib.contextmanager
def open_terminal(instance_id: str, **variables: str) -> Iterator[Terminal]:
    """Waits for the shell's prompt."""
    terminal = Terminal(instance_id, **variables)
    try:
        terminal.expect("$ ")
        yield terminal
    finally:
        terminal.process.terminate()
        terminal.process.wait(TIMEOUT_S)
        os.close(terminal.master)
        os.close(terminal.slave)
