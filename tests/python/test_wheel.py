"""The wheel alone is enough for the guide's first test. The long parts `example` and `package` test it further."""

import os
import pathlib
import subprocess
import sys

import pages

ROOT = pathlib.Path(__file__).parents[2]


def test_the_installed_wheel_runs_the_first_test(tmp_path):
    # These select the plugin's sources and the checkout's programs.
    removed = ("PYTHONPATH", "PYTEST_PLUGINS", "BREAKWATER_BIN")
    environment = {name: value for name, value in os.environ.items() if name not in removed}
    environment |= {"BREAKWATER_COMPRESSION_LEVEL": "1", "PIP_DISABLE_PIP_VERSION_CHECK": "1"}

    def run(*command):
        result = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    wheel = run(ROOT / "scripts/package", "--no-build", "--only", "wheel", tmp_path).strip()
    run(sys.executable, "-m", "venv", "venv")
    run(tmp_path / "venv/bin/pip", "install", "--quiet", "--no-compile", wheel, "pytest")
    blocks = pages.blocks((ROOT / "docs/guides/ci.md").read_text())
    [first] = [block.text for block in blocks if block.text.startswith("# test_first.py")]
    (tmp_path / "test_first.py").write_text(first)
    environment["PATH"] = "/usr/bin:/bin"
    offset = os.environ["BREAKWATER_PLUGIN_OFFSET"]
    assert "1 passed" in run(tmp_path / "venv/bin/pytest", f"--breakwater-up=--port-offset {offset}", "test_first.py")
