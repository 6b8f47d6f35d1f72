// ioredis and a replication group of ElastiCache.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import {
  CreateReplicationGroupCommand,
  DeleteReplicationGroupCommand,
  DescribeReplicationGroupsCommand,
  ElastiCacheClient,
  TestFailoverCommand,
} from "@aws-sdk/client-elasticache";
import { fromIni } from "@aws-sdk/credential-providers";
import Redis, { Cluster } from "ioredis";

const profile = process.env.AWS_PROFILE ?? "breakwater";
const elasticache = new ElastiCacheClient({ profile, credentials: fromIni({ profile }) });
const ReplicationGroupId = `js-${randomUUID().slice(0, 8)}`;
let group;
let redis;

async function available() {
  do {
    await setTimeout(100);
    const { ReplicationGroups } = await elasticache.send(new DescribeReplicationGroupsCommand({ ReplicationGroupId }));
    group = ReplicationGroups[0];
  } while (group.Status !== "available");
}

async function failOver(shard) {
  const until = Date.now() + 20_000;
  for (;;) {
    try {
      return await elasticache.send(new TestFailoverCommand(shard));
    } catch (error) {
      // Its replica hasn't got everything yet.
      if (error.name !== "InvalidReplicationGroupStateFault" || Date.now() > until) throw error;
      await setTimeout(100);
    }
  }
}

const primary = () => group.NodeGroups[0].NodeGroupMembers[0].CacheClusterId;

before(async () => {
  await elasticache.send(
    new CreateReplicationGroupCommand({
      ReplicationGroupId,
      ReplicationGroupDescription: "ioredis",
      CacheNodeType: "cache.t3.micro",
      NumCacheClusters: 2,
      AutomaticFailoverEnabled: true,
    }),
  );
  await available();
  const { Address, Port } = group.NodeGroups[0].PrimaryEndpoint;
  redis = new Redis({ host: Address, port: Port });
});

after(async () => {
  redis?.disconnect();
  await elasticache.send(new DeleteReplicationGroupCommand({ ReplicationGroupId }));
});

test("commands, pipelines, scripts and messages work", async () => {
  await redis.mset({ a: "1", "ä\n": "2" });
  assert.deepEqual(await redis.pipeline().incr("a").get("ä\n").exec(), [[null, 2], [null, "2"]]);
  assert.equal(await redis.eval("return redis.call('GET', KEYS[1])", 1, "a"), "2");
  const heard = redis.duplicate();
  await heard.subscribe("news");
  const message = new Promise((resolve) => heard.once("message", (_, text) => resolve(text)));
  await redis.publish("news", "hello");
  assert.equal(await message, "hello");
  heard.disconnect();
  await assert.rejects(redis.config("GET", "maxmemory"), /unknown command/);
});

test("a client goes on after a failover, and nothing is lost", async () => {
  const before = primary();
  for (let n = 0; n < 100; n += 1) await redis.set(`n${n}`, n);
  await failOver({ ReplicationGroupId, NodeGroupId: "0001" });
  const until = Date.now() + 20_000;
  while (primary() === before && Date.now() < until) await available();
  assert.notEqual(primary(), before);
  await redis.set("after", "yes");
  assert.equal((await redis.keys("n*")).length, 100);
});

test("a cluster's shards are found from one endpoint, and followed", async () => {
  const shards = { ReplicationGroupId: `${ReplicationGroupId}-c` };
  const described = async () => (await elasticache.send(new DescribeReplicationGroupsCommand(shards))).ReplicationGroups[0];
  await elasticache.send(
    new CreateReplicationGroupCommand({
      ...shards,
      ReplicationGroupDescription: "ioredis",
      CacheNodeType: "cache.t3.micro",
      NumNodeGroups: 2,
      ReplicasPerNodeGroup: 1,
    }),
  );
  let cluster;
  try {
    while ((await described()).Status !== "available") await setTimeout(100);
    const { Address, Port } = (await described()).ConfigurationEndpoint;
    cluster = new Cluster([{ host: Address, port: Port }]);
    const all = Array.from({ length: 100 }, (_, n) => `n${n}`);
    await Promise.all(all.map((key) => cluster.set(key, key)));
    assert.equal(cluster.nodes("master").length, 2);
    await failOver({ ...shards, NodeGroupId: "0002" });
    const until = Date.now() + 5_000;
    while (Date.now() < until) {
      assert.deepEqual(await Promise.all(all.map((key) => cluster.get(key))), all);
      await Promise.all(all.map((key) => cluster.set(key, key)));
    }
  } finally {
    cluster?.disconnect();
    await elasticache.send(new DeleteReplicationGroupCommand(shards));
  }
});
