// Starts AWS's runtime client. Its addon, which calls the Runtime API, needs a compiler, so this file replaces it.
"use strict";

const { existsSync } = require("node:fs");
const Module = require("node:module");
const { connect } = require("node:net");

const [host, port] = process.env.AWS_LAMBDA_RUNTIME_API.split(":");
// The client may exit right after it has reported an error. Unlike node:http, a socket writes at once.
// It keeps the process alive only while a request is open, because callback handlers wait for an empty event loop.
const socket = connect({ host, port: Number(port), noDelay: true }).unref();
const waiting = [];
let chunks = [];
let received = 0;
let needed = 1;

function request(method, path, body = "") {
  const head = `${method} /2018-06-01/runtime/invocation/${path} HTTP/1.1\r\nHost: ${host}\r\n`;
  socket.ref().write(`${head}Content-Length: ${Buffer.byteLength(body)}\r\n\r\n${body}`);
  return new Promise((resolve) => waiting.push(resolve));
}

// Consumes one response, or sets how many bytes that takes at least.
function parseResponse() {
  const bytes = Buffer.concat(chunks);
  const headEnd = bytes.indexOf("\r\n\r\n");
  if (headEnd < 0) {
    needed = received + 1;
    return;
  }
  const headers = {};
  for (const line of bytes.toString("utf8", 0, headEnd).split("\r\n").slice(1)) {
    const colon = line.indexOf(":");
    headers[line.slice(0, colon).toLowerCase()] = line.slice(colon + 1).trim();
  }
  needed = headEnd + 4 + Number(headers["content-length"] ?? 0);
  if (received < needed) return;
  waiting.shift()({ headers, bodyJson: bytes.toString("utf8", headEnd + 4, needed) });
  chunks = [bytes.subarray(needed)];
  received -= needed;
  needed = 1;
}

socket.on("data", (chunk) => {
  chunks.push(chunk);
  received += chunk.length;
  while (received >= needed) parseResponse();
  if (waiting.length === 0) socket.unref();
});

const addon = {
  next: () => request("GET", "next"),
  done: (id, body) => request("POST", `${id}/response`, body),
  error: (id, body) => request("POST", `${id}/error`, body),
};
const load = Module._load;
Module._load = function (name, ...rest) {
  if (name !== "./rapid-client.node") return load.call(this, name, ...rest);
  Module._load = load;
  return addon;
};
// Debian's Node.js also searches the system's modules, which AWS doesn't have.
const lookupPaths = Module._resolveLookupPaths;
Module._resolveLookupPaths = (...all) => lookupPaths(...all)?.filter((path) => !path.startsWith("/usr/")) ?? null;

if (existsSync(`${__dirname}/client/index.mjs`)) {
  import("./client/index.mjs");
} else {
  // Version 3 has to be started. It reports a failure to load the handler if that is an uncaught exception.
  import("./client/dist/index.mjs")
    .then((client) => client.run(process.env.LAMBDA_TASK_ROOT, process.env._HANDLER))
    .catch((error) => process.emit("uncaughtException", error));
}
