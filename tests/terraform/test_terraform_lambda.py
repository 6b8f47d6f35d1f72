"""Lambda's resources are created, updated in place and destroyed."""

import os
import pathlib
import shutil

import boto3
import pytest
from calls import outcome
from lambda_lab import NOT_FOUND, Functions, zip_of
from test_terraform import Terraform

pytestmark = [
    pytest.mark.long,
    pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine"),
    pytest.mark.uses("lambda", "sqs"),
]


def test_a_function_is_applied_updated_and_destroyed(tmp_path):
    session = boto3.Session(profile_name=os.environ.get("AWS_PROFILE", "breakwater"))
    sqs = session.client("sqs")
    terraform = Terraform(tmp_path, session, pathlib.Path(__file__).parent / "lambda")
    terraform.variables = {name: terraform.variables[name] for name in ("endpoint", "region", "name")}
    (tmp_path / "layer.zip").write_bytes(zip_of({"python/shared.py": "import os\nSTAGE = os.environ['STAGE']"}))
    with Functions(session) as functions:
        functions.need_runtime()
        functions.callback(sqs.delete_queue, QueueUrl=sqs.create_queue(QueueName=terraform.name)["QueueUrl"])
        functions.callback(terraform.call, "destroy", "-auto-approve", changed=True)
        for changed, method, result in (False, "lower", "test"), (True, "upper", "LIVE"):
            source = f"import shared\ndef handler(event, context):\n    return shared.STAGE.{method}()"
            (tmp_path / "function.zip").write_bytes(zip_of({"index.py": source}))
            terraform.call("apply", "-auto-approve", changed=changed)
            assert terraform.run("output", "-raw", "result").stdout == result
            terraform.assert_no_difference(changed)
    assert outcome(functions.client.get_function, FunctionName=terraform.name) == NOT_FOUND
