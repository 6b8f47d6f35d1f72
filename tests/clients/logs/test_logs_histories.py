"""Clients write log events while control nodes fail. Every acknowledged event must be read once, in order, and counted once."""

import base64
import functools
import itertools
import random
import time
from collections import Counter
from dataclasses import dataclass, field

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from calls import outcome, until
from ec2_lab import LONG
from group_faults import inject, losing_synced_writes, running, volatile_region
from logs_lab import DAY_MS, LogGroup, log_group, messages, now_ms
from own_region import PATIENCE, retried, wait_for
from stored_chunks import stored_chunks

pytestmark = [pytest.mark.no_retry, pytest.mark.uses("cloudwatch")]

STREAMS = ["a", "a", "b", "c"]
FAULTS = [("kill", "logs"), ("isolate", "logs"), ("cut", "logs"), ("kill", "meta"), ("isolate", "meta"), ("power", None)]
QUOTA_MIB = 16


@dataclass
class Batch:
    """One call of PutLogEvents. `returned` is None if the call failed, so that it may take effect at any later time."""

    stream: str
    timestamp: int
    ids: list[str]
    called: float
    returned: float | None


@dataclass
class Reads:
    """The ids of the events that each operation returned, and the sum of the metric that counts events."""

    by_stream: dict[str, list[str]]
    filtered: list[str]
    metric: float


def find_violations(batches, reads):
    batch_of = {event: batch for batch in batches for event in batch.ids}
    counts = Counter(reads.filtered)
    violations = [f"repeated: {event}" for event, count in counts.items() if count > 1]
    violations += [f"never written: {event}" for event in counts if event not in batch_of]
    for batch in batches:
        missing = [event for event in batch.ids if event not in counts]
        if missing and batch.returned is not None:
            violations.append(f"lost: {missing}")
        elif missing and missing != batch.ids:
            violations.append(f"partial batch: {missing}")
    stored = [event for event in reads.filtered if event in batch_of]
    # An event must not follow one that has a later timestamp, or the same one and was sent after this one's response.
    latest = (0, 0.0)
    for previous, event in zip([None, *stored], stored, strict=False):
        batch = batch_of[event]
        index = batch.ids.index(event)
        if (batch.timestamp, batch.returned or float("inf")) < latest or index > 0 and previous != batch.ids[index - 1]:
            violations.append(f"out of order: {event}")
        latest = max(latest, (batch.timestamp, batch.called))
    for stream, events in reads.by_stream.items():
        if events != [event for event in stored if batch_of[event].stream == stream]:
            violations.append(f"reads differ: {stream}")
    if reads.metric != len(reads.filtered):
        violations.append(f"miscounted: {reads.metric} for {len(reads.filtered)} events")
    return violations


PLANTED_BATCHES = [
    Batch("a", 1, ["a1", "a2"], 1, 2), Batch("a", 1, ["b"], 3, 4), Batch("a", 1, ["c1", "c2"], 1, None),
    Batch("a", 2, ["d"], 1, 5)]


@pytest.mark.parametrize(("filtered", "members", "expected"), [
    ("a1 a2 b d", {}, None),
    ("a1 a2 b c1 c2 d", {}, None),
    ("a1 a2 d", {}, "lost"),
    ("a1 a2 b b d", {}, "repeated"),
    ("a1 a2 b d x", {"by_stream": {}}, "never written"),
    ("a1 a2 b c1 d", {}, "partial batch"),
    ("a2 a1 b d", {}, "out of order"),
    ("b a1 a2 d", {}, "out of order"),
    ("a1 a2 d b", {}, "out of order"),
    ("a1 a2 b d", {"by_stream": {"a": ["a1", "a2", "d"]}}, "reads differ"),
    ("a1 a2 b d", {"metric": 3}, "miscounted"),
    ("a1 a2 b d", {"metric": 5}, "miscounted"),
])
def test_the_checker_finds_planted_faults(filtered, members, expected):
    events = filtered.split()
    reads = Reads(**{"by_stream": {"a": events}, "filtered": events, "metric": len(events), **members})
    assert {violation.split(":")[0] for violation in find_violations(PLANTED_BATCHES, reads)} == {expected} - {None}


def noise(choose, size):
    """Text that can't be compressed."""
    return base64.b64encode(choose.randbytes(size * 3 // 4)).decode()


@dataclass
class History:
    """It never repeats a batch. Its events are large, so blocks are packed during the faults."""

    group: LogGroup
    batches: list[Batch] = field(default_factory=list)

    def acknowledged(self):
        return sum(batch.returned is not None for batch in self.batches)

    def put(self, logs, stream, ids):
        # Whole seconds give many batches the same timestamp, and leave their order to their arrival.
        batch = Batch(stream, now_ms() // 1000 * 1000, ids, time.monotonic(), None)
        self.batches.append(batch)
        events = [{"timestamp": batch.timestamp, "message": f"{one} {noise(random.Random(one), 8000)}"} for one in ids]
        try:
            logs.put_log_events(logGroupName=self.group.name, logStreamName=stream, logEvents=events)
            batch.returned = time.monotonic()
        except ClientError as error:
            assert error.response["ResponseMetadata"]["HTTPStatusCode"] >= 500, error
        except BotoCoreError:
            pass
        return batch.returned is not None

    def write(self, logs, stream, seed, stop):
        choose = random.Random(seed)
        for number in itertools.count():
            ids = [f"{seed}.{number}.{index}" for index in range(choose.randint(1, 4))]
            if stop.wait(0.05 if self.put(logs, stream, ids) else 0.2):
                return

    def violations(self, cloudwatch):
        """Waits until the metric has caught up, and no call that failed takes effect between the reads."""

        def ids(read, *arguments):
            return [text.split()[0] for text in messages(retried(lambda: read(*arguments)))]

        def read_all():
            filtered = ids(self.group.filter)
            count = lambda: retried(lambda: self.group.statistic(cloudwatch, "Events"))
            metric = until(count, lambda total: total >= len(filtered), PATIENCE)
            reads = Reads({stream: ids(self.group.get, stream) for stream in set(STREAMS)}, filtered, metric)
            assert ids(self.group.get_backward, "b") == reads.by_stream["b"]
            return ids(self.group.filter) == filtered and reads

        return find_violations(self.batches, wait_for("stable reads", read_all))


def blob_chunks(region):
    return stored_chunks(region.root / region.name / "hosts")


@pytest.fixture(scope="module")
def region():
    with volatile_region() as region:
        yield region


@pytest.fixture
def history(region):
    region.wait_whole()
    group = LogGroup(region.client("logs"))
    group.put_filter("Events", "")
    group.create_streams("b", "c")
    return History(group)


@pytest.mark.parametrize("seed", range(5 if LONG else 1))
def test_acknowledged_events_are_read_and_counted_once(region, history, seed):
    earlier_blobs = blob_chunks(region)
    writers = [functools.partial(history.write, region.client("logs"), stream, f"{seed}.{number}")
               for number, stream in enumerate(STREAMS)]
    faults = [(fault, raft_group) for fault, raft_group in FAULTS if LONG or raft_group != "meta"]
    with running(writers):
        for fault, raft_group in random.Random(seed).sample(faults, len(faults)):
            inject(region, fault, raft_group, history.acknowledged)
        wait_for("packed events", lambda: blob_chunks(region) - earlier_blobs)
    print(f"{history.acknowledged()} of {len(history.batches)} batches were acknowledged")
    assert history.violations(region.client("cloudwatch")) == []


@pytest.mark.slow
def test_the_checker_catches_disks_that_lose_synced_writes(region, history):
    assert history.put(history.group.logs, "a", ["before"])
    with losing_synced_writes(region):
        retried(history.group.get)
        assert history.put(history.group.logs, "a", ["meanwhile"])
    assert history.violations(region.client("cloudwatch")) == ["lost: ['meanwhile']"]


@pytest.mark.slow
def test_a_full_account_is_throttled_until_its_events_expire():
    with volatile_region(f"logs_bytes_max={QUOTA_MIB << 20}") as region, log_group(region.client("logs")) as group:
        texts = [noise(random.Random(number), 1_000_000) for number in range(QUOTA_MIB // 2 + 2)]
        results = [outcome(group.put_at, events=[(-2 * DAY_MS, text)]) for text in texts]
        assert results == ["OK"] * (len(texts) - 1) + ["ThrottlingException"]
        region.client("iam").create_user(UserName="while-full")
        wait_for("packed events", lambda: blob_chunks(region))
        assert messages(group.get()) == texts[:-1]
        group.call("put_retention_policy", retentionInDays=1)
        wait_for("room", lambda: outcome(group.put_at, events=[(0, "new")]) == "OK")
        assert messages(group.get()) == ["new"]
