// A client of the region's API (docs/reference/region-api.md). index.d.ts documents its methods.
"use strict";

const aws4 = require("aws4");
const { randomUUID } = require("node:crypto");
const http = require("node:http");
const https = require("node:https");
const { text } = require("node:stream/consumers");
const { setTimeout: sleep } = require("node:timers/promises");

// The region responds within a few seconds. A longer silence means that a fault has frozen the node behind the connection.
const ATTEMPT_TIMEOUT_MS = 10_000;
const RETRY_DELAY_MS = 250;
const DEFAULT_TIMEOUT_MS = 120_000;

class BreakwaterError extends Error {
  constructor(message, { code, status, cause } = {}) {
    super(message, { cause });
    this.name = "BreakwaterError";
    this.code = code;
    this.status = status;
  }
}

function parseObject(body) {
  try {
    const value = JSON.parse(body);
    return typeof value === "object" ? value : null;
  } catch {
    return null;
  }
}

function responseError(operation, status, response) {
  const code = response?.__type?.split("#").pop() ?? `HTTP ${status}`;
  const message = response?.message ?? response?.Message ?? "The endpoint doesn't serve the API of a Breakwater region.";
  return new BreakwaterError(`${operation} failed with ${code}: ${message}`, { code, status });
}

const isOver = (fault) => fault.State === "ended" || fault.State === "failed";

class RegionClient {
  #url;
  #credentials;
  #region;
  #timeoutMs;

  constructor({ endpoint, credentials, region = "us-east-1", timeoutMs = DEFAULT_TIMEOUT_MS }) {
    if (!/^https?:\/\//.test(endpoint)) {
      throw new BreakwaterError(`The endpoint must be a URL such as http://127.0.0.1:4566, not ${endpoint}.`);
    }
    // aws4 would take missing credentials from the environment.
    if (!credentials?.accessKeyId || !credentials.secretAccessKey) {
      throw new BreakwaterError("The credentials must have an accessKeyId and a secretAccessKey.");
    }
    this.#url = new URL("/", endpoint);
    this.#credentials = credentials;
    this.#region = region;
    this.#timeoutMs = timeoutMs;
  }

  async call(operation, request = {}) {
    const body = JSON.stringify(request);
    const deadline = performance.now() + this.#timeoutMs;
    for (;;) {
      const { status, content, cause } = await this.#send(operation, body).catch((cause) => ({ cause }));
      const response = parseObject(content);
      if (status === 200 && response) return response;
      const error = cause
        ? new BreakwaterError(`${operation} got no response from ${this.#url}: ${cause.message || cause.code}`, { cause })
        : responseError(operation, status, response);
      const isTransient = cause || status >= 500 || error.code.includes("Throttl");
      if (!isTransient || performance.now() > deadline) throw error;
      await sleep(RETRY_DELAY_MS);
    }
  }

  async #send(operation, body) {
    const unsigned = {
      host: this.#url.host,
      method: "POST",
      path: "/",
      service: "breakwater",
      region: this.#region,
      headers: { "Content-Type": "application/x-amz-json-1.1", "X-Amz-Target": `Breakwater.${operation}` },
      body,
    };
    const { headers } = aws4.sign(unsigned, this.#credentials);
    // Without an agent, each attempt opens a connection, which the edge forwards to a node that is still alive.
    const options = { method: "POST", headers, agent: false, signal: AbortSignal.timeout(ATTEMPT_TIMEOUT_MS) };
    const transport = this.#url.protocol === "https:" ? https : http;
    const response = await new Promise((resolve, reject) => {
      transport.request(this.#url, options, resolve).on("error", reject).end(body);
    });
    return { status: response.statusCode, content: await text(response) };
  }

  async #poll(description, probe, isDone) {
    const deadline = performance.now() + this.#timeoutMs;
    for (;;) {
      const result = await probe();
      if (isDone(result)) return result;
      if (performance.now() > deadline) throw new BreakwaterError(`Waited ${this.#timeoutMs} ms for ${description}.`);
      await sleep(RETRY_DELAY_MS);
    }
  }

  async injectFault(request) {
    let { Fault: fault } = await this.call("InjectFault", { ClientToken: randomUUID(), ...request });
    if (fault.State === "starting") {
      const { Id } = fault;
      fault = await this.#poll(`the fault ${Id} to start`, () => this.getFault(Id), ({ State }) => State !== "starting");
    }
    if (fault.State === "failed") {
      throw new BreakwaterError(`The fault "${fault.Action} ${fault.Target}" failed: ${fault.Reason}`);
    }
    return fault;
  }

  async getFault(id) {
    return (await this.call("GetFault", { Id: id })).Fault;
  }

  async endFault(id) {
    const { Fault: fault } = await this.call("EndFault", { Id: id });
    return !fault || isOver(fault) ? fault : this.#poll(`the fault ${id} to end`, () => this.getFault(id), isOver);
  }

  async withFault(request, body) {
    const fault = await this.injectFault(request);
    let result;
    try {
      result = await body(fault);
    } catch (error) {
      await this.endFault(fault.Id).catch((endError) => {
        throw new AggregateError([error, endError], `${error?.message ?? error}; then ${endError.message}`);
      });
      throw error;
    }
    await this.endFault(fault.Id);
    return result;
  }

  async listFaults() {
    return (await this.call("ListFaults")).Faults;
  }

  async clearFaults() {
    await this.call("ClearFaults");
  }

  async describeHosts() {
    return (await this.call("DescribeHosts")).Hosts;
  }

  async getTimeline(request = {}) {
    return (await this.call("GetTimeline", request)).Events;
  }

  async createAccount() {
    const { Account, AccessKeyId, SecretAccessKey } = await this.call("CreateAccount");
    return { id: Account, credentials: { accessKeyId: AccessKeyId, secretAccessKey: SecretAccessKey } };
  }

  async resetAccount(id) {
    const { State } = await this.call("ResetAccount", { Account: id });
    if (State !== "active") await this.#waitForAccount(id, State);
  }

  async deleteAccount(id) {
    const { State } = await this.call("DeleteAccount", { Account: id }).catch((error) => {
      // A retry finds no account.
      if (error.code === "ResourceNotFoundException") return { State: "deleted" };
      throw error;
    });
    if (State !== "deleted") await this.#waitForAccount(id, State);
  }

  async #waitForAccount(id, state) {
    const isPending = ({ Account, State }) => State === state && (id === undefined || Account === id);
    const isDone = ({ Accounts }) => !Accounts.some(isPending);
    await this.#poll(`the region to finish ${state} the account`, () => this.call("ListAccounts"), isDone);
  }
}

module.exports = { BreakwaterError, RegionClient };
