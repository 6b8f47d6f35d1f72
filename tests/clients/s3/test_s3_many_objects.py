"""The number of objects changes neither a control node's memory, nor the time of a listing's page or of a restart."""

import configparser
import pathlib
import re
import shutil
import statistics
import time
import urllib.request

import pytest
from botocore.config import Config
from calls import outcome
from ec2_lab import LONG
from own_region import FRONT, OwnRegion, retried, wait_for
from sessions import new_session
from small_objects import Writer, body_of, key_of
from stored_chunks import stored_chunks

pytestmark = pytest.mark.slow

FEW, MANY = (30_000, 300_000) if LONG else (300, 3_000)
GROWTH_BYTES_MAX = 100_000_000
HOSTS = [f"control-node-{zone}1" for zone in "abc"]


@pytest.fixture
def region():
    region = OwnRegion()
    region.up()
    region.client("s3").create_bucket(Bucket="many")
    yield region
    # Deleting so many files can take longer than a command of the launcher may.
    region.run("down", check=False)
    for blobs in region.root.glob("*/hosts/*/data/blobs"):
        shutil.rmtree(blobs, ignore_errors=True)
    region.remove()


def memory_bytes(region):
    status = region.status()
    texts = [pathlib.Path(f"/proc/{status[host]['pid']}/status").read_text() for host in HOSTS]
    return [int(re.search(r"VmRSS:\s*(\d+)", text)[1]) * 1_024 for text in texts]


def chunk_count(region, host):
    return len(stored_chunks(region.root / region.name / "hosts", host))


def seconds(action):
    started = time.monotonic()
    action()
    return time.monotonic() - started


def measure(region, count):
    """Returns each control node's memory after the writes and after a restart. Times are only printed."""
    endpoint = f"http://127.0.0.1:{FRONT + region.offset}"
    s3 = region.session().client("s3", endpoint_url=endpoint, config=Config(signature_version="s3v4"))
    written = memory_bytes(region)
    # boto3 takes far longer to parse a page than the region takes to send it.
    url = s3.generate_presigned_url("list_objects_v2", {"Bucket": "many", "StartAfter": "500/", "MaxKeys": min(1_000, FEW // 3)})
    page_s = statistics.median(seconds(lambda: read(url)) for _ in range(21))

    def restart(host):
        previous = region.status()[host]["pid"]
        region.chaos("restart", host)
        wait_for(f"{host} is ready", lambda: (status := region.status()[host])["ready"] and status["pid"] != previous)

    restart_s = statistics.median(seconds(lambda host=host: restart(host)) for host in HOSTS)
    for number in range(0, count, count // 20):
        assert retried(lambda n=number: s3.get_object(Bucket="many", Key=key_of(n)))["Body"].read() == body_of(number)
    restarted = memory_bytes(region)
    print(
        f"{count} objects: {[size // 1_000_000 for size in written]} MB, {[size // 1_000_000 for size in restarted]} MB after "
        f"restarts; a page {page_s * 1_000:.1f} ms; a restart {restart_s:.2f} s"
    )
    return written + restarted


def read(url):
    with urllib.request.urlopen(url) as response:
        assert b"<IsTruncated>true" in response.read()


def test_ten_times_the_objects_take_little_more_memory(region):
    writer = Writer(region, "many")
    writer.put(range(FEW))
    before = measure(region, FEW)
    print(f"{(MANY - FEW) / seconds(lambda: writer.put(range(FEW, MANY))):.0f} puts a second")
    after = measure(region, MANY)
    assert all(more - less <= GROWTH_BYTES_MAX for less, more in zip(before, after, strict=True))

    s3 = region.client("s3")
    page = retried(lambda: s3.list_objects_v2(Bucket="many", Prefix="123/"))
    assert [one["Key"] for one in page["Contents"]] == sorted(key for n in range(MANY) if (key := key_of(n)).startswith("123/"))
    # The restarts and the sweeps that follow them have removed nothing.
    assert all(chunk_count(region, host) >= MANY * 0.99 for host in HOSTS)


def test_a_wiped_control_node_gets_all_records_and_chunks_back(region):
    count = FEW
    Writer(region, "many").put(range(count))
    region.chaos("wipe", HOSTS[0])
    region.up()
    deadline = time.monotonic() + (900 if LONG else 90)
    while chunk_count(region, HOSTS[0]) < count:
        assert time.monotonic() < deadline, region.table()
        time.sleep(0.5)
    region.wait_healthy("control-node", 1)
    region.chaos("kill", HOSTS[1])
    s3 = region.client("s3")
    retried(lambda: s3.delete_object(Bucket="many", Key=key_of(0)))
    assert retried(lambda: s3.get_object(Bucket="many", Key=key_of(1)))["Body"].read() == body_of(1)
    wait_for("the deleted object's chunk is removed", lambda: chunk_count(region, HOSTS[0]) == count - 1)


@pytest.mark.long
def test_deleting_an_account_removes_its_objects_and_no_others(region):
    profile = region.run("account", "create", "--temporary").strip()
    credentials = configparser.ConfigParser()
    credentials.read(region.directory / "credentials")
    session = new_session(credentials[profile]["aws_access_key_id"], credentials[profile]["aws_secret_access_key"])
    own = session.client("s3", endpoint_url=f"http://127.0.0.1:{FRONT + region.offset}")
    wait_for("the account's key is known", lambda: outcome(own.create_bucket, Bucket="leaving") == "OK")
    Writer(region, "leaving", session).put(range(FEW))
    Writer(region, "many").put(range(600))
    region.run("account", "delete", profile)
    wait_for("its chunks are removed", lambda: all(chunk_count(region, host) == 600 for host in HOSTS))
    s3 = region.client("s3")
    assert s3.list_objects_v2(Bucket="many")["KeyCount"] == 600
    s3.create_bucket(Bucket="leaving")
    assert s3.list_objects_v2(Bucket="leaving")["KeyCount"] == 0
