"""Runs docs/guides/compliance.md as it is written, and searches the disks of that region for what encrypted resources hold."""

import base64
import contextlib
import errno
import os
import pathlib
import shutil
import socket
import uuid

import boto3
import databases
import psycopg
import pytest
from own_region import FRONT, OwnRegion, wait_for
from page_story import machine, pages, run_commands
from subscribers import Subscriber, subscribe

pytestmark = [pytest.mark.slow, pytest.mark.uses("cloudformation", "cloudtrail", "ec2", "rds", "s3", "sns")]

MIRROR = pathlib.Path(os.environ.get("BREAKWATER_TERRAFORM_MIRROR", "/opt/tf-plugins"))
CHUNK_BYTES = 8 << 20


@pytest.fixture(scope="module")
def smtp_port():
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


@pytest.fixture(scope="module")
def region(smtp_port):
    region = OwnRegion()
    try:
        region.up("--set", f"smtp=127.0.0.1:{smtp_port}")
        yield region
    finally:
        region.remove()


@pytest.fixture
def session(region, monkeypatch):
    monkeypatch.setenv("AWS_CONFIG_FILE", str(region.directory / "config"))
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(region.directory / "credentials"))
    monkeypatch.setenv("AWS_PROFILE", region.name)
    return boto3.Session()


def data_chunks(descriptor):
    """Overlapping chunks of a file, without its holes."""
    offset = 0
    while True:
        try:
            offset = os.lseek(descriptor, offset, os.SEEK_DATA)
        except OSError as error:
            if error.errno == errno.ENXIO:
                return
            raise
        yield os.pread(descriptor, CHUNK_BYTES + 1_024, offset)
        offset += CHUNK_BYTES


def search_disks(region, planted):
    """The names of the values that a file has, in any usual encoding."""
    encoded = {name: text.encode() for name, text in planted.items()}
    forms = {name: [raw, raw.hex().encode(), base64.b64encode(raw)] for name, raw in encoded.items()}
    found = {}
    for folder, _, files in os.walk(region.root):
        for path in (pathlib.Path(folder, name) for name in files):
            with contextlib.suppress(FileNotFoundError):
                if path.is_symlink() or not path.is_file():
                    continue
                with path.open("rb") as file:
                    for chunk in data_chunks(file.fileno()):
                        found |= {name: path for name in forms if any(form in chunk for form in forms[name])}
    return found


def plant_in_databases(session, rds, planted):
    plain, encrypted = databases.create(rds), databases.create(rds, StorageEncrypted=True, MultiAZ=True)
    for instance, name in (plain, "unencrypted row"), (encrypted, "row"):
        databases.ask(session, rds, instance, f"CREATE TABLE planted AS SELECT '{planted[name]}'::text AS text")
        databases.ask(session, rds, instance, "CHECKPOINT")
    # The server's log quotes a statement that fails.
    with pytest.raises(psycopg.errors.InvalidTextRepresentation):
        databases.ask(session, rds, encrypted, f"SELECT '{planted['statement']}'::int")
    rds.create_db_snapshot(DBInstanceIdentifier=encrypted, DBSnapshotIdentifier="planted")
    rds.create_db_instance_read_replica(DBInstanceIdentifier="replica", SourceDBInstanceIdentifier=encrypted)
    rds.get_waiter("db_snapshot_available").wait(DBSnapshotIdentifier="planted", WaiterConfig=databases.SOON)
    assert databases.ask(session, rds, databases.available(rds, "replica"), "TABLE planted") == [(planted["row"],)]
    return ["replica", encrypted, plain]


@pytest.mark.long
@pytest.mark.no_retry
def test_the_disks_have_only_the_rows_of_an_unencrypted_database(region, session):
    names = "unencrypted row", "row", "statement", "small object", "large object", "message"
    planted = {name: uuid.uuid4().hex[:30] for name in names}
    rds, s3, sns = (region.client(service) for service in ("rds", "s3", "sns"))
    key = region.client("kms").create_key()["KeyMetadata"]["Arn"]
    instances = plant_in_databases(session, rds, planted)
    s3.create_bucket(Bucket="planted")
    for name, times in ("small object", 1), ("large object", 50_000):
        body = planted[name].encode() * times
        s3.put_object(Bucket="planted", Key=name, Body=body, ServerSideEncryption="aws:kms", SSEKMSKeyId=key)
        assert s3.get_object(Bucket="planted", Key=name)["Body"].read() == body
    # The message stays in the region, because its subscriber rejects it.
    topic, subscriber = sns.create_topic(Name="planted", Attributes={"KmsMasterKeyId": key})["TopicArn"], Subscriber()
    subscribe(sns, topic, subscriber, "/")
    subscriber.answers["/"] = [500] * 100
    sns.publish(TopicArn=topic, Message=planted["message"])
    assert wait_for("a delivery", lambda: subscriber.messages("/", status=500))[0]["Message"] == planted["message"]

    found = search_disks(region, planted)
    assert set(found) == {"unencrypted row"}, found
    for instance in instances:
        databases.delete(rds, instance)


@pytest.mark.no_retry
def test_the_page_works_as_written(region, session, smtp_port, monkeypatch, tmp_path):
    has_terraform = bool(os.environ.get("BREAKWATER_LONG") and shutil.which("terraform"))
    mirror = f'provider_installation {{\n  filesystem_mirror {{\n    path = "{MIRROR}"\n  }}\n}}\n'
    (tmp_path / "terraformrc").write_text(mirror if MIRROR.is_dir() else "")
    monkeypatch.setenv("TF_CLI_CONFIG_FILE", str(tmp_path / "terraformrc"))
    monkeypatch.setenv("CHECKPOINT_DISABLE", "1")
    page = "docs/guides/compliance.md"
    text = (machine.REPOSITORY / page).read_text().replace("AWS_PROFILE=breakwater", f"AWS_PROFILE={region.name}")
    text = text.replace(":4566", f":{FRONT + region.offset}").replace("2525", str(smtp_port))
    run_commands(page, list(pages.commands(text, long=has_terraform)))
