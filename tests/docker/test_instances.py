"""EC2 instances in the containers of docker-compose.yml. tests/docker/run starts those and runs this."""

import os
import subprocess

import boto3
from ec2_lab import Lab, poll

BOOT_ID = "cat /proc/sys/kernel/random/boot_id"
SSH_GREETING = "timeout 5 bash -c 'head -c 4 </dev/tcp/{}/22'"


def chaos(*words):
    subprocess.run([os.environ["BREAKWATER_BIN"], "--docker", "chaos", *words], check=True, timeout=120)


def test_instances_reach_each_other_and_the_region_and_return_with_their_container():
    ec2 = boto3.client("ec2")
    with Lab(ec2) as lab:
        disk = {"DeviceName": "/dev/sdf", "Ebs": {"VolumeSize": 1, "Encrypted": True, "DeleteOnTermination": True}}
        [first] = lab.run_instances(zone="us-east-1a", BlockDeviceMappings=[disk])
        second = lab.launch("us-east-1b")
        poll("the other zone", lambda: first.ssh(SSH_GREETING.format(second.private_address)).stdout == "SSH-")
        unsigned = 'curl -s -d "Action=GetCallerIdentity&Version=2011-06-15" "$AWS_ENDPOINT_URL"'
        assert "MissingAuthenticationToken" in first.run(f". /etc/environment; {unsigned}")
        first.sudo("mkfs.ext4 -q /dev/sdf; mount /dev/sdf /mnt; echo kept >/mnt/note; sync")
        boot = first.run(BOOT_ID)

        chaos("kill-node", first.host)
        assert first.wait_for_ssh().run(BOOT_ID) == boot
        chaos("restart", first.host)
        assert first.wait_for_ssh().run(BOOT_ID) != boot
        assert first.sudo("mount /dev/sdf /mnt; cat /mnt/note") == "kept"
