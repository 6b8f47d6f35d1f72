"""Images, their public parameters, and what an instance does with its user data."""

import gzip
import io
import json
import os
import pathlib
import subprocess
import tarfile
from email.mime.multipart import MIMEMultipart
from email.mime.text import MIMEText

import pytest
from boto3.s3.transfer import TransferConfig
from calls import BREAKWATER, outcome
from ec2_lab import BASE_IMAGE, poll
from identities import ONCE, Person, allow, name, policy, settles

pytestmark = pytest.mark.uses("cloudformation", "s3", "sns", "ssm")

SCRIPT = '\ufeff#!/bin/bash\r\necho "$AWS_REGION $(id -un)" >> /var/tmp/runs\r\nnohup sleep 4242 &\r\nexit 3\r\n'
CLOUD_CONFIG = """#cloud-config
snap: {commands: []}
bootcmd:
  - echo boot >> /var/tmp/boots
write_files:
  - {path: /etc/shop/secret, content: aGVsbG8=, encoding: b64, owner: 'admin:adm', permissions: '0640'}
runcmd:
  - [sh, -c, 'cat /etc/shop/secret; echo " from runcmd"']
"""
WEB_SERVER = """#!/bin/bash -e
yum update -y
amazon-linux-extras install lamp-mariadb10.2-php7.2
yum install -y httpd
echo '<?= strtolower("SHOP"), PHP_EOL;' > /var/www/html/index.php
systemctl enable --now httpd
"""
PARAMETERS = [
    "/aws/service/ami-amazon-linux-latest/al2023-ami-kernel-default-x86_64",
    "/aws/service/ami-amazon-linux-latest/amzn2-ami-hvm-x86_64-gp2",
    "/aws/service/canonical/ubuntu/server/22.04/stable/current/amd64/hvm/ebs-gp2/ami-id",
    "/aws/service/debian/release/12/latest/amd64",
]
IDENTITY = "cat /etc/machine-id /etc/hostname /etc/ssh/ssh_host_ed25519_key.pub"
SYSTEMD = "usr/lib/systemd/systemd"


@pytest.fixture(scope="module")
def instance(lab):
    message = MIMEMultipart(_subparts=[MIMEText(CLOUD_CONFIG, "cloud-config"), MIMEText(SCRIPT, "x-shellscript", "utf-8")])
    launched = lab.launch(UserData=gzip.compress(message.as_bytes()))
    launched.ssh("cloud-init status --wait")
    return launched


@pytest.fixture(scope="module")
def upload(session, lab):
    """Stores an archive in S3, and returns its disk container."""
    s3, bucket = session.client("s3"), name("images")
    s3.create_bucket(Bucket=bucket)
    lab.defer(s3.delete_bucket, Bucket=bucket)

    def put(contents):
        key = name("root")
        s3.upload_fileobj(io.BytesIO(contents), bucket, key, Config=TransferConfig(use_threads=False))
        lab.defer(s3.delete_object, Bucket=bucket, Key=key)
        return {"Format": "tar", "UserBucket": {"S3Bucket": bucket, "S3Key": key}}

    return put


def archive(files, links=(), mode="w:gz"):
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode=mode) as tar:
        for path, target in links:
            member = tarfile.TarInfo(path)
            member.type, member.linkname = tarfile.SYMTYPE, target
            tar.addfile(member)
        for path, contents in files.items():
            member = tarfile.TarInfo(path)
            member.size, member.uid, member.gid, member.mode = len(contents), 1234, 42, 0o4750
            tar.addfile(member, io.BytesIO(contents))
    return buffer.getvalue()


def import_image(lab, container):
    """Returns the finished task."""
    task_id = lab.ec2.import_image(DiskContainers=[container], Description="imported")["ImportTaskId"]

    def finished():
        (task,) = lab.ec2.describe_import_image_tasks(ImportTaskIds=[task_id])["ImportImageTasks"]
        return task if task["Status"] != "active" else None

    task = poll("the import", finished, 600)
    if "ImageId" in task:
        lab.defer(lab.ec2.deregister_image, ImageId=task["ImageId"], DeleteAssociatedSnapshots=True)
    return task


def describe(ec2, image_id):
    return ec2.describe_images(ImageIds=[image_id])["Images"][0]


def test_public_parameters_name_the_base_image(session):
    ssm = session.client("ssm", config=ONCE)
    response = ssm.get_parameters(Names=[*PARAMETERS, "/aws/service/other"])
    assert {one["Name"]: one["Value"] for one in response["Parameters"]} == dict.fromkeys(PARAMETERS, BASE_IMAGE)
    assert response["InvalidParameters"] == ["/aws/service/other"]
    arn = f"arn:aws:ssm:{session.region_name}::parameter{PARAMETERS[3]}"
    assert ssm.get_parameter(Name=arn)["Parameter"]["ARN"] == arn
    pages = ssm.get_paginator("get_parameters_by_path").paginate(Path="/aws/service", Recursive=True)
    assert set(PARAMETERS) <= {one["Name"] for page in pages for one in page["Parameters"]}
    assert outcome(ssm.put_parameter, Name=PARAMETERS[3], Value="x", Type="String", Overwrite=True) != "OK"


def test_a_launch_resolves_a_public_parameter(lab):
    [launched] = lab.run_instances(ImageId=f"resolve:ssm:{PARAMETERS[0]}")
    assert launched.describe()["ImageId"] == BASE_IMAGE
    assert outcome(lab.run_instances, ImageId="resolve:ssm:/shop/image") == "UnsupportedOperation"


@pytest.mark.long
def test_the_aws_command_is_installed_at_first_use_and_addresses_the_region(instance):
    instance.sudo("yum install -y aws-cli")
    url = instance.run("AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b aws s3 presign s3://bucket/key", timeout_s=600)
    assert url.startswith("https://169.254.169.251/")


DOWNLOADS = {
    "curl": 'curl -sSf "$AWS_ENDPOINT_URL/$1/asset"',
    "urllib": """python3 -c 'import sys, urllib.request as r; print(r.urlopen(sys.argv[1]).read().decode())' \\
        "$AWS_ENDPOINT_URL/$1/asset" """,
}
DOWNLOADS_BY_SDKS = {
    "aws": 'aws s3 cp --no-sign-request "s3://$1/asset" -',
    "boto3": """pip install -q --target /var/tmp/boto3 boto3 >&2; PYTHONPATH=/var/tmp/boto3 python3 -c 'if True:
        import boto3, botocore.config, sys
        s3 = boto3.client("s3", config=botocore.config.Config(signature_version=botocore.UNSIGNED))
        print(s3.get_object(Bucket=sys.argv[1], Key="asset")["Body"].read().decode())' "$1" """,
    "node": """yum install -y nodejs >&2
        node -e 'require("https").get(process.argv[1], r => r.pipe(process.stdout))' "$AWS_ENDPOINT_URL/$1/asset" """,
}


@pytest.mark.parametrize(
    "downloads", [pytest.param(DOWNLOADS, id="system"), pytest.param(DOWNLOADS_BY_SDKS, id="sdks", marks=pytest.mark.long)]
)
def test_an_instance_reads_a_bucket_that_requires_tls(session, lab, instance, downloads):
    s3, bucket = session.client("s3"), name("assets")
    s3.create_bucket(Bucket=bucket)
    lab.defer(s3.delete_bucket, Bucket=bucket)
    s3.put_object(Bucket=bucket, Key="asset", Body=b"contents")
    lab.defer(s3.delete_object, Bucket=bucket, Key="asset")
    s3.delete_public_access_block(Bucket=bucket)
    only_tls = {"Principal": "*", "Condition": {"Bool": {"aws:SecureTransport": "true"}}}
    statement = allow("s3:GetObject", f"arn:aws:s3:::{bucket}/*") | only_tls
    s3.put_bucket_policy(Bucket=bucket, Policy=json.dumps({"Statement": [statement]}))
    poll("the policy", lambda: instance.ssh(f'curl -sf "$AWS_ENDPOINT_URL/{bucket}/asset"').returncode == 0)
    assert "AccessDenied" in instance.run(f"curl -s http://169.254.169.251/{bucket}/asset")
    # A program that ignores AWS_ENDPOINT_URL reaches the region too.
    for host in (f"{bucket}.s3.amazonaws.com", f"{bucket}.s3.{session.region_name}.amazonaws.com"):
        assert instance.run(f"getent ahostsv4 {host}").split()[0] == "169.254.169.251"
        assert instance.run(f"curl -sSf https://{host}/asset") == "contents"
    for client, script in downloads.items():
        # A service has the environment of user data.
        instance.run("cat > /var/tmp/download", stdin=script)
        output = instance.run(f"sudo systemd-run -q --pipe sh /var/tmp/download {bucket}", timeout_s=900)
        assert output == "contents", client


def test_a_template_resolves_a_public_parameter(session):
    cloudformation, stack = session.client("cloudformation"), name("image")
    template = {
        "Parameters": {"Image": {"Type": "AWS::SSM::Parameter::Value<AWS::EC2::Image::Id>", "Default": PARAMETERS[0]}},
        "Resources": {"Topic": {"Type": "AWS::SNS::Topic"}},
        "Outputs": {"Image": {"Value": {"Ref": "Image"}}},
    }
    cloudformation.create_stack(StackName=stack, TemplateBody=json.dumps(template))
    try:
        outputs = poll("the stack", lambda: cloudformation.describe_stacks(StackName=stack)["Stacks"][0].get("Outputs"))
        assert outputs[0]["OutputValue"] == BASE_IMAGE
    finally:
        cloudformation.delete_stack(StackName=stack)


@pytest.mark.parametrize(
    ("owner", "pattern"),
    [
        ("136693071363", "debian-12-amd64-*"),
        ("amazon", "al2023-ami-2023.*-x86_64"),
        ("amazon", "amzn2-ami-hvm-*-x86_64-gp2"),
        ("099720109477", "ubuntu/images/hvm-ssd/ubuntu-jammy-22.04-amd64-server-*"),
    ],
)
def test_the_usual_searches_find_one_image_that_is_described_as_debian(lab, owner, pattern):
    filters = [{"Name": "name", "Values": [pattern]}, {"Name": "virtualization-type", "Values": ["hvm"]}]
    (image,) = lab.ec2.describe_images(Owners=[owner], Filters=filters)["Images"]
    assert image["Description"].startswith("Debian 12") and image["State"] == "available"
    assert lab.ec2.describe_images(Owners=["self"], Filters=filters)["Images"] == []


def test_an_unknown_id_describes_the_base_image(lab):
    assert BASE_IMAGE in describe(lab.ec2, "ami-0c55b159cbfafe1f0")["Description"]
    assert outcome(lab.ec2.describe_images, ImageIds=["debian"]) == "InvalidAMIID.Malformed"
    assert outcome(lab.ec2.deregister_image, ImageId=BASE_IMAGE) == "AuthFailure"


def test_every_part_of_user_data_runs_and_reports_on_the_console(session, instance):
    console = instance.wait_for_console("user data: failed")
    for line in ("hello from runcmd", "unsupported #cloud-config key snap", "exit status 3"):
        assert line in console and line in instance.run("cat /var/log/cloud-init-output.log")
    assert instance.run("cat /var/tmp/runs") == f"{session.region_name} root"
    assert instance.run("stat -c '%U %G %a' /etc/shop/secret") == "admin adm 640"
    assert instance.run("pgrep -cfx 'sleep 4242'") == "1"
    assert instance.ssh("cloud-init status").stdout == "status: error\n"


def test_an_instance_has_its_names_users_and_environment(session, instance):
    assert instance.run("hostname -f") == instance.describe()["PrivateDnsName"]
    instance.assert_no_failed_units()
    for prefix in ("", "sudo", "sudo -i", "sudo systemd-run -q --pipe"):
        assert instance.run(f"{prefix} printenv AWS_REGION AWS_ENDPOINT_URL").split() == [
            session.region_name,
            "https://169.254.169.251",
        ]
    assert instance.sudo("cat /home/*/.ssh/authorized_keys | uniq -c").split()[0] == "3"
    assert "openssh-server.amd64" in instance.run("yum list installed 'openssh*'")
    assert "this is Debian" in instance.ssh("sudo dnf module list").stderr


def test_an_image_of_an_instance_starts_another_with_its_own_identity(lab, instance):
    ec2, image_name = lab.ec2, name("image")
    identity = instance.run(IDENTITY).splitlines()
    instance.sudo("echo '10.9.8.7 mine' >> /etc/hosts; sed -i 's/^AWS_REGION=.*/AWS_REGION=mine/' /etc/environment")
    assert outcome(ec2.create_image, InstanceId=instance.id, Name="a*b") == "InvalidAMIName.Malformed"
    image_id = ec2.create_image(InstanceId=instance.id, Name=image_name)["ImageId"]
    lab.defer(ec2.deregister_image, ImageId=image_id, DeleteAssociatedSnapshots=True)
    assert outcome(ec2.create_image, InstanceId=instance.id, Name=image_name) == "InvalidAMIName.Duplicate"
    poll("the image", lambda: describe(ec2, image_id)["State"] != "pending")

    poll("the reboot", lambda: instance.ssh("cat /var/tmp/boots").stdout == "boot\nboot\n")
    instance.ssh("cloud-init status --wait")
    assert instance.run(IDENTITY).splitlines() == identity
    assert instance.run("wc -l < /var/tmp/runs") == "1"

    copy = lab.launch(ImageId=image_id, UserData="#!/bin/sh\necho copy >> /var/tmp/runs\n")
    assert copy.run("cloud-init status --wait; tail -n +2 /var/tmp/runs") == "status: done\ncopy"
    assert not set(copy.run(IDENTITY).splitlines()) & set(identity)
    hosts = copy.run("cat /etc/hosts")
    assert "10.9.8.7 mine" in hosts and f"{copy.private_address} " in hosts and f"{instance.private_address} " not in hosts
    assert copy.run("printenv AWS_REGION") == "mine"

    snapshot_id = describe(ec2, image_id)["BlockDeviceMappings"][0]["Ebs"]["SnapshotId"]
    assert outcome(ec2.delete_snapshot, SnapshotId=snapshot_id) == "InvalidSnapshot.InUse"
    mappings = [{"DeviceName": "/dev/xvda", "Ebs": {"SnapshotId": snapshot_id}}]
    assert (
        outcome(ec2.register_image, Name=name("image"), RootDeviceName="/dev/sdf", BlockDeviceMappings=mappings)
        == "InvalidBlockDeviceMapping"
    )
    registered = ec2.register_image(Name=name("image"), RootDeviceName="/dev/xvda", BlockDeviceMappings=mappings)["ImageId"]
    ec2.modify_image_attribute(ImageId=registered, Description={"Value": "changed"})
    assert ec2.describe_image_attribute(ImageId=registered, Attribute="description")["Description"]["Value"] == "changed"
    for deregistered, code in ((image_id, "skipped"), (registered, "success")):
        results = ec2.deregister_image(ImageId=deregistered, DeleteAssociatedSnapshots=True)["DeleteSnapshotResults"]
        assert results == [{"SnapshotId": snapshot_id, "ReturnCode": code}]
        assert outcome(lab.run_instances, ImageId=deregistered) == "InvalidAMIID.NotFound"
    assert outcome(ec2.describe_snapshots, SnapshotIds=[snapshot_id]) == "InvalidSnapshot.NotFound"


def test_an_import_keeps_contents_owners_and_modes(lab, instance, upload):
    # It is longer than one read from S3.
    task = import_image(lab, upload(archive({SYSTEMD: os.urandom(9 << 20), "last": b"complete"})))
    assert task["Status"] == "completed", task
    assert describe(lab.ec2, task["ImageId"])["Description"] == "imported"
    volume_id = lab.ec2.create_volume(AvailabilityZone=instance.zone, SnapshotId=task["SnapshotDetails"][0]["SnapshotId"])[
        "VolumeId"
    ]
    lab.defer(lab.ec2.delete_volume, VolumeId=volume_id)
    poll(
        "the volume",
        lambda: outcome(lab.ec2.attach_volume, VolumeId=volume_id, InstanceId=instance.id, Device="/dev/sdf") == "OK",
    )
    poll("the device", lambda: instance.ssh("sudo mount /dev/sdf /mnt").returncode == 0)
    assert (
        instance.sudo(f"stat -c '%u %g %a %s' /mnt/{SYSTEMD}; cat /mnt/last; umount /mnt") == f"1234 42 4750 {9 << 20}\ncomplete"
    )


@pytest.mark.parametrize(
    ("contents", "reason"),
    [
        (b"not an archive" * 100, "does not look like a tar archive"),
        (archive({"readme": b"text"}, mode="w"), "not a root file system with systemd"),
        (archive({SYSTEMD: b"", "../outside": b""}), "contains '..'"),
        (archive({SYSTEMD: b"", "link/file": b""}, links=[("link", "usr")]), "link/file"),
    ],
    ids=["garbage", "no-systemd", "parent-directory", "through-a-link"],
)
def test_a_bad_archive_fails_its_import_and_leaves_no_snapshot(lab, upload, contents, reason):
    task = import_image(lab, upload(contents))
    assert task["Status"] == "deleted" and reason in task["StatusMessage"], task
    filters = [{"Name": "description", "Values": [f"*{task['ImportTaskId']}"]}]
    assert lab.ec2.describe_snapshots(Filters=filters)["Snapshots"] == []


def test_an_import_needs_permission_to_read_the_archive(session, lab, upload):
    container = upload(archive({SYSTEMD: b""}))
    assert outcome(lab.ec2.import_image, DiskContainers=[{**container, "Format": "vmdk"}]) == "UnsupportedOperation"
    user = Person(session.client("iam"), session)
    try:
        user.iam.put_user_policy(UserName=user.name, PolicyName="ec2", PolicyDocument=policy(allow("ec2:*", "*")))
        settles(user.client("ec2").import_image, "InvalidParameter", DiskContainers=[container])
    finally:
        user.remove()


@pytest.mark.long
def test_an_imported_root_file_system_boots(lab, upload):
    source = lab.launch()
    source.sudo("echo imported > /etc/origin")
    command = source.ssh_command("sudo tar -C / --one-file-system --warning=no-file-changed -c . | gzip -1")
    task = import_image(lab, upload(subprocess.run(command, capture_output=True, check=True).stdout))
    assert task["Status"] == "completed", task
    assert lab.launch(ImageId=task["ImageId"]).sudo("cat /etc/origin") == "imported"


@pytest.mark.long
def test_user_data_for_amazon_linux_installs_a_web_server(lab):
    server = lab.launch(UserData=WEB_SERVER)
    assert server.ssh("cloud-init status --wait", timeout_s=600).returncode == 0, server.console()
    assert server.run("curl -s localhost; systemctl is-enabled apache2") == "shop\nenabled"


@pytest.mark.long
def test_postgresql_is_down_once_it_is_stopped_and_yum_does_not_start_it(lab):
    server = lab.launch()
    server.sudo("dnf install -y postgresql15-server", timeout_s=600)
    assert server.ssh("pgrep -x postgres").returncode == 1
    server.sudo("systemctl start postgresql; pg_isready; systemctl restart postgresql; pg_isready")
    assert server.ssh("sudo systemctl stop postgresql && pgrep -x postgres").returncode == 1
    assert "postgresql-15 is already the newest" in server.sudo("yum update -y postgresql")
    server.assert_no_failed_units()
    server.sudo("systemctl start postgresql; pg_isready")


@pytest.mark.long
def test_a_killed_build_leaves_nothing_and_the_next_one_succeeds(tmp_path):
    command = [pathlib.Path(BREAKWATER).with_name("compute-node"), "image", "build", "--cache-dir", tmp_path]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as build:
        assert any("step 3" in line for line in build.stderr)
        build.kill()
    assert [path.suffix for path in (tmp_path / "images").iterdir()] == [".lock"]
    builds = [subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) for _ in range(2)]
    outputs = [build.communicate() for build in builds]
    (image,) = (tmp_path / "images").glob("*.ext4")
    assert all(path == f"{image}\n" and "step 4" in progress for path, progress in outputs), outputs
    image.unlink()
