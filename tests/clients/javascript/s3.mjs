// S3's upload forms, signed by the AWS SDK for JavaScript and encoded by Node's FormData.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { test } from "node:test";
import {
  CreateBucketCommand,
  DeleteBucketCommand,
  DeleteObjectCommand,
  GetObjectCommand,
  S3Client,
} from "@aws-sdk/client-s3";
import { fromIni } from "@aws-sdk/credential-providers";
import { createPresignedPost } from "@aws-sdk/s3-presigned-post";

const profile = process.env.AWS_PROFILE ?? "breakwater";
const s3 = new S3Client({ profile, credentials: fromIni({ profile }), forcePathStyle: true });

test("a presigned POST stores a file within its policy", async () => {
  const Bucket = `js-${randomUUID().slice(0, 8)}`;
  await s3.send(new CreateBucketCommand({ Bucket }));
  const { url, fields } = await createPresignedPost(s3, {
    Bucket,
    Key: "up/${filename}",
    Fields: { "Content-Type": "text/plain", success_action_status: "201" },
    Conditions: [["content-length-range", 1, 10]],
  });
  assert.match(url, /^http:\/\/127\./);
  const post = async (contents) => {
    const body = new FormData();
    for (const [name, value] of Object.entries(fields)) body.append(name, value);
    body.append("file", new Blob([contents]), "Köln.txt");
    return (await fetch(url, { method: "POST", body })).text();
  };
  assert.match(await post("more than ten bytes"), /<Code>EntityTooLarge</);
  assert.match(await post("hello"), /<Key>up\/Köln.txt</);
  const stored = await s3.send(new GetObjectCommand({ Bucket, Key: "up/Köln.txt" }));
  assert.deepEqual([stored.ContentType, await stored.Body.transformToString()], ["text/plain", "hello"]);
  await s3.send(new DeleteObjectCommand({ Bucket, Key: "up/Köln.txt" }));
  await s3.send(new DeleteBucketCommand({ Bucket }));
});
