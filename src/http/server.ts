/** The HTTP server: accepts connections, passes requests to the routes, and shuts down gracefully. */
import { type IncomingMessage, Server, type ServerOptions } from "node:http";
import { Server as HttpsServer } from "node:https";
import type { Socket } from "node:net";
import { RingcacheError } from "../base/errors.ts";
import type { Runtime } from "../base/runtime.ts";
import { BufferBudget, defaultBuffersBytesMax } from "../net/buffer-budget.ts";
import { ClientListener } from "../net/client-listener.ts";
import { type ServerTls, securePort, serverOptions as tlsServerOptions } from "../net/tls/secure-port.ts";
import type { CacheService } from "../node/cache-service.ts";
import type { Log } from "../telemetry/log.ts";
import type { Spans } from "../telemetry/tracing.ts";
import type { Users } from "../users/users.ts";
import { Authenticator } from "./auth/authenticator.ts";
import { KnownHosts } from "./auth/browsers.ts";
import { Tokens } from "./auth/tokens.ts";
import { BodyReader } from "./connection/body.ts";
import { SignedIn } from "./connection/caller.ts";
import { connectionOf, HttpConnection, HttpResponse } from "./connection/http-connection.ts";
import { defaultHttpLimits, type HttpLimits } from "./connection/limits.ts";
import { errorOfConnection, refuseBody, refuseConnection } from "./connection/refusal.ts";
import { ResponseBatcher } from "./connection/response-batcher.ts";
import { StallWatch } from "./connection/stalls.ts";
import type { NodeControl } from "./handlers/control.ts";
import { EventStreams } from "./handlers/event-streams.ts";
import { noPages, type Pages } from "./handlers/pages.ts";
import { Reports } from "./handlers/reports.ts";
import { handleRequest, type RouteContext, sendThrown, waitsForJoin } from "./routes.ts";

/** How much Node buffers of a body that nobody reads: its high-water mark and one more read of the socket. */
const unreadBytesMax = 128 * 1024;

export interface HttpOptions {
  readonly host: string;
  /** 0: any free port. */
  readonly port: number;
  readonly service: CacheService;
  readonly log: Log;
  readonly runtime: Runtime;
  /** The buffer budget shared by all of a node's servers. If absent, this server creates its own. */
  readonly budget?: BufferBudget;
  readonly limits?: Partial<HttpLimits>;
  readonly control?: NodeControl;
  /** Extra metrics that `/metrics` serves along with the node's. */
  readonly moreMetrics?: () => Promise<string>;
  /** If set, each request joins the trace named in its headers. */
  readonly spans?: Spans | undefined;
  /** The users who may sign in. Absent if none are configured. */
  readonly users?: Users | undefined;
  /** Without users, serve any client that can connect. By default only clients on this machine are served. */
  readonly isInsecure?: boolean;
  /** Additional host names accepted in the `Host` header. `*` accepts any. */
  readonly hosts?: readonly string[];
  /** A node of `ringcache dev`, which `/health` reports. */
  readonly isDev?: boolean;
  /** Static files to serve. */
  readonly pages?: Pages;
  /** Absent: plain HTTP. */
  readonly tls?: ServerTls | undefined;
}

export interface HttpApi {
  readonly host: string;
  /** The bound port, even if 0 was requested. */
  readonly port: number;
  readonly kind: "http";
  /** How many connections were refused because there were too many. */
  readonly refused: number;
  /** The number of attempts with a wrong password. */
  readonly authFailures: number;
  /**
   * Stops accepting connections, waits up to `closeTimeoutMs` for requests in progress, then closes every
   * connection. The cache service must keep running until this resolves.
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
  /** May be an HTTPS server, which has the same events and settings. */
  readonly #server: Server<typeof IncomingMessage, typeof HttpResponse>;
  readonly #options: HttpOptions;
  readonly #limits: HttpLimits;
  readonly #context: RouteContext;
  readonly #stalls: StallWatch;
  readonly #listener: ClientListener<Socket>;

  constructor(options: HttpOptions) {
    const limits = { ...defaultHttpLimits, ...options.limits };
    const server = createServer(limits, options.tls);
    this.#server = server;
    this.#options = options;
    this.#limits = limits;
    const { service, log, runtime, control } = options;
    const { budget = new BufferBudget({ sizeBytesMax: defaultBuffersBytesMax, runtime, log }) } = options;
    this.#listener = new ClientListener<Socket>({
      ...limits,
      api: "http",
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
    this.#stalls = new StallWatch(runtime, limits.inactivityMs, () => this.#listener.connections());
    const { users, isInsecure = false, hosts = [] } = options;
    const streams = new EventStreams(service, log);
    if (users !== undefined) {
      const review = (): void =>
        streams.endUnauthorized((caller) => !(caller instanceof SignedIn) || caller.isStillValid(users));
      users.onChange(review);
      users.signOuts.onChange(review);
    }
    const tokens = new Tokens(service, runtime);
    this.#context = {
      service,
      runtime,
      control,
      log,
      tokens,
      authenticator: new Authenticator({
        users,
        tokens,
        isInsecure,
        hosts: new KnownHosts(service, hosts, isInsecure),
      }),
      bodies: new BodyReader({ ...limits, budget, isTraced: options.spans !== undefined }),
      budget,
      batcher: new ResponseBatcher(runtime, log),
      streams,
      isDev: options.isDev ?? false,
      pages: options.pages ?? noPages,
      reports: new Reports(runtime, service, options.moreMetrics),
      refuse: (req, res, error) => {
        connectionOf(req.socket).isEnding = true;
        refuseBody(runtime, limits.lingerMs, req, res, error);
      },
      fail: (res, thrown) => sendThrown(log, res, thrown),
    };
    const receive = (req: IncomingMessage, res: HttpResponse): void => {
      if (service.joinWait !== undefined && waitsForJoin(req))
        res.joinDeadlineAtMs = service.joinWait.nextDeadlineAtMs();
      connectionOf(req.socket).receive(res);
    };
    server.on("request", receive);
    server.on("checkContinue", (req, res) => {
      // The client waits for `100 Continue` before it sends the body.
      if (this.#context.bodies.refusalByHeaders(req) === undefined) res.writeContinue();
      receive(req, res);
    });
    // HTTP allows a server to ignore unknown expectations.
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
      new HttpConnection(runtime, socket, budget, (res) => this.#begin(res.req, res));
      socket.on("close", () => this.#listener.left(socket));
      this.#listener.enter(socket);
    });
  }

  async open(): Promise<number> {
    const { host, port, tls, runtime, log } = this.#options;
    const server = this.#server;
    const isSecure = tls !== undefined && server instanceof HttpsServer;
    const listener = isSecure ? securePort(server, { api: "http", tls, runtime, log }) : server;
    try {
      return await this.#listener.open(listener, host, port);
    } catch (error) {
      this.#stalls.stop();
      throw error;
    }
  }

  #begin(req: IncomingMessage, res: HttpResponse): void {
    if (res.joinDeadlineAtMs === undefined || !this.#holdForJoin(req, res, res.joinDeadlineAtMs))
      this.#handle(req, res);
  }

  /** Returns false if the request must be handled now. Its body stays unread while it waits. */
  #holdForJoin(req: IncomingMessage, res: HttpResponse, deadlineAtMs: number): boolean {
    // Also after the join, because a read would overtake an earlier write whose body is still unread.
    connectionOf(req.socket).holdLaterRequests(res);
    const { "content-length": length = 0, "transfer-encoding": coding } = req.headers;
    const bodyBytes = coding === undefined ? Math.min(Number(length), unreadBytesMax) : unreadBytesMax;
    const sizeBytes = req.url!.length + req.rawHeaders.join("").length + bodyBytes;
    const resume = (): void => {
      if (!req.socket.destroyed) this.#handle(req, res);
    };
    return this.#options.service.joinWait?.enter(deadlineAtMs, sizeBytes, resume) ?? false;
  }

  #handle(req: IncomingMessage, res: HttpResponse): void {
    if (this.#listener.isDraining) {
      // `Connection: close` makes the client open a new connection, to another node, for its next request.
      res.shouldKeepAlive = false;
      connectionOf(req.socket).isEnding = true;
    }
    const { spans } = this.#options;
    if (spans === undefined) handleRequest(this.#context, req, res);
    else spans.within(req.headers, () => handleRequest(this.#context, req, res));
  }

  #refuseConnection(socket: Socket, error: RingcacheError): void {
    // Discard further input, on which the failed parser would only fail again.
    socket.removeAllListeners("data");
    socket.on("data", () => {});
    const connection = connectionOf(socket);
    if (connection.isEnding) return;
    connection.isEnding = true;
    refuseConnection(this.#options.runtime, this.#limits.lingerMs, socket, error);
  }

  get refused(): number {
    return this.#listener.refused;
  }

  get authFailures(): number {
    return this.#context.authenticator.failures;
  }

  drain(): Promise<void> {
    this.#stalls.stop();
    this.#context.streams.close();
    this.#options.service.joinWait?.end();
    return this.#listener.drain();
  }
}

function createServer(
  limits: HttpLimits,
  tls: ServerTls | undefined,
): Server<typeof IncomingMessage, typeof HttpResponse> {
  const settings = serverOptions(limits);
  // A client may half-close and wait for the response. `http` allows this by default, but `https` doesn't.
  const server =
    tls === undefined
      ? new Server(settings)
      : new HttpsServer({ ...settings, ...tlsServerOptions(tls), allowHalfOpen: true });
  // `close` calls this, and Node's implementation would cut off responses that are complete but not yet
  // flushed.
  server.closeIdleConnections = () => {};
  return server;
}

function serverOptions(limits: HttpLimits): ServerOptions<typeof IncomingMessage, typeof HttpResponse> {
  return {
    ServerResponse: HttpResponse,
    maxHeaderSize: limits.headersSizeBytesMax,
    headersTimeout: limits.headersTimeoutMs,
    requestTimeout: limits.requestTimeoutMs,
    connectionsCheckingInterval: limits.timeoutCheckMs,
    keepAliveTimeout: limits.keepAliveMs,
    // Node would reject a request without `Host` itself, with no JSON body. No route needs the header.
    requireHostHeader: false,
    // TCP keep-alive detects clients that vanish without closing.
    keepAlive: true,
    keepAliveInitialDelay: 60_000,
  };
}
