"""Creates a role and an instance profile, and launches an instance with them."""

import json
import time

import boto3
from botocore.exceptions import ClientError

IMAGE = "ami-0deb1a00000000012"
TRUST = {
    "Version": "2012-10-17",
    "Statement": [{"Effect": "Allow", "Principal": {"Service": "ec2.amazonaws.com"}, "Action": "sts:AssumeRole"}],
}
FLAWED = {"retry_for_s": 0}
CORRECT = {"retry_for_s": 120}


def launch(name: str, retry_for_s: float) -> str:
    """Returns the ARN of the instance's profile."""
    iam, ec2 = boto3.client("iam"), boto3.client("ec2")
    iam.create_role(RoleName=name, AssumeRolePolicyDocument=json.dumps(TRUST))
    iam.create_instance_profile(InstanceProfileName=name)
    iam.add_role_to_instance_profile(InstanceProfileName=name, RoleName=name)
    # This doesn't help: it asks IAM, and not EC2.
    iam.get_waiter("instance_profile_exists").wait(InstanceProfileName=name)
    deadline = time.monotonic() + retry_for_s
    while True:
        try:
            response = ec2.run_instances(
                ImageId=IMAGE, InstanceType="t3.nano", MinCount=1, MaxCount=1, IamInstanceProfile={"Name": name}
            )
            return str(response["Instances"][0]["IamInstanceProfile"]["Arn"])
        except ClientError as error:
            if "Invalid IAM Instance Profile" not in str(error) or time.monotonic() >= deadline:
                raise
        time.sleep(0.5)
