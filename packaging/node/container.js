// A region in a container. index.d.ts documents the methods.
"use strict";

const { randomBytes } = require("node:crypto");
const fs = require("node:fs");
const { isIPv6 } = require("node:net");
const path = require("node:path");
const { fileURLToPath } = require("node:url");
const { AbstractStartedContainer, GenericContainer } = require("testcontainers");
const { BreakwaterError, RegionClient } = require("./client.js");
const { ReadyRegion, removeFailedContainer } = require("./readiness.js");

const API_PORT = 4566;
const DYNAMODB_PORT = 8000;
const FIRST_DATABASE_PORT = 15432;
const FIRST_CACHE_PORT = 16379;
const PORTS_PER_CACHE = 8;

const HOOKS_FOLDER = "/etc/breakwater/init";
// Longer than a hook's own timeout, whose error names the hook.
const STARTUP_TIMEOUT_MS = 600_000;

const ports = (first, count) => Array.from({ length: count }, (_, index) => first + index);

// Follows links, whose targets wouldn't exist in the container.
function filesToCopy(source, target) {
  const stats = fs.statSync(source, { throwIfNoEntry: false });
  if (stats?.isDirectory()) {
    return fs.readdirSync(source).flatMap((name) => filesToCopy(path.join(source, name), `${target}/${name}`));
  }
  // The container's user must be able to read it, regardless of its owner here.
  return stats?.isFile() ? [{ source: fs.realpathSync(source), target, mode: stats.mode & 0o111 ? 0o755 : 0o644 }] : [];
}

class BreakwaterContainer extends GenericContainer {
  // Docker publishes ports on all addresses, so a well-known key would let the whole network in.
  #credentials = {
    accessKeyId: `AKIA${randomBytes(8).toString("hex").toUpperCase()}`,
    secretAccessKey: randomBytes(20).toString("hex"),
  };
  #region = "us-east-1";
  #containerId;

  constructor(image = "breakwater-region") {
    super(image);
    this.withExposedPorts(API_PORT, DYNAMODB_PORT)
      .withWaitStrategy(new ReadyRegion(API_PORT))
      .withStartupTimeout(STARTUP_TIMEOUT_MS);
  }

  withInitHooks(location) {
    const source = location instanceof URL ? fileURLToPath(location) : path.resolve(location);
    if (!fs.existsSync(source)) throw new BreakwaterError(`The init hooks ${source} don't exist.`);
    const target = fs.statSync(source).isDirectory() ? HOOKS_FOLDER : `${HOOKS_FOLDER}/${path.basename(source)}`;
    return this.withCopyFilesToContainer(filesToCopy(source, target));
  }

  withCredentials({ accessKeyId, secretAccessKey }) {
    this.#credentials = { accessKeyId, secretAccessKey };
    return this;
  }

  withRegion(region) {
    this.#region = region;
    return this;
  }

  withDatabases(count) {
    return this.withExposedPorts(...ports(FIRST_DATABASE_PORT, count));
  }

  withCaches(count) {
    return this.withExposedPorts(...ports(FIRST_CACHE_PORT, count * PORTS_PER_CACHE));
  }

  async containerCreated(id) {
    this.#containerId = id;
  }

  async start() {
    this.#containerId = undefined;
    // What the caller has passed to withEnvironment wins.
    const defaults = Object.entries({
      AWS_ACCESS_KEY_ID: this.#credentials.accessKeyId,
      AWS_SECRET_ACCESS_KEY: this.#credentials.secretAccessKey,
      AWS_DEFAULT_REGION: this.#region,
    });
    this.withEnvironment(Object.fromEntries(defaults.filter(([name]) => !(name in this.environment))));
    const { AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY, AWS_REGION, AWS_DEFAULT_REGION } = this.environment;
    const credentials = { accessKeyId: AWS_ACCESS_KEY_ID, secretAccessKey: AWS_SECRET_ACCESS_KEY };
    try {
      return new StartedBreakwaterContainer(await super.start(), credentials, AWS_REGION || AWS_DEFAULT_REGION);
    } catch (error) {
      // After a failed wait, Testcontainers has removed the container, and the error has its log.
      throw (this.#containerId && (await removeFailedContainer(this.#containerId).catch(() => undefined))) ?? error;
    }
  }
}

// It caches no address, because a restart changes the mapped ports.
class StartedBreakwaterContainer extends AbstractStartedContainer {
  #credentials;
  #region;

  constructor(container, credentials, region) {
    super(container);
    this.#credentials = credentials;
    this.#region = region;
  }

  getAddress(port) {
    try {
      return { host: this.getHost(), port: this.getMappedPort(port) };
    } catch (cause) {
      throw new BreakwaterError(`The port ${port} isn't published: use withDatabases, withCaches or withExposedPorts.`, { cause });
    }
  }

  #url(containerPort) {
    const { host, port } = this.getAddress(containerPort);
    return `http://${isIPv6(host) ? `[${host}]` : host}:${port}`;
  }

  getEndpoint() {
    return this.#url(API_PORT);
  }

  getDynamoDbEndpoint() {
    return this.#url(DYNAMODB_PORT);
  }

  getAwsConfig(credentials = this.#credentials) {
    // The SDK adds fields to the credentials that it is given.
    return { endpoint: this.getEndpoint(), region: this.#region, credentials: { ...credentials }, forcePathStyle: true };
  }

  getClient(credentials = this.#credentials) {
    return new RegionClient({ endpoint: this.getEndpoint(), region: this.#region, credentials });
  }
}

module.exports = { BreakwaterContainer, StartedBreakwaterContainer };
