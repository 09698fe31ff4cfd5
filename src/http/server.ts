/** The HTTP front door: listens, hands requests to the routes, and closes without cutting anyone off. */
import { type IncomingMessage, Server, type ServerOptions } from "node:http";
import { Server as HttpsServer } from "node:https";
import type { Socket } from "node:net";
import { RingcacheError } from "../base/errors.ts";
import type { Runtime } from "../base/runtime.ts";
import type { CacheService } from "../cache/cache-service.ts";
import { BufferBudget, defaultBuffersBytesMax } from "../net/buffer-budget.ts";
import { ClientListener } from "../net/client-listener.ts";
import { type ServerTls, securePort, serverOptions as tlsServerOptions } from "../net/tls/secure-port.ts";
import type { Log } from "../telemetry/log.ts";
import type { Spans } from "../telemetry/tracing.ts";
import type { Users } from "../users/users.ts";
import { Authenticator } from "./auth/authenticator.ts";
import { KnownHosts } from "./auth/browsers.ts";
import { Tokens } from "./auth/tokens.ts";
import { BodyReader } from "./connection/body.ts";
import { SignedIn } from "./connection/caller.ts";
import { connectionOf, HttpAnswer, HttpConnection } from "./connection/http-connection.ts";
import { defaultHttpLimits, type HttpLimits } from "./connection/limits.ts";
import { Outbox } from "./connection/outbox.ts";
import { errorOfConnection, refuseBody, refuseConnection } from "./connection/refusal.ts";
import { StallWatch } from "./connection/stalls.ts";
import type { NodeControl } from "./handlers/control.ts";
import { EventStreams } from "./handlers/event-streams.ts";
import { noPages, type Pages } from "./handlers/pages.ts";
import { Reports } from "./handlers/reports.ts";
import { answerThrown, handleRequest, type RouteContext } from "./routes.ts";

export interface HttpOptions {
  readonly host: string;
  /** 0: any free port. */
  readonly port: number;
  readonly door: CacheService;
  readonly log: Log;
  readonly runtime: Runtime;
  /** What all doors of a node may hold together; absent: one of this door's own. */
  readonly budget?: BufferBudget;
  readonly limits?: Partial<HttpLimits>;
  readonly control?: NodeControl;
  /** What `/metrics` shows beside the node's own. */
  readonly moreMetrics?: () => Promise<string>;
  /** Requests are parts of the traces that their headers name; absent: they are not. */
  readonly spans?: Spans | undefined;
  /** Those who may sign in; not given: there are none. */
  readonly users?: Users | undefined;
  /** Without users everybody is served who reaches the door; absent: only who comes from this machine. */
  readonly isInsecure?: boolean;
  /** By which names this node is called, beside those that it knows; `*`: by any. */
  readonly hosts?: readonly string[];
  /** A node of `ringcache dev`, which `/health` reports. */
  readonly isDev?: boolean;
  /** Served as they are. */
  readonly pages?: Pages;
  /** Absent: plain HTTP. */
  readonly tls?: ServerTls | undefined;
}

export interface HttpApi {
  readonly host: string;
  /** The actual port, also when 0 was asked for. */
  readonly port: number;
  readonly kind: "http";
  /** How many connections were refused because there were too many. */
  readonly refused: number;
  /** How many wrong passwords came. */
  readonly authFailures: number;
  /**
   * Stops accepting, answers what is under way (for at most `closeTimeoutMs`), then closes every connection. The
   * door must go on executing until this has resolved.
   */
  close(): Promise<void>;
}

/** Throws PORT_UNUSABLE. */
export async function startHttp(options: HttpOptions): Promise<HttpApi> {
  const server = new HttpServer(options);
  const port = await server.open();
  return {
    host: options.host,
    port,
    kind: "http",
    get refused() {
      return server.refused;
    },
    get authFailures() {
      return server.authFailures;
    },
    close: () => server.drain(),
  };
}

class HttpServer {
  /** Also one of HTTPS, which has the same events and settings. */
  readonly #server: Server<typeof IncomingMessage, typeof HttpAnswer>;
  readonly #options: HttpOptions;
  readonly #limits: HttpLimits;
  readonly #context: RouteContext;
  readonly #stalls: StallWatch;
  readonly #front: ClientListener<Socket>;

  constructor(options: HttpOptions) {
    const limits = { ...defaultHttpLimits, ...options.limits };
    const server = createServer(limits, options.tls);
    this.#server = server;
    this.#options = options;
    this.#limits = limits;
    const { door, log, runtime, control } = options;
    const { budget = new BufferBudget({ sizeBytesMax: defaultBuffersBytesMax, runtime, log }) } = options;
    this.#front = new ClientListener<Socket>({
      ...limits,
      door: "http",
      who: "HTTP",
      runtime,
      log,
      receivedBytes: (socket) => socket.bytesRead,
      isIdle: (socket) => connectionOf(socket).isIdle,
      isBusy: (socket) => !connectionOf(socket).isIdle,
      refuse: (socket) =>
        this.#refuseConnection(
          socket,
          new RingcacheError("OVERLOADED", "This node has too many connections."),
        ),
    });
    this.#stalls = new StallWatch(runtime, limits.inactivityMs, () => this.#front.connections());
    const { users, isInsecure = false, hosts = [] } = options;
    const streams = new EventStreams(door, log);
    if (users !== undefined) {
      const review = (): void =>
        streams.review((caller) => !(caller instanceof SignedIn) || caller.isOneOf(users));
      users.onChange(review);
      users.signOuts.onChange(review);
    }
    const tokens = new Tokens(door, runtime);
    this.#context = {
      door,
      runtime,
      control,
      log,
      tokens,
      doorkeeper: new Authenticator({
        users,
        tokens,
        isInsecure,
        hosts: new KnownHosts(door, hosts, isInsecure),
      }),
      bodies: new BodyReader({ ...limits, runtime, budget, isTraced: options.spans !== undefined }),
      budget,
      outbox: new Outbox(runtime, log),
      streams,
      isDev: options.isDev ?? false,
      pages: options.pages ?? noPages,
      reports: new Reports(runtime, door, options.moreMetrics),
      refuse: (req, res, error) => {
        connectionOf(req.socket).isEnding = true;
        refuseBody(runtime, limits.lingerMs, req, res, error);
      },
      fail: (res, thrown) => answerThrown(log, res, thrown),
    };
    const receive = (req: IncomingMessage, res: HttpAnswer): void => connectionOf(req.socket).receive(res);
    server.on("request", receive);
    server.on("checkContinue", (req, res) => {
      // The client waits to hear whether its body is welcome.
      if (this.#context.bodies.refusalByHeaders(req) === undefined) res.writeContinue();
      receive(req, res);
    });
    // HTTP allows a server to pass over expectations that it doesn't know.
    server.on("checkExpectation", receive);
    server.on("connect", (_req, socket) => {
      const error = new RingcacheError("PATH_UNKNOWN", "This server is not a proxy.");
      socket.on("error", () => socket.destroy());
      this.#refuseConnection(socket as Socket, error);
    });
    server.on("clientError", (error: NodeJS.ErrnoException, socket) => {
      if (error.code === "ECONNRESET" || error.code === "EPIPE") socket.destroy();
      else this.#refuseConnection(socket as Socket, errorOfConnection(error));
    });
    server.on(options.tls === undefined ? "connection" : "secureConnection", (socket: Socket) => {
      new HttpConnection(runtime, socket, budget, (res) => this.#handle(res.req, res));
      socket.on("close", () => this.#front.left(socket));
      this.#front.enter(socket);
    });
  }

  async open(): Promise<number> {
    const { host, port, tls, runtime, log } = this.#options;
    const server = this.#server;
    const isSecure = tls !== undefined && server instanceof HttpsServer;
    const door = isSecure ? securePort(server, { door: "http", tls, runtime, log }) : server;
    try {
      return await this.#front.open(door, host, port);
    } catch (error) {
      this.#stalls.stop();
      throw error;
    }
  }

  #handle(req: IncomingMessage, res: HttpAnswer): void {
    if (this.#front.isDraining) {
      // Tells the client to take its next request elsewhere.
      res.shouldKeepAlive = false;
      connectionOf(req.socket).isEnding = true;
    }
    const { spans } = this.#options;
    if (spans === undefined) handleRequest(this.#context, req, res);
    else spans.within(req.headers, () => handleRequest(this.#context, req, res));
  }

  #refuseConnection(socket: Socket, error: RingcacheError): void {
    // The parser that failed would fail again on whatever comes: from here on bytes are dropped.
    socket.removeAllListeners("data");
    socket.on("data", () => {});
    const connection = connectionOf(socket);
    if (connection.isEnding) return;
    connection.isEnding = true;
    refuseConnection(this.#options.runtime, this.#limits.lingerMs, socket, error);
  }

  get refused(): number {
    return this.#front.refused;
  }

  get authFailures(): number {
    return this.#context.doorkeeper.failures;
  }

  drain(): Promise<void> {
    this.#stalls.stop();
    this.#context.streams.close();
    return this.#front.drain();
  }
}

function createServer(
  limits: HttpLimits,
  tls: ServerTls | undefined,
): Server<typeof IncomingMessage, typeof HttpAnswer> {
  const settings = serverOptions(limits);
  // A client may end its side and wait for the answer; `http` sees to that by itself.
  const server =
    tls === undefined
      ? new Server(settings)
      : new HttpsServer({ ...settings, ...tlsServerOptions(tls), allowHalfOpen: true });
  // `close` calls this, and Node's own version cuts off answers that are complete but not yet sent.
  server.closeIdleConnections = () => {};
  return server;
}

function serverOptions(limits: HttpLimits): ServerOptions<typeof IncomingMessage, typeof HttpAnswer> {
  return {
    ServerResponse: HttpAnswer,
    maxHeaderSize: limits.headersSizeBytesMax,
    headersTimeout: limits.headersTimeoutMs,
    requestTimeout: limits.requestTimeoutMs,
    connectionsCheckingInterval: limits.timeoutCheckMs,
    keepAliveTimeout: limits.keepAliveMs,
    // Node would answer a request without Host on its own, without a JSON body; nothing here needs one.
    requireHostHeader: false,
    // Finds out about clients that vanished without closing.
    keepAlive: true,
    keepAliveInitialDelay: 60_000,
  };
}
