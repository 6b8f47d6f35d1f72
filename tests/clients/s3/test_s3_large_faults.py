"""Large uploads while zones fail, clients disconnect and clients are slow."""

import filecmp
import os
import pathlib
import re
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from botocore.config import Config
from calls import until
from ec2_lab import LONG
from large_objects import MIB, PATTERN, Generated, digest, generated, outcome_of, start_put
from own_region import FRONT, OwnRegion, retried

pytestmark = pytest.mark.slow

SIZE, FILES = (2_000_000_000, 5_000) if LONG else (40 * MIB, 40)
MEMORY_BYTES_MAX = 400_000_000
TIMEOUT_S = 900


@pytest.fixture
def region(request):
    region = OwnRegion()
    request.addfinalizer(region.remove)
    region.up()
    region.client("s3").create_bucket(Bucket="large")
    return region


def chunk_bytes(region):
    def size(path):
        try:
            return path.stat().st_size if path.is_file() else 0
        except FileNotFoundError:
            return 0

    hosts = (region.root / region.name / "hosts").glob("control-node-*")
    return sum(size(path) for host in hosts for path in (host / "data/blobs/shards").rglob("*"))


def record_peak_memory(region, peaks):
    for name, host in region.status().items():
        if host["pid"]:
            kib = re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{host['pid']}/status").read_text())[1]
            peaks[name] = max(peaks.get(name, 0), int(kib) * 1_024)


class Throttled(Generated):
    """Sends its second half slowly until `released` is set, so that the request lasts through all faults."""

    def __init__(self, size):
        super().__init__(size)
        self.sent, self.released = 0, threading.Event()

    def readinto(self, buffer):
        if self.position > self.size // 2:
            self.released.wait(len(buffer) / self.size * 200)
        count = super().readinto(buffer)
        self.sent += count
        return count


@pytest.mark.no_retry
def test_a_large_upload_and_a_sync_survive_the_loss_of_each_zone(region, tmp_path):
    session, endpoint = region.session(), f"http://127.0.0.1:{FRONT + region.offset}"
    config = Config(retries={"total_max_attempts": 1}, request_checksum_calculation="when_required",
                    s3={"payload_signing_enabled": False})
    s3, credentials = session.client("s3", endpoint_url=endpoint, config=config), session.get_credentials()
    here, back, body, peaks = tmp_path / "here", tmp_path / "back", Throttled(SIZE), {}
    here.mkdir()
    names = [str(number) for number in range(FILES)]
    for number, name in enumerate(names):
        (here / name).write_bytes(PATTERN[number:number + 1 + number * 37 % 20_000])

    def put():
        body.seek(0)
        s3.put_object(Bucket="large", Key="one", Body=body)

    def sync(source, target):
        environment = {
            "PATH": os.environ["PATH"], "HOME": str(tmp_path), "AWS_EC2_METADATA_DISABLED": "true", "AWS_MAX_ATTEMPTS": "20",
            "AWS_ACCESS_KEY_ID": credentials.access_key, "AWS_SECRET_ACCESS_KEY": credentials.secret_key,
            "AWS_RETRY_MODE": "standard", "AWS_DEFAULT_REGION": "us-east-1",
        }
        command = ["aws", "--endpoint-url", endpoint, "s3", "sync", "--only-show-errors", source, target]
        done = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT_S)
        assert done.returncode == 0, done.stderr[-2_000:]

    def wait_for_progress():
        goal = body.sent + SIZE // 50
        until(lambda: body.sent >= goal or uploads[0].done(), bool, TIMEOUT_S)

    with ThreadPoolExecutor() as pool:
        uploads = [pool.submit(retried, put, TIMEOUT_S), pool.submit(sync, here, "s3://large/files")]
        try:
            for zone in ("az-a", "az-b", "az-c"):
                wait_for_progress()
                record_peak_memory(region, peaks)
                region.chaos("kill", zone)
                wait_for_progress()
                region.chaos("start", zone)
                until(lambda: all(host["ready"] for host in region.status().values()), bool, TIMEOUT_S)
        finally:
            body.released.set()
        for upload in uploads:
            upload.result()

    assert digest(retried(lambda: s3.get_object(Bucket="large", Key="one"))["Body"]) == digest(Generated(SIZE))
    sync("s3://large/files", back)
    assert filecmp.cmpfiles(here, back, names, shallow=False)[0] == names
    record_peak_memory(region, peaks)
    print(f"sent {body.sent} bytes; peak MB:", {name: peak // 1_000_000 for name, peak in peaks.items()})
    assert max(peaks.values()) <= MEMORY_BYTES_MAX


@pytest.mark.long
@pytest.mark.no_retry
def test_interrupted_uploads_leave_nothing_and_a_slow_one_is_not_collected(region):
    session, s3, contents = region.session(), region.client("s3"), generated(20 * MIB)

    def start(key):
        before = chunk_bytes(region)
        connection = start_put(session, s3, f"large/{key}", len(contents))
        connection.sendall(contents[:10 * MIB])
        until(lambda: chunk_bytes(region), lambda stored: stored >= before + 3 * 8 * MIB, TIMEOUT_S)
        return connection

    with start("node-died"):
        for zone in ("az-a", "az-b", "az-c"):
            region.chaos("kill", zone)
            region.chaos("start", zone)
            region.wait_whole()
    start("disconnected").close()
    silent, slow = start("silent"), start("slow")
    # This takes longer than a lease and its collection.
    for offset in range(10 * MIB, len(contents), MIB):
        time.sleep(11)
        slow.sendall(contents[offset:offset + MIB])
    assert (outcome_of(slow), outcome_of(silent)) == ("ok", "RequestTimeout")
    assert [one["Key"] for one in s3.list_objects_v2(Bucket="large")["Contents"]] == ["slow"]
    assert s3.get_object(Bucket="large", Key="slow")["Body"].read() == contents
    s3.delete_object(Bucket="large", Key="slow")
    until(lambda: time.sleep(1) or chunk_bytes(region), lambda stored: stored == 0, 180)
