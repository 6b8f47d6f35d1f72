import { AbstractStartedContainer, GenericContainer } from "testcontainers";

export interface Credentials {
  accessKeyId: string;
  secretAccessKey: string;
  sessionToken?: string;
}

/** A region in a container. `withCommand` takes options of `breakwater up`. */
export class BreakwaterContainer extends GenericContainer {
  /** The default image is `breakwater-region`. */
  constructor(image?: string);
  /** Copies a file, or a folder's contents, to the container's init hooks. */
  withInitHooks(location: string | URL): this;
  /** Sets the administrator's access key. The default is random, which `withReuse` can't reuse. */
  withCredentials(credentials: Omit<Credentials, "sessionToken">): this;
  /** The default is `us-east-1`. */
  withRegion(region: string): this;
  /** Publishes the ports of the first `count` databases. */
  withDatabases(count: number): this;
  /** Publishes the ports of the first `count` caches. */
  withCaches(count: number): this;
  /** Resolves once the region is ready and its hooks have run. If a hook fails, the error has the container's log. */
  start(): Promise<StartedBreakwaterContainer>;
}

export interface AwsConfig {
  endpoint: string;
  region: string;
  credentials: Credentials;
  forcePathStyle: boolean;
}

/** The default `credentials` are the administrator's of the first account, in which the hooks have run. */
export class StartedBreakwaterContainer extends AbstractStartedContainer {
  private constructor();
  getEndpoint(): string;
  /** This endpoint works even while all control nodes are down. */
  getDynamoDbEndpoint(): string;
  /** Where this machine reaches a port of the region, such as that of a database's endpoint. */
  getAddress(port: number): { host: string; port: number };
  /** The configuration of any client of the AWS SDK v3. */
  getAwsConfig(credentials?: Credentials): AwsConfig;
  getClient(credentials?: Credentials): RegionClient;
}

export type FaultAction =
  | "kill" | "pause" | "cut" | "isolate" | "stop" | "kill-agent" | "fill-disk" | "wipe" | "replace" | "kill-node" | "restart"
  | "slow" | "errors" | "delay" | "stale" | "throttle" | "split" | "move" | "random";

/** docs/reference/region-api.md says which members each action takes. */
export interface FaultRequest {
  Action: FaultAction;
  Target: string;
  Account?: string;
  Burst?: boolean;
  ClientToken?: string;
  Count?: number;
  DurationSeconds?: number;
  Error?: string;
  Index?: string;
  Milliseconds?: number;
  Operations?: string[];
  Percent?: number;
  Principals?: string[];
  Resources?: string[];
  Seed?: number;
}

/** Times are Unix seconds. */
export interface Fault {
  Id: string;
  Action: FaultAction;
  Target: string;
  Hosts: string[];
  State: "starting" | "active" | "ending" | "ended" | "failed";
  Source: string;
  StartTime: number;
  Account?: string;
  EndTime?: number;
  Reason?: string;
}

export interface Host {
  Name: string;
  Kind: string;
  Zone?: string;
  Ready: boolean;
  Faults: string[];
}

export interface TimelineEvent {
  Time: number;
  Kind: string;
  Text: string;
  Hosts: string[];
  Source?: string;
}

/** A signed client of the region's API. It retries for `timeoutMs` while the region is unavailable, and waits as long for a result. */
export class RegionClient {
  /** The defaults are `us-east-1` and two minutes. */
  constructor(options: { endpoint: string; credentials: Credentials; region?: string; timeoutMs?: number });
  /** Calls any operation. */
  call<Response = Record<string, unknown>>(operation: string, request?: object): Promise<Response>;
  /** Resolves once the fault is in effect. */
  injectFault(request: FaultRequest): Promise<Fault>;
  getFault(id: string): Promise<Fault>;
  /** Resolves once the fault has ended, or with nothing if the region doesn't know it. */
  endFault(id: string): Promise<Fault | undefined>;
  /** Runs `body` during a fault, and ends the fault even if `body` throws. */
  withFault<Result>(request: FaultRequest, body: (fault: Fault) => Result | Promise<Result>): Promise<Result>;
  listFaults(): Promise<Fault[]>;
  clearFaults(): Promise<void>;
  describeHosts(): Promise<Host[]>;
  getTimeline(request?: { StartTime?: number; EndTime?: number; Account?: string }): Promise<TimelineEvent[]>;
  createAccount(): Promise<{ id: string; credentials: Credentials }>;
  /** Resolves once the account is empty. The default is the caller's. */
  resetAccount(id?: string): Promise<void>;
  /** Resolves once the account is gone. One that doesn't exist counts as deleted. */
  deleteAccount(id: string): Promise<void>;
}

export class BreakwaterError extends Error {
  /** Of an error response, such as `AccessDeniedException`. */
  readonly code?: string;
  readonly status?: number;
}
