"""Lambda's runtimes, with AWS's runtime clients and SDKs, and the layers that they load."""

import base64
import io
import json
import re
import zipfile

import pytest
from calls import outcome
from lambda_lab import ARCHITECTURE, INVALID, PYTHON, zip_of

NODEJS = "nodejs24.x"
BOOTSTRAP = """
    #!/bin/sh
    api=http://$AWS_LAMBDA_RUNTIME_API/2018-06-01/runtime/invocation
    while event=$(curl -sS -D /tmp/headers "$api/next"); do
      id=$(grep Lambda-Runtime-Aws-Request-Id /tmp/headers | tr -d '[:space:]' | cut -d: -f2)
      echo "handling $id" >/dev/stderr
      curl -sS -o /dev/null -d "[$event, \\"$_HANDLER\\"]" "$api/$id/response"
    done
"""


def with_long(usual, *others):
    return [usual, *(pytest.param(other, marks=pytest.mark.long) for other in others)]


def log_of(response):
    return base64.b64decode(response["LogResult"]).decode()


def error_of(function, event=None):
    response = function.invoke(event)
    assert response["FunctionError"] == "Unhandled"
    return response["Payload"]["errorType"]


@pytest.mark.parametrize("runtime", with_long(PYTHON, "python3.9", "python3.10", "python3.11", "python3.12", "python3.14"))
def test_python_has_its_version_and_boto3(functions, runtime):
    function = functions.create("""
        import boto3, ctypes, lzma, sqlite3, sys

        def handler(event, context):
            print(event["text"])
            caller = boto3.client("sts").get_caller_identity()["Arn"]
            return ["python%d.%d" % sys.version_info[:2], caller, context.aws_request_id]
    """, Runtime=runtime)
    response = function.invoke({"text": "größer"}, LogType="Tail")
    version, caller, request = response["Payload"]
    assert version == runtime and caller.endswith(f"/{function.name}")
    assert re.fullmatch(
        rf"(?s)INIT_START .*\nSTART RequestId: {request} Version: \$LATEST\ngrößer\n.*END RequestId: {request}\n"
        rf"REPORT RequestId: {request}\tDuration: [\d.]+ ms\tBilled Duration: \d+ ms\tMemory Size: 128 MB\t"
        r"Max Memory Used: [1-9]\d+ MB\tInit Duration: [\d.]+ ms\t\n", log_of(response))
    assert error_of(function) == "KeyError"
    assert "Init Duration" not in log_of(function.invoke({"text": ""}, LogType="Tail"))


@pytest.mark.parametrize("runtime", with_long(NODEJS, "nodejs18.x", "nodejs20.x", "nodejs22.x"))
def test_nodejs_has_its_version_the_sdk_and_its_layers(functions, runtime):
    layer = functions.layer({"nodejs/node_modules/shared/index.js": "module.exports = 'of the layer';"})
    function = functions.create("""
        import { STS } from "@aws-sdk/client-sts";
        import shared from "shared";

        export const handler = async (event) =>
          [`nodejs${parseInt(process.versions.node)}.x`, shared, event.text.trim(), (await new STS().getCallerIdentity({})).Arn];
    """, Runtime=runtime, Layers=[layer["LayerVersionArn"]])
    assert error_of(function) == "TypeError"
    *values, caller = function({"text": "é" * 300_000})
    assert values == [runtime, "of the layer", "é" * 300_000] and caller.endswith(f"/{function.name}")


@pytest.mark.long
@pytest.mark.parametrize("runtime", [NODEJS, "nodejs18.x"])
def test_every_client_of_the_sdk_loads(functions, runtime):
    function = functions.create({"index.js": """
        const names = require("fs").readdirSync("/var/runtime/node_modules/@aws-sdk");
        exports.handler = async () =>
          names.filter((name) => /^(client|lib|s3|rds)-|providers/.test(name) && require(`@aws-sdk/${name}`));
    """}, Runtime=runtime, MemorySize=1024)
    assert {"client-ec2", "client-s3", "credential-providers", "lib-dynamodb"} < set(function())


@pytest.mark.long
def test_callbacks_work_until_nodejs_22(functions):
    code = {"index.js": "exports.handler = (event, context, done) => { setTimeout(() => done(null, event.text.trim()), 10); };"}
    function = functions.create(code, Runtime="nodejs22.x")
    assert [function({"text": "a"}), error_of(function), function({"text": "b"})] == ["a", "TypeError", "b"]
    assert error_of(functions.create(code, Runtime=NODEJS)) == "Runtime.CallbackHandlerDeprecated"


@pytest.mark.long
def test_a_streamed_response_is_buffered(functions):
    function = functions.create("""
        export const handler = awslambda.streamifyResponse(async (event, stream) => {
          stream.write("[1,");
          stream.end(`${event.text.length}]`);
        });
    """, Runtime=NODEJS)
    assert [function({"text": "ab"}), error_of(function), function({"text": ""})] == [[1, 2], "TypeError", [1, 0]]


def test_a_bootstrap_of_the_function_or_of_a_layer_runs(functions):
    own = functions.create(BOOTSTRAP, Runtime="provided.al2023")
    response = own.invoke({"a": 1}, LogType="Tail")
    assert response["Payload"] == [{"a": 1}, "index.handler"]
    assert f"handling {response['ResponseMetadata']['RequestId']}\n" in log_of(response)
    layer = functions.layer({"bootstrap": BOOTSTRAP})["LayerVersionArn"]
    assert functions.create({"data": ""}, Runtime="provided.al2", Layers=[layer])(2) == [2, "index.handler"]


@pytest.mark.parametrize(("runtime", "code", "error"), [
    (PYTHON, "import missing", "Runtime.ImportModuleError"),
    (NODEJS, "export const other = 1;", "Runtime.HandlerNotFound"),
    ("provided.al2023", {"data": ""}, "Runtime.InvalidEntrypoint"),
    ("provided.al2023", "#!/bin/sh\nexit 1", "Runtime.ExitError"),
])
def test_a_failed_initialization_is_the_calls_error(functions, runtime, code, error):
    assert error_of(functions.create(code, Runtime=runtime)) == error


@pytest.mark.parametrize(("script", "cause"), [
    (b"#!/bin/sh\r\n", "CRLF line ends"), (b"\xef\xbb\xbf#!/bin/sh\n", "byte-order mark"), (b"exit", "exec format error"),
])
def test_the_log_says_why_a_bootstrap_cannot_run(functions, script, cause):
    function = functions.create({"bootstrap": script}, Runtime="provided.al2023")
    assert error_of(function) == "Runtime.InvalidEntrypoint"
    assert cause in function.logs("fork/exec")[0]


def test_only_interpreted_code_may_name_another_architecture(functions):
    other = list({"arm64", "x86_64"} - {ARCHITECTURE})
    assert functions.create(Architectures=other)(1) == 1
    request = functions.request(BOOTSTRAP, Runtime="provided.al2023", Architectures=other)
    assert outcome(functions.client.create_function, **request) == INVALID


def test_an_extension_is_refused(functions):
    layer = functions.layer({"extensions/agent": "#!/bin/sh"})
    assert error_of(functions.create(Layers=[layer["LayerVersionArn"]])) == "Extension.LaunchError"


def test_layers_are_merged_in_order_with_their_programs_and_links(functions):
    package = io.BytesIO(zip_of({"python/shared.py": "VALUE = 'second'", "wrapper": '#!/bin/sh\nWRAPPED=yes exec "$@"'}))
    with zipfile.ZipFile(package, "a") as archive:
        link = zipfile.ZipInfo("bin/tool")
        link.external_attr = 0o120777 << 16
        archive.writestr(link, "../tool.py")
    first = functions.layer({
        "python/shared.py": "VALUE = 'first'",
        f"python/lib/{PYTHON}/site-packages/boto3.py": "VALUE = 'own SDK'",
        "tool.py": "#!/var/lang/bin/python3\nimport os; print(os.environ['WRAPPED'])",
    })
    second = functions.layer({}, Content={"ZipFile": package.getvalue()})
    function = functions.create("""
        import boto3, shared, subprocess

        def handler(event, context):
            return [shared.VALUE, boto3.VALUE, subprocess.getoutput("tool")]
    """, Layers=[first["LayerVersionArn"], second["LayerVersionArn"]],
        Environment={"Variables": {"AWS_LAMBDA_EXEC_WRAPPER": "/opt/wrapper"}})
    assert function() == ["second", "own SDK", "yes"]


def test_the_json_format_filters_by_level(functions):
    function = functions.create("""
        import logging

        def handler(event, context):
            print("plain text")
            logging.info("routine")
            logging.error("failed")
    """, LoggingConfig={"LogFormat": "JSON", "ApplicationLogLevel": "WARN"})
    lines = [json.loads(line) for line in log_of(function.invoke(LogType="Tail")).splitlines()]
    kinds = [line.get("type") or line["message"] for line in lines]
    assert kinds == ["platform.initStart", "platform.start", "failed", "platform.report"]
