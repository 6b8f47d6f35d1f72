"""Chalice deploys, invokes, shows logs, updates and deletes."""

import json
import os
import pathlib
import subprocess
import sys

import pytest
from lambda_lab import Function, Functions

pytestmark = pytest.mark.uses("eventbridge", "sqs")

RUN = pathlib.Path(__file__).parents[1] / "chalice/run"
APP = """
from chalice import Chalice, Rate

app = Chalice(app_name="shop")

@app.lambda_function()
def greet(event, context):
    print("greeting", event["name"])
    return "Hello, " + event["name"]

@app.on_sqs_message(queue="orders")
def order(event):
    print("ordered", *(record.body for record in event))

@app.schedule(Rate(1, unit=Rate.MINUTES))
def tick(event):
    print(event.detail_type)
"""


@pytest.mark.long
def test_an_application_is_deployed_used_updated_and_deleted(rehearsal_account, tmp_path):
    own = Functions(rehearsal_account)
    own.need_runtime("python{}.{}".format(*sys.version_info))
    sqs = rehearsal_account.client("sqs")
    queue = sqs.create_queue(QueueName="orders", Attributes={"VisibilityTimeout": "60"})["QueueUrl"]
    credentials = rehearsal_account.session.get_credentials()
    environment = {name: value for name, value in os.environ.items() if not name.startswith("AWS_")} | {
        "AWS_ACCESS_KEY_ID": credentials.access_key,
        "AWS_SECRET_ACCESS_KEY": credentials.secret_key,
        "AWS_DEFAULT_REGION": sqs.meta.region_name,
        "AWS_ENDPOINT_URL": sqs.meta.endpoint_url,
        "AWS_CONFIG_FILE": os.devnull,
    }

    def chalice(*words, text=""):
        result = subprocess.run(
            [RUN, *words],
            cwd=tmp_path,
            env=environment,
            input=text,
            capture_output=True,
            text=True,
            timeout=600,
            check=False,
        )
        assert result.returncode == 0, result.stdout + result.stderr
        return result.stdout

    (tmp_path / ".chalice").mkdir()
    (tmp_path / ".chalice/config.json").write_text(json.dumps({"version": "2.0", "app_name": "shop"}))
    for greeting in "Hello", "Welcome":
        (tmp_path / "app.py").write_text(APP.replace("Hello", greeting))
        chalice("deploy")
        assert json.loads(chalice("invoke", "--name", "greet", text='{"name": "Ann"}')) == f"{greeting}, Ann"
    greet, order, tick = (Function(own, one) for one in own.client.list_functions()["Functions"])
    greet.logs("greeting Ann", 2)
    assert chalice("logs", "--name", "greet").count("greeting Ann") == 2
    sqs.send_message(QueueUrl=queue, MessageBody="tea")
    order.logs("ordered tea")
    tick.logs("Scheduled Event", seconds=150)
    chalice("delete")
    assert own.client.list_functions()["Functions"] == rehearsal_account.client("events").list_rules()["Rules"] == []
