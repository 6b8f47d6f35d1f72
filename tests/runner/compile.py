"""compile.py CARGO-OPTION…: builds, and fails at the first warning.

Clippy compiles the test programs (scripts/lib/rustc-wrapper). Cargo repeats the warnings of what is already compiled, so
it doesn't matter which command compiled it.
"""

import json
import signal
import subprocess
import sys

from supervise import signal_tree


def main() -> int:
    command = ["cargo", "build", "--release", "--quiet", "--message-format=json", *sys.argv[1:]]
    failed_target = None
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as cargo:
        for event in map(json.loads, cargo.stdout or []):
            if event["reason"] == "compiler-message":
                print(event["message"]["rendered"], end="", flush=True)
                failed_target = failed_target or event["target"]
            elif event["reason"] == "compiler-artifact" and event["target"] == failed_target and not event["fresh"]:
                # All of its warnings have been printed.
                signal_tree(cargo.pid, signal.SIGTERM)
                break
    return 1 if failed_target else cargo.returncode


if __name__ == "__main__":
    sys.exit(main())
