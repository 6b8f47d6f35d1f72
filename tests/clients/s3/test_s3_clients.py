"""S3 with clients other than boto3: pyarrow (AWS's SDK for C++), rclone and Terraform (the SDK for Go)."""

import json
import os
import pathlib
import random
import re
import shutil
import subprocess
from urllib.parse import urlsplit

import pyarrow as pa
import pyarrow.dataset as ds
import pyarrow.fs
import pytest
from identities import ONCE, name
from terraform_providers import VERSIONS, use_provider

pytestmark = pytest.mark.uses("dynamodb")

MIB = 1 << 20


@pytest.fixture(scope="module")
def s3(session):
    return session.client("s3", config=ONCE)


@pytest.fixture
def bucket(session, s3):
    created = name("b")
    s3.create_bucket(Bucket=created)
    yield created
    session.resource("s3").Bucket(created).objects.delete()
    s3.delete_bucket(Bucket=created)


def keys(s3, bucket):
    return {one["Key"] for one in s3.list_objects_v2(Bucket=bucket).get("Contents", [])}


def test_pyarrow_writes_and_reads_a_partitioned_parquet_data_set(session, s3, bucket, monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    credentials, endpoint = session.get_credentials(), urlsplit(s3.meta.endpoint_url)
    files = pyarrow.fs.S3FileSystem(
        access_key=credentials.access_key, secret_key=credentials.secret_key, region=session.region_name,
        scheme=endpoint.scheme, endpoint_override=endpoint.netloc)
    rows, noise = range(300), random.Random(1)
    table = pa.table({
        "id": list(rows),
        "year": pa.array([2025 + row % 2 for row in rows], pa.int32()),
        "city": [["Köln", "New York", "a&b=c"][row % 3] for row in rows],
        # One file is larger than the 10 MiB from which pyarrow uploads in parts.
        "photo": [noise.randbytes(11 * MIB if row == 0 else 10) for row in rows],
    })
    where = {"filesystem": files, "format": "parquet"}
    layout = {"partitioning": ["year", "city"], "partitioning_flavor": "hive", "existing_data_behavior": "delete_matching"}
    ds.write_dataset(table, f"{bucket}/sales", **where, **layout)
    assert len([key for key in keys(s3, bucket) if key.endswith(".parquet")]) == 6
    assert s3.head_object(Bucket=bucket, Key="sales/year=2025/city=K%C3%B6ln/part-0.parquet")["ETag"].endswith('-2"')

    def read(**options):
        found = ds.dataset(f"{bucket}/sales", **where, partitioning="hive").to_table(**options)
        return found.sort_by("id")

    assert read().select(table.column_names).equals(table)
    chosen = (ds.field("year") == 2026) & (ds.field("city") == "New York")
    assert read(columns=["id"], filter=chosen)["id"].to_pylist() == list(range(1, 300, 6))
    # Writing a partition again replaces its files, and no others.
    ds.write_dataset(table.slice(1, 1), f"{bucket}/sales", **where, **layout)
    assert read(columns=["id"])["id"].to_pylist() == [row for row in rows if row == 1 or row % 6 != 1]
    files.delete_dir(f"{bucket}/sales")
    assert keys(s3, bucket) == set()


@pytest.fixture
def rclone(session, s3, tmp_path):
    """Runs rclone, for which `region:` is this region's S3. It gets no other credentials and asks no other host."""
    credentials = session.get_credentials()
    remote = {
        "TYPE": "s3", "PROVIDER": "Other", "ENV_AUTH": "false", "ENDPOINT": s3.meta.endpoint_url, "REGION": session.region_name,
        "ACCESS_KEY_ID": credentials.access_key, "SECRET_ACCESS_KEY": credentials.secret_key,
        "UPLOAD_CUTOFF": "5M", "CHUNK_SIZE": "5M",
    }
    environment = {f"RCLONE_CONFIG_REGION_{setting}": value for setting, value in remote.items()}
    environment |= {"PATH": os.environ["PATH"], "HOME": str(tmp_path), "AWS_EC2_METADATA_DISABLED": "true"}

    def run(*words):
        command = ["rclone", "--config", str(tmp_path / "rclone.conf"), "--retries", "1", "--low-level-retries", "2"]
        done = subprocess.run([*command, *words], env=environment, capture_output=True, text=True, check=False, timeout=300)
        assert done.returncode == 0, done.stderr
        return done.stdout

    return run


def contents(folder):
    files = (path for path in folder.rglob("*") if path.is_file())
    return {str(path.relative_to(folder)): (path.read_bytes(), path.stat().st_mtime_ns) for path in files}


def test_rclone_syncs_a_folder_both_ways(s3, bucket, rclone, tmp_path):
    here, back, remote = tmp_path / "here", tmp_path / "back", f"region:{bucket}/folder"
    odd = ["a b+c.txt", "100% & <more>?.txt", "Grüße/日本語 🙂", "deep/er/x=1;y#2",
           "it's \"quoted\"", "~!$(a)*[b],@:", "%2F", " lead"]
    files = {path: path.encode() for path in odd} | {"empty": b"", "large": random.Random(1).randbytes(11 * MIB)}
    for number, (path, data) in enumerate(files.items()):
        (here / path).parent.mkdir(parents=True, exist_ok=True)
        (here / path).write_bytes(data)
        os.utime(here / path, ns=(0, 1_600_000_000_123_456_789 + number * 10**9))
    rclone("sync", here, remote)
    assert keys(s3, bucket) == {f"folder/{path}" for path in files}
    assert s3.head_object(Bucket=bucket, Key="folder/large")["ETag"].endswith('-3"')
    rclone("check", "--download", here, remote)
    rclone("sync", remote, back)
    assert contents(back) == contents(here)

    # Changes take the opposite way. For a new time alone, rclone copies the object onto itself.
    (back / "a b+c.txt").unlink()
    (back / "empty").write_bytes(b"no longer")
    (back / "new").write_bytes(b"new")
    os.utime(back / odd[1], (0, 1_700_000_000))
    rclone("sync", back, remote)
    rclone("sync", remote, here)
    assert contents(here) == contents(back) and not (here / "a b+c.txt").exists()
    rclone("check", here, remote)
    assert bucket in [one["Name"] for one in json.loads(rclone("lsjson", "region:"))]


TERRAFORM_BUCKET = """
variable "tags" { type = map(string) }
data "aws_kms_alias" "s3" { name = "alias/aws/s3" }
resource "aws_s3_bucket" "bucket" {
  bucket = "%s"
  tags   = var.tags
}
"""


@pytest.mark.skipif(not shutil.which("terraform"), reason="Terraform is not installed on this machine")
def test_terraforms_current_provider_manages_a_bucket_with_the_manuals_settings(session, s3, tmp_path):
    manual = (pathlib.Path(__file__).parents[3] / "docs/start/clients.md").read_text()
    provider = re.search(r"```hcl\n(.*?)```", manual, re.DOTALL)[1]
    provider = provider.replace("http://127.0.0.1:4566", s3.meta.endpoint_url)
    bucket = name("b")
    (tmp_path / "main.tf").write_text(provider.replace("breakwater", session.profile_name) + TERRAFORM_BUCKET % bucket)
    environment = os.environ | use_provider(tmp_path, VERSIONS[-1])

    def terraform(*words):
        result = subprocess.run(
            ["terraform", *words, "-no-color"], cwd=tmp_path, env=environment, capture_output=True, text=True)
        assert result.returncode == 0, result.stdout[-2000:] + result.stderr[-2000:]

    terraform("init")
    for tags in {"team": "a", "old": "1"}, {"team": "b", "new": "2"}:
        terraform("apply", "-auto-approve", f"-var=tags={json.dumps(tags)}")
        assert {tag["Key"]: tag["Value"] for tag in s3.get_bucket_tagging(Bucket=bucket)["TagSet"]} == tags
    s3.delete_bucket(Bucket=bucket)
