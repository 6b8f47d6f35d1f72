"""The time to create and to delete a stack of independent parameters, which is mostly CloudFormation's own work."""

import argparse
import json
import os
import pathlib
import statistics
import sys
import time

import boto3

sys.path.insert(0, str(pathlib.Path(__file__).parents[1] / "clients/support"))
from stack_templates import Stack, resource


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=pathlib.Path)
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--resources", type=int, default=200)
    arguments = parser.parse_args()

    session = boto3.Session(profile_name=os.environ["AWS_PROFILE"])
    parameter = resource("SSM::Parameter", Type="String", Value="value")
    template = {"Resources": {f"Parameter{number}": parameter for number in range(arguments.resources)}}
    creations, deletions = [], []
    for _ in range(arguments.rounds):
        stack, started = Stack(session), time.monotonic()
        assert stack.create(template) == "CREATE_COMPLETE", stack.reasons()
        created = time.monotonic()
        assert stack.delete() == "DELETE_COMPLETE", stack.reasons()
        creations.append(created - started)
        deletions.append(time.monotonic() - created)

    create_s, delete_s = round(statistics.median(creations), 3), round(statistics.median(deletions), 3)
    result = {"resources": arguments.resources, "rounds": arguments.rounds, "create_s": create_s, "delete_s": delete_s}
    arguments.out.write_text(json.dumps(result, indent=1) + "\n")
    print(f"a stack of {arguments.resources} resources: created in {create_s} s, deleted in {delete_s} s (medians)")


if __name__ == "__main__":
    main()
