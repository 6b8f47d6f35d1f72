// Injected errors, as the AWS SDK for JavaScript sees them.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import { CreateTableCommand, DeleteTableCommand, DynamoDBClient, PutItemCommand, waitUntilTableExists } from "@aws-sdk/client-dynamodb";
import { fromIni } from "@aws-sdk/credential-providers";

const profile = process.env.AWS_PROFILE ?? "breakwater";
const program = process.env.BREAKWATER_BIN ?? new URL("../../../target/release/breakwater", import.meta.url).pathname;
const chaos = (...words) => execFileSync(program, ["chaos", ...words], { encoding: "utf8" });

for (const [kind, name] of [["internal", "InternalServerError"], ["throttling", "ThrottlingException"]]) {
  test(`${kind} errors in 30 % of PutItem calls are retried`, async (t) => {
    const connect = (maxAttempts) => new DynamoDBClient({ profile, credentials: fromIni({ profile }), maxAttempts });
    const [client, once, TableName] = [connect(15), connect(1), `js-${randomUUID().slice(0, 8)}`];
    await client.send(
      new CreateTableCommand({
        TableName,
        BillingMode: "PAY_PER_REQUEST",
        KeySchema: [{ AttributeName: "pk", KeyType: "HASH" }],
        AttributeDefinitions: [{ AttributeName: "pk", AttributeType: "S" }],
      }),
    );
    t.after(() => client.send(new DeleteTableCommand({ TableName })));
    await waitUntilTableExists({ client, maxWaitTime: 60, minDelay: 1 }, { TableName });
    const output = chaos("errors", "dynamodb", "--operation", "PutItem", "--resource", TableName, "--percent", "30", "--error", kind);
    t.after(() => chaos("clear", output.match(/clear (\w+)/)[1]));

    const put = (client, n) => client.send(new PutItemCommand({ TableName, Item: { pk: { S: `${n}` } } }));
    const each = (client) => Array.from({ length: 40 }, (_, n) => put(client, n));
    const errors = (await Promise.allSettled(each(once))).filter((result) => result.reason).map((result) => result.reason.name);
    assert.deepEqual(new Set(errors), new Set([name]));
    assert.ok((await Promise.all(each(client))).some((response) => response.$metadata.attempts > 1));
  });
}
