"""A plain reader of a DynamoDB stream, which reads each shard only after its parent has ended."""

import time
from typing import Any

from calls import until

Json = dict[str, Any]


def list_shards(streams: Any, arn: str, **members: Any) -> list[Json]:
    shards: list[Json] = []
    while True:
        page = streams.describe_stream(StreamArn=arn, **members)["StreamDescription"]
        shards += page["Shards"]
        if "LastEvaluatedShardId" not in page:
            return shards
        members["ExclusiveStartShardId"] = page["LastEvaluatedShardId"]


def is_closed(shard: Json) -> bool:
    return "EndingSequenceNumber" in shard["SequenceNumberRange"]


class LineageReader:
    """It lists the shards only at its start and when one ends, so it stalls if children appear late."""

    def __init__(self, streams: Any, arn: str, limit: int = 1000) -> None:
        self.streams, self.arn, self.limit = streams, arn, limit
        self.iterators: dict[str, str] = {}
        self.ended: set[str] = set()
        self.records: list[Json] = []
        self.open_shards()

    def open_shards(self) -> None:
        shards = list_shards(self.streams, self.arn)
        unread = {shard["ShardId"] for shard in shards} - self.ended
        for shard in shards:
            shard_id = shard["ShardId"]
            if shard_id in unread and shard_id not in self.iterators and shard.get("ParentShardId") not in unread:
                start = self.streams.get_shard_iterator(StreamArn=self.arn, ShardId=shard_id, ShardIteratorType="TRIM_HORIZON")
                self.iterators[shard_id] = start["ShardIterator"]

    def poll(self) -> list[Json]:
        """Reads one page of each open shard, and returns all records so far."""
        for shard_id, iterator in list(self.iterators.items()):
            page = self.streams.get_records(ShardIterator=iterator, Limit=self.limit)
            self.records += page["Records"]
            if "NextShardIterator" in page:
                self.iterators[shard_id] = page["NextShardIterator"]
            else:
                del self.iterators[shard_id]
                self.ended.add(shard_id)
                self.open_shards()
        return self.records

    def read(self, count: int) -> list[Json]:
        until(self.poll, lambda records: len(records) >= count, 60)
        return self.records


class Reader:
    """Reads all shards of a stream, from its start on, and goes on where it was."""

    def __init__(self, streams: Any, arn: str) -> None:
        self.streams = streams
        description = streams.describe_stream(StreamArn=arn)["StreamDescription"]
        self.iterators = [
            streams.get_shard_iterator(StreamArn=arn, ShardId=shard["ShardId"], ShardIteratorType="TRIM_HORIZON")["ShardIterator"]
            for shard in description["Shards"]
        ]

    def read(self) -> list[Json]:
        records, left = [], []
        for iterator in self.iterators:
            answer = self.streams.get_records(ShardIterator=iterator)
            records += answer["Records"]
            left += [answer["NextShardIterator"]] if "NextShardIterator" in answer else []
        self.iterators = left
        return records

    def until(self, count: int, seconds: float = 20) -> list[Json]:
        records: list[Json] = []
        end = time.monotonic() + seconds
        while len(records) < count:
            records += self.read()
            assert time.monotonic() < end, records
        return records
