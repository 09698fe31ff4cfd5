/**
 * Holds back an Express response while its session is being written. express-session sends the headers and all but the last
 * byte at once, so a client could follow a redirect to a process whose near cache still has the old session.
 */
import type { ServerResponse } from "node:http";

/** Outside an HTTP request, as with `store.load` or socket.io, the response may be missing or incomplete. */
interface SessionRequest {
  readonly res?: Pick<ServerResponse, "end" | "statusCode"> & Partial<ServerResponse>;
}

export interface ExpressSession {
  readonly req: SessionRequest;
  destroy(callback?: unknown): unknown;
}

interface Hold {
  writes: number;
  /** The application's call of `response.end`, deferred until the session's writes have settled. */
  end: (() => void) | undefined;
}

export class HeldResponses {
  /** The request whose code is running. `destroy` needs it, because express-session passes only an ID. */
  current: SessionRequest | undefined;
  readonly #holds = new WeakMap<object, Hold>();

  /** Sets {@link current} during the calls that can destroy a stored session: its own `destroy`, and the response's `end`. */
  watch(session: ExpressSession): void {
    const { req: request, destroy } = session;
    if (this.#holdOf(request) === undefined) return;
    const value = (callback: unknown): unknown => this.#runAs(request, () => destroy.call(session, callback));
    Object.defineProperty(session, "destroy", { value, configurable: true, writable: true });
  }

  /** Makes the request the {@link current} one during a synchronous call. */
  #runAs<T>(request: SessionRequest, call: () => T): T {
    const previous = this.current;
    this.current = request;
    try {
      return call();
    } finally {
      this.current = previous;
    }
  }

  /** Intercepts the response's `end`, which would flush a corked socket. Undefined if there is no open response. */
  #holdOf(request: SessionRequest): Hold | undefined {
    const response = request.res;
    if (response?.writableEnded !== false) return undefined;
    const known = this.#holds.get(response);
    if (known !== undefined) return known;
    const hold: Hold = { writes: 0, end: undefined };
    this.#holds.set(response, hold);
    const original = response.end;
    // V8 allocates a function literal that is assigned to a property in the old generation, where it would outlive the response.
    const endAfterWrites = (...args: unknown[]): ServerResponse => {
      const end = (): ServerResponse => this.#runAs(request, () => Reflect.apply(original, response, args));
      if (hold.writes === 0) return end();
      // `writeHead` sends nothing yet, but tells later middleware that the request has been answered.
      if (!response.headersSent) response.writeHead?.(response.statusCode);
      hold.end ??= end;
      return response as ServerResponse;
    };
    response.end = endAfterWrites;
    return hold;
  }

  /** Sends nothing of the request's response until `write` has settled. Returns `write`. */
  hold<T>(request: SessionRequest | undefined, write: Promise<T>): Promise<T> {
    const hold = request && this.#holdOf(request);
    if (hold === undefined) return write;
    const response = request!.res!;
    const { socket } = response;
    hold.writes++;
    socket?.cork?.();
    const release = (): void => {
      const end = --hold.writes === 0 ? hold.end : undefined;
      if (end !== undefined) hold.end = undefined;
      try {
        end?.();
      } catch (error) {
        // The application's call of `end` has already returned, so it can't catch an error such as an invalid argument.
        response.destroy?.(error as Error);
      }
      socket?.uncork?.();
    };
    write.then(release, release);
    return write;
  }
}
