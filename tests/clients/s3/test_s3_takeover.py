"""Objects whose writers were told that they are kept come back whole, whichever zone is lost."""

import hashlib
import os
import threading

import pytest
from botocore.exceptions import BotoCoreError, ClientError
from own_region import OwnRegion, wait_for

WRITERS = 4


@pytest.fixture
def own_region():
    region = OwnRegion()
    yield region
    region.remove()


def test_no_acknowledged_object_is_lost_with_a_zone(own_region, request):
    own_region.up()
    own_region.client("s3").create_bucket(Bucket="kept")
    kept, stop = {}, threading.Event()
    request.addfinalizer(stop.set)

    def write(writer):
        s3, number = own_region.client("s3"), 0
        while not stop.is_set():
            # Each key is written again and again. Until a write is acknowledged, it may have had an effect or not.
            key, body = f"{writer}/{number % 20}", os.urandom(1_000 + number % 7 * 300_000)
            number += 1
            kept.setdefault(key, {None}).add(hashlib.md5(body).hexdigest())
            try:
                s3.put_object(Bucket="kept", Key=key, Body=body)
                kept[key] = {hashlib.md5(body).hexdigest()}
            except (BotoCoreError, ClientError):
                pass

    writers = [threading.Thread(target=write, args=(writer,)) for writer in range(WRITERS)]
    for writer in writers:
        writer.start()
    wait_for("objects", lambda: len(kept) > 40)
    before = dict(kept)
    leader = own_region.meta_leader()
    zone = f"az-{leader[-2]}"
    own_region.chaos("kill", zone)
    wait_for("writes go on", lambda: len(kept) == WRITERS * 20 and all(None not in one for one in kept.values()))
    wait_for("what was there is replaced", lambda: all(kept[key] != one for key, one in before.items()))
    stop.set()
    for writer in writers:
        writer.join()
    s3 = own_region.client("s3")
    for key, maybe in kept.items():
        body = wait_for(key, lambda key=key: body_of(s3, key))
        assert hashlib.md5(body).hexdigest() in maybe, key
    listed = [one["Key"] for page in s3.get_paginator("list_objects_v2").paginate(Bucket="kept") for one in page["Contents"]]
    assert set(listed) == set(kept)
    own_region.chaos("start", zone)


def body_of(s3, key):
    try:
        return s3.get_object(Bucket="kept", Key=key)["Body"].read()
    except (BotoCoreError, ClientError):
        return None
