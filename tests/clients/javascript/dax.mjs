// DAX's official client beside the plain one: only the way to the table differs.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { after, before, test } from "node:test";
import { setTimeout } from "node:timers/promises";
import { DaxDocument } from "@amazon-dax-sdk/lib-dax";
import { CreateClusterCommand, DAXClient, DeleteClusterCommand, DescribeClustersCommand } from "@aws-sdk/client-dax";
import { CreateTableCommand, DeleteTableCommand, DynamoDBClient, waitUntilTableExists } from "@aws-sdk/client-dynamodb";
import { CreateRoleCommand, DeleteRoleCommand, DeleteRolePolicyCommand, IAMClient, PutRolePolicyCommand } from "@aws-sdk/client-iam";
import { fromIni } from "@aws-sdk/credential-providers";
import { DynamoDBDocument } from "@aws-sdk/lib-dynamodb";

const profile = process.env.AWS_PROFILE ?? "breakwater";
const settings = { profile, credentials: fromIni({ profile }) };
const [dax, iam, plain] = [new DAXClient(settings), new IAMClient(settings), new DynamoDBClient(settings)];
const name = `js-${randomUUID().slice(0, 8)}`;
const ClusterNames = [name];
const clients = { dynamodb: DynamoDBDocument.from(plain) };

before(async () => {
  const policy = (statement) => JSON.stringify({ Version: "2012-10-17", Statement: { Effect: "Allow", ...statement } });
  const trust = policy({ Principal: { Service: "dax.amazonaws.com" }, Action: "sts:AssumeRole" });
  const { Role } = await iam.send(new CreateRoleCommand({ RoleName: name, AssumeRolePolicyDocument: trust }));
  const PolicyDocument = policy({ Action: "dynamodb:*", Resource: "*" });
  await iam.send(new PutRolePolicyCommand({ RoleName: name, PolicyName: "tables", PolicyDocument }));
  await plain.send(
    new CreateTableCommand({
      TableName: name,
      BillingMode: "PAY_PER_REQUEST",
      KeySchema: [{ AttributeName: "pk", KeyType: "HASH" }, { AttributeName: "sk", KeyType: "RANGE" }],
      AttributeDefinitions: [{ AttributeName: "pk", AttributeType: "S" }, { AttributeName: "sk", AttributeType: "N" }],
    }),
  );
  await waitUntilTableExists({ client: plain, maxWaitTime: 30, minDelay: 1 }, { TableName: name });
  await dax.send(
    new CreateClusterCommand({ ClusterName: name, NodeType: "dax.r5.large", ReplicationFactor: 3, IamRoleArn: Role.Arn }),
  );
  let cluster;
  do {
    await setTimeout(200);
    [cluster] = (await dax.send(new DescribeClustersCommand({ ClusterNames }))).Clusters;
  } while (cluster.Status !== "available");
  clients.dax = new DaxDocument({
    endpoints: [cluster.ClusterDiscoveryEndpoint.URL],
    region: await plain.config.region(),
    credentials: settings.credentials,
  });
});

after(async () => {
  clients.dax?.destroy?.();
  await dax.send(new DeleteClusterCommand({ ClusterName: name }));
  await plain.send(new DeleteTableCommand({ TableName: name }));
  await iam.send(new DeleteRolePolicyCommand({ RoleName: name, PolicyName: "tables" }));
  await iam.send(new DeleteRoleCommand({ RoleName: name }));
});

for (const way of ["dynamodb", "dax"]) {
  test(`items are written, read, changed and found through ${way}`, async () => {
    const [client, TableName, pk] = [clients[way], name, way];
    const item = { pk, sk: 1, name: "Ann", tags: ["a", { deep: [1.5, null, true] }], "a.b": "x" };
    await client.put({ TableName, Item: item });
    assert.deepEqual((await client.get({ TableName, Key: { pk, sk: 1 } })).Item, item);
    const { Attributes } = await client.update({
      TableName,
      Key: { pk, sk: 1 },
      UpdateExpression: "SET #n = :n, visits = if_not_exists(visits, :zero) + :one",
      ExpressionAttributeNames: { "#n": "name" },
      ExpressionAttributeValues: { ":n": "Bob", ":zero": 0, ":one": 1 },
      ReturnValues: "ALL_NEW",
    });
    assert.deepEqual([Attributes.name, Attributes.visits], ["Bob", 1]);
    await client.batchWrite({ RequestItems: { [name]: [2, 3].map((sk) => ({ PutRequest: { Item: { pk, sk } } })) } });
    const found = await client.query({
      TableName,
      KeyConditionExpression: "pk = :pk AND sk BETWEEN :a AND :b",
      ExpressionAttributeValues: { ":pk": pk, ":a": 2, ":b": 9 },
      ConsistentRead: true,
    });
    assert.deepEqual(found.Items.map(({ sk }) => sk), [2, 3]);
    await assert.rejects(
      client.put({ TableName, Item: { pk, sk: 1 }, ConditionExpression: "attribute_not_exists(pk)" }),
      (e) => [e.name, e.code].includes("ConditionalCheckFailedException"),
    );
  });

  test(`transactions, batch reads, scans and deletions work through ${way}`, async () => {
    const [client, TableName, pk] = [clients[way], name, `more-${way}`];
    const Keys = [1, 2].map((sk) => ({ pk, sk }));
    const items = Keys.map((key) => ({ ...key, text: `item ${key.sk}` }));
    const TransactItems = items.map((Item) => ({ Put: { TableName, Item, ConditionExpression: "attribute_not_exists(pk)" } }));
    await client.transactWrite({ TransactItems });
    const read = await client.transactGet({ TransactItems: Keys.map((Key) => ({ Get: { TableName, Key } })) });
    assert.deepEqual(read.Responses.map(({ Item }) => Item), items);
    const batch = await client.batchGet({ RequestItems: { [name]: { Keys, ConsistentRead: true } } });
    assert.deepEqual(batch.Responses[name].sort((a, b) => a.sk - b.sk), items);
    assert.deepEqual((await client.delete({ TableName, Key: Keys[0], ReturnValues: "ALL_OLD" })).Attributes, items[0]);
    await assert.rejects(client.transactWrite({ TransactItems }), (e) => [e.name, e.code].includes("TransactionCanceledException"));
    const left = await client.scan({
      TableName,
      ConsistentRead: true,
      FilterExpression: "pk = :pk",
      ExpressionAttributeValues: { ":pk": pk },
    });
    assert.deepEqual(left.Items, [items[1]]);
  });
}

// The client can leave a request pending when its node dies, with nothing that keeps Node.js running.
const withTimeout = (request) => Promise.race([request, setTimeout(2000).then(() => Promise.reject(new Error("no answer")))]);

test("the DAX client continues after a node is killed", async () => {
  const chaos = (action) => execFileSync(process.env.BREAKWATER_BIN ?? "../../../target/release/breakwater", ["chaos", action, "dax-node-b1"]);
  const [TableName, Key] = [name, { pk: "node-loss", sk: 1 }];
  await clients.dax.put({ TableName, Item: Key });
  chaos("kill");
  try {
    // Requests may fail until the client has dropped the node; then fifty in a row succeed.
    const deadline = Date.now() + 60_000;
    for (let successes = 0; successes < 50; ) {
      const Item = { ...Key, successes };
      try {
        await withTimeout(clients.dax.put({ TableName, Item }));
        assert.deepEqual((await withTimeout(clients.dax.get({ TableName, Key, ConsistentRead: true }))).Item, Item);
        successes += 1;
      } catch (e) {
        if (e instanceof assert.AssertionError || Date.now() > deadline) throw e;
        successes = 0;
      }
    }
  } finally {
    chaos("start");
  }
});
