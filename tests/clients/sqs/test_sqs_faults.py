"""Queues keep their guarantees while control nodes fail, and at their quota."""

import contextlib
import functools
import itertools
import os
import pathlib
import random
import subprocess
import sys

import pytest
from ec2_lab import LONG
from group_faults import inject, losing_synced_writes, running, volatile_region
from own_region import FRONT, retried, wait_for
from sqs_history import History
from sqs_lab import Queue

pytestmark = pytest.mark.no_retry

FAULTS = ["kill", "isolate", "cut", "power"]
FIFO = {"FifoQueue": True, "ContentBasedDeduplication": True}
QUOTA_MIB = 32


@pytest.fixture(scope="module")
def shared_region():
    with volatile_region(f"queues_bytes_max={QUOTA_MIB << 20}") as region:
        yield region


@pytest.fixture
def region(shared_region):
    shared_region.run("chaos", "clear")
    shared_region.wait_whole()
    return shared_region


def produce(history, sqs, sender, stop):
    for number in itertools.count():
        history.send(sqs, f"{sender}-{number % 8}.{number}")
        if stop.wait(0.05):
            return


def consume(history, sqs, choose, stop):
    """Abandons some messages. The longer timeout outlasts a failover."""
    while not stop.is_set():
        for message in history.receive(sqs, choose.randint(1, 10), choose.choice([1, 2, 8])):
            if choose.random() < 0.05 or not history.delete(sqs, message):
                break


def drain(history, queue):
    def is_empty():
        while messages := history.receive(queue.sqs, 10, 10):
            all(history.delete(queue.sqs, message) for message in messages)
        return retried(queue.counts) == [0, 0, 0]

    wait_for("an empty queue", is_empty)


@pytest.mark.parametrize("seed", range(5 if LONG else 1))
def test_histories_keep_the_guarantees_under_faults(region, seed):
    queues = [Queue(region.client("sqs")), Queue(region.client("sqs"), **FIFO)]
    histories = [History(queue.url) for queue in queues]
    clients = []
    for history, number in itertools.product(histories, range(2)):
        clients.append(functools.partial(produce, history, region.client("sqs"), number))
        clients.append(functools.partial(consume, history, region.client("sqs"), random.Random(f"{seed}.{number}")))
    progress = lambda: sum(len(receive.bodies) for history in histories for receive in history.receives)
    with running(clients):
        for fault in random.Random(seed).sample(FAULTS, len(FAULTS)):
            inject(region, fault, "queues", progress)
    for history, queue in zip(histories, queues, strict=True):
        drain(history, queue)
        print(f"{queue.name}: {len(history.sends)} sends, {len(history.receives)} receives")
        assert history.deletions and history.violations() == []


def test_the_checker_catches_disks_that_lose_synced_writes(region):
    sqs = region.client("sqs")
    queue = Queue(sqs, **FIFO)
    history = History(queue.url)
    history.send(sqs, "deleted.1")
    history.send(sqs, "hidden.1")
    with losing_synced_writes(region):
        retried(queue.counts)
        deleted, _ = history.receive(sqs, 2, 600)
        assert history.delete(sqs, deleted)
        history.send(sqs, "ordered.1")
    retried(queue.counts)
    history.send(sqs, "ordered.2")
    drain(history, queue)
    assert sorted(history.violations()) == [
        ("lost", "ordered.1"),
        ("out of order", "ordered.2"),
        ("received after its deletion", "deleted.1"),
        ("received while invisible", "deleted.1"),
        ("received while invisible", "hidden.1"),
    ]


def test_a_full_account_is_throttled_and_loses_nothing(region):
    queue = Queue(region.client("sqs"))
    send = lambda: queue.outcome("send_message", MessageBody="m" * (1 << 20))
    accepted = QUOTA_MIB // 2
    assert [send() for _ in range(accepted + 1)] == ["OK"] * accepted + ["RequestThrottled"]
    region.client("iam").create_user(UserName="while-full")
    assert len(queue.consume(accepted)) == accepted
    assert send() == "OK"


@pytest.mark.slow
def test_celery_runs_a_thousand_tasks_through_a_dead_zone(region, tmp_path):
    results = tmp_path / "results"
    results.touch()
    environment = os.environ | {
        "AWS_CONFIG_FILE": str(region.directory / "config"),
        "AWS_SHARED_CREDENTIALS_FILE": str(region.directory / "credentials"),
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_PROFILE": region.name,
        "PYTHONPATH": str(pathlib.Path(__file__).parent),
        "RESULTS_FILE": str(results),
        "SQS_ADDRESS": f"127.0.0.1:{FRONT + region.offset}",
    }
    finished = lambda: set(map(int, results.read_text().split()))
    with contextlib.ExitStack() as stack:

        def start(*words):
            process = stack.enter_context(subprocess.Popen([sys.executable, "-m", *words], env=environment, cwd=tmp_path))
            stack.callback(process.terminate)
            return process

        start("celery", "--app=celery_tasks", "worker", "--concurrency=2")
        sqs = region.client("sqs")
        wait_for("the worker's queue", lambda: sqs.list_queues(QueueNamePrefix="celery").get("QueueUrls"))
        zone = region.status()[wait_for("a leader", lambda: region.groups().get("queues"))["leader"]]["zone"]
        producer = start("celery_tasks", "1000")
        wait_for("the first tasks", finished)
        region.chaos("kill", zone)
        assert len(finished()) < 1000
        assert producer.wait(300) == 0
        wait_for("every task", lambda: finished() == set(range(1000)))


@pytest.mark.slow
def test_the_clients_of_an_isolated_node_move_to_other_nodes(region):
    queues = [Queue(region.client("sqs")) for _ in range(3)]
    leader = wait_for("a leader", lambda: region.groups().get("queues"))["leader"]
    region.chaos("isolate", leader)
    for queue in queues:
        assert retried(queue.counts) == [0, 0, 0]
