"""Functions on a machine without micromamba: the system's interpreters, and the error where there is none."""

import os
import pathlib
import subprocess
import types

import pytest
from botocore.exceptions import ClientError
from lambda_lab import ECHO, Functions
from own_region import BREAKWATER, FRONT, OwnRegion

pytestmark = pytest.mark.slow

PYTHONS = [f"python3.{minor}" for minor in range(9, 15)]
PYTHON_HANDLER = """
import os, ssl, sys, boto3
def handler(event, context):
    arn = boto3.client("sts").get_caller_identity()["Arn"]
    packages = [path for path in sys.path if path.startswith("/usr") and "-packages" in path]
    return [os.path.realpath(sys.executable), ":assumed-role/" in arn, packages, os.access("/usr/lib", os.W_OK)]
"""
NODE_HANDLER = """
const { STS } = require("@aws-sdk/client-sts");
exports.handler = async () => [
  process.execPath,
  (await new STS().getCallerIdentity({})).Arn.includes(":assumed-role/"),
  require.resolve.paths("some-module").filter((path) => path.startsWith("/usr")),
];
"""


@pytest.fixture(scope="module")
def functions():
    region = OwnRegion()
    region.directory.chmod(0o755)
    (region.directory / "cache").mkdir()
    image = subprocess.check_output([BREAKWATER, "image", "build"], text=True).strip()
    (region.directory / "cache/images").symlink_to(pathlib.Path(image).parent)
    region.environment = {"BREAKWATER_CACHE_DIR": str(region.directory / "cache"), "PATH": "/usr/sbin:/usr/bin"}

    def client(service, **options):
        return region.session().client(service, endpoint_url=f"http://127.0.0.1:{FRONT + region.offset}", **options)

    try:
        region.up()
        with Functions(types.SimpleNamespace(client=client)) as functions:
            yield functions
    finally:
        region.remove()


def test_the_systems_python_runs_without_the_systems_packages(functions):
    runtime = next((name for name in PYTHONS if os.path.exists(f"/usr/bin/{name}")), None)
    if not runtime:
        pytest.skip("the system has no Python that Lambda has")
    assert functions.create(PYTHON_HANDLER, Runtime=runtime, Timeout=60)() == [f"/usr/bin/{runtime}", True, [], False]


def test_the_systems_node_runs_without_the_systems_modules(functions):
    if not os.path.exists("/usr/bin/npm"):
        pytest.skip("the system has no npm")
    major = subprocess.check_output(["/usr/bin/node", "--version"], text=True)[1:].partition(".")[0]
    function = functions.create({"index.js": NODE_HANDLER}, Runtime=f"nodejs{major}.x", Handler="index.handler", Timeout=60)
    assert function() == ["/usr/bin/node", True, []]


def test_another_version_is_refused_with_the_command_that_gets_it(functions):
    runtime = next(name for name in reversed(PYTHONS) if not os.path.exists(f"/usr/bin/{name}"))
    with pytest.raises(ClientError, match=r"curl -fsSL --create-dirs -o '/\S+/cache/micromamba' https://\S+ && chmod"):
        functions.client.create_function(**functions.request(ECHO, Runtime=runtime))
