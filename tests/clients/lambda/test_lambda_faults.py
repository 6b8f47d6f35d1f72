"""Everything that was accepted reaches its handler, while hosts and leaders are killed and a table splits."""

import collections
import functools
import itertools
import json
import types

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from calls import until
from group_faults import inject, running, volatile_region
from lambda_sources import Sources, change_of
from own_region import retried, wait_for

pytestmark = [pytest.mark.no_retry, pytest.mark.long, pytest.mark.slow, pytest.mark.uses("eventbridge")]

KEYS = 8
TIMEOUT_S = 15


def sources_of(region):
    return Sources(types.SimpleNamespace(client=lambda service, **_: region.client(service)))


def key_of(number):
    return f"key-{number % KEYS}"


def create_senders(region, lab, function):
    """Connects each kind of source to the function. Returns the table, and for each kind what sends a number."""
    standard = lab.queue(VisibilityTimeout=2 * TIMEOUT_S)
    fifo = lab.queue(VisibilityTimeout=2 * TIMEOUT_S, FifoQueue=True, ContentBasedDeduplication=True)
    for queue in standard, fifo:
        lab.connect(queue, function, ScalingConfig={"MaximumConcurrency": 2})
    table = lab.table()
    lab.connect(table, function, StartingPosition="LATEST", BatchSize=20)
    events = region.client("events")
    rule = events.put_rule(Name="numbers", EventPattern='{"source": ["test"]}')["RuleArn"]
    function.permit("events.amazonaws.com", SourceArn=rule)
    events.put_targets(Rule="numbers", Targets=[{"Id": "function", "Arn": function.arn}])

    def put_event(number):
        response = events.put_events(Entries=[{"Source": "test", "DetailType": "number", "Detail": json.dumps({"n": number})}])
        if response["FailedEntryCount"]:
            raise ClientError({"Error": {"Code": response["Entries"][0]["ErrorCode"]}}, "PutEvents")

    return table, {
        "call": lambda number: function.invoke({"n": number}, InvocationType="Event"),
        "event": put_event,
        "standard": lambda number: standard.send(str(number)),
        "fifo": lambda number: fifo.send(str(number), MessageGroupId=key_of(number)),
        "stream": lambda number: table.put(key_of(number), number),
    }


def produce(send, accepted, stop):
    for number in itertools.count():
        try:
            send(number)
            accepted.add(number)
        except (BotoCoreError, ClientError):
            # It may or may not arrive.
            pass
        if stop.wait(0.2):
            return


def numbers_by_kind(events):
    handled = collections.defaultdict(list)
    for event in events:
        for record in event.get("Records", [event]):
            if "dynamodb" in record:
                handled["stream"].append(change_of(record)[1])
            elif "body" in record:
                handled["fifo" if record["eventSourceARN"].endswith(".fifo") else "standard"].append(int(record["body"]))
            else:
                handled["event" if "detail" in record else "call"].append(record.get("detail", record)["n"])
    return handled


def skips(handled, accepted):
    """Returns each step of a key that leaps over one of its accepted numbers. A step back is a repeated batch."""
    found = []
    for key in range(KEYS):
        steps = itertools.pairwise([key - KEYS, *(number for number in handled if number % KEYS == key and number in accepted)])
        found += [(before, after) for before, after in steps if accepted.intersection(range(before + KEYS, after, KEYS))]
    return found


def test_the_checker_accepts_repeats_and_catches_reordering():
    assert skips([0, 8, 0, 8, 24], {0, 8, 24}) == []
    assert skips([0, 16, 8, 16], {0, 8, 16}) == [(0, 16)]


def test_nothing_accepted_is_lost_and_keys_stay_in_order():
    with volatile_region() as region:
        lab = sources_of(region)
        # A call records its event last, so one that is killed has not handled it.
        function, journal = lab.recorder(first="time.sleep(0.1)", Timeout=TIMEOUT_S)
        function.call("put_function_concurrency", ReservedConcurrentExecutions=6)
        table, senders = create_senders(region, lab, function)
        accepted = {kind: set() for kind in senders}
        progress = lambda: sum(retried(journal.queue.counts))

        def wait_for_calls():
            target = progress() + 30
            wait_for("further calls", lambda: progress() >= target)

        with running([functools.partial(produce, send, accepted[kind]) for kind, send in senders.items()]):
            # One of them is the function's home.
            hosts = [name for name in region.status() if name.startswith("compute")]
            assert len(hosts) > 1
            for host in hosts:
                wait_for_calls()
                region.chaos("kill", host)
                wait_for_calls()
                region.chaos("start", host)
            for raft_group in "meta", "queues":
                region.chaos("split", table.name)
                inject(region, "kill", raft_group, progress)

        def missing():
            handled = numbers_by_kind(journal.events())
            return {kind: numbers.difference(handled[kind]) for kind, numbers in accepted.items()}

        until(missing, lambda numbers: not any(numbers.values()), 400)
        handled = numbers_by_kind(journal.events())
        print({kind: f"{len(numbers)} accepted, {len(handled[kind])} handled" for kind, numbers in accepted.items()})
        assert all(len(numbers) > 5 * KEYS for numbers in accepted.values())
        assert [skips(handled[kind], accepted[kind]) for kind in ("fifo", "stream")] == [[], []]


def test_the_next_leader_waits_for_a_call_that_may_still_be_running():
    with volatile_region() as region:
        lab = sources_of(region)
        function, journal = lab.recorder("time.sleep(15); record('end', context)", Timeout=40)
        table = lab.table()
        lab.connect(table, function, StartingPosition="LATEST")
        table.put("key", 1)
        [batch] = journal.events(1)
        region.chaos("kill", region.meta_leader())
        # The shard's lease lasts for the function's timeout and a further minute.
        wait_for("the repetition", lambda: sum(retried(journal.queue.counts)) >= 2, seconds=190)
        until(journal.read, lambda total: total >= 3, 240)
        assert journal.events(3)[:3] == [batch, "end", batch]
