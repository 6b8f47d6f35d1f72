"""Run Command on the containers of docker-compose.yml. tests/docker/run starts those and runs this."""

import json
import os
import subprocess

import boto3
from ec2_lab import poll
from ssm_lab import FINAL_STATUSES


def test_one_command_returns_the_name_of_each_host():
    status = subprocess.run(
        [os.environ["BREAKWATER_BIN"], "--docker", "status", "--json"], capture_output=True, timeout=120, check=False
    )
    names = {host["name"] for host in json.loads(status.stdout)["hosts"]}
    assert len(names) == 22
    ssm = boto3.client("ssm")

    def host_ids():
        nodes = ssm.describe_instance_information(MaxResults=50)["InstanceInformationList"]
        ids = {node["ComputerName"]: node["InstanceId"] for node in nodes if node["PingStatus"] == "Online"}
        return {name: ids[name] for name in names} if names <= ids.keys() else None

    ids = poll("the agents of all hosts", host_ids)
    request = {"InstanceIds": list(ids.values()), "DocumentName": "AWS-RunShellScript", "Parameters": {"commands": ["hostname"]}}
    command_id = ssm.send_command(**request)["Command"]["CommandId"]
    poll("the command's end", lambda: ssm.list_commands(CommandId=command_id)["Commands"][0]["Status"] in FINAL_STATUSES)
    for name, node_id in ids.items():
        invocation = ssm.get_command_invocation(CommandId=command_id, InstanceId=node_id)
        assert (invocation["Status"], invocation["StandardOutputContent"]) == ("Success", f"{name}\n"), invocation
