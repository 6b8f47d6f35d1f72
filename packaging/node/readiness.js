// Waits for a container's region, and explains why it didn't start.
"use strict";

const http = require("node:http");
const { setTimeout: sleep } = require("node:timers/promises");
const { StartupCheckStrategy, getContainerRuntimeClient } = require("testcontainers");
const { BreakwaterError } = require("./client.js");

const READY_PATH = "/_breakwater/ready";
const POLL_INTERVAL_MS = 100;
const PROBE_TIMEOUT_MS = 5_000;
const LOG_LINES = 50;
// Docker puts this header before each piece of a log. Its last four bytes are the piece's length.
const FRAME_HEADER_BYTES = 8;

function isReady(host, port) {
  return new Promise((resolve) => {
    const options = { host, port, path: READY_PATH, agent: false, signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) };
    http.get(options, (response) => resolve(response.resume().statusCode === 200)).on("error", () => resolve(false));
  });
}

async function errorWithLog(container, failure) {
  const frames = await container.logs({ stdout: true, stderr: true, tail: LOG_LINES });
  const pieces = [];
  for (let start = FRAME_HEADER_BYTES; start <= frames.length; ) {
    const end = start + frames.readUInt32BE(start - 4);
    pieces.push(frames.subarray(start, end));
    start = end + FRAME_HEADER_BYTES;
  }
  return new BreakwaterError(`${failure}. Its log ends with:\n${Buffer.concat(pieces)}`);
}

// Returns nothing while the container runs.
async function exitError(container) {
  const { State } = await container.inspect();
  return State.Running ? undefined : errorWithLog(container, `The container exited with status ${State.ExitCode}`);
}

// Wait.forHttp with abortOnContainerExit never settles, because the log stream that it reads doesn't end.
class ReadyRegion extends StartupCheckStrategy {
  #port;

  constructor(port) {
    super();
    this.#port = port;
  }

  async waitUntilReady(container, boundPorts) {
    const { host } = (await getContainerRuntimeClient()).info.containerRuntime;
    const deadline = performance.now() + this.getStartupTimeout();
    while (!(await isReady(host, boundPorts.getBinding(this.#port)))) {
      const error = await exitError(container);
      if (error) throw error;
      if (performance.now() > deadline) {
        throw await errorWithLog(container, `The region wasn't ready within ${this.getStartupTimeout()} ms`);
      }
      await sleep(POLL_INTERVAL_MS);
    }
  }
}

// If a container exits at once, Testcontainers reports only that it has no ports, and doesn't remove it.
async function removeFailedContainer(id) {
  const container = (await getContainerRuntimeClient()).container.getById(id);
  const error = await exitError(container);
  await container.remove({ force: true, v: true });
  return error;
}

module.exports = { ReadyRegion, removeFailedContainer };
