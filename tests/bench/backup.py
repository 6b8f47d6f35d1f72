"""Backs up and restores a region at two sizes. Its data is random: nine tenths S3 objects, one tenth DynamoDB items."""

import argparse
import concurrent.futures
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable

import boto3

sys.path.insert(0, str(pathlib.Path(__file__).parents[1] / "clients/support"))
from own_region import BREAKWATER, create, retried

MB = 1_000_000


def memory_mb(pid: int, field: str) -> int:
    lines = pathlib.Path(f"/proc/{pid}/status").read_text().splitlines()
    return sum(int(line.split()[1]) for line in lines if line.startswith(field)) // 1_000


def run(*words: str | pathlib.Path) -> tuple[float, int]:
    """Returns the command's seconds and its peak memory."""
    began, peak = time.monotonic(), 0
    with subprocess.Popen([BREAKWATER, *words], stdout=subprocess.DEVNULL) as process:
        while process.poll() is None:
            peak = max(peak, memory_mb(process.pid, "VmHWM"))
            time.sleep(0.02)
    assert process.returncode == 0, words
    return time.monotonic() - began, peak


def largest_node_mb() -> int:
    status = json.loads(subprocess.run([BREAKWATER, "status", "--json"], capture_output=True, check=False).stdout)
    return max(memory_mb(host["pid"], "VmHWM") for host in status["hosts"])


def size_mb(folder: pathlib.Path) -> float:
    return sum(path.stat().st_size for path in folder.rglob("*") if path.is_file()) / MB


class Data:
    def __init__(self) -> None:
        session = boto3.Session(profile_name=os.environ["AWS_PROFILE"])
        self.s3, self.dynamodb = session.client("s3"), session.client("dynamodb")
        self.s3.create_bucket(Bucket="data")
        create(self.dynamodb, "data")

    def put_item(self, key: str, size: int) -> None:
        retried(lambda: self.dynamodb.put_item(TableName="data", Item={"pk": {"S": key}, "value": {"B": os.urandom(size)}}))

    def write(self, megabytes: range) -> None:
        for number in megabytes:
            self.s3.put_object(Bucket="data", Key=str(number), Body=os.urandom(MB * 9 // 10))
            for part in range(4):
                self.put_item(f"{number}-{part}", MB // 40)

    def p99_ms(self, during: Callable[[], object]) -> float:
        latencies = []
        with concurrent.futures.ThreadPoolExecutor() as pool:
            work = pool.submit(during)
            while not work.done():
                began = time.monotonic()
                self.put_item("probe", 100)
                latencies.append(time.monotonic() - began)
            work.result()
        return statistics.quantiles(latencies, n=100, method="inclusive")[-1] * 1_000


def measure(data: Data, megabytes: int, work: pathlib.Path) -> dict[str, float]:
    target = work / "backups"
    data.write(range(megabytes))
    node_before = largest_node_mb()
    backup_s, backup_memory = run("backup", target)
    node_growth, first = largest_node_mb() - node_before, size_mb(target)
    data.write(range(0, megabytes, 100))
    run("backup", target)
    second = size_mb(target) - first
    idle, busy = data.p99_ms(lambda: time.sleep(3)), data.p99_ms(lambda: run("backup", target, "--full"))
    key = shutil.copy(pathlib.Path(os.environ["BREAKWATER_ROOT"], os.environ["BREAKWATER_NAME"], "operator/backup.key"), work)
    run("down", "--wipe")
    restore_s, restore_memory = run("restore", target, "--key", key, "--quiet")
    figures = {
        "megabytes": first, "backup_mb_s": first / backup_s, "restore_mb_s": first / restore_s,
        "second_percent": second / first * 100, "backup_memory_mb": backup_memory, "restore_memory_mb": restore_memory,
        "node_peak_growth_mb": node_growth, "restored_node_peak_mb": largest_node_mb(), "p99_idle_ms": idle,
        "p99_ratio": busy / idle}
    return {name: round(value, 1) for name, value in figures.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=pathlib.Path)
    parser.add_argument("--megabytes", type=int, default=1_000)
    arguments = parser.parse_args()
    data, results = Data(), []
    for megabytes in arguments.megabytes // 10, arguments.megabytes:
        with tempfile.TemporaryDirectory() as work:
            results.append(measure(data, megabytes, pathlib.Path(work)))
    arguments.out.write_text(json.dumps(results, indent=1) + "\n")
    for name in results[0]:
        print(f"{name:24}", *(f"{result[name]:8}" for result in results))


if __name__ == "__main__":
    main()
