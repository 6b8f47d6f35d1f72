"""The wheel's tag, its metadata and its installers. `tests/package/run wheel` builds it, and names it in BREAKWATER_WHEEL."""

import os
import pathlib
import re
import subprocess
import sys
import zipfile

import pytest

sys.path.insert(0, str(pathlib.Path(__file__).parents[2] / "packaging/wheel"))
from platform_tag import NotPortable, platform_tag

TOOLS = pathlib.Path(sys.executable).parent
# The system's interpreter, because a virtual environment refuses `pip install --user`.
PYTHON = os.path.realpath(sys.executable)


@pytest.fixture
def wheel():
    return pathlib.Path(os.environ["BREAKWATER_WHEEL"])


def run(*command, cwd=None, **variables):
    done = subprocess.run(command, cwd=cwd, env=os.environ | variables, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def library_that_needs(folder, library, symbol_version):
    """Compiles a shared library that needs one symbol of a stand-in for a system library."""
    (folder / "versions").write_text(f"{symbol_version} {{ global: provided; }};")
    (folder / "provider.c").write_text("void provided(void) {}")
    (folder / "user.c").write_text("void provided(void); void user(void) { provided(); }")
    compiler = ("cc", "-shared", "-fPIC", "-nostdlib")
    run(*compiler, "provider.c", f"-Wl,-soname={library},--version-script=versions", "-o", "provider.so", cwd=folder)
    run(*compiler, "user.c", "provider.so", "-o", f"{symbol_version}.so", cwd=folder)
    return folder / f"{symbol_version}.so"


@pytest.mark.parametrize(("library", "symbol_version", "tag"), [
    ("libc.so.6", "GLIBC_2.2.5", "manylinux_2_17_"),
    ("libm.so.6", "GLIBC_2.35", "manylinux_2_35_"),
    ("libgcc_s.so.1", "GCC_7.0.0", "manylinux_2_28_"),
])
def test_the_tag_follows_from_the_symbol_versions(tmp_path, library, symbol_version, tag):
    assert platform_tag([library_that_needs(tmp_path, library, symbol_version)]).startswith(tag)


@pytest.mark.parametrize(("library", "symbol_version", "reason"), [
    ("libc.so.6", "GLIBC_2.36", "GLIBC_2.36"),
    ("libc.so.6", "GLIBC_PRIVATE", "GLIBC_PRIVATE"),
    ("libgcc_s.so.1", "GCC_13.0.0", "GCC_13.0.0"),
    ("libssl.so.3", "OPENSSL_3.0.0", "libssl.so.3"),
])
def test_what_ubuntu_may_lack_is_refused_in_an_embedded_library_too(tmp_path, library, symbol_version, reason):
    embedded = library_that_needs(tmp_path, library, symbol_version)
    with pytest.raises(NotPortable, match=reason):
        platform_tag([embedded])
    program = library_that_needs(tmp_path, "libc.so.6", "GLIBC_2.17")
    program.write_bytes(program.read_bytes() + b"\x7fELF is only text here" + embedded.read_bytes())
    with pytest.raises(NotPortable, match=f"the library at byte .* needs {reason}"):
        platform_tag([program])


def test_the_packaging_tools_accept_the_wheel(wheel, tmp_path):
    run(TOOLS / "twine", "check", "--strict", wheel)
    # It verifies the hashes of RECORD.
    run(TOOLS / "wheel", "unpack", "--dest", tmp_path, wheel)
    audit = " ".join(run(TOOLS / "auditwheel", "show", wheel).split())
    assert f'consistent with the following platform tag: "{wheel.stem.rpartition("-")[2]}"' in audit


def test_the_wheel_has_the_licences_of_its_dependencies(wheel):
    with zipfile.ZipFile(wheel) as archive:
        (name,) = (name for name in archive.namelist() if name.endswith("/licenses/LICENSES-OF-DEPENDENCIES"))
        assert all(word in archive.read(name) for word in (b"openraft", b"aws-lc-sys", b"uPlot"))


PIP = (TOOLS / "pip", "--python", PYTHON, "install", "--no-deps", "--no-index", "--break-system-packages")
UV = (TOOLS / "uv", "tool", "install", "--python", PYTHON)


@pytest.mark.parametrize("installer", [
    (*PIP, "--user"), (*PIP, "--target", "."), (TOOLS / "pipx", "install"), UV, (*UV, "--link-mode", "symlink"),
], ids=["user", "target", "pipx", "uv", "uv-symlink"])
def test_the_installed_program_finds_those_of_the_hosts(wheel, tmp_path, installer):
    folders = {
        "PYTHONUSERBASE": "", "PIPX_BIN_DIR": "bin", "PIPX_HOME": "pipx", "PIPX_MAN_DIR": "man", "UV_TOOL_BIN_DIR": "bin",
        "UV_TOOL_DIR": "uv", "UV_CACHE_DIR": "cache",
    }
    variables = {name: str(tmp_path / folder) for name, folder in folders.items()}
    run(*installer, wheel, cwd=tmp_path, PIP_DISABLE_PIP_VERSION_CHECK="1", UV_NATIVE_TLS="1", **variables)
    # A busy port would fail it, but not hide this line.
    report = subprocess.run([tmp_path / "bin/breakwater", "doctor"], capture_output=True, text=True, check=False).stdout
    assert re.search(f"the hosts' programs are in {re.escape(str(tmp_path))}/.*libexec/breakwater$", report, re.MULTILINE), report
