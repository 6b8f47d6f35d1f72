"""Functions for tests, with their roles, code and logs."""

import contextlib
import io
import json
import platform
import textwrap
import zipfile
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import pytest
from botocore.config import Config
from botocore.exceptions import ClientError
from calls import outcome
from delivered_logs import matching
from identities import ONCE, allow, name, policy, remove_role
from own_region import wait_for

PYTHON = "python3.13"
ARCHITECTURE = "arm64" if platform.machine() == "aarch64" else "x86_64"
ECHO = "def handler(event, context):\n    print('event', event)\n    return event\n"
TRUST = policy({"Effect": "Allow", "Action": "sts:AssumeRole", "Principal": {"Service": "lambda.amazonaws.com"}})
WRITE_LOGS = allow(["logs:CreateLogGroup", "logs:CreateLogStream", "logs:PutLogEvents"], "*")
INVALID = "InvalidParameterValueException"
NOT_FOUND = "ResourceNotFoundException"
CONFLICT = "ResourceConflictException"
DENIED = "AccessDeniedException"
# The first function of a runtime waits for its download.
INSTALL_TIMEOUT_S = 900
CONFIG = ONCE.merge(Config(read_timeout=180, max_pool_connections=64))

Files = Mapping[str, str | bytes]


def zip_of(files: Files) -> bytes:
    """Text is dedented, and every file is executable."""
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for path, contents in files.items():
            entry = zipfile.ZipInfo(path)
            entry.external_attr = 0o100755 << 16
            data = textwrap.dedent(contents).lstrip("\n") if isinstance(contents, str) else contents
            archive.writestr(entry, data, zipfile.ZIP_DEFLATED)
    return buffer.getvalue()


@contextlib.contextmanager
def skip_if_unsupported() -> Iterator[None]:
    try:
        yield
    except ClientError as error:
        if "can't run the function" in str(error):
            pytest.skip(error.response["Error"]["Message"])
        raise


class Function:
    def __init__(self, lab: "Functions", configuration: dict[str, Any]) -> None:
        self.lab = lab
        self.name: str = configuration["FunctionName"]
        self.arn: str = configuration["FunctionArn"]
        self.role: str = configuration["Role"]
        self.log_group: str = configuration["LoggingConfig"]["LogGroup"]

    def call(self, operation: str, **members: Any) -> Any:
        return getattr(self.lab.client, operation)(FunctionName=self.name, **members)

    def outcome(self, operation: str, **members: Any) -> str:
        return outcome(lambda: self.call(operation, **members))

    def wait(self) -> None:
        """Waits until its creation or its update has ended."""
        for waiter in "function_active_v2", "function_updated_v2":
            polling = {"Delay": 0.5, "MaxAttempts": 2 * INSTALL_TIMEOUT_S}
            self.lab.client.get_waiter(waiter).wait(FunctionName=self.name, WaiterConfig=polling)

    def invoke(self, event: Any = None, **members: Any) -> dict[str, Any]:
        """Returns Invoke's response, with its `Payload` parsed."""
        response = self.call("invoke", Payload=json.dumps({} if event is None else event), **members)
        return {**response, "Payload": json.loads(response["Payload"].read() or "null")}

    def __call__(self, event: Any = None, **members: Any) -> Any:
        """Returns the handler's result. The handler must succeed."""
        response = self.invoke(event, **members)
        assert "FunctionError" not in response, response["Payload"]
        return response["Payload"]

    def permit(self, principal: str, **members: Any) -> str:
        """Lets a principal invoke it, and returns the statement's id."""
        statement = name("statement")
        self.call(
            "add_permission",
            StatementId=statement,
            Principal=principal,
            **{"Action": "lambda:InvokeFunction", **members},
        )
        return statement

    def logs(self, text: str = "", count: int = 1, seconds: float = 60) -> list[str]:
        """Waits until `count` lines of its output have the text, and returns all that do."""

        def lines() -> list[str]:
            return [event["message"] for event in matching(self.lab.logs, self.log_group, text)]

        wait_for(f"{self.log_group} has {count} lines with {text!r}", lambda: len(lines()) >= count, seconds)
        return lines()


class Functions(contextlib.ExitStack):
    """Creates functions in the account of a boto3 session or of an `Account`, and deletes them on exit."""

    def __init__(self, session: Any) -> None:
        super().__init__()
        self.client = session.client("lambda", config=CONFIG)
        self.iam = session.client("iam")
        self.logs = session.client("logs")

    def role(self, *statements: dict[str, Any]) -> str:
        """Returns the ARN of a new execution role. It may also write logs."""
        role = self.iam.create_role(RoleName=name("function"), AssumeRolePolicyDocument=TRUST)["Role"]
        self.callback(outcome, remove_role, iam=self.iam, role=role["RoleName"])
        self.iam.put_role_policy(
            RoleName=role["RoleName"], PolicyName="own", PolicyDocument=policy(WRITE_LOGS, *statements)
        )
        return role["Arn"]

    def request(
        self, code: str | bytes | Files = ECHO, statements: Sequence[dict[str, Any]] = (), **members: Any
    ) -> dict[str, Any]:
        """Returns the members of CreateFunction. `code` is the source of `index.handler`, several files, or a zip file."""
        runtime = members.get("Runtime", PYTHON)
        if isinstance(code, str):
            code = {{"pyth": "index.py", "node": "index.mjs"}.get(runtime[:4], "bootstrap"): code}
        return {
            "FunctionName": name("function"),
            "Runtime": runtime,
            "Handler": "index.handler",
            "Timeout": 60,
            "Architectures": [ARCHITECTURE],
            "Role": members.get("Role") or self.role(*statements),
            "Code": {"ZipFile": code if isinstance(code, bytes) else zip_of(code)},
            **members,
        }

    def create(
        self, code: str | bytes | Files = ECHO, statements: Sequence[dict[str, Any]] = (), **members: Any
    ) -> Function:
        """Returns an active function whose role has the statements. Skips the test on a machine that can't run it."""
        with skip_if_unsupported():
            function = Function(self, self.client.create_function(**self.request(code, statements, **members)))
        self.callback(outcome, self.logs.delete_log_group, logGroupName=function.log_group)
        self.callback(function.outcome, "delete_function")
        function.wait()
        return function

    def need_runtime(self, runtime: str = PYTHON) -> None:
        """For tests whose tool creates the functions: installs a runtime, or skips the test."""
        self.create(Runtime=runtime).call("delete_function")

    def layer(self, files: Files, **members: Any) -> dict[str, Any]:
        layer = self.client.publish_layer_version(
            **{"LayerName": name("layer"), "Content": {"ZipFile": zip_of(files)}, **members}
        )
        self.callback(self.client.delete_layer_version, LayerName=layer["LayerArn"], VersionNumber=layer["Version"])
        return layer


@pytest.fixture(scope="module")
def functions(session: Any) -> Iterator[Functions]:
    with Functions(session) as lab:
        yield lab
