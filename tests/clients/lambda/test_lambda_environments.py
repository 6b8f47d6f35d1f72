"""The limits, the isolation and the life of functions' environments.

Every handler that tests a limit stops by itself not far above it, so a broken limit fails the test and spares the machine.
"""

import base64
import concurrent.futures
import contextlib
import os
import pathlib
import shutil
import struct
import subprocess
import textwrap
import time
import types

import pytest
from botocore.exceptions import ClientError
from calls import outcome
from ec2_lab import poll
from identities import name
from lambda_lab import INVALID, PYTHON, Functions, zip_of
from ordinary_user import as_nobody, copy_programs, new_cgroup
from own_region import BREAKWATER, FRONT, OwnRegion, retried

# It runs its event as the body of a function. `state` lasts as long as the environment.
INTERPRETER = """
    import errno, glob, os, socket, subprocess, sys, threading, time
    state = {}

    def attempt(action):
        try:
            action()
        except OSError as error:
            return errno.errorcode.get(error.errno, "ETIMEDOUT")
        return "OK"

    def handler(event, context):
        exec(event, globals())
        return body(context)
"""
STREAM = "return context.log_stream_name"


def event_of(body):
    return "def body(context):\n" + textwrap.indent(textwrap.dedent(body), " ")


def run(function, body):
    return function(event_of(body))


def failure(function, body):
    """Returns the error's type, its message without the request id, and the end of the log."""
    response = function.invoke(event_of(body), LogType="Tail")
    assert (response["StatusCode"], response.get("FunctionError")) == (200, "Unhandled"), response["Payload"]
    message = response["Payload"]["errorMessage"].removeprefix(f"RequestId: {response['ResponseMetadata']['RequestId']} Error: ")
    return response["Payload"]["errorType"], message, base64.b64decode(response["LogResult"]).decode()


def start_marked_process(function):
    """Leaves a process in the environment, and returns a function that finds it on the machine."""
    marker = name("marker")
    run(function, f"subprocess.Popen(['{marker}', '600'], executable='sleep', start_new_session=True)")
    return lambda: subprocess.run(["pgrep", "-f", f"^{marker}"], capture_output=True, text=True, check=False).stdout.strip()


def cgroup_of(pid):
    top = subprocess.check_output(["findmnt", "-nf", "-t", "cgroup2", "-o", "TARGET"], text=True).strip()
    return pathlib.Path(top + pathlib.Path(f"/proc/{pid}/cgroup").read_text().rpartition("0::")[2].strip())


@contextlib.contextmanager
def functions_of(region):
    def client(service, **options):
        return region.session().client(service, endpoint_url=f"http://127.0.0.1:{FRONT + region.offset}", **options)

    try:
        region.up()
        with Functions(types.SimpleNamespace(client=client)) as functions:
            yield functions
        region.wait_whole()
    finally:
        region.remove()


@contextlib.contextmanager
def functions_of_an_ordinary_user():
    """The user has a copy of root's base image and runtime, and downloads nothing."""
    if os.geteuid() != 0 or not shutil.which("micromamba"):
        pytest.skip("only root can become another user, and the runtime needs micromamba")
    region = OwnRegion()
    cache = region.directory / "cache"
    for folder, command in ("images", ["image", "build"]), ("runtimes", ["runtime", "install", PYTHON]):
        (cache / folder).mkdir(parents=True)
        cached = subprocess.check_output([BREAKWATER, *command], text=True).strip()
        subprocess.run(["cp", "-a", cached, cache / folder], check=True)
    copy_programs(region.directory / "bin")
    subprocess.run(["chown", "-hR", "nobody:nogroup", region.directory], check=True)
    region.environment = {"HOME": str(region.directory), "BREAKWATER_CACHE_DIR": str(cache), "PATH": "/usr/bin:/bin"}
    with new_cgroup() as cgroup:
        region.command = [*as_nobody(cgroup, region.directory), str(region.directory / "bin/breakwater")]
        with functions_of(region) as functions:
            yield functions


class TestLimits:
    @pytest.fixture(scope="class", params=["shared", pytest.param("ordinary", marks=pytest.mark.long)])
    def owner(self, request, session):
        with Functions(session) if request.param == "shared" else functions_of_an_ordinary_user() as functions:
            yield functions

    @pytest.fixture(scope="class")
    def function(self, owner):
        return owner.create(INTERPRETER)

    def test_a_timeout_kills_every_process(self, owner):
        function = owner.create(INTERPRETER, Timeout=2)
        find = start_marked_process(function)
        assert find()
        kind, message, log = failure(function, "print('last words', end=''); time.sleep(30)")
        assert (kind, message) == ("Sandbox.Timedout", "Task timed out after 2.00 seconds")
        assert "last words\nEND" in log and log.endswith("Status: timeout\n")
        poll("the process to be killed", lambda: not find())
        assert run(function, "return 1") == 1

    def test_too_much_memory_kills_the_runtime(self, function):
        assert run(function, "return len(b'x' * (60 << 20)) >> 20") == 60
        kind, message, log = failure(function, "held = b'x' * (300 << 20); time.sleep(20)")
        assert (kind, message) == ("Runtime.OutOfMemory", "Runtime exited with error: signal: killed")
        assert "Max Memory Used: 128 MB" in log

    @pytest.mark.parametrize(("body", "message"), [
        ("os._exit(3)", "Runtime exited with error: exit status 3"),
        ("os._exit(0)", "Runtime exited without providing a reason"),
        ("os.abort()", "Runtime exited with error: signal: aborted"),
    ])
    def test_a_crash_replaces_the_environment(self, function, body, message):
        before = run(function, STREAM)
        assert failure(function, body)[:2] == ("Runtime.ExitError", message)
        assert run(function, STREAM) != before

    def test_processes_are_limited_for_each_environment(self, owner, function):
        forking = owner.create(INTERPRETER, MemorySize=1024, Timeout=120)
        error, count = run(forking, """
            pids = []
            error = attempt(lambda: pids.extend(os.posix_spawn("/bin/sleep", ["sleep", "120"], {}) for _ in range(1500)))
            # The runtime client needs a thread.
            os.kill(pids[0], 9)
            os.wait()
            return error, len(pids)
        """)
        assert error == "EAGAIN" and 1000 < count < 1024
        assert run(function, "return subprocess.getoutput('echo well | cat | cat')") == "well"
        forking.call("delete_function")

    @pytest.mark.long
    def test_a_fork_bomb_ends_with_its_environment(self, owner, function):
        bomb = owner.create(INTERPRETER, Timeout=10)
        find = start_marked_process(bomb)
        cgroup = cgroup_of(find())
        # Eleven doublings make at most 2,048 processes.
        kind, _, _ = failure(bomb, """
            for _ in range(11):
                attempt(os.fork)
            time.sleep(60)
            os._exit(0)
        """)
        assert kind in ("Runtime.OutOfMemory", "Sandbox.Timedout")
        poll("every process to be killed", lambda: not cgroup.exists())
        assert run(function, "return 1") == 1

    def test_payloads_are_limited_in_both_directions(self, function):
        assert len(run(function, "return 'x' * (6 << 20)")) == 6 << 20
        assert failure(function, "return 'x' * (7 << 20)")[:2] == (
            "Function.ResponseSizeTooLarge", "Response payload size exceeded maximum allowed payload size (6291556 bytes).")
        with pytest.raises(ClientError) as refused:
            function("x" * (7 << 20))
        assert refused.value.response["ResponseMetadata"]["HTTPStatusCode"] == 413
        assert run(function, "return 1") == 1

    def test_a_zip_bomb_is_refused_whatever_size_it_declares(self, owner):
        def declaring(size):
            package = bytearray(zip_of({"index.py": b"#" * (8 << 20)}))
            for offset in 22, package.rindex(b"PK\1\2") + 24:
                struct.pack_into("<I", package, offset, size)
            return bytes(package)

        assert outcome(owner.create, code=declaring(1 << 30)) == INVALID
        assert outcome(lambda: owner.create(declaring(100))()) in (INVALID, "InvalidZipFileException")

    @pytest.mark.long
    def test_tmp_has_its_size_and_is_not_part_of_the_memory(self, function):
        error, size_mib = run(function, """
            with open("/tmp/large", "wb", buffering=0) as file:
                os.remove(file.name)
                return attempt(lambda: [file.write(b"x" * (1 << 20)) for _ in range(600)]), file.tell() >> 20
        """)
        assert error == "ENOSPC" and 512 <= size_mib < 540

    @pytest.mark.long
    def test_a_flood_of_output_arrives_in_events_that_logs_accepts(self, owner):
        function = owner.create(INTERPRETER)
        run(function, r"os.write(1, b'\xff' * 300_000 + b'\n'); print('line\n' * 25_000)")
        assert len(function.logs("line\n", 25_000)) == 25_000
        assert "".join(function.logs("\ufffd")).count("\ufffd") == 300_000

    @pytest.mark.no_retry
    def test_a_function_has_no_privileges_and_writes_only_to_tmp(self, function):
        status = dict(line.split(":\t", 1) for line in run(function, "return open('/proc/self/status').read()").splitlines())
        assert (status["Uid"].split(), int(status["CapPrm"], 16), status["NoNewPrivs"]) == (["993"] * 4, 0, "1")
        folders = ["/", "/etc", "/dev", "/opt", "/var/task", "/var/lang", "/var/runtime", "/tmp"]
        assert run(function, f"return [attempt(lambda: open(f + '/new', 'w')) for f in {folders}]") == ["EROFS"] * 7 + ["OK"]
        assert run(function, "return subprocess.call(['unshare', '--user', 'true'])") == 1
        assert run(function, "return glob.glob('/proc/[0-9]*') == [f'/proc/{os.getpid()}']")
        descriptors = run(function, "return [os.readlink(f) for f in glob.glob('/proc/self/fd/*') if os.path.exists(f)]")
        assert [path for path in descriptors if path.startswith("/")] == ["/dev/null"]

    def test_an_idle_environment_is_frozen_and_ends_with_its_function(self, owner):
        function = owner.create(INTERPRETER)
        find = start_marked_process(function)
        cgroup = cgroup_of(find())
        run(function, "state['a'] = 1; open('/tmp/a', 'w')")
        poll("the environment to be frozen", lambda: "frozen 1" in (cgroup / "cgroup.events").read_text())
        assert run(function, "return [state, os.listdir('/tmp')]") == [{"a": 1}, ["a"]]
        function.call("delete_function")
        poll("the cgroup to be removed", lambda: not cgroup.exists())


@pytest.mark.no_retry
def test_functions_of_two_accounts_on_one_host_share_nothing(functions, rehearsal_account):
    def host_of(function):
        return cgroup_of(start_marked_process(function)()).parents[1]

    secret = name("secret")
    first = functions.create({"index.py": INTERPRETER, secret: ""}, Environment={"Variables": {"SECRET": secret}})
    host = host_of(first)
    address, port, key, namespaces = run(first, f"""
        open("/tmp/{secret}", "w")
        state["tcp"] = socket.create_server(("", 0))
        state["unix"] = socket.create_server("\\0{secret}", family=socket.AF_UNIX)
        namespaces = [os.readlink("/proc/self/ns/" + kind) for kind in ("cgroup", "ipc", "mnt", "net", "pid", "user", "uts")]
        address = subprocess.getoutput("ip -4 -o address show eth0").split()[3].split("/")[0]
        return address, state["tcp"].getsockname()[1], os.environ["AWS_ACCESS_KEY_ID"], namespaces
    """)
    inspect = f"""
        variables = "".join(open(path).read() for path in glob.glob("/proc/*/environ"))
        return {{
            "variables": "{secret}" in variables or "{key}" in variables,
            "files": bool(subprocess.getoutput("find / -path /proc -prune -o -name {secret} -print 2>/dev/null")),
            "namespaces": any(os.readlink(path) in {namespaces} for path in glob.glob("/proc/self/ns/*")),
            "unix": attempt(lambda: socket.socket(socket.AF_UNIX).connect("\\0{secret}")) == "OK",
            "loopback": attempt(lambda: socket.create_connection(("127.0.0.1", {port}), 1)) == "OK",
            "network": attempt(lambda: socket.create_connection(("{address}", {port}), 1)) == "OK",
        }}
    """
    with Functions(rehearsal_account) as others:
        second = poll("a function on that host", lambda: found if host_of(found := others.create(INTERPRETER)) == host else None)
        assert [what for what, is_reached in run(second, inspect).items() if is_reached] == []
        assert run(second, "import boto3; return boto3.client('sts').get_caller_identity()['Account']") == rehearsal_account.id
    assert all(run(first, inspect).values())


def test_rehearsal_mode_replaces_environments(rehearsal_account):
    with Functions(rehearsal_account) as functions:
        function = functions.create(INTERPRETER)
        (warm,) = {run(function, STREAM) for _ in range(20)}
        with rehearsal_account.rehearsal("cold-starts", seed=1):
            assert any(run(function, STREAM) != warm for _ in range(100))


@pytest.mark.long
def test_hosts_bound_their_environments_and_a_killed_node_leaves_none():
    region = OwnRegion()
    region.environment = {"BREAKWATER_FUNCTION_MEMORY_MIB": "512"}
    with functions_of(region) as functions:
        function = functions.create(INTERPRETER)
        with concurrent.futures.ThreadPoolExecutor(12) as pool:
            body = f"time.sleep({time.time() + 20} - time.time())"
            outcomes = sorted(pool.map(lambda _: outcome(lambda: run(function, body)), range(12)))
        # An account gets three quarters of each of the three hosts.
        assert outcomes == ["OK"] * 9 + ["TooManyRequestsException"] * 3

        find = start_marked_process(function)
        cgroup = cgroup_of(find())
        poll("the environment to be frozen", lambda: "frozen 1" in (cgroup / "cgroup.events").read_text())
        (host,) = [host for host in region.status() if f"-{host}-" in str(cgroup)]
        (code,) = (region.root / region.name / "hosts" / host).glob("data/functions/*/index.py")
        region.chaos("kill-node", host)
        poll("the environment to be removed", lambda: not (find() or cgroup.exists() or code.exists()))
        assert retried(lambda: run(function, "return 1")) == 1
