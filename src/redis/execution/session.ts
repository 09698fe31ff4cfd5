/** A client's connection as commands see it: what it has been told, what the client has shown, and how to reach the client. */

import { everybody, type User } from "../../users/user.ts";
import type { CommandSpec } from "../registry/command-table.ts";
import type { ClientSocket } from "../resp/client-socket.ts";
import { type Protocol, ReplyWriter } from "../resp/writer.ts";
import type { RedisContext } from "./context.ts";

export interface Queued {
  readonly spec: CommandSpec;
  /** With stored keys: see `registry/stored-keys.ts`. */
  readonly args: readonly Buffer[];
  /** Default: that of the enclosing call. */
  readonly database?: number;
}

/** What one client wants. */
export interface Tracking {
  /** Told of all keys that begin like one of them, read or not. One character for each byte. */
  readonly prefixes: readonly string[];
  /** About what those take. */
  readonly prefixBytes: number;
  readonly isBroadcast: boolean;
  /** `optin`: only what CLIENT CACHING YES announces is remembered; `optout`: all but what CLIENT CACHING NO does. */
  readonly mode: "all" | "optin" | "optout";
  /** What this client changes itself isn't told to it. */
  readonly noLoop: boolean;
  /** The client that is told instead; 0: this one. */
  readonly redirect: number;
  /** What CLIENT CACHING has said of the next command. */
  caching: "yes" | "no" | undefined;
  /** The other client is gone. */
  isBroken: boolean;
}

/** What the clients of a door have read. */
export interface KeyTracking {
  /** How many clients are told of changes. */
  readonly clients: number;
  /** Resolves when the client is told of all that changes from then on. Throws what `Door.watchKeys` throws. */
  track(session: Session, tracking: Tracking): Promise<void>;
  untrack(session: Session): void;
  /** To be called before a request of such a client is carried out. */
  sees(session: Session, request: Queued): void;
}

/** What was sent between MULTI and EXEC. */
export interface Transaction {
  readonly queued: Queued[];
  /** Of what is queued. */
  sizeBytes: number;
  /** A command was refused: EXEC answers EXECABORT. */
  aborted: boolean;
  /** Set by a queued SELECT, for the commands after it. */
  database?: number;
}

/** A published message as it is sent. However many clients wait for it, it is there once. */
export class SharedMessage {
  readonly bytes: Buffer;
  /** Clients that it is being sent to. */
  holders = 0;

  constructor(bytes: Buffer) {
    this.bytes = bytes;
  }
}

/** Room for the replies of most turns. */
const outSizeBytesMin = 4 * 1024;

/** Of a connection that has just come in. */
function firstUser({ users }: RedisContext): User | undefined {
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
  /** Bytes of requests that are here and not dealt with, and of replies that the kernel hasn't taken. */
  abstract readonly receivedBytes: number;
  abstract readonly unsentBytes: number;
  readonly context: RedisContext;
  /** What is to be sent with the next write. */
  readonly out: ReplyWriter;
  /** Undefined: it has yet to authenticate. */
  user: User | undefined;
  /** It came in where clients of Redis Cluster are served: SCAN, DBSIZE and the like cover this node only. */
  readonly atClusterDoor: boolean;
  /** It gets MOVED and CROSSSLOT instead of having its requests forwarded. */
  isClusterAware: boolean;
  /** It has sent a command that only cluster clients send, such as CLUSTER SLOTS. */
  hasSentClusterCommand = false;
  name = "";
  libraryName = "";
  libraryVersion = "";
  noEvict = false;
  noTouch = false;
  database = 0;
  /** A SELECT has failed, so commands are refused: see `database.ts`. */
  isMisplaced = false;
  /** Between MULTI and EXEC. */
  transaction: Transaction | undefined;
  /** Channels and patterns. */
  subscriptions = 0;
  /** About how many bytes those take, and watched keys. */
  subscribedBytes = 0;
  watchedBytes = 0;
  /** It is told when what it has read changes; undefined: it isn't. */
  tracking: Tracking | undefined;
  /** `skip`: the next request gets no reply. */
  replies: "on" | "off" | "skip" = "on";
  lastCommand = "";
  /** What holds something of this connection, a subscription or a watched key, lets it go: on RESET and when it closes. */
  readonly cleanups = new Set<() => void>();

  constructor(context: RedisContext, atClusterDoor: boolean) {
    this.context = context;
    this.out = new ReplyWriter(context.buffers, 2, outSizeBytesMin);
    this.user = firstUser(context);
    this.atClusterDoor = atClusterDoor;
    this.isClusterAware = atClusterDoor;
  }

  get authenticated(): boolean {
    return this.user !== undefined;
  }

  /** From now on it is that user's, or nobody's. What another one has subscribed to, tracks or watches isn't for them. */
  signIn(user: User | undefined): void {
    if (this.user !== undefined && this.user.name !== user?.name) this.letGo();
    this.user = user;
  }

  /** Ends its subscriptions, and forgets what it tracks and watches. */
  protected letGo(): void {
    this.runCleanups();
    this.subscriptions = 0;
  }

  get protocol(): Protocol {
    return this.out.protocol;
  }

  set protocol(protocol: Protocol) {
    this.out.protocol = protocol;
  }

  /** Sends something that wasn't asked for, after the replies to what was asked up to now. */
  abstract push(write: (out: ReplyWriter) => void): void;
  /** As {@link push}, of something that many clients are sent. */
  abstract pushShared(message: SharedMessage): void;
  /** After the replies to what was asked up to now, this one's included, the connection is closed. */
  abstract endAfterReply(): void;
  /** Answers with an error after what was asked up to now, and ends the connection. */
  abstract dismiss(error: string): void;
  /** It held the most when all held too much: it gives everything back in this turn, and tells the client why if that reads its replies. */
  abstract closeForMemory(): void;
  abstract destroy(): void;
  /** A defect met in serving this client: the others aren't to pay for it. */
  abstract fail(thrown: unknown): void;

  /** Requests are executed and answered as they come, with nothing to queue, track or mute. */
  get isPlain(): boolean {
    return this.tracking === undefined && this.transaction === undefined && this.replies === "on";
  }

  /** False: the transaction is too large, and is forgotten. */
  protected queue(transaction: Transaction, request: Queued, sizeBytes: number): boolean {
    transaction.sizeBytes += sizeBytes;
    const fits = transaction.sizeBytes <= this.context.limits.requestBytesMax;
    if (fits) transaction.queued.push(request);
    else transaction.queued.length = 0;
    return fits;
  }

  /** As after connecting, for RESET; only what the library said of itself stays. */
  reset(): void {
    this.isClusterAware = this.atClusterDoor;
    this.hasSentClusterCommand = false;
    this.letGo();
    this.transaction = undefined;
    this.protocol = 2;
    this.name = "";
    this.replies = "on";
    this.noEvict = false;
    this.noTouch = false;
    this.database = 0;
    this.isMisplaced = false;
    this.signIn(firstUser(this.context));
  }

  protected runCleanups(): void {
    const cleanups = [...this.cleanups];
    this.cleanups.clear();
    for (const cleanup of cleanups) cleanup();
  }
}
