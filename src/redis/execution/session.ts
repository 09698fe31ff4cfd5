/** A client connection as commands see it: its settings, its authenticated user, and how to send to it. */

import { everybody, type User } from "../../users/user.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import type { ClientSocket } from "../resp/client-socket.ts";
import { type Protocol, ReplyWriter } from "../resp/writer.ts";
import type { ServerContext } from "./context.ts";

/** The server's shared state, including its client sessions. */
export interface RedisContext extends ServerContext {
  /** Keyed by client ID. */
  readonly sessions: ReadonlyMap<number, Session>;
  /** The keys read by clients that use CLIENT TRACKING. */
  readonly tracked: KeyTracking;
}

export interface Queued {
  readonly spec: CommandSpec;
  /** With stored keys: see `registry/stored-keys.ts`. */
  readonly args: readonly Buffer[];
  /** Default: that of the enclosing call. */
  readonly database?: number;
}

/** One client's CLIENT TRACKING options. */
export interface Tracking {
  /**
   * BCAST prefixes, as latin1. The client gets invalidations for all matching keys, whether or not it has
   * read them.
   */
  readonly prefixes: readonly string[];
  /** The approximate memory used by the prefixes. */
  readonly prefixBytes: number;
  readonly isBroadcast: boolean;
  /**
   * `optin` tracks only reads that follow CLIENT CACHING YES. `optout` tracks all except those that follow
   * CLIENT CACHING NO.
   */
  readonly mode: "all" | "optin" | "optout";
  /** The client gets no invalidations for its own writes. */
  readonly noLoop: boolean;
  /** The ID of the client that receives the invalidations; 0 for this client. */
  readonly redirect: number;
  /** The CLIENT CACHING setting for the next command. */
  caching: "yes" | "no" | undefined;
  /** Whether the redirect target has disconnected. */
  isBroken: boolean;
}

/** What tracking needs of a `Call`. */
export interface TrackedCall {
  readonly session: Session;
  readonly spec: CommandSpec | undefined;
  readonly args: readonly Buffer[];
  readonly isPart: boolean;
  isTracked: boolean;
  onError: (() => void) | undefined;
}

/** Tracks the keys that a server's clients have read. */
export interface KeyTracking {
  /** How many clients have tracking on. */
  readonly clients: number;
  /** Resolves once the client will be notified of every later change. Throws the errors of `CacheService.watchKeys`. */
  track(session: Session, tracking: Tracking): Promise<void>;
  untrack(session: Session): void;
  /** Tells the client to flush its cache. */
  flush(session: Session): void;
  /** Must be called before each request of a tracking client executes, and before each command within one. */
  recordRequest(call: TrackedCall): void;
}

/** The commands queued between MULTI and EXEC. */
export interface Transaction {
  readonly queued: Queued[];
  /** The total size of the queued commands. */
  sizeBytes: number;
  /** A command was refused: EXEC answers EXECABORT. */
  aborted: boolean;
  /** Set by a queued SELECT, for the commands after it. */
  database?: number;
}

/** An encoded pub/sub message, stored once however many clients are waiting for it. */
export class SharedMessage {
  readonly bytes: Buffer;
  /** The number of clients that it is being sent to. */
  holders = 0;

  constructor(bytes: Buffer) {
    this.bytes = bytes;
  }
}

/** Large enough for the replies of most ticks. */
const outSizeBytesMin = 4 * 1024;

/** The user of a new connection. */
function initialUser({ users }: RedisContext): User | undefined {
  return users === undefined ? everybody : undefined;
}

export abstract class Session {
  abstract readonly id: number;
  abstract readonly socket: Pick<
    ClientSocket,
    `${"remote" | "local"}${"Address" | "Port"}` | "writableLength"
  >;
  /** On the monotonic clock. */
  abstract readonly connectedMs: number;
  abstract readonly activeMs: number;
  abstract readonly isClosed: boolean;
  /** Request bytes received but not yet processed, and reply bytes not yet accepted by the kernel. */
  abstract readonly receivedBytes: number;
  abstract readonly unsentBytes: number;
  readonly context: RedisContext;
  /** The output for the next socket write. */
  readonly out: ReplyWriter;
  /** Undefined until the client has authenticated. */
  user: User | undefined;
  /** Whether the client connected to the cluster port, where SCAN, DBSIZE and similar commands cover only this node. */
  readonly isOnClusterPort: boolean;
  /** Whether the client gets MOVED and CROSSSLOT instead of having its requests forwarded. */
  isClusterAware: boolean;
  /** Whether the client has sent a command that only cluster clients send, such as CLUSTER SLOTS. */
  hasSentClusterCommand = false;
  /** That of the server to which the client is connected, also while another node runs the client's script. */
  sparesLibrary: boolean;
  name = "";
  libraryName = "";
  libraryVersion = "";
  noEvict = false;
  noTouch = false;
  database = 0;
  /** A SELECT has failed, so commands are refused: see `database.ts`. */
  hasFailedSelect = false;
  /** Set between MULTI and EXEC. */
  transaction: Transaction | undefined;
  /** The number of subscribed channels and patterns. */
  subscriptions = 0;
  /** The approximate memory used by subscriptions and by watched keys. */
  subscribedBytes = 0;
  watchedBytes = 0;
  /** Undefined unless CLIENT TRACKING is on. */
  tracking: Tracking | undefined;
  /** `skip`: the next request gets no reply. */
  replies: "on" | "off" | "skip" = "on";
  lastCommand = "";
  /**
   * Callbacks that release state held for this connection, such as subscriptions and watched keys. They run
   * on RESET and on close.
   */
  readonly cleanups = new Set<() => void>();

  constructor(context: RedisContext, isOnClusterPort: boolean) {
    this.context = context;
    this.out = new ReplyWriter(context.buffers, 2, outSizeBytesMin);
    this.user = initialUser(context);
    this.isOnClusterPort = isOnClusterPort;
    this.isClusterAware = isOnClusterPort;
    this.sparesLibrary = context.sparesLibrary === true;
  }

  get authenticated(): boolean {
    return this.user !== undefined;
  }

  /**
   * Sets or clears the connection's user. A different user doesn't inherit the previous one's subscriptions,
   * tracking or watched keys.
   */
  signIn(user: User | undefined): void {
    if (this.user !== undefined && this.user.name !== user?.name) this.releaseResources();
    this.user = user;
  }

  /** Ends the connection's subscriptions, tracking and WATCH. */
  protected releaseResources(): void {
    this.runCleanups();
    this.subscriptions = 0;
  }

  get protocol(): Protocol {
    return this.out.protocol;
  }

  set protocol(protocol: Protocol) {
    this.out.protocol = protocol;
  }

  /** Sends a push message after the replies to all requests so far. */
  abstract push(write: (out: ReplyWriter) => void): void;
  /** Like {@link push}, for a message that is sent to many clients. */
  abstract pushShared(message: SharedMessage): void;
  /** Closes the connection after the replies to all requests so far, including the current one. */
  abstract endAfterReply(): void;
  /** Sends an error after the replies to all requests so far, and closes the connection. */
  abstract closeWithError(error: string): void;
  /**
   * Called on the largest connection when the buffer budget is exceeded. It releases all its memory in this
   * tick, and sends the reason if the client is reading its replies.
   */
  abstract closeForMemory(): void;
  abstract destroy(): void;
  /** Handles an internal error that occurred while serving this client, so that other clients are unaffected. */
  abstract fail(thrown: unknown): void;

  /** Requests are executed and answered as they come, with nothing to queue, track or mute. */
  get isPlain(): boolean {
    return this.tracking === undefined && this.transaction === undefined && this.replies === "on";
  }

  /** Returns false, and discards the queued commands, if the transaction is too large. */
  protected queue(transaction: Transaction, request: Queued, sizeBytes: number): boolean {
    transaction.sizeBytes += sizeBytes;
    const fits = transaction.sizeBytes <= this.context.limits.requestBytesMax;
    if (fits) transaction.queued.push(request);
    else transaction.queued.length = 0;
    return fits;
  }

  /** Restores the initial state, for RESET. Only the library name and version are kept. */
  reset(): void {
    this.isClusterAware = this.isOnClusterPort;
    this.hasSentClusterCommand = false;
    this.releaseResources();
    this.transaction = undefined;
    this.protocol = 2;
    this.name = "";
    this.replies = "on";
    this.noEvict = false;
    this.noTouch = false;
    this.database = 0;
    this.hasFailedSelect = false;
    this.signIn(initialUser(this.context));
  }

  protected runCleanups(): void {
    const cleanups = [...this.cleanups];
    this.cleanups.clear();
    for (const cleanup of cleanups) cleanup();
  }
}
